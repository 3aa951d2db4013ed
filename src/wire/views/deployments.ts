/**
 * The single definition of the deployment, cohort, promise and volume views that nodes exchange. Each
 * definition takes one of two sets of rules. The tolerant rules in this file parse data from peers, and the
 * API's strict rules document exactly what this release sends.
 */
import * as v from "valibot";
import { runWaitKinds, type RunWait } from "../../model/jobs/run-wait.ts";
import { machineAccesses } from "../../model/permissions/machine-access.ts";
import { memberStatuses } from "../../model/fleet/member.ts";
import { imageCopyStates, type ImageCopies } from "../../model/images/image-copies.ts";
import { pinOrigins, type Pin } from "../../model/images/pin.ts";
import { containerPhases, instancePhases } from "../../model/cohort/promise.ts";
import type { OpenEnum } from "../../model/open-enum.ts";
import {
  rolloutStatuses,
  versionOutcomes,
  type FormerVersionView,
  type RolloutView,
} from "../../model/views.ts";
import type {
  CohortView,
  ContainerView,
  DeploymentView,
  Freshness,
  PromiseView,
  ReplicaView,
  VolumeView,
} from "../../model/views.ts";
import { helpsSchema } from "../schemas/advice.ts";
import { jobViewOf } from "../schemas/job.ts";
import { dependenciesSchema, openEnumSchema } from "../schemas/scalars.ts";
import { specSchema } from "../schemas/domain.ts";
import { limitFieldsOf } from "../schemas/quota.ts";
import { peerRules, portOf, type Checked, type FieldsOf } from "../schemas/template.ts";
import { sleepStatuses, type SleepStatus } from "../../model/deployment/sleep.ts";
import { accelerations } from "../../model/runtimes/vm.ts";
import { copiesViewOf, volumeCopyViewOf } from "./copies.ts";
import { obstacleOf, schedulingReasonOf } from "./obstacles.ts";
import type { ViewRules } from "./view-rules.ts";
import { warningFields } from "../schemas/warnings.ts";
import { withFit } from "../encoding/fit.ts";

const keepsReach = v.exactOptional(
  described(v.literal(true), "The version predates `reach`, and reaches machines and metadata services."),
);

const optional = v.exactOptional;
const text = v.string();
const texts = v.array(text);
const number = v.number();
const flag = v.boolean();

function described<T>(schema: Checked<T>, description: string): Checked<T> {
  return v.pipe(schema, v.description(description));
}

export function freshnessOf(is: ViewRules): Checked<Freshness> {
  return is.object({
    source: is.word(["steward", "member", "charter"]),
    node: text,
    index: described(is.count, "The log index that the response reflects."),
    note: optional(text),
  } satisfies FieldsOf<Freshness>);
}

function pinOf(is: ViewRules): Checked<Pin> {
  return is.object({
    image: described(text, "The image reference as written in the spec."),
    digest: described(
      text,
      "The digest that the tag resolved to. For a multi-platform image, the digest of its index.",
    ),
    origin: described(
      v.picklist(pinOrigins),
      "Where the image came from. `registry`: every node can pull it by digest. `node`: it did not come from a registry, so other nodes may have a different image under that name.",
    ),
  } satisfies FieldsOf<Pin>);
}

function containerViewOf(is: ViewRules): Checked<ContainerView> {
  return is.object({
    name: text,
    isInit: flag,
    phase: is.word(containerPhases),
    ready: flag,
    restarts: is.count,
    exitCode: optional(v.pipe(number, v.safeInteger())),
    oomKilled: optional(flag),
    limitHits: optional(
      described(
        is.object({ oomKills: is.count, refusedForks: is.count, atMs: is.count }),
        "Number of OOM kills and of forks denied by the pids limit since the container last started, and the time of the latest.",
      ),
    ),
    acceleration: optional(
      described(v.picklist(accelerations), "Whether the VM uses KVM. Absent for other runtimes."),
    ),
    fromSnapshot: optional(
      described(flag, "Whether the VM last started from a snapshot. Absent for other runtimes."),
    ),
    exitMessage: optional(text),
    lastEnd: optional(text),
    message: optional(text),
    needsChange: optional(v.literal(true)),
    imageDigest: optional(text),
    pin: optional(pinOf(is)),
  } satisfies FieldsOf<ContainerView>);
}

