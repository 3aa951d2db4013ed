/**
 * The single definition of the deployment, promise and usage views that nodes exchange. As for templates,
 * there are two rule sets. The tolerant rules here parse data from peers, and the API's strict rules document
 * exactly what this release sends.
 */
import * as v from "valibot";
import type { Advice } from "../model/advice.ts";
import { machineAccesses } from "../model/rights/machine-access.ts";
import { memberStatuses } from "../model/member.ts";
import { pinOrigins, type Pin } from "../model/images/pin.ts";
import { containerPhases, instancePhases } from "../model/promise.ts";
import { obstacleKinds, type Obstacle, type Why } from "../model/obstacle.ts";
import { refusalReasons } from "../model/placement.ts";
import type { Prerequisites } from "../model/order.ts";
import type { DeploymentSpec, PortSpec } from "../model/spec.ts";
import type { Told } from "../model/told.ts";
import type { NodeUsageView } from "../model/usage/usage.ts";
import {
  rolloutStatuses,
  versionOutcomes,
  type FormerVersionView,
  type RolloutView,
} from "../model/views.ts";
import type {
  CohortView,
  ContainerView,
  DeploymentView,
  Freshness,
  PromiseView,
  ReplicaView,
  VolumeView,
} from "../model/views.ts";
import { helpsSchema } from "./advice.ts";
import { jobViewOf } from "./job.ts";
import { prerequisitesSchema, toldSchema } from "./scalars.ts";
import { specSchema } from "./nouns.ts";
import { limitFieldsOf } from "./quota.ts";
import { peerRules, portOf, type Checked, type FieldsOf, type TemplateRules } from "./template.ts";

export interface ViewRules {
  readonly object: TemplateRules["object"];
  word<const Words extends readonly string[]>(words: Words): Checked<Told<Words[number]>>;
  /** A non-negative count. */
  readonly count: Checked<number>;
  readonly spec: Checked<DeploymentSpec>;
  readonly prerequisites: Checked<Prerequisites>;
  readonly port: Checked<PortSpec>;
  readonly helps: Checked<readonly Advice[]>;
}

const optional = v.exactOptional;
const text = v.string();
const texts = v.array(text);
const number = v.number();
const flag = v.boolean();

function described<T>(schema: Checked<T>, words: string): Checked<T> {
  return v.pipe(schema, v.description(words));
}

export function freshnessOf(is: ViewRules): Checked<Freshness> {
  return is.object({
    source: is.word(["steward", "member", "charter"]),
    node: text,
    index: described(is.count, "The log index the answer reflects."),
    note: optional(text),
  } satisfies FieldsOf<Freshness>);
}

function pinOf(is: ViewRules): Checked<Pin> {
  return is.object({
    image: described(text, "As the spec has it."),
    digest: described(text, "Of what the tag led to: an index where there is one."),
    origin: described(
      v.picklist(pinOrigins),
      "`node`: other machines may have another image under that name.",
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
        "Processes of the run that goes on which were killed for memory, or refused by the limit of pids; and when last.",
      ),
    ),
    lastEnd: optional(text),
    message: optional(text),
    needsChange: optional(v.literal(true)),
    imageDigest: optional(text),
    pin: optional(pinOf(is)),
  } satisfies FieldsOf<ContainerView>);
}

function replicaViewOf(is: ViewRules): Checked<ReplicaView> {
  return is.object({
    replica: is.count,
    promise: text,
    node: text,
    nodeName: text,
    phase: is.word([...instancePhases, "awarded", "broken", "releasing"]),
    ready: flag,
    restarts: is.count,
    exitCode: optional(v.pipe(number, v.safeInteger())),
    message: optional(text),
    helps: optional(is.helps),
    sinceMs: is.count,
    templateHash: text,
    address: text,
    ipv4: optional(text),
    misfit: optional(described(text, "Why its node is none for it any more, such as `without disk=ssd`.")),
    wantedOn: optional(described(text, "Beside `misfit`: the machine that its deployment asks for by name.")),
    chosenPorts: optional(v.array(is.port)),
    problems: optional(
      described(
        v.array(is.object({ id: text, message: text, next: optional(text), sinceMs: is.count })),
        "The problems that its program reports.",
      ),
    ),
    containers: v.array(containerViewOf(is)),
  } satisfies FieldsOf<ReplicaView>);
}

