/**
 * Schema of the fleet's key chain, as nodes exchange and store it. The chain has the fleet's original keys,
 * and the new keys of each rotation.
 */
import { createHmac } from "node:crypto";
import * as v from "valibot";
import type { Authority, KeyChain } from "../../model/fleet/key-chain.ts";
import { idSchema, millisSchema } from "../schemas/scalars.ts";
import { sha256Hex } from "../encoding/digest.ts";
import { divergedKeysMax, textOf } from "../../model/fleet/key-chain.ts";
import { isViewSize } from "../../model/fleet/view-size.ts";

export const viewSizeSchema = v.pipe(v.number(), v.check(isViewSize, "expected a view size"));

export const allowlistMax = 16_384;
const pemSchema = v.pipe(v.string(), v.maxLength(65_536));
const keySchema = v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/, "expected 64 hex digits"));

export const divergedKeysSchema = v.pipe(v.array(keySchema), v.maxLength(divergedKeysMax));

export const keyChainSchema = v.object({
  founding: v.object({ rootPem: pemSchema, datagramKey: keySchema }),
  changes: v.pipe(
    v.array(
      v.object({
        rootPem: pemSchema,
        issuingKeyPem: pemSchema,
        datagramKey: keySchema,
        forgotten: v.object({ id: idSchema, name: v.pipe(v.string(), v.maxLength(253)), atMs: millisSchema }),
        members: v.pipe(v.array(idSchema), v.maxLength(allowlistMax)),
        known: v.exactOptional(v.pipe(v.array(idSchema), v.maxLength(allowlistMax))),
        rotatesSecretKey: v.exactOptional(v.literal(true)),
      }),
    ),
    v.maxLength(4_096),
  ),
  divergedKeys: v.exactOptional(divergedKeysSchema),
}) satisfies v.GenericSchema<unknown, KeyChain>;

/**
 * Returns a short identifier of the chain for gossip: the number of rotations and a digest of them. The
 * digest reveals nothing, because the chain contains 256-bit random secrets. Returns undefined before the
 * first rotation.
 */
export function keyChainIdOf(chain: KeyChain): string | undefined {
  const { length } = chain.changes;
  return length === 0 ? undefined : `${length}.${sha256Hex(textOf(chain)).slice(0, 8)}`;
}

/** Returns the DNS name with which a certificate from an earlier root proves that node `id` has these keys. */
export function keyProofOf({ issuingKeyPem }: Authority, id: string): string {
  return `${createHmac("sha256", issuingKeyPem).update(`key proof ${id}`).digest("hex").slice(0, 32)}.muster`;
}

/** Returns a digest that identifies proposed keys without revealing them. */
export function proposalOf({ issuingKeyPem }: Authority): string {
  return sha256Hex(`key proposal ${issuingKeyPem}`);
}

/** Returns the number of key rotations in a chain, given its identifier from `keyChainIdOf`. */
export function rotationCountOf(mark: string | undefined): number {
  return mark === undefined ? 0 : Number.parseInt(mark, 10);
}
