/** What the entrance's store has of certificates. Later releases read these keys and values, so fields are only added. */
import { createHash, createPublicKey } from "node:crypto";
import * as v from "valibot";
import { valueKeyLengthMax } from "../../../model/store.ts";

/** Its holder alone speaks to the authority. */
export const orderLock = "order";

const obstacle = v.object({
  message: v.string(),
  next: v.exactOptional(v.string()),
  retryAtMs: v.exactOptional(v.number()),
  isProblem: v.exactOptional(v.boolean()),
});

/** Read as any text, so that a later release can add types. */
const challenge = v.optional(v.string());
export type ChallengeType = "http-01" | "dns-01";

const schemas = {
  /** Secret. One key for all authorities, so the thumbprint never changes. */
  account: v.object({ key: v.string() }),
  /** When the last orders were placed, and until when the authority wants none. */
  pace: v.object({
    authority: v.string(),
    placedMs: v.array(v.number()),
    pause: v.optional(v.object({ untilMs: v.number(), why: v.string(), next: v.optional(v.string()) })),
  }),
  /** Why a name waits, from the holder of the lock for all feeders. */
  notes: v.object({ byHost: v.array(v.tuple([v.string(), obstacle])) }),
  /** Secret. `pem` is the key and then the chain, without empty lines. */
  own: v.object({ host: v.string(), pem: v.string(), notBeforeMs: v.number(), notAfterMs: v.number() }),
  /** Secret. */
  ordered: v.object({
    host: v.string(),
    pem: v.string(),
    notBeforeMs: v.number(),
    notAfterMs: v.number(),
    renewAtMs: v.number(),
    authority: v.string(),
    unwantedSinceMs: v.optional(v.number()),
    obtainedAtMs: v.optional(v.number()),
    /** How the name was validated, and whether that succeeded although the name failed the check. The renewal goes the same way. */
    challenge,
    isBlind: v.optional(v.boolean()),
    /** The last window that the authority has suggested (RFC 9773), and when to request it again. */
    renewalInfo: v.optional(
      v.object({
        pollAtMs: v.number(),
        window: v.optional(v.object({ startMs: v.number(), endMs: v.number() })),
      }),
    ),
    /** No suggested window moves `renewAtMs` before this time. */
    earliestRenewalMs: v.optional(v.number()),
  }),
  /** Secret. An order under way with its new key, and the failures since the last certificate. */
  attempt: v.object({
    host: v.string(),
    authority: v.string(),
    pending: v.optional(
      v.object({
        url: v.string(),
        key: v.string(),
        record: v.optional(v.string()),
        placedAtMs: v.optional(v.number()),
        /** The authority has responded with 404 throughout the last turn. */
        isMissing: v.optional(v.boolean()),
      }),
    ),
    /** The order was placed although the name did not seem to lead here. */
    isBlind: v.boolean(),
    failures: v.number(),
    failed: v.optional(
      v.object({
        atMs: v.number(),
        why: v.string(),
        next: v.optional(v.string()),
        retryAtMs: v.optional(v.number()),
        /** The challenge type that has failed last, and the last reason for which DNS-01 has failed. */
        challenge,
        dnsFailure: v.optional(v.string()),
      }),
    ),
  }),
};

export type Kind = keyof typeof schemas;
export type Stored = { readonly [K in Kind]: Readonly<v.InferOutput<(typeof schemas)[K]>> };
export const kinds = Object.keys(schemas) as readonly Kind[];
export const keyPrefix = "tls.";

/** `tls.account`, `tls.own:shop.example.org`. A key has no `*`, and no host name has a `_`. */
export function keyOf(kind: Kind, host?: string): string {
  if (host === undefined) return `${keyPrefix}${kind}`;
  const key = `${keyPrefix}${kind}:${host.replace("*", "_")}`;
  if (key.length <= valueKeyLengthMax) return key;
  return `${key.slice(0, 200)}=${createHash("sha256").update(host).digest("hex").slice(0, 32)}`;
}

export function kindOf(key: string): Kind | undefined {
  return kinds.find((kind) => key === keyOf(kind) || key.startsWith(`${keyOf(kind)}:`));
}

/** Undefined: somebody has put something else there. */
export function readStored(key: string, bytes: Uint8Array): Stored[Kind] | undefined {
  const kind = kindOf(key);
  if (kind === undefined) return undefined;
  try {
    const value = v.parse(schemas[kind], JSON.parse(Buffer.from(bytes).toString()));
    if ("key" in value) thumbprintOf(value.key);
    if (!("host" in value)) return key === keyOf(kind) ? value : undefined;
    return /^(\*\.)?[a-z\d.-]+$/.test(value.host) && key === keyOf(kind, value.host) ? value : undefined;
  } catch {
    return undefined;
  }
}

/** The second half of each answer to an HTTP-01 challenge (RFC 7638), of an EC key. It is public. */
export function thumbprintOf(accountKey: string): string {
  const { crv, kty, x, y } = createPublicKey(accountKey).export({ format: "jwk" });
  return createHash("sha256").update(JSON.stringify({ crv, kty, x, y })).digest("base64url");
}
