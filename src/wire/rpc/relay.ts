/** Schemas of relayed traffic: from the sender to a relay node, and from the relay to the destination. */
import * as v from "valibot";
import { inviteId } from "../membership/invites.ts";
import { bytesSchema, countSchema, idSchema, textSchema } from "../schemas/scalars.ts";

/** Asks the receiver to relay a message. `name` is a method or a channel. */
export const relayRequestSchema = v.object({
  to: v.object({ id: idSchema, addresses: v.pipe(v.array(textSchema), v.maxLength(64)) }),
  name: textSchema,
  payload: bytesSchema,
  timeoutMs: countSchema,
  /** A digest of the sender's newest keys. A relay without those keys refuses. */
  requiredKeys: v.exactOptional(textSchema),
});

export const relayKeysMax = 4;

/** A message relayed on behalf of `from`. */
export const relayedMessageSchema = v.object({
  from: idSchema,
  name: textSchema,
  payload: bytesSchema,
  /** Digests of the relay's last keys. The list is empty before the first key change. */
  relayKeys: v.pipe(v.array(textSchema), v.maxLength(relayKeysMax)),
});

/** The result of a relayed call. */
export const relayResponseSchema = v.variant("kind", [
  v.object({ kind: v.literal("answer"), payload: bytesSchema }),
  v.object({
    kind: v.literal("failure"),
    /** `remote` means that the destination returned an error, whose message is `detail`. */
    code: v.picklist(["remote", "unreachable"]),
    detail: v.string(),
  }),
]);

const addressList = v.object({ addresses: v.pipe(v.array(textSchema), v.maxLength(64)) });
const probeOutcomes = ["answered", "accepted", "refused", "timeout"] as const;

export const relayMethods = {
  /** Asks a relay to probe an outbound-only node. `unknown`: the relay has only just started. */
  relayProbe: {
    name: "relay.probe",
    request: v.object({
      node: idSchema,
      timeoutMs: countSchema,
      /** The addresses of a member that the caller cannot dial, for the relay to probe instead. */
      addresses: v.exactOptional(v.pipe(v.array(textSchema), v.maxLength(64))),
    }),
    response: v.object({ outcome: v.picklist([...probeOutcomes, "unknown"]) }),
  },
  /** Asks a member to connect to the caller. `behind` is always empty, but protocol version 6 requires the field. */
  dialBack: {
    name: "relay.dial-back",
    request: addressList,
    response: v.object({ outcome: v.picklist(probeOutcomes), behind: v.array(textSchema) }),
  },
  /** Exchanges the addresses at which two outbound-only nodes listen, in case they share a LAN. */
  localAddresses: { name: "relay.local-addresses", request: addressList, response: addressList },
  /** Asks a relay to create an invite for an outbound-only node. */
  relayInvite: {
    name: "relay.invite",
    request: v.object({ ttlMs: countSchema, isSingle: v.boolean(), id: v.exactOptional(inviteId) }),
    response: v.object({ token: v.string(), expiresAtMs: countSchema, join: v.array(textSchema) }),
  },
} as const;