function rolloutViewOf(is: ViewRules): Checked<RolloutView> {
  const version = {
    version: described(is.count, "The number of the declaration that brought it."),
    declaredMs: is.count,
  };
  return is.object({
    ...version,
    status: described(is.word(rolloutStatuses), "`done`: it has run for a while in all replicas."),
    failure: optional(
      described(
        is.object({
          version: is.count,
          templateHash: text,
          cause: text,
          wasHeld: optional(described(v.literal(true), "It never began: the fault is a prerequisite's.")),
        }),
        "Of this version, which is paused for it; or of the one in whose place it came back.",
      ),
    ),
    former: v.array(
      is.object({
        ...version,
        templateHash: text,
        images: text,
        contents: optional(text),
        machineAccess: optional(described(v.array(is.word(machineAccesses)), "How it reaches the machine.")),
        limits: optional(is.object(limitFieldsOf(is.count))),
        reserved: optional(
          described(
            is.object({ cpuMillis: is.count, memoryBytes: is.count }),
            "The resources that one replica reserves.",
          ),
        ),
        configNames: optional(described(texts, "The configs and secrets that it uses.")),
        ports: optional(described(v.array(is.port), "Its published ports.")),
        pins: optional(v.array(pinOf(is))),
        outcome: described(
          is.word(versionOutcomes),
          "`replaced`: by another one, before it ran in all replicas.",
        ),
        cause: optional(text),
      } satisfies FieldsOf<FormerVersionView>),
    ),
  } satisfies FieldsOf<RolloutView>);
}

function commonRefusalFields(is: ViewRules) {
  return {
    nodes: described(texts, "Their names."),
    needs: optional(described(is.count, "For one replica. `cpu`: thousandths of a core; `memory`: bytes.")),
    most: optional(described(is.count, "The most that any of these nodes had free.")),
    detail: text,
  };
}

function whyOf(is: ViewRules): Checked<Why> {
  return is.object({
    replicas: described(is.count, "How many have no place for it; 0 where an update waits while all run."),
    reason: is.word([...refusalReasons, ...obstacleKinds]),
    ...commonRefusalFields(is),
    next: optional(text),
  } satisfies FieldsOf<Why>);
}

export function obstacleOf(is: ViewRules): Checked<Obstacle> {
  const ofData = { nodeName: text, replicas: v.array(is.count) };
  return v.union([
    is.object({ kind: v.literal("data-away"), ...ofData }),
    is.object({ kind: v.literal("data-refused"), ...ofData, detail: text, isLasting: flag }),
    is.object({ kind: v.literal("no-image"), nodeName: text, image: optional(text), detail: text }),
    is.object({
      kind: v.literal("no-place"),
      reasons: texts,
      isLasting: flag,
      refusals: optional(v.array(is.object({ reason: is.word(refusalReasons), ...commonRefusalFields(is) }))),
    }),
  ]);
}

