/** Schemas of a cohort's Raft log entries and replicated state. */
import { leaseDurationSchema, leaseMsSchema, loggedDurationSchema } from "../schemas/leases.ts";
import { locksChange, locksSchema } from "../stores/locks.ts";
import * as v from "valibot";
import { concurrentRunsMax, parallelMax } from "../../model/jobs/job.ts";
import { historyKinds } from "../../model/cohort/event.ts";
import { versionOutcomes } from "../../model/views.ts";
import { helpsSchema } from "../schemas/advice.ts";
import { programsSchema } from "../schemas/programs.ts";
import { dueFields, jobStateSchema } from "../schemas/job.ts";
import {
  containerReportsSchema,
  lineageSchema,
  lineSchema,
  networkSchema,
  problemSchema,
  phaseSchema,
  pinsSchema,
  reportedProblemsSchema,
  seriesSchema,
  sleepStatusSchema,
  refusalSchema,
  reportSchema,
  specSchema,
} from "../schemas/domain.ts";
import {
  groupIdSchema,
  countSchema,
  idSchema,
  millisSchema,
  dependenciesSchema,
  promiseIdSchema,
  textSchema,
  openEnumSchema,
  causeSchema,
  requestIdSchema,
  messageSchema,
  openPortsSchema,
  reachEntries,
} from "../schemas/scalars.ts";
import { embeddedConfigsSchema, portsSchema, templateSchema } from "../schemas/template.ts";
import { peerViewRules } from "../views/deployments.ts";
import { awaitedVersionsSchema, declaredOrderEntries } from "../schemas/version-order.ts";
import { storePrefix } from "../../model/storage/store.ts";
import { storeChangeSchema, storeStateSchema } from "../stores/values.ts";
import {
  slotCopiesSchema,
  storageRequestSchema,
  secondaryStepSchema,
  generationSchema,
} from "./slot-storage.ts";
import { hashSchema, specVersionSchema } from "./spec-version.ts";
import { obstacleOf } from "../views/obstacles.ts";
import { chainFields, checkpointSchema, historyOriginSchema } from "../schemas/history-chain.ts";
import { warningsSchema } from "../schemas/warnings.ts";
import { stopReservations } from "../../model/deployment/disruption.ts";
import { byKind } from "../schemas/by-kind.ts";

const promiseIdsSchema = v.array(promiseIdSchema);
const slotsSchema = v.array(countSchema);

const routeSchema = v.object({ name: v.string(), port: countSchema, protocol: v.picklist(["tcp", "udp"]) });
const versionPortsSchema = v.object({
  templateHash: hashSchema,
  ports: openPortsSchema,
  routes: v.exactOptional(v.array(routeSchema)),
});

const stamp = { atMs: millisSchema, actor: v.union([idSchema, v.literal("user")]), proposal: countSchema };
/** The name of the user or deployment that made a request. */
export const bySchema = v.exactOptional(v.pipe(v.string(), v.minLength(1), v.maxLength(256)));
const request = {
  ...stamp,
  requestId: requestIdSchema,
  by: bySchema,
  keepsAdvice: v.exactOptional(v.literal(true)),
  checksEnds: v.exactOptional(v.literal(true)),
  skipsUsedNumbers: v.exactOptional(v.literal(true)),
  opensData: v.exactOptional(v.literal(true)),
  isUntried: v.exactOptional(v.literal(true)),
  opensConflict: v.exactOptional(v.literal(true)),
  endsConflicts: v.exactOptional(v.literal(true)),
  restatesSpec: v.exactOptional(v.literal(true)),
  restricted: v.exactOptional(programsSchema),
};

const conflictFields = { atMs: millisSchema, cause: causeSchema, helps: helpsSchema };

const unplaced = {
  key: textSchema,
  reasons: v.array(causeSchema),
  obstacles: v.exactOptional(v.array(obstacleOf(peerViewRules))),
  helps: v.exactOptional(helpsSchema),
};

