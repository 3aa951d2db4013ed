/**
 * The tokens of pods: JSON Web Tokens with an HMAC. Whoever translates a workload signs its token, so editors
 * have a key. The token of an operator-only workload has another key, which only operators can read.
 */
import { createHmac, timingSafeEqual } from "node:crypto";
import { leaseStoreName } from "../../model/storage/store.ts";
import * as v from "valibot";

/** The name of the add-on, of its deployment and of its store. */
export const podApiName = leaseStoreName;

export interface PodCredentials {
  /** The server's certificate and then its CA's, or only a self-signed certificate. */
  readonly certificate: string;
  readonly editorKey: string;
  readonly operatorKey?: string;
}

/** Returns the pods' `ca.crt`. For credentials without a CA, that is the server's self-signed certificate. */
export function caOf({ certificate }: PodCredentials): string {
  return certificate.slice(certificate.lastIndexOf("-----BEGIN"));
}

const claimsSchema = v.object({ account: v.string(), workload: v.string(), uid: v.string() });

export type Claims = v.InferOutput<typeof claimsSchema>;

export function enableCommand(namespace: string): string {
  return `muster add ${podApiName} -n ${namespace}`;
}

export function signToken(claims: Claims, key: string): string {
  const parts = [{ alg: "HS256", typ: "JWT" }, claims];
  return signed(parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join("."), key);
}

function signed(text: string, key: string): string {
  return `${text}.${createHmac("sha256", key).update(text).digest("base64url")}`;
}

/** Returns undefined unless the key has signed the token. */
export function verifyToken(token: string, key: string): Claims | undefined {
  const [header, payload = ""] = token.split(".");
  const [given, expected] = [Buffer.from(token), Buffer.from(signed(`${header}.${payload}`, key))];
  if (given.length !== expected.length || !timingSafeEqual(given, expected)) return undefined;
  const text = Buffer.from(payload, "base64url").toString();
  const claims = v.safeParse(v.pipe(v.string(), v.parseJson(), claimsSchema), text);
  return claims.success ? claims.output : undefined;
}