export function deploymentFieldsOf(is: ViewRules) {
  return {
    id: text,
    namespace: text,
    name: text,
    spec: is.spec,
    templateHash: text,
    pins: optional(described(v.array(pinOf(is)), "What the tags of the spec mean for this version.")),
    status: is.word(["active", "deleting", "deleted"]),
    running: is.count,
    desired: is.count,
    steward: optional(text),
    voters: optional(described(texts, "Ids of the nodes that keep its log.")),
    tolerates: optional(described(is.count, "How many more voters may die before changes wait.")),
    epoch: is.count,
    replicas: v.array(replicaViewOf(is)),
    homes: optional(
      described(
        v.array(is.object({ replica: is.count, node: text, nodeName: text })),
        "Which node has the data of each replica, also of those that do not run.",
      ),
    ),
    unplaced: described(texts, "Why replicas are not placed, one line a reason."),
    obstacles: optional(
      described(v.array(obstacleOf(is)), "`unplaced` as data; absent while nodes are asked anew."),
    ),
    why: optional(described(v.array(whyOf(is)), "The obstacles for display, one entry a reason.")),
    helps: optional(is.helps),
    rollout: optional(rolloutViewOf(is)),
    awaits: optional(
      described(is.prerequisites, "Of `after`, what has not been seen yet; absent once it has begun."),
    ),
    job: optional(jobViewOf(is)),
    scale: optional(
      is.object({
        min: is.count,
        max: is.count,
        cpuPercent: is.count,
        isOverloaded: optional(described(v.literal(true), "The load asks for more replicas than `max`.")),
        loadPercent: optional(
          described(is.count, "The last minute's mean, of the reserved CPU. Absent in a watch."),
        ),
      }),
    ),
    awaitsInVain: optional(
      described(v.literal(true), "One of these has ended otherwise, and will not get there by itself."),
    ),
    heldUpdate: optional(
      described(
        is.object({
          templateHash: text,
          declaredMs: is.count,
          images: text,
          desired: is.count,
          peak: optional(described(is.count, "With scale or job: the most replicas at once.")),
          limits: is.object(limitFieldsOf(is.count)),
          machineAccess: optional(
            described(v.array(is.word(machineAccesses)), "How it reaches the machine."),
          ),
          configNames: optional(described(texts, "The configs and secrets that it uses.")),
          awaits: is.prerequisites,
          reasons: texts,
        }),
        "A declaration that waits for versions of other deployments. All other fields are about the one before it.",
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
    assessment: is.word(["kept", "late", "broken"]),
    restarts: is.count,
    sinceMs: is.count,
    message: optional(text),
    resources: is.object({ cpuMillis: is.count, memoryBytes: is.count }),
    unnamedData: optional(v.array(text)),
  } satisfies FieldsOf<PromiseView>);
}

export function nodeUsageViewOf(is: ViewRules): Checked<NodeUsageView> {
  return is.object({
    node: text,
    nodeName: text,
    atMs: number,
    machine: is.object({
      cpuMicros: number,
      cpuCount: is.count,
      memoryBytes: is.count,
      memoryTotalBytes: is.count,
    }),
    containers: v.array(
      is.object({
        namespace: text,
        name: text,
        replica: is.count,
        container: text,
        id: text,
        cpuMicros: number,
        memoryBytes: is.count,
        memoryLimitBytes: is.count,
        pids: is.count,
        readBytes: is.count,
        writtenBytes: is.count,
        receivedBytes: is.count,
        sentBytes: is.count,
      }),
    ),
  } satisfies FieldsOf<NodeUsageView>);
}

export function volumeViewOf(is: ViewRules): Checked<VolumeView> {
  return is.object({
    namespace: text,
    name: optional(text),
    volume: text,
    isInUse: flag,
    bytes: optional(is.count),
    usedAtMs: number,
  } satisfies FieldsOf<VolumeView>);
}

export const peerViewRules: ViewRules = {
  object: peerRules.object,
  word: toldSchema,
  count: number,
  spec: specSchema,
  prerequisites: prerequisitesSchema,
  port: portOf(peerRules),
  helps: helpsSchema,
};

export const deploymentViewSchema: Checked<DeploymentView> = peerViewRules.object(
  deploymentFieldsOf(peerViewRules),
);
export const cohortViewSchema = cohortViewOf(peerViewRules);
export const promiseViewsSchema = v.array(promiseViewOf(peerViewRules));
export const nodeUsageViewSchema = nodeUsageViewOf(peerViewRules);
export const volumeViewsSchema = v.array(volumeViewOf(peerViewRules));