const confinement = { isConfined: v.exactOptional(v.literal(true)) };
const declareChange = {
  kind: v.literal("declare"),
  ...confinement,
  spec: specSchema,
  templateHash: hashSchema,
  pins: v.exactOptional(pinsSchema),
  createOnly: v.boolean(),
  ...declaredOrderEntries,
  basis: v.exactOptional(specVersionSchema),
  keepsRunning: v.exactOptional(v.literal(true)),
  keepsVersion: v.exactOptional(v.literal(true)),
  endsFailure: v.exactOptional(v.literal(true)),
  isUnconfirmed: v.exactOptional(v.literal(true)),
};
const confirmedChange = { kind: v.literal("confirmed"), index: countSchema };
const scaleChange = {
  kind: v.literal("scale"),
  ...confinement,
  replicas: countSchema,
  keepsRunning: v.exactOptional(v.literal(true)),
};
const restartChange = { kind: v.literal("restart"), ...confinement, pins: v.exactOptional(pinsSchema) };
const forgetDataChange = {
  kind: v.literal("forget-data"),
  ...confinement,
  node: idSchema,
  onlyReplica: v.exactOptional(countSchema),
  fallbacks: v.exactOptional(
    v.pipe(v.array(v.object({ replica: countSchema, node: v.exactOptional(idSchema) })), v.readonly()),
  ),
};
const moveChange = {
  kind: v.literal("move"),
  stage: v.picklist(["moving", "moved", "stayed"]),
  from: idSchema,
  to: idSchema,
  slots: slotsSchema,
  cause: causeSchema,
  keepsRuns: v.exactOptional(v.literal(true)),
};
const undoChange = {
  kind: v.literal("undo"),
  ...confinement,
  to: v.exactOptional(countSchema),
  keepsCopies: v.exactOptional(v.literal(true)),
  resetsOrder: v.exactOptional(v.literal(true)),
  tiesBinds: v.exactOptional(v.literal(true)),
};
const configsChange = {
  kind: v.literal("configs"),
  ...confinement,
  copies: embeddedConfigsSchema,
  keepsLoaded: v.exactOptional(v.literal(true)),
};
const pauseChange = { kind: v.literal("pause"), ...confinement };
const resumeChange = { kind: v.literal("resume"), ...confinement };
const beginRunChange = { kind: v.literal("begin-run"), ...confinement };
const endRunChange = {
  kind: v.literal("end-run"),
  ...confinement,
  run: v.exactOptional(countSchema),
  expires: v.exactOptional(v.literal(true)),
};
const deleteChange = {
  kind: v.literal("delete"),
  documentDigest: v.exactOptional(hashSchema),
  ...confinement,
};
/** A node's running replicas of one deployment, each with its latest status report. */
export const heldSchema = v.array(
  v.object({
    replica: countSchema,
    templateHash: hashSchema,
    completion: v.exactOptional(countSchema),
    configsDigest: v.exactOptional(hashSchema),
    report: reportSchema,
  }),
);
const handoverSchema = v.object({ digest: hashSchema, committedVersion: countSchema });
const mergedLineagesSchema = v.pipe(
  v.array(
    v.object({ group: groupIdSchema, specVersion: countSchema, handover: v.exactOptional(handoverSchema) }),
  ),
  v.maxLength(64),
);
const metChange = {
  kind: v.literal("met"),
  isUnconfirmed: v.exactOptional(v.literal(true)),
  node: idSchema,
  from: v.object({ group: groupIdSchema, specVersion: countSchema, line: lineSchema }),
  declared: v.exactOptional(
    v.object({
      spec: specSchema,
      templateHash: hashSchema,
      pins: v.exactOptional(pinsSchema),
      isDeleted: v.boolean(),
      job: v.exactOptional(jobStateSchema),
      changedMs: v.exactOptional(millisSchema),
      replacedImages: v.exactOptional(v.array(v.string())),
      attempts: v.exactOptional(
        v.pipe(
          v.array(v.object({ promise: promiseIdSchema, node: idSchema })),
          v.maxLength(parallelMax * concurrentRunsMax),
        ),
      ),
    }),
  ),
  held: heldSchema,
  comparesSettings: v.exactOptional(v.literal(true)),
  addsSlots: v.exactOptional(v.literal(true)),
  keepsOutcomes: v.exactOptional(v.literal(true)),
  keepsRuns: v.exactOptional(v.literal(true)),
  keepsAttempts: v.exactOptional(v.literal(true)),
  prefers: v.exactOptional(v.picklist(["own", "other"])),
  handover: v.exactOptional(handoverSchema),
};
const storeChange = { kind: v.literal("store"), change: storeChangeSchema };
const storageChange = {
  kind: v.literal("storage"),
  node: idSchema,
  promise: promiseIdSchema,
  request: storageRequestSchema,
};
const movePrimaryChange = {
  kind: v.literal("move-primary"),
  ...confinement,
  replica: countSchema,
  to: v.exactOptional(idSchema),
};
const verifyCopiesChange = { kind: v.literal("verify-copies"), ...confinement, replicas: slotsSchema };
const keepCopyChange = {
  kind: v.literal("keep-copy"),
  ...confinement,
  replica: countSchema,
  node: idSchema,
  mayLoseWrites: v.exactOptional(v.literal(true)),
};
const restoreDataChange = {
  kind: v.literal("restore-data"),
  node: idSchema,
  slots: slotsSchema,
  lost: v.array(idSchema),
};
const replaceReplicaChange = { kind: v.literal("replace-replica"), ...confinement, promise: promiseIdSchema };
const stop = v.exactOptional(v.picklist(stopReservations));
const reserveStopChange = {
  kind: v.literal("reserve-stop"),
  ...confinement,
  promises: v.array(promiseIdSchema),
  stop,
};
const holdChange = {
  kind: v.literal("hold"),
  epoch: countSchema,
  discarded: v.exactOptional(v.object({ node: idSchema, requests: v.array(v.string()) })),
  lost: v.exactOptional(
    v.object({
      ...conflictFields,
      specChecksum: v.exactOptional(hashSchema),
      isPaused: v.exactOptional(v.boolean()),
    }),
  ),
};

