/** The certificate parameters of `muster add ingress`, documented in docs/guides/certificates.md. */
import { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import type { InstallContext, Parameter, Values } from "../../addon.ts";

export interface Settings {
  /** The URL of the CA's ACME directory. */
  readonly authority: string;
  /** The root certificates that verify a private CA's HTTPS endpoint. */
  readonly authorityCa: string | undefined;
  readonly mail: string | undefined;
  readonly binding: { readonly kid: string; readonly hmacKey: string } | undefined;
  readonly hook: string | undefined;
  readonly resolver: string | undefined;
}

const authorities = new Map([
  ["letsencrypt", "https://acme-v02.api.letsencrypt.org/directory"],
  ["staging", "https://acme-staging-v02.api.letsencrypt.org/directory"],
]);

const directoryOf = (text: string): string => authorities.get(text.trim().toLowerCase()) ?? text.trim();
const errorUnless = (isValid: boolean, expected: string) => (isValid ? undefined : `expected ${expected}`);

function rootsIn(text: string): string | undefined {
  try {
    const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
    return blocks?.map((block) => new X509Certificate(block).toString()).join("");
  } catch {
    return undefined;
  }
}

function isServer(text: string): boolean {
  const [, bracketed, plain, port = "53"] = /^(?:\[(.+)\]|([\d.]+)):(\d{1,5})$/.exec(text) ?? [];
  return isIP(bracketed ?? plain ?? text) !== 0 && Number(port) >= 1 && Number(port) <= 65_535;
}

export const certificateParameters: readonly Parameter[] = [
  {
    name: "mail",
    help: "contact email address for the certificate authority",
    fault: (text) =>
      errorUnless(
        /^[\w.+'=-]+@[a-z\d-]+(\.[a-z\d-]+)+$/i.test(text.trim()),
        "one address, such as ann@example.org",
      ),
  },
  {
    name: "authority",
    help: "letsencrypt, staging, or the URL of an ACME directory; using it accepts its terms of service",
    default: "letsencrypt",
    fault(text) {
      const url = URL.parse(directoryOf(text));
      const isValid = url?.protocol === "https:" && url.username === "" && url.password === "";
      return errorUnless(isValid, "letsencrypt, staging, or the https:// URL of an ACME directory");
    },
  },
  {
    name: "authority-ca",
    help: "root certificate that verifies a private CA's HTTPS endpoint, as @FILE",
    fault: (text) =>
      text.includes("PRIVATE KEY")
        ? "expected only certificates, but found a private key"
        : errorUnless(rootsIn(text) !== undefined, "certificates in PEM, such as authority-ca=@root.pem"),
  },
  {
    name: "authority-account",
    help: "KEY-ID:HMAC-KEY, for a CA that requires external account binding",
    secret: true,
    fault: (text) =>
      errorUnless(/^[!-~]+:[\w+/-]{16,}=*$/.test(text.trim()), "KEY-ID:HMAC-KEY, with the key in base64"),
  },
  {
    name: "dns-hook",
    help: "URL that sets TXT records in lego's httpreq format, with USER:PASSWORD@ if needed; for wildcards and unreachable hosts",
    secret: true,
    fault: (text) =>
      errorUnless(
        /^https?:$/.test(URL.parse(text.trim())?.protocol ?? ""),
        "a URL such as https://USER:PASSWORD@dns.example.org/acme",
      ),
  },
  {
    name: "resolver",
    help: "DNS server to use for looking up hosts, instead of the node's resolver",
    fault: (text) => errorUnless(isServer(text.trim()), "an address such as 192.0.2.53 or 192.0.2.53:5353"),
  },
];

/** Returns a validation error if the parameters conflict. Used as `Addon.fault`. */
export function certificateFault({ values }: Pick<InstallContext, "values">): string | undefined {
  const isPublic = [...authorities.values()].includes(settingsOf(values).authority);
  return isPublic && values["authority-ca"] !== undefined
    ? "authority-ca applies only to a private CA: set authority to its URL, or unset it with authority-ca="
    : undefined;
}

export function settingsOf(values: Values): Settings {
  const [, kid, hmacKey] = /^(.+):(.+)$/.exec(values["authority-account"]?.trim() ?? "") ?? [];
  return {
    authority: directoryOf(values["authority"] ?? "letsencrypt"),
    authorityCa: rootsIn(values["authority-ca"] ?? ""),
    mail: values["mail"]?.trim(),
    binding: kid === undefined || hmacKey === undefined ? undefined : { kid, hmacKey },
    hook: values["dns-hook"]?.trim(),
    resolver: values["resolver"]?.trim(),
  };
}