function sleepStatusOf(is: ViewRules): Checked<OpenEnum<SleepStatus>> {
  return described(
    is.word(sleepStatuses),
    "Absent while the replica is awake. A replica that is `asleep` or `waking` counts as running and ready. `timed-out`: the replica did not become ready within `sleep.waitMs`.",
  );
}

function replicaViewOf(is: ViewRules): Checked<ReplicaView> {
  return is.object({
    replica: is.count,
    promise: text,
    node: text,
    nodeName: text,
    phase: is.word([...instancePhases, "awarded", "broken", "releasing"]),
    ready: flag,
    sleep: optional(sleepStatusOf(is)),
    trialLeftMs: optional(
      described(
        is.count,
        "How much longer a ready replica must run to show that it works. Absent in a watch.",
      ),
    ),
    restarts: is.count,
    exitCode: optional(v.pipe(number, v.safeInteger())),
    message: optional(text),
    helps: optional(is.helps),
    sinceMs: is.count,
    templateHash: text,
    address: text,
    ipv4: optional(text),
    misfit: optional(
      described(
        text,
        "Why the replica's node no longer meets its placement constraints, such as `without disk=ssd`.",
      ),
    ),
    keepsVersion: optional(
      described(v.literal(true), "The update policy leaves the replica on an earlier version."),
    ),
    stopTimeoutMs: optional(
      described(
        v.number(),
        "The grace period of an earlier version's replica, if it differs from that of the spec.",
      ),
    ),
    stop: optional(
      described(v.string(), "`requested` or `granted`, while a stop is reserved in the disruption budget."),
    ),
    wantedOn: optional(
      described(text, "With `misfit`: the node that the placement constraints require by name."),
    ),
    chosenPorts: optional(v.array(is.port)),
    problems: optional(
      described(
        v.array(is.object({ id: text, message: text, next: optional(text), sinceMs: is.count })),
        "The problems that the replica reports about itself through the API.",
      ),
    ),
    warnings: optional(
      described(v.array(is.object(warningFields)), "Nearly full volumes and throttled containers."),
    ),
    containers: v.array(containerViewOf(is)),
  } satisfies FieldsOf<ReplicaView>);
}

function rolloutViewOf(is: ViewRules): Checked<RolloutView> {
  const version = {
    version: described(is.count, "The number of the spec change that created this version."),
    declaredMs: is.count,
  };
  return is.object({
    ...version,
    status: described(
      is.word(rolloutStatuses),
      "The status of the rollout. `done` means that all replicas have run this version for the monitoring period.",
    ),
    failure: optional(
      described(
        is.object({
          version: is.count,
          templateHash: text,
          cause: text,
          wasHeld: optional(
            described(v.literal(true), "The update never started, because a dependency in `after` failed."),
          ),
        }),
        "This version's own failure, or the failure that caused a rollback to this version.",
      ),
    ),
    former: v.array(
      is.object({
        ...version,
        templateHash: text,
        images: text,
        contents: optional(text),
        keepsReach,
        machineAccess: optional(
          described(v.array(is.word(machineAccesses)), "The kinds of host access that this version has."),
        ),
        hostname: optional(described(text, "The host name of this version's replicas.")),
        writtenVolumes: optional(described(v.array(text), "The shared volumes that this version may write.")),
        oneOffSource: optional(described(text, "The deployment on which this one-off run is based.")),
        addedPrivilege: optional(
          described(text, "A privilege that only operators may add, and that the current version lacks."),
        ),
        hasNewerData: optional(
          described(
            v.literal(true),
            "A later version has run with another image or mount on writable data, so only a user returns to this version.",
          ),
        ),
        hasOtherData: optional(
          described(
            v.literal(true),
            "A later version has switched a mount to other data, so a rollback to this version is refused.",
          ),
        ),
        limits: optional(is.object(limitFieldsOf(is.count))),
        reserved: optional(
          described(
            is.object({ cpuMillis: is.count, memoryBytes: is.count, diskBytes: optional(is.count) }),
            "The resources that one replica reserves.",
          ),
        ),
        configNames: optional(described(texts, "The configs and secrets that this version uses.")),
        ports: optional(described(v.array(is.port), "The ports that this version publishes.")),
        pins: optional(v.array(pinOf(is))),
        allImages: optional(described(texts, "The images of all containers, if there are several.")),
        outcome: described(
          is.word(versionOutcomes),
          "`replaced` means that another version replaced this one before it ran in all replicas.",
        ),
        cause: optional(text),
      } satisfies FieldsOf<FormerVersionView>),
    ),
  } satisfies FieldsOf<RolloutView>);
}

