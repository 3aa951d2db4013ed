/**
 * TLS settings for registries. By default, the root CAs bundled with Bun are trusted. The system's CAs are
 * added for a host after its certificate fails verification. Each registry may also have a directory in
 * Docker's layout: `HOST:PORT/*.crt` are CAs, and `NAME.cert` and `NAME.key` are the client certificate.
 */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { errorCode } from "../../../model/error-message.ts";

export interface CertificateOptions {
  /**
   * The parent of the per-registry directories, such as `/etc/docker/certs.d`. Undefined if there is none.
   */
  readonly directory: string | undefined;
  /** Paths of the system CA bundle in various distributions. The first that exists is used. */
  readonly systemBundles: readonly string[];
}

export const systemBundlesDefault: readonly string[] = [
  "/etc/ssl/certs/ca-certificates.crt",
  "/etc/pki/tls/certs/ca-bundle.crt",
  "/etc/ssl/ca-bundle.pem",
  "/etc/ssl/cert.pem",
];

/** TLS options in the form that `fetch` accepts. */
export interface RegistryTls {
  readonly ca?: string[];
  readonly cert?: string;
  readonly key?: string;
}

export class RegistryCertificates {
  readonly #options: CertificateOptions;
  /** Hosts whose certificates failed verification without the system CAs. */
  readonly #hostsUsingSystemCas = new Set<string>();

  constructor(options: CertificateOptions) {
    this.#options = options;
  }

  /**
   * Returns the TLS options for `host`, which includes its port unless that is the default. Files are read on
   * every call, because certificates are renewed.
   */
  async tlsFor(host: string): Promise<RegistryTls> {
    const own = await this.#own(host);
    const authorities = own.ca ?? [];
    const all = this.#hostsUsingSystemCas.has(host)
      ? [...authorities, ...(await this.#system())]
      : authorities;
    return all.length === 0 ? own : { ...own, ca: all };
  }

  /** Adds the system CAs for `host` after a verification failure. Returns whether a retry could succeed. */
  async addSystemCas(host: string): Promise<boolean> {
    if (this.#hostsUsingSystemCas.has(host) || (await this.#system()).length === 0) return false;
    this.#hostsUsingSystemCas.add(host);
    return true;
  }

  async #own(host: string): Promise<RegistryTls> {
    const { directory } = this.#options;
    if (directory === undefined) return {};
    const hosts = await readdir(directory).catch((): string[] => []);
    // Normalize directory names like a URL's `host`, so that `HOST:443` and upper case match.
    const own = hosts.find(
      (name) => URL.canParse(`https://${name}`) && new URL(`https://${name}`).host === host,
    );
    if (own === undefined) return {};
    const folder = join(directory, own);
    const names = await readdir(folder).catch((): string[] => []);
    const read = (name: string): Promise<string> => readFile(join(folder, name), "utf8");
    const ca = await Promise.all(names.filter((name) => name.endsWith(".crt")).map(read));
    const client = names.find((name) => name.endsWith(".cert"));
    const key = client?.replace(/\.cert$/, ".key");
    const isPair = client !== undefined && key !== undefined && names.includes(key);
    return {
      ...(ca.length === 0 ? {} : { ca }),
      ...(isPair ? { cert: await read(client), key: await read(key) } : {}),
    };
  }

  async #system(): Promise<readonly string[]> {
    for (const path of this.#options.systemBundles) {
      const text = await readFile(path, "utf8").catch(() => undefined);
      if (text !== undefined) return [text];
    }
    return [];
  }
}

/** Returns whether `fetch` failed because the server's certificate is not trusted. */
export function isCertificateFailure(error: unknown): boolean {
  const code = errorCode(error) ?? "";
  return /CERT|SIGNATURE|ISSUER|SELF_SIGNED/.test(code);
}
