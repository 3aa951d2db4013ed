/**
 * The ACME client for a certificate authority (CA).
 *
 * The library acme-client implements the protocol, but its HTTP layer is replaced with `fetch`, because the
 * library's own requests:
 * - sleep through a Retry-After of any length, and have no timeout
 * - cannot be aborted when this replica loses the lock for ordering certificates
 * - discard the Retry-After header and the ACME error type
 */
import type { Client } from "acme-client";
import { errorMessage } from "../../../model/error-message.ts";
import { readAtMost } from "../../../client/bounded-input.ts";
import { sanitize } from "../../../model/sanitize.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { retryAfterMs } from "./decide.ts";
import { codeOf } from "./dns.ts";
import type { Settings } from "./parameters.ts";

const requestTimeoutMs = 30_000;
const responseBytesMax = 64 * 1024;

/** Loads acme-client on the first order, because most processes never need it. */
export const loadAcme = async () => (await import("acme-client")).default;

const directoryCacheMs = 6 * 3_600_000;
const changeMail =
  "set a valid address with muster add ingress mail=ADDRESS, or remove it with muster add ingress mail=";

/** The hint to show for each ACME error type. */
const hints: ReadonlyMap<string, string> = new Map([
  ["invalidContact", changeMail],
  ["invalidEmail", changeMail],
  ["unsupportedContact", changeMail],
  [
    "rateLimited",
    "wait for the next automatic attempt, or use a wildcard certificate, which covers many host names with one request",
  ],
]);

export class AuthorityError extends Error {
  override readonly name = "AuthorityError";
  /** The HTTP status, or 0 if there was no response. */
  readonly status: number;
  /** The RFC 8555 error type without its URN prefix, such as `rateLimited`. */
  readonly type: string;
  readonly waitMs: number | undefined;
  readonly next: string | undefined;
  /** Whether the error affects the whole account or CA rather than one host. */
  isOfAll: boolean;

  constructor(message: string, status = 0, type = "", waitMs?: number) {
    super(message);
    [this.status, this.type, this.waitMs] = [status, type, waitMs];
    this.next = hints.get(type);
    this.isOfAll = status === 0 || status === 503 || type === "accountDoesNotExist";
  }
}

export function problemOf(problem: unknown): { readonly type: string; readonly detail: string } {
  const { type, detail } = Object(problem) as { type?: unknown; detail?: unknown };
  const text = (value: unknown): string => (typeof value === "string" ? sanitize(value).slice(0, 300) : "");
  return { type: text(type).replace(/^.*:/, ""), detail: text(detail) };
}

export class Authority {
  readonly #settings: Settings;
  readonly #accountKey: string;
  readonly #signal: AbortSignal;
  #client: Promise<Client> | undefined;
  #directory: { readonly renewalInfo: string | undefined; readonly untilMs: number } | undefined;

  constructor(settings: Settings, accountKey: string, signal: AbortSignal) {
    [this.#settings, this.#accountKey, this.#signal] = [settings, accountKey, signal];
  }

  /**
   * Returns a registered client. The CA looks up the account by its key, or creates it, so the account URL is
   * not stored.
   */
  client(): Promise<Client> {
    this.#client ??= this.#register().catch((error: unknown) => {
      this.#client = undefined;
      const failure =
        error instanceof AuthorityError
          ? error
          : new AuthorityError(
              `cannot register an account with the ACME directory at ${this.#settings.authority}: ${errorMessage(error)}`,
            );
      failure.isOfAll = true;
      throw failure;
    });
    return this.#client;
  }

  /** Returns the directory's `renewalInfo` URL, or undefined if the authority does not support RFC 9773. */
  async renewalInfoUrl(): Promise<string | undefined> {
    if (this.#directory === undefined || Date.now() >= this.#directory.untilMs) {
      const { renewalInfo } = Object((await this.get(this.#settings.authority)).data) as {
        renewalInfo?: unknown;
      };
      const url = typeof renewalInfo === "string" ? URL.parse(renewalInfo) : null;
      this.#directory = {
        renewalInfo: url?.protocol === "https:" ? url.href : undefined,
        untilMs: Date.now() + directoryCacheMs,
      };
    }
    return this.#directory.renewalInfo;
  }

  /** Sends a GET request, which needs no account. `waitMs` is the response's Retry-After. */
  async get(url: string): Promise<{ readonly data: unknown; readonly waitMs: number | undefined }> {
    const { data, headers } = await this.#request(url, "get");
    return { data, waitMs: retryAfterMs(headers["retry-after"] ?? null, Date.now()) };
  }

  async #register(): Promise<Client> {
    const { authority, binding, mail } = this.#settings;
    const client = new (await loadAcme()).Client({
      directoryUrl: authority,
      accountKey: this.#accountKey,
      ...omitUndefined({ externalAccountBinding: binding }),
    });
    // Replace the library's HTTP layer. In the pinned version of acme-client, every request goes through
    // `http.request`.
    Object.assign(Reflect.get(client, "http"), { request: this.#request.bind(this) });
    await client.createAccount({
      termsOfServiceAgreed: true,
      contact: mail === undefined ? [] : [`mailto:${mail}`],
    });
    return client;
  }

  async #request(url: string, method: string, { data: sent }: { readonly data?: unknown } = {}) {
    const { authorityCa, authority } = this.#settings;
    const signal = AbortSignal.any([this.#signal, AbortSignal.timeout(requestTimeoutMs)]);
    let response: Response;
    let text: string;
    try {
      response = await fetch(url, {
        method: method.toUpperCase(),
        headers: { "content-type": "application/jose+json", "user-agent": "muster acme-client/5" },
        ...(sent === undefined ? {} : { body: JSON.stringify(sent) }),
        ...(authorityCa === undefined ? {} : { tls: { ca: authorityCa } }),
        redirect: "manual",
        signal,
      });
      text =
        response.body === null
          ? ""
          : Buffer.from((await readAtMost(response.body, responseBytesMax, signal)) ?? []).toString();
    } catch (error) {
      const code = codeOf(error);
      const advice = /CERT|SIGNATURE/.test(code)
        ? "; for a private CA, set its root certificate with authority-ca=@FILE"
        : "";
      throw new AuthorityError(
        `the certificate authority at ${new URL(authority).host} cannot be reached (${code})${advice}`,
      );
    }
    const { status, headers } = response;
    const data = jsonOr(text);
    const waitMs = retryAfterMs(headers.get("retry-after"), Date.now());
    const { type, detail } = problemOf(data);
    if (status >= 300 && type !== "badNonce") {
      if (type === "accountDoesNotExist") this.#client = undefined;
      const advice = type === "externalAccountRequired" ? "; set authority-account=KEY-ID:HMAC-KEY" : "";
      const what =
        hints.get(type) === changeMail
          ? "rejected the contact address in the mail parameter"
          : `returned ${status}`;
      throw new AuthorityError(
        `the certificate authority ${what}${detail && `: ${detail}`}${advice}`,
        status,
        type,
        waitMs,
      );
    }
    return {
      status,
      headers: Object.fromEntries(headers),
      data: typeof data === "object" ? { ...data, waitMs } : data,
    };
  }
}

function jsonOr(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}
