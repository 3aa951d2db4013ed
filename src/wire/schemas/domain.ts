/**
 * Schemas of the shared domain types, for data from peers and from disk. Like all input schemas, these limit
 * the size of values.
 */
import { leaseMsSchema } from "./leases.ts";
import { programNamesSchema, programsSchema } from "./programs.ts";
import * as v from "valibot";
import { addressFamilies } from "../../model/network/endpoints.ts";
import { seriesMax, tombstoneRequestsMax } from "../../model/cohort/cohort-record.ts";
import { pinOrigins } from "../../model/images/pin.ts";
import { refusalReasons } from "../../model/scheduling/offers.ts";
import { problemCodes } from "../../model/problems/problem.ts";
import { containerPhases, instancePhases } from "../../model/cohort/promise.ts";
import { type DeploymentSpec, volumeFollowersMax, ordinalPolicies } from "../../model/deployment/spec.ts";
import { updateOrders, updateStrategies } from "../../model/deployment/update-policy.ts";
import { helpsSchema } from "./advice.ts";
import { jobSchema, jobStateSchema, runTermsSchema, sealedOutputSchema } from "./job.ts";
import {
  countSchema,
  deploymentNameSchema,
  groupIdSchema,
  idSchema,
  enumWithFallbackSchema,
  openPortsSchema,
  millisSchema,
  nameSchema,
  placeSchema,
  dependenciesSchema,
  promiseIdSchema,
  textSchema,
  reachEntries,
  causeSchema,
  requestIdSchema,
  messageSchema,
  measureSchema,
} from "./scalars.ts";
import { portsSchema, resourcesSchema, templateSchema, type FieldsOf } from "./template.ts";
import { sleepModes, sleepStatuses } from "../../model/deployment/sleep.ts";
import { runtimeKinds } from "../../model/runtimes/runtime-table.ts";
import { accelerations } from "../../model/runtimes/vm.ts";
import { csiNeedsSchema } from "./csi.ts";
import { replicasMax } from "../../model/deployment/spec.ts";
import { warningsSchema } from "./warnings.ts";
import { budgetPeersMax, percentagePattern } from "../../model/deployment/disruption.ts";

export const shareSchema = v.union(
  [countSchema, v.pipe(v.string(), v.regex(percentagePattern, "expected a percentage from 0% to 100%"))],
  "expected a whole number, or a percentage such as 25%",
);

const updateSchema = v.object({
  parallel: v.exactOptional(v.pipe(countSchema, v.minValue(1))),
  watchMs: v.exactOptional(countSchema),
  readyWithinMs: v.exactOptional(countSchema),
  order: v.exactOptional(v.picklist(updateOrders)),
  onFailure: v.exactOptional(v.picklist(["pause", "wait"])),
  strategy: v.exactOptional(v.picklist(updateStrategies)),
  partition: v.exactOptional(countSchema),
  maxUnavailable: v.exactOptional(shareSchema),
  watchTraffic: v.exactOptional(v.literal(false)),
});

export const disruptionSchema = v.object({
  minAvailable: v.exactOptional(shareSchema),
  maxUnavailable: v.exactOptional(shareSchema),
  evictUnready: v.exactOptional(v.literal(true)),
  with: v.exactOptional(v.pipe(v.array(nameSchema), v.minLength(1), v.maxLength(budgetPeersMax))),
});

const positiveSchema = v.pipe(countSchema, v.minValue(1));
export const scaleSchema = v.object({ min: positiveSchema, max: positiveSchema, cpuPercent: positiveSchema });

export const sleepSchema = v.object({
  mode: v.picklist(sleepModes),
  idleMs: positiveSchema,
  waitMs: positiveSchema,
});
export const sleepStatusSchema = v.picklist(sleepStatuses);

const pathsSchema = v.pipe(v.array(textSchema), v.maxLength(1_024));
const userResourcesSchema = v.object({ cpuMillis: countSchema, memoryBytes: countSchema });

export const userNeedsSchema = v.object({
  resources: v.exactOptional(userResourcesSchema),
  paths: v.exactOptional(pathsSchema),
  cdiDevices: v.exactOptional(pathsSchema),
  runtime: v.exactOptional(v.picklist(runtimeKinds)),
});

