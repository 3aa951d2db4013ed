/** Who may look: a link's key is traded once for the token of a session, and only the server's own page may ask. */
import { ProblemError } from "../../../model/problem.ts";

export const admissionLimits = { links: 16, linkMs: 15 * 60_000, sessions: 32 };

const anotherLink = "press Enter where muster ui --web runs, and open the link that it prints";

const newSecret = (): string =>
  crypto.getRandomValues(new Uint8Array(32)).toBase64({ alphabet: "base64url", omitPadding: true });

/** Secrets are looked up by their digests, so the time of a look-up tells nothing of them. */
export const digestOf = (secret: string): string => Bun.CryptoHasher.hash("sha256", secret, "base64");

export class Sessions {
  /** Until when each key is good; the oldest first. */
  readonly #keys = new Map<string, number>();
  /** The one that was used longest ago first. */
  readonly #sessions = new Map<string, AbortController>();

  newKey(): string {
    const key = newSecret();
    this.#keys.set(digestOf(key), Date.now() + admissionLimits.linkMs);
    for (const old of [...this.#keys.keys()].slice(0, -admissionLimits.links)) this.#keys.delete(old);
    return key;
  }

  /** The token of a new session. */
  trade(key: string): string {
    const untilMs = this.#keys.get(digestOf(key)) ?? 0;
    this.#keys.delete(digestOf(key));
    if (Date.now() > untilMs) throw unauthorized("this link has been used, or is too old");
    const token = newSecret();
    this.#sessions.set(digestOf(token), new AbortController());
    for (const [old, session] of [...this.#sessions].slice(0, -admissionLimits.sessions)) {
      this.#sessions.delete(old);
      session.abort();
    }
    return token;
  }

  /** Aborts when the session of the request ends. */
  admit(request: Request): AbortSignal {
    const digest = digestOf(bearerOf(request) ?? "");
    const session = this.#sessions.get(digest);
    if (session === undefined) throw unauthorized("this browser has no session");
    this.#sessions.delete(digest);
    this.#sessions.set(digest, session);
    return session.signal;
  }
}

/** Never from the address or a cookie: the one gets into logs, and a browser sends the other for any page. */
export function bearerOf({ headers }: Request): string | undefined {
  return (/^Bearer +(\S+)$/i.exec(headers.get("authorization") ?? "") ??
    /(?:^|, *)bearer\.([^\s,]+)/.exec(headers.get("sec-websocket-protocol") ?? ""))?.[1];
}

function unauthorized(message: string): ProblemError {
  return new ProblemError({ code: "unauthorized", message, next: anotherLink });
}

/** Any port, for a tunnel changes it. Another site may point a name of its own at this address, and would be let in as that. */
export function isLoopbackHost({ headers }: Request): boolean {
  return /^(127\.0\.0\.1|localhost|\[::1\])(:\d{1,5})?$/.test(headers.get("host") ?? "");
}

/** A page on another port of this machine is another origin too: replicas publish such ports. */
export function isOfAnotherPage({ headers }: Request, scheme: "http" | "https"): boolean {
  const origin = headers.get("origin");
  return origin !== null && origin !== `${scheme}://${headers.get("host")}`;
}

/** On every answer. Only xterm.js needs the inline styles. */
export const guardHeaders: Readonly<Record<string, string>> = {
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "x-content-type-options": "nosniff",
  "referrer-policy": "no-referrer",
  "cache-control": "no-store",
};