/** A user's change to an existing deployment, forwarded to the cohort's leader. */
export const userChangeSchema = v.variant("kind", [
  v.object(declareChange),
  v.object(scaleChange),
  v.object(restartChange),
  v.object(forgetDataChange),
  v.object(restoreDataChange),
  v.object(moveChange),
  v.object(movePrimaryChange),
  v.object(verifyCopiesChange),
  v.object(keepCopyChange),
  v.object(replaceReplicaChange),
  v.object(reserveStopChange),
  v.object(confirmedChange),
  v.object(storageChange),
  v.object(undoChange),
  v.object(configsChange),
  v.object(pauseChange),
  v.object(resumeChange),
  v.object(metChange),
  v.object(holdChange),
  v.object(beginRunChange),
  v.object(endRunChange),
  v.object(storeChange),
  v.object(deleteChange),
]);

export const cohortCommandSchema = byKind([
  v.object({ ...declareChange, ...request }),
  v.object({ ...scaleChange, ...request }),
  v.object({ ...restartChange, ...request }),
  v.object({ ...forgetDataChange, ...request }),
  v.object({ ...restoreDataChange, ...request }),
  v.object({ ...moveChange, ...request }),
  v.object({ ...movePrimaryChange, ...request }),
  v.object({ ...verifyCopiesChange, ...request }),
  v.object({ ...keepCopyChange, ...request }),
  v.object({ ...replaceReplicaChange, ...request }),
  v.object({ ...reserveStopChange, ...request }),
  v.object({ ...confirmedChange, ...request }),
  v.object({ ...storageChange, ...request }),
  v.object({ ...undoChange, ...request }),
  v.object({ ...configsChange, ...request }),
  v.object({ ...pauseChange, ...request }),
  v.object({ ...resumeChange, ...request }),
  v.object({ ...metChange, ...request }),
  v.object({ ...holdChange, ...request }),
  v.object({ ...beginRunChange, ...request }),
  v.object({ ...endRunChange, ...request }),
  v.object({ ...storeChange, ...request }),
  v.object({ ...stamp, ...dueFields }),
  v.object({ ...stamp, kind: v.literal("too-late"), run: countSchema }),
  v.object({
    ...stamp,
    kind: v.literal("job-timeout"),
    nowMs: dueFields.nowMs,
    isExact: v.exactOptional(v.literal(true)),
  }),
  v.object({ ...deleteChange, ...request }),
  v.object({
    ...stamp,
    kind: v.literal("steward"),
    node: idSchema,
    term: countSchema,
    chain: v.exactOptional(checkpointSchema),
    gap: v.exactOptional(v.picklist(["fences", "all"])),
  }),
  v.object({
    ...stamp,
    kind: v.literal("award"),
    templateHash: hashSchema,
    awards: v.array(v.object({ replica: countSchema, node: idSchema })),
    reason: causeSchema,
    protectsData: v.exactOptional(v.literal(true)),
  }),
  v.object({
    ...stamp,
    kind: v.literal("answer"),
    promised: promiseIdsSchema,
    refused: v.array(v.object({ promise: promiseIdSchema, refusal: refusalSchema })),
    leaseDurations: v.exactOptional(v.array(loggedDurationSchema)),
  }),
  v.object({
    ...stamp,
    kind: v.literal("report"),
    batches: v.array(v.object({ node: idSchema, reports: v.array(reportSchema) })),
    ties: v.exactOptional(v.object({ promises: promiseIdsSchema, unnamedData: v.array(v.string()) })),
    opened: v.exactOptional(versionPortsSchema),
  }),
  v.object({
    ...stamp,
    kind: v.literal("break"),
    generation: v.exactOptional(generationSchema),
    promises: promiseIdsSchema,
    reason: causeSchema,
    heardMs: v.exactOptional(millisSchema),
  }),
  v.object({ ...stamp, kind: v.literal("gone-on"), node: idSchema, reports: v.array(reportSchema) }),
  v.object({ ...stamp, kind: v.literal("release"), promises: promiseIdsSchema, reason: causeSchema }),
  v.object({ ...stamp, kind: v.literal("replace"), replicas: slotsSchema, reason: causeSchema }),
  v.object({ ...stamp, kind: v.literal("replaced"), replicas: slotsSchema, reason: causeSchema }),
  v.object({ ...stamp, kind: v.literal("kept"), replicas: slotsSchema, reason: causeSchema }),
  v.object({
    ...stamp,
    kind: v.literal("failed"),
    templateHash: hashSchema,
    cause: causeSchema,
    resetsOrder: v.exactOptional(v.literal(true)),
    tiesBinds: v.exactOptional(v.literal(true)),
    protectsData: v.exactOptional(v.literal(true)),
  }),
  v.object({ ...stamp, kind: v.literal("settled"), templateHash: hashSchema }),
  v.object({
    ...stamp,
    kind: v.literal("sized"),
    specVersion: countSchema,
    from: countSchema,
    to: countSchema,
    loadPercent: countSchema,
    isOverloaded: v.boolean(),
  }),
  v.object({ ...stamp, kind: v.literal("fitted"), slots: slotsSchema }),
  v.object({ ...stamp, kind: v.literal("released"), promises: promiseIdsSchema, reason: causeSchema }),
  v.object({ ...stamp, kind: v.literal("unplaceable"), ...unplaced }),
  v.object({ ...stamp, kind: v.literal("placeable") }),
  v.object({
    ...stamp,
    kind: v.literal("secondary"),
    replica: countSchema,
    basis: v.exactOptional(idSchema),
    step: secondaryStepSchema,
  }),
  v.object({ ...stamp, ...locksChange }),
  v.object({ ...stamp, kind: v.literal("hand-over"), to: idSchema, reason: causeSchema }),
  v.object({
    ...stamp,
    kind: v.literal("reached"),
    seen: dependenciesSchema,
    versions: v.exactOptional(awaitedVersionsSchema),
  }),
  v.object({
    ...stamp,
    kind: v.literal("awaited"),
    versions: awaitedVersionsSchema,
    reached: v.array(textSchema),
    reasons: v.array(causeSchema),
    failure: v.exactOptional(causeSchema),
    isUntried: request.isUntried,
  }),
  v.object({ ...stamp, kind: v.literal("voters-changed"), voters: v.array(idSchema) }),
]);