function runWaitOf(is: ViewRules): Checked<RunWait> {
  return is.object({
    kind: is.word(runWaitKinds),
    nodeName: optional(v.string()),
    untilMs: optional(is.count),
  } satisfies FieldsOf<RunWait>);
}

function imageCopiesOf(is: ViewRules): Checked<ImageCopies> {
  return is.object({
    nodes: described(texts, "Names of the nodes that keep a standby copy."),
    state: is.word(imageCopyStates),
    detail: optional(described(text, "The reason why a copy is missing.")),
  });
}

function dataFieldsOf(is: ViewRules) {
  return {
    unnamedData: optional(
      described(
        v.array(text),
        "The VOLUME paths at which the replicas keep files, and the spec has no mount.",
      ),
    ),
    homes: optional(
      described(
        v.array(is.object({ replica: is.count, node: text, nodeName: text })),
        "The node that has the data of each replica, including replicas that are not running.",
      ),
    ),
  };
}

function scaleViewOf(is: ViewRules) {
  return is.object({
    min: is.count,
    max: is.count,
    cpuPercent: is.count,
    isOverloaded: optional(described(v.literal(true), "The load requires more replicas than `max`.")),
    loadPercent: optional(
      described(
        is.count,
        "Mean CPU usage over the last minute, as a percentage of the reserved CPU. Absent in a watch.",
      ),
    ),
  });
}

export const trafficEntries = {
  requestsPerSecond: v.number(),
  errorsPerSecond: v.number(),
  medianMs: optional(v.number()),
  p95Ms: optional(v.number()),
};

export function deploymentFieldsOf(is: ViewRules) {
  return {
    id: text,
    namespace: text,
    name: text,
    spec: is.spec,
    templateHash: text,
    pins: optional(
      described(v.array(pinOf(is)), "The digests to which the spec's tags resolve in this version."),
    ),
    status: is.word(["active", "deleting", "deleted"]),
    running: is.count,
    desired: is.count,
    steward: optional(text),
    voters: optional(described(texts, "Ids of the nodes that vote on the deployment's log.")),
    tolerates: optional(
      described(is.count, "Number of further voters that the deployment can lose before it loses quorum."),
    ),
    epoch: is.count,
    replicas: v.array(replicaViewOf(is)),
    ...dataFieldsOf(is),
    copies: optional(described(v.array(copiesViewOf(is)), "The copies of replicated volumes.")),
    imageCopies: optional(described(imageCopiesOf(is), "Absent if no copy is needed, and in a watch.")),
    wait: optional(described(runWaitOf(is), "Why a job or a run-once replica waits.")),
    unplaced: described(texts, "Why replicas cannot be scheduled, one line per reason."),
    obstacles: optional(
      described(
        v.array(obstacleOf(is)),
        "`unplaced` as structured data; absent while nodes are being asked for offers again.",
      ),
    ),
    why: optional(
      described(v.array(schedulingReasonOf(is)), "`obstacles` prepared for display, one entry per reason."),
    ),
    helps: optional(is.helps),
    rollout: optional(rolloutViewOf(is)),
    awaits: optional(
      described(
        is.dependencies,
        "The dependencies in `after` that are not met yet; absent once the deployment has started.",
      ),
    ),
    job: optional(jobViewOf(is)),
    scale: optional(scaleViewOf(is)),
    traffic: optional(
      described(is.object(trafficEntries), "The last minute's requests at the ingress. Absent in a watch."),
    ),
    awaitsTraffic: optional(v.literal(true)),
    failingPercent: optional(described(is.count, "Set while requests keep failing: their share, rounded.")),
    isUnconfirmed: optional(described(v.literal(true), "An ingress has not confirmed the restrictions yet.")),
    conflicts: optional(
      described(
        v.array(is.object({ atMs: is.count, cause: text, helps: is.helps })),
        "The discarded changes that no user has dealt with, oldest first.",
      ),
    ),
    awaitsInVain: optional(
      described(
        v.literal(true),
        "A dependency in `after` has exited or failed permanently, and will not reach the awaited state without intervention.",
      ),
    ),
    heldUpdate: optional(
      described(
        is.object({
          templateHash: text,
          declaredMs: is.count,
          images: text,
          allImages: optional(described(texts, "The images of all containers, if there are several.")),
          pins: optional(v.array(pinOf(is))),
          desired: is.count,
          peak: optional(
            described(
              is.count,
              "For an autoscaled deployment or a job, the maximum number of simultaneous replicas.",
            ),
          ),
          limits: is.object(limitFieldsOf(is.count)),
          keepsReach,
          machineAccess: optional(
            described(v.array(is.word(machineAccesses)), "The kinds of host access that the update has."),
          ),
          configNames: optional(described(texts, "The configs and secrets that the update uses.")),
          aliases: optional(described(texts, "The DNS aliases that the update has.")),
          hosts: optional(described(texts, "The ingress hosts that the update has.")),
          writtenVolumes: optional(described(texts, "The shared volumes that the update may write.")),
          awaits: is.dependencies,
          reasons: texts,
        }),
        "An update that is waiting for new versions of the deployments in `after`. The deployment's other fields describe the version that is still running.",
      ),
    ),
    freshness: freshnessOf(is),
  } satisfies FieldsOf<DeploymentView>;
}

