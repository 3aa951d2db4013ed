/**
 * Schemas of endpoint updates, by which a deployment's leader sends the addresses of the ready replicas to
 * subscribed nodes.
 */
import { programsSchema } from "../schemas/programs.ts";
import * as v from "valibot";
import { progresses } from "../../model/deployment/start-order.ts";
import { replicasMax } from "../../model/deployment/spec.ts";
import { lineageSchema, networkSchema } from "../schemas/domain.ts";
import {
  countSchema,
  groupIdSchema,
  idSchema,
  enumWithFallbackSchema,
  millisSchema,
  nameSchema,
  reachEntries,
  textSchema,
} from "../schemas/scalars.ts";
import { portsSchema } from "../schemas/template.ts";
import { listedVersionSchema } from "../schemas/version-order.ts";

/** Maximum number of cohorts in one message, which is more than any node leads. */
const groupsMax = 100_000;

const versionsSchema = v.pipe(
  v.array(v.object({ group: groupIdSchema, index: countSchema })),
  v.maxLength(groupsMax),
);

const replicasSchema = v.pipe(
  v.array(
    v.object({
      replica: countSchema,
      node: idSchema,
      network: v.exactOptional(networkSchema),
      instance: v.exactOptional(nameSchema),
    }),
  ),
  v.maxLength(replicasMax),
);

const pieceSchema = v.object({
  about: v.object({
    deployment: idSchema,
    namespace: nameSchema,
    name: nameSchema,
    group: groupIdSchema,
    epoch: countSchema,
    index: countSchema,
    declaredMs: millisSchema,
    ports: portsSchema,
    portsClaimedMs: v.exactOptional(v.array(millisSchema)),
    ...reachEntries,
    programs: v.exactOptional(programsSchema),
    hasApi: v.exactOptional(v.literal(true)),
    hasHostAccess: v.exactOptional(v.literal(true)),
    waitMs: v.exactOptional(millisSchema),
    clientsWait: v.exactOptional(v.literal(true)),
    failover: v.exactOptional(v.literal("fast")),
    floatingIp: v.exactOptional(v.pipe(v.string(), v.ip())),
    followsVolume: v.exactOptional(v.literal(true)),
    draining: v.exactOptional(replicasSchema),
    unready: v.exactOptional(replicasSchema),
    canonicalName: v.exactOptional(textSchema),
    hostname: v.exactOptional(textSchema),
    progress: v.exactOptional(enumWithFallbackSchema(progresses, "started")),
    version: v.exactOptional(listedVersionSchema),
    volumeNodes: v.exactOptional(
      v.object({
        primary: v.exactOptional(idSchema),
        secondary: v.exactOptional(idSchema),
        current: v.pipe(v.array(idSchema), v.maxLength(2)),
      }),
    ),
  }),
  founder: idSchema,
  first: v.exactOptional(lineageSchema),
  isOver: v.boolean(),
  since: countSchema,
  replicas: replicasSchema,
  gone: v.pipe(v.array(countSchema), v.maxLength(replicasMax)),
});

export const endpointsMessageSchema = v.variant("kind", [
  v.object({ kind: v.literal("tell"), pieces: v.pipe(v.array(pieceSchema), v.maxLength(groupsMax)) }),
  v.object({ kind: v.literal("took"), versions: versionsSchema }),
  v.object({ kind: v.literal("leads"), versions: versionsSchema, isAll: v.boolean() }),
  v.object({ kind: v.literal("ask"), versions: versionsSchema }),
  v.object({ kind: v.literal("leave"), groups: v.pipe(v.array(groupIdSchema), v.maxLength(groupsMax)) }),
  v.object({
    kind: v.literal("hearsay"),
    group: groupIdSchema,
    piece: v.exactOptional(pieceSchema),
    steward: v.exactOptional(idSchema),
  }),
  v.object({ kind: v.literal("hello") }),
]);