export const historyEventSchema = v.object({
  deployment: v.pipe(v.string(), v.maxLength(127 + storePrefix.length)),
  index: countSchema,
  epoch: countSchema,
  atMs: millisSchema,
  kind: openEnumSchema(historyKinds),
  actor: v.union([idSchema, v.literal("user")]),
  by: bySchema,
  node: v.exactOptional(idSchema),
  replica: v.exactOptional(countSchema),
  promise: v.exactOptional(promiseIdSchema),
  cause: causeSchema,
  heardMs: v.exactOptional(millisSchema),
  helps: v.exactOptional(helpsSchema),
  ...chainFields,
});

const promiseRecordSchema = v.object({
  id: promiseIdSchema,
  replica: countSchema,
  node: idSchema,
  templateHash: hashSchema,
  stage: v.picklist(["awarded", "promised", "releasing", "broken"]),
  phase: phaseSchema,
  ready: v.boolean(),
  seq: countSchema,
  restarts: countSchema,
  exitCode: v.exactOptional(v.number()),
  message: v.exactOptional(causeSchema),
  imageDigest: v.exactOptional(v.string()),
  chosenPorts: v.exactOptional(portsSchema),
  network: v.exactOptional(networkSchema),
  problems: v.exactOptional(reportedProblemsSchema),
  warnings: v.exactOptional(warningsSchema),
  sleep: v.exactOptional(sleepStatusSchema),
  stop,
  isLeftBehind: v.exactOptional(v.literal(true)),
  leaseDuration: v.exactOptional(leaseDurationSchema),
  isDetached: v.exactOptional(v.literal(true)),
  isBrokenEarly: v.exactOptional(v.literal(true)),
  sinceMs: millisSchema,
  containers: containerReportsSchema,
});

