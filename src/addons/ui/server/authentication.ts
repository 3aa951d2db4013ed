/**
 * Authentication for the web dashboard. A login link's key is exchanged once for a session token, and only
 * the server's own origin may send requests.
 */
import { ProblemError } from "../../../model/problems/problem.ts";
import { bearerOf, digestOf } from "../../tokens/bearer.ts";

export const sessionLimits = { links: 16, linkMs: 15 * 60_000, sessions: 32 };

const newLinkHint = "press Enter in the terminal that runs muster ui --web, and open the new link";

const newSecret = (): string =>
  crypto.getRandomValues(new Uint8Array(32)).toBase64({ alphabet: "base64url", omitPadding: true });

export class Sessions {
  /** The creation time of each link key, oldest first. Both clocks count: one may go back, and one stops in suspend. */
  readonly #keys = new Map<string, { readonly wallMs: number; readonly monotonicMs: number }>();
  /** The sessions, least recently used first. */
  readonly #sessions = new Map<string, AbortController>();

  newKey(): string {
    const key = newSecret();
    this.#keys.set(digestOf(key), { wallMs: Date.now(), monotonicMs: performance.now() });
    for (const old of [...this.#keys.keys()].slice(0, -sessionLimits.links)) this.#keys.delete(old);
    return key;
  }

  /** Exchanges a link key for the token of a new session. */
  exchangeKey(key: string): string {
    const made = this.#keys.get(digestOf(key));
    this.#keys.delete(digestOf(key));
    const ageMs = made ? Math.max(Date.now() - made.wallMs, performance.now() - made.monotonicMs) : Infinity;
    if (ageMs > sessionLimits.linkMs) throw unauthorized("this link has already been used, or has expired");
    const token = newSecret();
    this.#sessions.set(digestOf(token), new AbortController());
    for (const [old, session] of [...this.#sessions].slice(0, -sessionLimits.sessions)) {
      this.#sessions.delete(old);
      session.abort();
    }
    return token;
  }

  /** Authenticates a request. Returns a signal that aborts when the request's session ends. */
  authenticate(request: Request): AbortSignal {
    const digest = digestOf(bearerOf(request) ?? "");
    const session = this.#sessions.get(digest);
    if (session === undefined) throw unauthorized("this browser is not logged in to the dashboard");
    this.#sessions.delete(digest);
    this.#sessions.set(digest, session);
    return session.signal;
  }
}

function unauthorized(message: string): ProblemError {
  return new ProblemError({ code: "unauthorized", message, next: newLinkHint });
}

/**
 * Returns whether the Host header is a loopback name. The check prevents DNS rebinding. Any port is accepted,
 * because a tunnel may change the port.
 */
export function isLoopbackHost({ headers }: Request): boolean {
  return /^(127\.0\.0\.1|localhost|\[::1\])(:\d{1,5})?$/.test(headers.get("host") ?? "");
}

/**
 * Returns whether the request is cross-origin. Another port on this machine counts as another origin, because
 * any deployment may publish a web page on such a port.
 */
export function isCrossOrigin({ headers }: Request, scheme: "http" | "https"): boolean {
  const origin = headers.get("origin");
  return origin !== null && origin !== `${scheme}://${headers.get("host")}`;
}

/** Security headers for every response. Only xterm.js needs the inline styles. */
export const securityHeaders: Readonly<Record<string, string>> = {
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "x-content-type-options": "nosniff",
  "referrer-policy": "no-referrer",
  "cache-control": "no-store",
};
