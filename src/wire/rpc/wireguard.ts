/** The RPC with which an outbound-only node finds the endpoints for a direct WireGuard path to another. */
import * as v from "valibot";
import { countSchema, idSchema } from "../schemas/scalars.ts";

export const localEndpointsMax = 4;

const endpointSchema = v.object({
  address: v.pipe(v.string(), v.regex(/^[\da-f.:]{2,45}$/), v.ip()),
  port: v.pipe(countSchema, v.minValue(1), v.maxValue(65_535)),
});

export const wireguardEndpoints = {
  name: "node.wireguard-endpoints",
  request: v.object({}),
  response: v.object({
    /** The endpoints from which the responding node receives the packets of outbound-only nodes. */
    learned: v.array(v.object({ node: idSchema, endpoint: endpointSchema })),
    /** The endpoints on the responding machine's own interfaces. */
    local: v.pipe(v.array(endpointSchema), v.maxLength(localEndpointsMax)),
  }),
} as const;
