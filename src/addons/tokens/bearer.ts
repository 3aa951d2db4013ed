/** Bearer tokens in requests. */

/**
 * Returns the hash under which a secret is stored. Looking up hashes prevents timing attacks on the secrets.
 */
export const digestOf = (secret: string): string => Bun.CryptoHasher.hash("sha256", secret, "base64");

/**
 * Returns the request's bearer token. The token is never read from the URL, because URLs get logged. Cookies
 * are not used either, because a browser would also send a cookie with requests from other pages.
 */
export function bearerOf({ headers }: Request): string | undefined {
  return (/^Bearer +(\S+)$/i.exec(headers.get("authorization") ?? "") ??
    /(?:^|, *)bearer\.([^\s,]+)/.exec(headers.get("sec-websocket-protocol") ?? ""))?.[1];
}
