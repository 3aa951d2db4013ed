/** Schemas of the membership datagrams and full-state messages from peers. */
import * as v from "valibot";
import {
  availabilities,
  memberConditions,
  memberStatuses,
  gossipedNetworksMax,
  subscribersMax,
  addressesMax,
} from "../../model/fleet/member.ts";
import { countSchema, idSchema, millisSchema, nameSchema, measureSchema } from "../schemas/scalars.ts";
import { outagesSchema } from "../schemas/outages.ts";
import { stayingMax, stayingPrefixLength } from "../../model/fleet/maintenance.ts";
import { warningsSchema } from "../schemas/warnings.ts";

const addressSchema = v.pipe(v.string(), v.minLength(3), v.maxLength(280));
const statusSchema = v.picklist(memberStatuses);

export const blockSchema = v.pipe(countSchema, v.maxValue(2 ** 23 + 2 ** 26 - 1));

/**
 * A node's WireGuard public key. Only the length is checked here: the overlay network validates the key
 * before use, and ignores an unknown format.
 */
export const wireguardSchema = v.pipe(v.string(), v.maxLength(64));

export const availabilitySchema = v.picklist(availabilities);

/** Limit on labels and taints. More than this would not fit in a datagram anyway. */
const labelsAndTaintsMax = 256;
const labelKeySchema = v.pipe(v.string(), v.minLength(1), v.maxLength(253));
const labelValueSchema = v.pipe(v.string(), v.maxLength(253));
export const labelsSchema = v.pipe(
  v.record(labelKeySchema, labelValueSchema),
  v.maxEntries(labelsAndTaintsMax),
);
export const taintsSchema = v.pipe(v.array(labelKeySchema), v.maxLength(labelsAndTaintsMax));

export const labelsAndTaintsChangeSchema = v.object({
  labels: v.pipe(v.record(labelKeySchema, v.nullable(labelValueSchema)), v.maxEntries(labelsAndTaintsMax)),
  taints: v.pipe(v.record(labelKeySchema, v.boolean()), v.maxEntries(labelsAndTaintsMax)),
});

export const memberMetaSchema = v.object({
  zone: v.exactOptional(nameSchema),
  architecture: v.exactOptional(v.pipe(v.string(), v.maxLength(32))),
  labels: v.exactOptional(labelsSchema),
  taints: v.exactOptional(taintsSchema),
  runtimeBits: v.exactOptional(countSchema),
  version: v.exactOptional(v.pipe(v.string(), v.maxLength(64))),
  capacityCpuMillis: v.exactOptional(measureSchema),
  capacityMemoryBytes: v.exactOptional(measureSchema),
  freeCpuMillis: measureSchema,
  freeMemoryBytes: measureSchema,
  disk: v.exactOptional(v.tuple([measureSchema, measureSchema])),
  outages: v.exactOptional(outagesSchema),
  promises: v.exactOptional(countSchema),
  condition: v.exactOptional(v.picklist(memberConditions)),
  isRestarting: v.exactOptional(v.literal(true)),
  keepsCopies: v.exactOptional(v.literal(true)),
  shutdown: v.exactOptional(
    v.object({
      staying: v.pipe(v.array(v.pipe(v.string(), v.maxLength(stayingPrefixLength))), v.maxLength(stayingMax)),
    }),
  ),
  isNew: v.exactOptional(v.literal(true)),
  block: v.exactOptional(blockSchema),
  farBlock: v.exactOptional(blockSchema),
  networks: v.exactOptional(
    v.pipe(v.array(v.pipe(v.string(), v.maxLength(18))), v.maxLength(gossipedNetworksMax)),
  ),
  otherAddresses: v.exactOptional(v.pipe(v.array(addressSchema), v.maxLength(addressesMax))),
  wireguard: v.exactOptional(wireguardSchema),
  hasLoadedImages: v.exactOptional(v.literal(true)),
  hasFirewall: v.exactOptional(v.literal(true)),
  warnings: v.exactOptional(warningsSchema),
  metricsListen: v.exactOptional(addressSchema),
  relays: v.exactOptional(v.pipe(v.array(idSchema), v.maxLength(4))),
  keys: v.exactOptional(v.pipe(v.string(), v.maxLength(64))),
  life: v.exactOptional(countSchema),
  protocolVersions: v.tuple([countSchema, countSchema]),
});

export const memberRecordSchema = v.object({
  id: idSchema,
  name: v.pipe(v.string(), v.minLength(1), v.maxLength(253)),
  addresses: v.pipe(v.array(addressSchema), v.minLength(1), v.maxLength(addressesMax)),
  incarnation: countSchema,
  status: statusSchema,
  meta: memberMetaSchema,
});

const updateSchema = v.variant("kind", [
  v.object({ kind: v.literal("alive"), record: memberRecordSchema }),
  v.object({
    kind: v.literal("suspect"),
    id: idSchema,
    incarnation: countSchema,
    accuser: idSchema,
    evidence: countSchema,
  }),
  v.object({
    kind: v.literal("dead"),
    id: idSchema,
    incarnation: countSchema,
    accuser: idSchema,
    evidence: countSchema,
  }),
  v.object({ kind: v.literal("left"), id: idSchema, incarnation: countSchema }),
]);

const senderSchema = v.object({ id: idSchema, address: addressSchema });
const envelope = { from: senderSchema, updates: v.pipe(v.array(updateSchema), v.maxLength(256)) };

export const membershipMessageSchema = v.variant("kind", [
  v.object({ ...envelope, kind: v.literal("ping"), target: idSchema, sequence: countSchema }),
  v.object({ ...envelope, kind: v.literal("ack"), sequence: countSchema }),
  v.object({ ...envelope, kind: v.literal("nack"), sequence: countSchema }),
  v.object({
    ...envelope,
    kind: v.literal("ping-req"),
    target: idSchema,
    targetAddress: addressSchema,
    sequence: countSchema,
    pingTimeoutMs: millisSchema,
  }),
  v.object({ ...envelope, kind: v.literal("gossip") }),
  v.object({
    ...envelope,
    kind: v.literal("subscription"),
    isReply: v.boolean(),
    isWanted: v.boolean(),
    digest: countSchema,
    intervalMs: v.pipe(countSchema, v.maxValue(86_400_000)),
  }),
  v.object({
    ...envelope,
    kind: v.literal("subscribers"),
    subscribers: v.pipe(v.array(senderSchema), v.maxLength(subscribersMax)),
  }),
]);

export const fullStateSchema = v.object({
  from: senderSchema,
  digests: v.exactOptional(v.pipe(v.array(countSchema), v.maxLength(8_192))),
  arc: v.exactOptional(v.tuple([idSchema, idSchema])),
  /** For a new machine: the members that the sender has not heard of since its restart. */
  cached: v.exactOptional(v.pipe(v.array(memberRecordSchema), v.maxLength(8_192))),
  members: v.pipe(
    v.array(
      v.object({
        record: memberRecordSchema,
        evidence: countSchema,
        goneForMs: v.pipe(v.number(), v.finite(), v.minValue(0)),
      }),
    ),
    v.maxLength(8_192),
  ),
});