export const specSchema = v.object({
  namespace: nameSchema,
  name: nameSchema,
  replicas: countSchema,
  scale: v.exactOptional(scaleSchema),
  sleep: v.exactOptional(sleepSchema),
  template: templateSchema,
  ...reachEntries,
  programs: v.exactOptional(programsSchema),
  application: v.exactOptional(nameSchema),
  after: v.exactOptional(dependenciesSchema),
  update: v.exactOptional(updateSchema),
  ordinals: v.exactOptional(v.picklist(ordinalPolicies)),
  disruption: v.exactOptional(disruptionSchema),
  place: v.exactOptional(placeSchema),
  guarantee: v.exactOptional(v.literal("exclusive")),
  storageBytes: v.exactOptional(positiveSchema),
  syncEveryMs: v.exactOptional(countSchema),
  verifyEveryMs: v.exactOptional(countSchema),
  failover: v.exactOptional(v.literal("fast")),
  job: v.exactOptional(jobSchema),
  holder: v.exactOptional(
    v.object({
      beside: v.exactOptional(nameSchema),
      declaredPlace: v.exactOptional(placeSchema),
      followers: v.exactOptional(v.pipe(v.array(nameSchema), v.maxLength(volumeFollowersMax))),
      userPaths: v.exactOptional(pathsSchema),
      userDevices: v.exactOptional(pathsSchema),
      userRuntime: v.exactOptional(nameSchema),
      userResources: v.exactOptional(userResourcesSchema),
    }),
  ),
} satisfies FieldsOf<DeploymentSpec>);

const referenceSchema = v.pipe(v.string(), v.maxLength(2_048));
export const pinSchema = v.object({
  image: referenceSchema,
  digest: v.pipe(v.string(), v.regex(/^sha256:[0-9a-f]{64}$/)),
  origin: enumWithFallbackSchema(pinOrigins, "unknown"),
});
export const pinsSchema = v.pipe(v.array(pinSchema), v.maxLength(128));

export const termsSchema = v.object({
  id: promiseIdSchema,
  group: groupIdSchema,
  deployment: idSchema,
  namespace: nameSchema,
  name: nameSchema,
  epoch: countSchema,
  replica: countSchema,
  templateHash: v.pipe(v.string(), v.maxLength(128)),
  template: templateSchema,
  pins: v.exactOptional(pinsSchema),
  mustExport: v.exactOptional(v.literal(true)),
  keptImages: v.exactOptional(v.pipe(v.array(referenceSchema), v.maxLength(16_384))),
  guarantee: v.exactOptional(v.literal("exclusive")),
  portWaitMs: v.exactOptional(countSchema),
  requiredPorts: v.exactOptional(openPortsSchema),
  needsOnePort: v.exactOptional(v.literal(true)),
  isRedundant: v.exactOptional(v.literal(true)),
  run: v.exactOptional(runTermsSchema),
});

export const phaseSchema = v.picklist(instancePhases);

export const containerPhaseSchema = v.picklist(containerPhases);

/** Maximum number of containers in a replica, including init containers. */
const containersMax = 128;

export const limitHitsSchema = v.object({
  oomKills: measureSchema,
  refusedForks: measureSchema,
  atMs: millisSchema,
});

const containerReportSchema = v.object({
  name: v.pipe(v.string(), v.maxLength(1_024)),
  isInit: v.boolean(),
  phase: containerPhaseSchema,
  ready: v.boolean(),
  restarts: countSchema,
  exitCode: v.exactOptional(v.pipe(v.number(), v.integer())),
  oomKilled: v.exactOptional(v.boolean()),
  limitHits: v.exactOptional(limitHitsSchema),
  acceleration: v.exactOptional(v.picklist(accelerations)),
  fromSnapshot: v.exactOptional(v.boolean()),
  exitMessage: v.exactOptional(causeSchema),
  lastEnd: v.exactOptional(causeSchema),
  needsChange: v.exactOptional(v.literal(true)),
  message: v.exactOptional(causeSchema),
  imageDigest: v.exactOptional(v.pipe(v.string(), v.maxLength(256))),
  pin: v.exactOptional(pinSchema),
});

export const containerReportsSchema = v.pipe(v.array(containerReportSchema), v.maxLength(containersMax));

export const networkSchema = v.object({
  ipv4: v.pipe(v.string(), v.ipv4()),
  families: v.exactOptional(v.pipe(v.array(v.picklist(addressFamilies)), v.maxLength(2))),
});