export function cohortViewOf(is: ViewRules): Checked<CohortView> {
  return is.object({
    deployment: text,
    namespace: text,
    name: text,
    group: text,
    epoch: is.count,
    term: is.count,
    steward: optional(text),
    members: v.array(
      is.object({
        node: text,
        name: text,
        roles: v.array(is.word(["steward", "voter", "learner", "holder", "witness"])),
        status: is.word([...memberStatuses, "unknown"]),
        match: optional(is.count),
      }),
    ),
    commitIndex: is.count,
    tolerates: is.count,
    note: optional(text),
    freshness: freshnessOf(is),
  } satisfies FieldsOf<CohortView>);
}

export function promiseViewOf(is: ViewRules): Checked<PromiseView> {
  return is.object({
    promise: text,
    namespace: text,
    name: text,
    replica: is.count,
    node: text,
    nodeName: text,
    phase: is.word(instancePhases),
    sleep: optional(sleepStatusOf(is)),
    assessment: is.word(["kept", "late", "broken"]),
    restarts: is.count,
    sinceMs: is.count,
    message: optional(text),
    resources: is.object({ cpuMillis: is.count, memoryBytes: is.count, diskBytes: optional(is.count) }),
    unnamedData: optional(v.array(text)),
    resync: optional(is.object({ comparedBytes: is.count, sizeBytes: is.count, sentBytes: is.count })),
  } satisfies FieldsOf<PromiseView>);
}

export function volumeViewOf(is: ViewRules): Checked<VolumeView> {
  return is.object({
    namespace: text,
    name: optional(text),
    volume: text,
    isInUse: flag,
    bytes: optional(is.count),
    usedAtMs: number,
    isNeverUsed: optional(v.literal(true)),
    copy: optional(volumeCopyViewOf(is)),
    identity: optional(text),
    missing: optional(is.word(["absent", "replaced"])),
  } satisfies FieldsOf<VolumeView>);
}

export const peerViewRules: ViewRules = {
  object: peerRules.object,
  word: openEnumSchema,
  // JSON has no NaN and no infinity.
  count: withFit(v.number(), (value) => (typeof value === "number" && !Number.isFinite(value) ? 0 : value)),
  spec: specSchema,
  dependencies: dependenciesSchema,
  port: portOf(peerRules),
  helps: helpsSchema,
};

export const deploymentViewSchema: Checked<DeploymentView> = peerViewRules.object(
  deploymentFieldsOf(peerViewRules),
);
export const cohortViewSchema = cohortViewOf(peerViewRules);
export const promiseViewsSchema = v.array(promiseViewOf(peerViewRules));
export const volumeViewsSchema = v.array(volumeViewOf(peerViewRules));
