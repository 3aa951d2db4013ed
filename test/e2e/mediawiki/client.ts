/** A client of MediaWiki that connects from a lab's switch to one address, over HTTPS. */
import { join } from "node:path";
import { notYet, waitFor } from "../../wait-for.ts";
import type { IngressLab } from "../ingress-lab.ts";

/** A request that takes this long counts as hung. The ingress itself tries to connect for up to 30 s. */
const hangSeconds = 45;
const curlTimedOut = 28;

export interface Site {
  readonly host: string;
  readonly address: string;
  readonly adminPassword: string;
}

/** The parts of the API's responses that the test reads. */
interface ApiResponse {
  readonly error?: { readonly code: string };
  readonly clientlogin?: { readonly status: string };
  readonly edit?: { readonly newrevid?: number };
  readonly upload?: { readonly imageinfo?: { readonly url: string } };
  readonly query?: {
    readonly tokens?: { readonly logintoken?: string; readonly csrftoken?: string };
    readonly pages?: readonly { readonly revisions?: readonly { readonly content: string }[] }[];
  };
}

export class RequestFailed extends Error {}

/** Repeats requests until they succeed. */
function retrying<T extends object | string>(what: string, requests: () => Promise<T>): Promise<T> {
  return waitFor(what, () =>
    requests().catch((error: unknown) => {
      if (error instanceof RequestFailed) return notYet(error.message);
      throw error;
    }),
  );
}

export class WikiClient {
  /** The requests that ended with a timeout, and not with a response or a reset. */
  readonly hangs: string[] = [];
  longestRequestMs = 0;
  readonly #lab: IngressLab;
  readonly #site: Site;
  #token = "";

  constructor(lab: IngressLab, site: Site) {
    this.#lab = lab;
    this.#site = site;
  }

  /** Starts the session that all later requests use. */
  async logIn(): Promise<void> {
    const jar = ["--cookie-jar", this.#file("cookies")];
    const tokens = { action: "query", meta: "tokens", type: "login|csrf" };
    this.#token = await retrying("Admin logs in", async () => {
      const login = {
        action: "clientlogin",
        username: "Admin",
        password: this.#site.adminPassword,
        loginreturnurl: `https://${this.#site.host}/`,
        logintoken: await this.#api(tokens, ({ query }) => query?.tokens?.logintoken, jar),
      };
      await this.#api(login, ({ clientlogin }) => clientlogin?.status === "PASS" || undefined, jar);
      return this.#api(tokens, ({ query }) => query?.tokens?.csrftoken, jar);
    });
  }

  /** Saves a page, and returns the ID of its new revision. */
  edit(title: string, text: string): Promise<number> {
    return this.#api({ action: "edit", title, text, token: this.#token }, ({ edit }) => edit?.newrevid);
  }

  /** Uploads a file, and returns its URL. Only one upload may run at a time. */
  async upload(filename: string, content: Uint8Array): Promise<string> {
    await Bun.write(this.#file("upload"), content);
    const fields = { action: "upload", filename, token: this.#token };
    return this.#api(fields, ({ upload }) => upload?.imageinfo?.url, [
      "--form",
      `file=@${this.#file("upload")}`,
    ]);
  }

  /** Returns the texts of those revisions that exist. */
  async textsOf(revisions: readonly number[]): Promise<ReadonlySet<string>> {
    const texts = new Set<string>();
    const batchSize = 50;
    for (let at = 0; at < revisions.length; at += batchSize) {
      const revids = revisions.slice(at, at + batchSize).join("|");
      const { pages = [] } = await retrying("the wiki lists revisions", () =>
        this.#api({ action: "query", prop: "revisions", rvprop: "content", revids }, ({ query }) => query),
      );
      for (const { content } of pages.flatMap((page) => page.revisions ?? [])) texts.add(content);
    }
    return texts;
  }

  /** Returns a file's content, which is empty if the file is missing. Only one download may run at a time. */
  download(url: string): Promise<Buffer> {
    const file = this.#file("download");
    return retrying(`the wiki serves ${url}`, async () => {
      const status = await this.#curl("download", ["--output", file, "--write-out", "%{http_code}", url]);
      if (status === "404") return Buffer.alloc(0);
      if (status !== "200") throw new RequestFailed(`status ${status}`);
      return Buffer.from(await Bun.file(file).arrayBuffer());
    });
  }

  async #api<T>(
    fields: Readonly<Record<string, string> & { action: string }>,
    pick: (response: ApiResponse) => T | undefined,
    flags: readonly string[] = [],
  ): Promise<T> {
    const text = await this.#curl(fields.action, [
      ...["--fail", "--cookie", this.#file("cookies"), ...flags],
      ...Object.entries(fields).flatMap(([name, value]) => ["--form-string", `${name}=${value}`]),
      `https://${this.#site.host}/api.php?format=json&formatversion=2`,
    ]);
    // MediaWiki reports some errors as HTML, with status 200.
    const response: ApiResponse = text.startsWith("{") && text.endsWith("}") ? JSON.parse(text) : {};
    const result = pick(response);
    if (result === undefined) throw new RequestFailed(response.error?.code ?? text.slice(0, 200));
    return result;
  }

  async #curl(what: string, args: readonly string[]): Promise<string> {
    const began = new Date();
    const { code, out, errors } = await this.#lab.curl(
      ...["--connect-to", `::${this.#site.address}:`, "--max-time", String(hangSeconds)],
      // A floating IP's new machine resets a connection only when the client sends a packet.
      ...["--keepalive-time", "2", ...args],
    );
    this.longestRequestMs = Math.max(this.longestRequestMs, Date.now() - began.getTime());
    if (code === curlTimedOut || /timed out|errno 110/.test(errors))
      this.hangs.push(`${began.toISOString()} ${what}: ${errors}`);
    if (code !== 0) throw new RequestFailed(errors.trim());
    return out;
  }

  #file(name: string): string {
    return join(this.#lab.fleet.directory, name);
  }
}