export const receiptSchema = v.object({
  deployment: idSchema,
  templateHash: hashSchema,
  desired: countSchema,
  changed: v.boolean(),
  epoch: countSchema,
  index: countSchema,
  run: v.exactOptional(countSchema),
  version: v.exactOptional(countSchema),
  isUnconfirmed: v.exactOptional(v.literal(true)),
  notes: v.array(messageSchema),
  helps: v.exactOptional(helpsSchema),
});

/** The result of a user's write, as kept in the replicated state. */
export const requestOutcomeSchema = v.variant("ok", [
  v.object({ ok: v.literal(true), value: receiptSchema }),
  v.object({ ok: v.literal(false), error: problemSchema }),
]);

const rolloutSchema = v.object({
  version: countSchema,
  declaredMs: millisSchema,
  isUnderWay: v.boolean(),
  hasRun: v.exactOptional(v.literal(true)),
  isRecovered: v.exactOptional(v.literal(true)),
  isPaused: v.exactOptional(v.literal(true)),
  aroundCopies: v.exactOptional(
    v.object({
      wasAvailable: v.exactOptional(v.literal(true)),
      storageBytes: v.exactOptional(countSchema),
      syncEveryMs: v.exactOptional(countSchema),
      verifyEveryMs: v.exactOptional(countSchema),
      failover: v.exactOptional(v.literal("fast")),
    }),
  ),
  failure: v.exactOptional(
    v.object({
      version: countSchema,
      templateHash: hashSchema,
      cause: causeSchema,
      isOver: v.exactOptional(v.literal(true)),
    }),
  ),
  former: v.array(
    v.object({
      version: countSchema,
      declaredMs: millisSchema,
      templateHash: hashSchema,
      template: templateSchema,
      exposure: reachEntries.exposure,
      outcome: v.picklist(versionOutcomes),
      cause: v.exactOptional(causeSchema),
    }),
  ),
});

