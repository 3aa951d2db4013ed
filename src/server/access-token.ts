/**
 * The bearer token for API requests over TCP. Unlike a Unix socket, a port has no owner or file mode to
 * restrict access.
 */
import { timingSafeEqual } from "node:crypto";
import { readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { rootCaller } from "../model/permissions/caller.ts";
import { ProblemError } from "../model/problems/problem.ts";
import { errorCode } from "../model/error-message.ts";
import type { Authenticator } from "./http/requests.ts";

const tokenPattern = /^[\w-]{43}$/;

/**
 * Returns the token in the file at `path`. If the file is missing or incomplete, writes a new token to it
 * with mode 0600.
 */
export function accessToken(path: string): string {
  const known = readToken(path);
  if (known !== undefined) return known;
  const token = Buffer.from(crypto.getRandomValues(new Uint8Array(32))).toString("base64url");
  const temporaryPath = `${path}.new`;
  rmSync(temporaryPath, { force: true });
  writeFileSync(temporaryPath, `${token}\n`, { mode: 0o600, flag: "wx", flush: true });
  renameSync(temporaryPath, path);
  return token;
}

function readToken(path: string): string | undefined {
  try {
    const text = readFileSync(path, "utf8").trim();
    return tokenPattern.test(text) ? text : undefined;
  } catch (error) {
    if (errorCode(error) === "ENOENT") return undefined;
    throw error;
  }
}

/**
 * Returns an authenticator that treats a request with `Authorization: Bearer TOKEN` as root and rejects all
 * others.
 */
export function bearerAuthenticator(token: string): Authenticator {
  const digest = (text: string): Buffer => new Bun.CryptoHasher("sha256").update(text).digest();
  const wanted = digest(token);
  return (request) => {
    // The scheme name is case-insensitive (RFC 9110, section 11.1).
    const presented = /^bearer +(\S+)$/i.exec(request.headers.get("authorization") ?? "")?.[1] ?? "";
    if (timingSafeEqual(digest(presented), wanted)) return rootCaller;
    throw new ProblemError({
      code: "unauthorized",
      message: "requests over TCP require the API token",
      next: "send the header Authorization: Bearer TOKEN; the file api-token in the agent's data directory holds it",
    });
  };
}