export const reportedProblemsSchema = v.pipe(
  v.array(
    v.object({
      id: textSchema,
      message: messageSchema,
      next: v.exactOptional(messageSchema),
      sinceMs: millisSchema,
    }),
  ),
  v.maxLength(64),
);

export const reportSchema = v.object({
  promise: promiseIdSchema,
  seq: countSchema,
  phase: phaseSchema,
  ready: v.boolean(),
  restarts: countSchema,
  exitCode: v.exactOptional(v.pipe(v.number(), v.integer())),
  message: v.exactOptional(causeSchema),
  sinceMs: millisSchema,
  imageDigest: v.exactOptional(v.pipe(v.string(), v.maxLength(256))),
  chosenPorts: v.exactOptional(portsSchema),
  network: v.exactOptional(networkSchema),
  sealedOutput: v.exactOptional(sealedOutputSchema),
  isUnstarted: v.exactOptional(v.literal(true)),
  unnamedData: v.exactOptional(v.pipe(v.array(v.pipe(v.string(), v.maxLength(4_096))), v.maxLength(64))),
  openPorts: v.exactOptional(openPortsSchema),
  problems: v.exactOptional(reportedProblemsSchema),
  warnings: v.exactOptional(warningsSchema),
  sleep: v.exactOptional(sleepStatusSchema),
  containers: containerReportsSchema,
});

export const lineageSchema = v.object({ group: groupIdSchema, epoch: countSchema, founder: idSchema });

export const cohortRefSchema = v.object({
  group: groupIdSchema,
  deployment: idSchema,
  epoch: countSchema,
  founder: v.exactOptional(idSchema),
  first: v.exactOptional(lineageSchema),
  term: v.optional(countSchema, 0),
  voters: v.pipe(v.array(idSchema), v.maxLength(64)),
  asOf: v.exactOptional(countSchema),
  place: v.exactOptional(placeSchema),
  sleep: v.exactOptional(sleepSchema),
  hasBudget: v.exactOptional(v.literal(true)),
  isSingleWriter: v.exactOptional(v.literal(true)),
  private: reachEntries.private,
  exposure: reachEntries.exposure,
  groupsBefore: v.exactOptional(v.pipe(v.array(groupIdSchema), v.maxLength(64))),
});

/** `NAMESPACE/VOLUME`. */
export const sharedVolumeSchema = v.pipe(v.string(), v.minLength(3), v.maxLength(127));
export const sharedVolumesSchema = v.pipe(v.array(sharedVolumeSchema), v.maxLength(1_024));

export const storageNeedSchema = v.object({ bytes: countSchema, replica: v.exactOptional(countSchema) });

const slotsSchema = v.pipe(v.array(countSchema), v.maxLength(replicasMax));

const imagesSchema = v.pipe(v.array(v.pipe(v.string(), v.maxLength(1_024))), v.maxLength(128));

export const placementRequestSchema = v.object({
  storage: v.exactOptional(storageNeedSchema),
  deployment: idSchema,
  count: countSchema,
  guestVolumes: v.exactOptional(
    v.pipe(
      v.array(
        v.object({ namespace: nameSchema, name: nameSchema, replica: countSchema, volume: nameSchema }),
      ),
      v.maxLength(1_024),
    ),
  ),
  resources: resourcesSchema,
  hasData: v.exactOptional(v.literal(true)),
  ports: portsSchema,
  images: imagesSchema,
  failoverImages: v.exactOptional(imagesSchema),
  volumes: v.exactOptional(sharedVolumesSchema),
  csi: v.exactOptional(csiNeedsSchema),
  replicas: v.exactOptional(slotsSchema),
  holdsPorts: v.exactOptional(v.literal(true)),
  mustServe: v.exactOptional(v.literal(true)),
  floatingIp: v.exactOptional(v.object({ address: textSchema, routed: v.exactOptional(v.literal(true)) })),
  paths: v.exactOptional(pathsSchema),
  cdiDevices: v.exactOptional(pathsSchema),
  access: v.exactOptional(v.pipe(v.array(textSchema), v.maxLength(64))),
  runtime: v.exactOptional(v.picklist(runtimeKinds)),
  name: v.exactOptional(deploymentNameSchema),
  place: v.exactOptional(placeSchema),
});

