/** Schemas for the records of the promise table, as read from disk. */
import * as v from "valibot";
import {
  cohortRefSchema,
  containerPhaseSchema,
  limitHitsSchema,
  networkSchema,
  phaseSchema,
  pinSchema,
  reportedProblemsSchema,
  sleepStatusSchema,
  termsSchema,
} from "../schemas/domain.ts";
import {
  countSchema,
  millisSchema,
  promiseIdSchema,
  causeSchema,
  openPortsSchema,
} from "../schemas/scalars.ts";
import { portsSchema, probeSchema } from "../schemas/template.ts";
import { accelerations } from "../../model/runtimes/vm.ts";
import { protocols } from "../../model/network/protocol.ts";
import { warningsSchema } from "../schemas/warnings.ts";

const containerEntrySchema = v.object({
  attempt: countSchema,
  startedAttempt: v.pipe(v.number(), v.integer(), v.minValue(-1)),
  starts: countSchema,
  retries: v.exactOptional(countSchema),
  isDone: v.boolean(),
  hasStartedUp: v.boolean(),
  awaitsHook: v.exactOptional(v.boolean()),
  isPortSilent: v.exactOptional(v.boolean()),
  awaitsWake: v.exactOptional(v.boolean()),
  phase: containerPhaseSchema,
  ready: v.boolean(),
  exitCode: v.exactOptional(v.number()),
  oomKilled: v.exactOptional(v.boolean()),
  limitHits: v.exactOptional(limitHitsSchema),
  acceleration: v.exactOptional(v.picklist(accelerations)),
  fromSnapshot: v.exactOptional(v.boolean()),
  exitMessage: v.exactOptional(causeSchema),
  lastEnd: v.exactOptional(causeSchema),
  needsChange: v.exactOptional(v.literal(true)),
  message: v.exactOptional(causeSchema),
  imageDigest: v.exactOptional(v.string()),
  pin: v.exactOptional(pinSchema),
  imageProbe: v.exactOptional(probeSchema),
  unnamedData: v.exactOptional(v.array(v.string())),
});

export const promiseTableRecordSchema = v.variant("kind", [
  v.object({
    kind: v.literal("promise"),
    terms: termsSchema,
    startedMs: v.exactOptional(v.number()),
    isUnstarted: v.exactOptional(v.literal(true)),
    cohort: cohortRefSchema,
    order: countSchema,
    desired: v.picklist(["running", "released"]),
    releaseReason: v.exactOptional(causeSchema),
    containers: v.pipe(v.array(containerEntrySchema), v.maxLength(128)),
    phase: phaseSchema,
    ready: v.boolean(),
    seq: countSchema,
    exitCode: v.exactOptional(v.number()),
    message: v.exactOptional(causeSchema),
    chosenPorts: v.exactOptional(portsSchema),
    network: v.exactOptional(networkSchema),
    reloading: v.exactOptional(v.array(v.string())),
    warnings: v.exactOptional(warningsSchema),
    reported: v.exactOptional(v.object({ problems: reportedProblemsSchema, ttlMs: countSchema })),
    sleep: v.exactOptional(sleepStatusSchema),
    openPorts: v.exactOptional(openPortsSchema),
    loopbackPorts: v.exactOptional(v.pipe(v.array(countSchema), v.maxLength(64))),
    missedWakes: v.exactOptional(countSchema),
    lastPortMs: v.exactOptional(countSchema),
    portsBeforeSleep: v.exactOptional(
      v.pipe(v.array(v.object({ port: countSchema, protocol: v.picklist(protocols) })), v.maxLength(64)),
    ),
    sinceMs: millisSchema,
  }),
  v.object({ kind: v.literal("tombstone"), promise: promiseIdSchema, atMs: millisSchema }),
]);
