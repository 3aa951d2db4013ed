/** Schemas of the packet trace RPC between nodes. Replicas are identified by their IPv6 addresses. */
import * as v from "valibot";
import { packetPlaces } from "../../model/network/network-views.ts";
import { helpsSchema } from "../schemas/advice.ts";
import { countSchema, idSchema, nameSchema, openEnumSchema, messageSchema } from "../schemas/scalars.ts";
import { protocols } from "../../model/network/protocol.ts";

const addressSchema = v.pipe(v.string(), v.ip());
const targetSchema = v.object({
  node: idSchema,
  ipv6: addressSchema,
  ipv4: v.exactOptional(addressSchema),
});
const portSchema = v.object({
  number: v.pipe(countSchema, v.minValue(1), v.maxValue(65_535)),
  protocol: v.picklist(protocols),
});

/**
 * Mirrors the trace requests of the `Overlay` port. Without `from`, the packet comes from the node itself.
 */
export const packetTraceRequestSchema = v.variant("part", [
  v.object({
    part: v.literal("leaving"),
    from: v.exactOptional(addressSchema),
    to: targetSchema,
    /** The deployment that the target belongs to. */
    deployment: v.exactOptional(v.object({ namespace: nameSchema, name: nameSchema })),
    /** Whether the target was addressed by name. */
    isNamed: v.boolean(),
  }),
  v.object({ part: v.literal("tunnel"), from: idSchema }),
  v.object({ part: v.literal("arriving"), to: addressSchema, port: v.exactOptional(portSchema) }),
  v.object({
    part: v.literal("whole"),
    from: v.exactOptional(addressSchema),
    to: targetSchema,
    port: v.exactOptional(portSchema),
  }),
]);

export const packetStepsSchema = v.array(
  v.object({
    at: openEnumSchema(packetPlaces),
    passes: v.boolean(),
    isRefused: v.exactOptional(v.literal(true)),
    detail: messageSchema,
    advice: v.exactOptional(messageSchema),
    helps: v.exactOptional(helpsSchema),
  }),
);