export const offerSchema = v.object({
  node: idSchema,
  slots: countSchema,
  replicas: v.exactOptional(slotsSchema),
  held: countSchema,
  promises: countSchema,
  free: resourcesSchema,
  capacity: resourcesSchema,
  hasImages: v.boolean(),
  hasCopy: v.exactOptional(v.literal(true)),
  zone: v.exactOptional(nameSchema),
  preferred: v.exactOptional(countSchema),
  isUnreliable: v.exactOptional(v.literal(true)),
});

export const refusalSchema = v.object({
  node: idSchema,
  reason: enumWithFallbackSchema(refusalReasons, "policy"),
  detail: causeSchema,
  free: v.exactOptional(resourcesSchema),
  home: v.exactOptional(idSchema),
  hasMoved: v.exactOptional(v.literal(true)),
  displaces: v.exactOptional(v.object({ count: countSchema, rank: countSchema })),
  madeRoomFor: v.exactOptional(deploymentNameSchema),
  isMakingRoom: v.exactOptional(v.literal(true)),
});

const callRefusalSchema = v.object({ ...refusalSchema.entries, isClosed: v.exactOptional(v.literal(true)) });

export const offerResponseSchema = v.variant("kind", [
  v.object({ kind: v.literal("offer"), offer: offerSchema }),
  v.object({ kind: v.literal("refusal"), refusal: callRefusalSchema }),
]);

export const ancestorSchema = v.object({
  group: groupIdSchema,
  specVersion: countSchema,
  voters: v.exactOptional(v.pipe(v.array(idSchema), v.maxLength(64))),
  isComplete: v.exactOptional(v.literal(true)),
  storeVersion: v.exactOptional(countSchema),
});
/** A list of lineages, such as a cohort's ancestors, each with its latest known `specVersion`. */
export const lineSchema = v.pipe(v.array(ancestorSchema), v.maxLength(64));

export const seriesSchema = v.pipe(v.array(groupIdSchema), v.maxLength(seriesMax));

export const cohortRecordSchema = v.object({
  deployment: idSchema,
  namespace: nameSchema,
  name: nameSchema,
  documentName: v.exactOptional(textSchema),
  programNames: v.exactOptional(programNamesSchema),
  longestLeaseMs: v.exactOptional(leaseMsSchema),
  group: groupIdSchema,
  epoch: countSchema,
  version: countSchema,
  founder: idSchema,
  voters: v.pipe(v.array(idSchema), v.maxLength(64)),
  deleted: v.boolean(),
  requests: v.exactOptional(v.pipe(v.array(requestIdSchema), v.maxLength(tombstoneRequestsMax))),
  series: v.exactOptional(seriesSchema),
  priorLine: v.exactOptional(lineSchema),
  ancestry: v.exactOptional(
    v.object({
      first: v.exactOptional(lineageSchema),
      line: lineSchema,
    }),
  ),
  declaration: v.exactOptional(
    v.object({
      spec: specSchema,
      templateHash: v.pipe(v.string(), v.maxLength(128)),
      pins: v.exactOptional(pinsSchema),
      specVersion: countSchema,
      declaredMs: millisSchema,
      job: v.exactOptional(jobStateSchema),
      unnamedData: v.exactOptional(v.array(v.string())),
      isUnconfirmed: v.exactOptional(v.literal(true)),
      fallback: v.exactOptional(
        v.object({
          version: countSchema,
          declaredMs: millisSchema,
          templateHash: v.pipe(v.string(), v.maxLength(128)),
          template: templateSchema,
          exposure: reachEntries.exposure,
          pins: v.exactOptional(pinsSchema),
          successor: v.object({ version: countSchema, declaredMs: millisSchema }),
        }),
      ),
    }),
  ),
});

export const problemSchema = v.object({
  code: enumWithFallbackSchema(problemCodes, "unsupported"),
  message: messageSchema,
  places: v.exactOptional(
    v.array(
      v.object({
        file: v.exactOptional(v.string()),
        line: v.exactOptional(v.number()),
        column: v.exactOptional(v.number()),
        path: v.exactOptional(v.string()),
        message: messageSchema,
      }),
    ),
  ),
  next: v.exactOptional(messageSchema),
  helps: v.exactOptional(helpsSchema),
  lacksRoom: v.exactOptional(v.literal(true)),
  isOutcomeUnknown: v.exactOptional(v.literal(true)),
});
