/**
 * The way to a certificate authority. acme-client speaks the protocol, but its requests go by `fetch` here: its own sleep through
 * any Retry-After where no lost lock can stop them, have no time limit, and keep neither the type of a refusal nor that header.
 */
import type { Client } from "acme-client";
import { readAtMost } from "../../../client/bounded-input.ts";
import { harmless } from "../../../model/unseen.ts";
import { retryAfterMs } from "./decide.ts";
import { codeOf } from "./dns.ts";
import type { Settings } from "./parameters.ts";

const answerMs = 30_000;
const answerBytesMax = 64 * 1024;

/** Loaded with the first order: most processes never place one. */
export const loadAcme = async () => (await import("acme-client")).default;

const directoryMs = 6 * 3_600_000;
const changeMail =
  "give a real address with muster add entrance mail=ADDRESS, or none with muster add entrance mail=";

/** The advice for a type of refusal. */
const remedies: ReadonlyMap<string, string> = new Map([
  ["invalidContact", changeMail],
  ["invalidEmail", changeMail],
  ["unsupportedContact", changeMail],
  ["rateLimited", "wait for the next attempt. A wildcard needs only one certificate for all its names"],
]);

export class AuthorityError extends Error {
  override readonly name = "AuthorityError";
  /** 0: there was no answer. */
  readonly status: number;
  /** Of RFC 8555, without its prefix: `rateLimited`. */
  readonly type: string;
  readonly waitMs: number | undefined;
  readonly next: string | undefined;
  /** It concerns the account or the authority, and no single name. */
  isOfAll: boolean;

  constructor(message: string, status = 0, type = "", waitMs?: number) {
    super(message);
    [this.status, this.type, this.waitMs] = [status, type, waitMs];
    this.next = remedies.get(type);
    this.isOfAll = status === 0 || status === 503 || type === "accountDoesNotExist";
  }
}

export function problemOf(problem: unknown): { readonly type: string; readonly detail: string } {
  const { type, detail } = Object(problem) as { type?: unknown; detail?: unknown };
  const text = (value: unknown): string => (typeof value === "string" ? harmless(value).slice(0, 300) : "");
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

  /** The authority finds the account by its key, or makes it. So the store needs no URL of it. */
  client(): Promise<Client> {
    this.#client ??= this.#register().catch((error: unknown) => {
      this.#client = undefined;
      const told =
        error instanceof AuthorityError
          ? error
          : new AuthorityError(`${this.#settings.authority} is no ACME directory`);
      told.isOfAll = true;
      throw told;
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
        untilMs: Date.now() + directoryMs,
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
      ...(binding === undefined ? {} : { externalAccountBinding: binding }),
    });
    // Every request of the pinned version passes this method.
    Object.assign(Reflect.get(client, "http"), { request: this.#request.bind(this) });
    await client.createAccount({
      termsOfServiceAgreed: true,
      contact: mail === undefined ? [] : [`mailto:${mail}`],
    });
    return client;
  }

  async #request(url: string, method: string, { data: sent }: { readonly data?: unknown } = {}) {
    const { authorityCa, authority } = this.#settings;
    const signal = AbortSignal.any([this.#signal, AbortSignal.timeout(answerMs)]);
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
          : Buffer.from((await readAtMost(response.body, answerBytesMax, signal)) ?? []).toString();
    } catch (error) {
      const code = codeOf(error);
      const advice = /CERT|SIGNATURE/.test(code)
        ? "; a private authority needs its root as authority-ca=@FILE"
        : "";
      throw new AuthorityError(
        `the authority at ${new URL(authority).host} cannot be reached (${code})${advice}`,
      );
    }
    const { status, headers } = response;
    const data = jsonOr(text);
    const waitMs = retryAfterMs(headers.get("retry-after"), Date.now());
    const { type, detail } = problemOf(data);
    if (status >= 300 && type !== "badNonce") {
      if (type === "accountDoesNotExist") this.#client = undefined;
      const advice = type === "externalAccountRequired" ? "; give authority-account=KEY-ID:HMAC-KEY" : "";
      const what =
        remedies.get(type) === changeMail ? "refuses the contact address in mail" : `answers ${status}`;
      throw new AuthorityError(
        `the authority ${what}${detail && `: ${detail}`}${advice}`,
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