/** A cohort's replicated state, as stored in a Raft snapshot. */
export const cohortStateSchema = v.object({
  format: v.literal(1),
  group: groupIdSchema,
  deployment: idSchema,
  epoch: countSchema,
  founder: idSchema,
  declaredMs: v.exactOptional(millisSchema),
  index: countSchema,
  status: v.picklist(["active", "deleting", "deleted"]),
  spec: specSchema,
  templateHash: hashSchema,
  specVersion: countSchema,
  isOverloaded: v.exactOptional(v.literal(true)),
  startedSlots: v.exactOptional(slotsSchema),
  partitionHash: v.exactOptional(hashSchema),
  charterVersion: countSchema,
  voters: v.array(idSchema),
  steward: v.nullable(idSchema),
  stewardTerm: countSchema,
  nextOrdinal: countSchema,
  emptyOtherwise: countSchema,
  promises: v.array(promiseRecordSchema),
  templates: v.array(v.tuple([hashSchema, templateSchema])),
  requests: v.array(v.tuple([requestIdSchema, requestOutcomeSchema])),
  homes: v.exactOptional(v.array(v.tuple([countSchema, idSchema]))),
  copies: v.exactOptional(v.array(v.tuple([countSchema, slotCopiesSchema]))),
  unnamedData: v.exactOptional(v.array(v.string())),
  openPorts: v.exactOptional(v.array(versionPortsSchema)),
  hadCopies: v.exactOptional(v.literal(true)),
  series: v.exactOptional(seriesSchema),
  priorLine: v.exactOptional(lineSchema),
  priorLeaseMs: v.exactOptional(leaseMsSchema),
  closed: v.exactOptional(v.array(countSchema)),
  replacements: v.exactOptional(v.array(v.tuple([countSchema, countSchema]))),
  rollout: v.exactOptional(rolloutSchema),
  pins: v.exactOptional(v.array(v.tuple([hashSchema, pinsSchema]))),
  relations: v.exactOptional(
    v.object({
      first: v.exactOptional(lineageSchema),
      line: lineSchema,
      met: mergedLineagesSchema,
    }),
  ),
  locks: v.exactOptional(locksSchema),
  awaits: v.exactOptional(dependenciesSchema),
  awaitedVersions: v.exactOptional(awaitedVersionsSchema),
  heldUpdate: v.exactOptional(
    v.object({
      spec: specSchema,
      templateHash: hashSchema,
      pins: pinsSchema,
      declaredMs: millisSchema,
      ...confinement,
      reasons: v.array(causeSchema),
      failure: v.exactOptional(v.object({ version: countSchema, cause: causeSchema })),
    }),
  ),
  job: v.exactOptional(jobStateSchema),
  store: v.exactOptional(storeStateSchema),
  conflicts: v.exactOptional(v.array(v.object(conflictFields))),
  unconfirmedIndex: v.exactOptional(countSchema),
  unplaced: v.object(unplaced),
  history: v.array(historyEventSchema),
  historyCount: countSchema,
  historyOrigin: v.exactOptional(historyOriginSchema),
});
