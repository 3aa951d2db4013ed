/** API tokens, for callers without a local account. The fleet stores only a token's digest. */
import type { Problem } from "../problems/problem.ts";

/** Makes tokens recognizable to users and to secret scanners. */
export const tokenPrefix = "muster_";
/**
 * The number of random bytes in a token. With this much entropy, the digest needs neither a slow hash nor a
 * salt.
 */
export const tokenBytes = 32;
/** Tokens use hex digits, so that a double click selects the whole token. */
export const tokenPattern = /^muster_[0-9a-f]{64}$/;

/** Redacts tokens in text that echoes user input, where a token may have been typed in place of a name. */
export function withoutTokens(text: string): string {
  return text.replaceAll(/muster_[0-9a-f]{32,}/gi, `${tokenPrefix}...`);
}

/** The header in which a program with `api: fleet` passes the token of the user it acts for. */
export const tokenHeader = "Muster-Token";

export const tokenTtlMsMin = 1_000;
export const tokenTtlMsMax = 3_650 * 86_400_000;

/** The token data that a grant stores. */
export interface KeptToken {
  /** The hex digest of the whole token. */
  readonly sha256: string;
  /** Wall-clock expiry. If absent, the token is valid until it is revoked. */
  readonly expiresMs?: number;
  /** Set once the token's lifetime has certainly ended, whatever any clock says. */
  readonly isExpired?: true;
}

export function isExpired(token: KeptToken | undefined, wallMs: number): boolean {
  return token?.isExpired === true || (token?.expiresMs ?? Infinity) <= wallMs;
}

/**
 * All invalid tokens get the same error, so that the error reveals nothing about current or former tokens.
 */
export const unknownTokenProblem: Problem = {
  code: "unauthorized",
  message: "the token is not accepted: it is unknown here, has expired, or was replaced or revoked",
  next: "ask an operator for a new token",
};
