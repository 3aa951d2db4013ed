/** The schema of a node's placement report, for peers and for the API. */
import * as v from "valibot";
import { accessKinds, refusableRuntimes } from "../../model/fleet/node-policy.ts";
import { protocols } from "../../model/network/protocol.ts";
import { runtimeKinds } from "../../model/runtimes/runtime-table.ts";
import { failoverTargets, type NodePlacement } from "../../model/scheduling/node-placement.ts";
import {
  countSchema,
  deploymentNameSchema,
  idSchema,
  placeSchema,
  measureSchema,
} from "../schemas/scalars.ts";
import { resourcesSchema, type Checked } from "../schemas/template.ts";

const texts = v.array(v.string());
const flag = v.exactOptional(v.literal(true));

const hostPortSchema = v.object({
  port: countSchema,
  protocol: v.picklist(protocols),
  address: v.exactOptional(v.string()),
  local: flag,
});

const replicaNeedsSchema = v.object({
  deployment: v.exactOptional(deploymentNameSchema),
  replica: countSchema,
  resources: resourcesSchema,
  images: texts,
  access: v.exactOptional(texts),
  runtime: v.exactOptional(v.picklist(runtimeKinds)),
  cdiDevices: v.exactOptional(texts),
  place: v.exactOptional(placeSchema),
  hostPorts: v.exactOptional(v.array(hostPortSchema)),
  isBound: flag,
  failover: v.picklist(failoverTargets),
});

export const nodePlacementSchema: Checked<NodePlacement> = v.object({
  node: idSchema,
  free: resourcesSchema,
  freeSlots: measureSchema,
  policy: v.exactOptional(
    v.object({
      refuseImages: texts,
      refuseNamespaces: texts,
      refuseAccess: v.array(v.picklist(accessKinds)),
      refuseRuntimes: v.optional(v.array(v.picklist(refusableRuntimes))),
    }),
  ),
  cdiDevices: v.exactOptional(texts),
  recovers: v.boolean(),
  keepsStandbyImages: v.boolean(),
  sharesImages: v.boolean(),
  leaseMs: countSchema,
  replicas: v.array(replicaNeedsSchema),
  nextRuns: v.array(replicaNeedsSchema),
  pending: v.array(replicaNeedsSchema),
});
