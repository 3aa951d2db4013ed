/**
 * The schemas of the certificate values in the ingress's store. Later releases read these keys and values, so
 * fields may only be added.
 */
import { createHash, createPublicKey } from "node:crypto";
import * as v from "valibot";
import { valueKeyLengthMax } from "../../../model/storage/store.ts";

/**
 * Name of the lock for ordering certificates. Only the ingress controller that holds it contacts the
 * certificate authority (CA).
 */
export const orderLock = "order";

const obstacle = v.object({
  message: v.string(),
  next: v.exactOptional(v.string()),
  retryAtMs: v.exactOptional(v.number()),
  isProblem: v.exactOptional(v.boolean()),
});

/** A challenge type. Any string is accepted, so that a later release can add types. */
const challenge = v.optional(v.string());
export type ChallengeType = "http-01" | "dns-01";

const schemas = {
  /** The ACME account key (secret). All CAs share one key, so the thumbprint never changes. */
  account: v.object({ key: v.string() }),
  /** Rate limit state: the times of recent orders, and the end of any pause. */
  pace: v.object({
    authority: v.string(),
    placedMs: v.array(v.number()),
    pause: v.optional(
      v.object({
        sinceMs: v.optional(v.number()),
        untilMs: v.number(),
        why: v.string(),
        next: v.optional(v.string()),
      }),
    ),
  }),
  /**
   * The reason why each host is waiting for a certificate. The controller that holds `orderLock` writes the
   * notes, and all controllers read them.
   */
  notes: v.object({ byHost: v.array(v.tuple([v.string(), obstacle])) }),
  /** An uploaded certificate (secret). `pem` is the key followed by the chain, without empty lines. */
  own: v.object({ host: v.string(), pem: v.string(), notBeforeMs: v.number(), notAfterMs: v.number() }),
  /** A certificate issued through ACME (secret). */
  ordered: v.object({
    host: v.string(),
    pem: v.string(),
    notBeforeMs: v.number(),
    notAfterMs: v.number(),
    renewAtMs: v.number(),
    authority: v.string(),
    unwantedSinceMs: v.optional(v.number()),
    obtainedAtMs: v.optional(v.number()),
    /**
     * The challenge type that succeeded. `isBlind` is true if the host had failed the self-check. Renewal
     * uses the same method.
     */
    challenge,
    isBlind: v.optional(v.boolean()),
    /** The last renewal window that the CA suggested (RFC 9773), and the next poll time. */
    renewalInfo: v.optional(
      v.object({
        pollAtMs: v.number(),
        window: v.optional(v.object({ startMs: v.number(), endMs: v.number() })),
      }),
    ),
    /** A renewal window that the CA suggests never moves `renewAtMs` before this time. */
    earliestRenewalMs: v.optional(v.number()),
  }),
  /** The pending order with its new key, and the failures since the last certificate (secret). */
  attempt: v.object({
    host: v.string(),
    authority: v.string(),
    pending: v.optional(
      v.object({
        url: v.string(),
        key: v.string(),
        record: v.optional(v.string()),
        placedAtMs: v.optional(v.number()),
        /**
         * Set if the CA responded with 404 for this order throughout the last attempt. A second such attempt
         * abandons the order.
         */
        isMissing: v.optional(v.boolean()),
      }),
    ),
    /** Whether the order was created although the host failed the self-check. */
    isBlind: v.boolean(),
    failures: v.number(),
    failed: v.optional(
      v.object({
        atMs: v.number(),
        why: v.string(),
        next: v.optional(v.string()),
        retryAtMs: v.optional(v.number()),
        /** The challenge type that failed last. `dnsFailure` is the last DNS-01 error. */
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

/**
 * Returns the store key, such as `tls.account` or `tls.own:shop.example.org`. Keys cannot contain `*`, so a
 * wildcard's `*` becomes `_`, which no host name contains.
 */
export function keyOf(kind: Kind, host?: string): string {
  if (host === undefined) return `${keyPrefix}${kind}`;
  const key = `${keyPrefix}${kind}:${host.replace("*", "_")}`;
  if (key.length <= valueKeyLengthMax) return key;
  return `${key.slice(0, 200)}=${createHash("sha256").update(host).digest("hex").slice(0, 32)}`;
}

export function kindOf(key: string): Kind | undefined {
  return kinds.find((kind) => key === keyOf(kind) || key.startsWith(`${keyOf(kind)}:`));
}

/** Parses a stored value. Returns undefined if it is invalid, for example because a user overwrote it. */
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

/**
 * Returns the JWK thumbprint (RFC 7638) of an EC account key. The thumbprint is public, and forms the second
 * half of every HTTP-01 response.
 */
export function thumbprintOf(accountKey: string): string {
  const { crv, kty, x, y } = createPublicKey(accountKey).export({ format: "jwk" });
  return createHash("sha256").update(JSON.stringify({ crv, kty, x, y })).digest("base64url");
}
