/**
 * The bearer tokens for API requests over TCP. Unlike a Unix socket, a port has no owner or file mode to
 * restrict access.
 */
import { timingSafeEqual } from "node:crypto";
import { readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import type { AccessApi } from "../api/access.ts";
import type { Grant } from "../model/permissions/access.ts";
import { rootCaller } from "../model/permissions/caller.ts";
import { ProblemError } from "../model/problems/problem.ts";
import { errorCode } from "../model/error-message.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import { unknownTokenProblem } from "../model/permissions/token.ts";
import { sha256Hex } from "../wire/encoding/digest.ts";
import type { Authenticator } from "./http/requests.ts";

export type KnownAccess = Pick<AccessApi, "current" | "hasCaughtUp">;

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
    if (timingSafeEqual(digest(bearerOf(request) ?? ""), wanted)) return rootCaller;
    throw new ProblemError({
      code: "unauthorized",
      message: "requests over TCP require the API token",
      next: "send the header Authorization: Bearer TOKEN; the file api-token in the agent's data directory holds it",
    });
  };
}

/** Returns the authenticator of the metrics listener, which accepts the fleet's tokens. */
export function grantAuthenticator(access: KnownAccess): Authenticator {
  return (request) => {
    const token = bearerOf(request);
    if (token === undefined)
      throw new ProblemError({
        code: "unauthorized",
        message: "metrics require a token in the header Authorization: Bearer TOKEN",
        next: "an operator can run: muster access add prometheus --role viewer -A --token --expires never",
      });
    const { name, role, namespaces } = tokenGrant(access, token);
    return { name, role, ...omitUndefined({ namespaces }) };
  };
}

/** The scheme name is case-insensitive (RFC 9110, section 11.1). */
function bearerOf({ headers }: Request): string | undefined {
  return /^bearer +(\S+)$/i.exec(headers.get("authorization") ?? "")?.[1];
}

/**
 * Returns the token's grant. Compares against every digest in constant time, so the duration depends only
 * on the number of grants.
 */
export function tokenGrant(access: KnownAccess, token: string): Grant {
  const shown = Buffer.from(sha256Hex(token));
  const [grant] = loadedGrants(access).filter(
    (one) => one.token !== undefined && timingSafeEqual(shown, Buffer.from(one.token.sha256)),
  );
  if (grant === undefined) throw new ProblemError(unknownTokenProblem);
  return grant;
}

/** Throws a retryable error until the grants are loaded. A client would give up if a valid token looked unknown. */
export function loadedGrants(access: KnownAccess): readonly Grant[] {
  if (access.hasCaughtUp()) return access.current();
  throw new ProblemError({
    code: "stopping",
    message: "this agent has just started and has not loaded the access grants yet",
    next: "retry in a few seconds",
  });
}
