/** Response schemas for the OpenAPI document. The compiler checks them against the response types. */
import {
  array,
  boolean,
  description,
  exactOptional,
  literal,
  minValue,
  number,
  picklist,
  pipe,
  record,
  safeInteger,
  strictObject,
  string,
  union,
  type GenericSchema,
} from "valibot";
import type { ReplicaLogLine } from "../api/containers.ts";
import type { FleetApi, MarkedNode, ForgottenView, NodeAvailability } from "../api/fleet.ts";
import type { ImageEvent } from "../api/images.ts";
import type { WriteAnswer } from "../api/writes.ts";
import type { ImageDetails, PruneReport, StoredImage } from "../model/images/image.ts";
import { runsViewOf } from "../wire/job.ts";
import { apiScopes } from "../model/rights/program.ts";
import { roles, type SelfView } from "../model/rights/caller.ts";
import { historyKinds, type HistoryEvent } from "../model/event.ts";
import { availabilities, memberConditions, memberStatuses } from "../model/member.ts";
import type { NamespaceChange, NamespaceView, NetworkView } from "../model/network/network-views.ts";
import type { TagAnswer } from "../model/images/pin.ts";
import { problemCodes, type Problem } from "../model/problem.ts";
import { protocols } from "../model/spec.ts";
import type { JudgedDeployment } from "../model/trouble.ts";
import type { UsageView } from "../model/usage/usage.ts";
import type { InvitesView, NodeView, StatusView } from "../model/views.ts";
import { adviceOf } from "../wire/advice.ts";
import { nameViewOf, nodeNetworkViewOf, traceViewOf } from "../wire/network-views.ts";
import { pastUsageOf } from "../wire/past-usage.ts";
import type { Checked } from "../wire/template.ts";
import {
  cohortViewOf,
  deploymentFieldsOf,
  nodeUsageViewOf,
  promiseViewOf,
  type ViewRules,
} from "../wire/views.ts";
import { watchedDeploymentOf } from "../wire/watch.ts";
import { prerequisitesSchema, specSchema } from "./bodies.ts";
import { accessAnswers } from "./access-answers.ts";
import { quotaAndUse, quotaOrderSchema } from "./quota-answers.ts";
import { portSchema } from "./template-body.ts";
import { troubleSchema } from "./trouble-answer.ts";
import { volumeAnswersOf } from "./volume-answers.ts";
import { storeAnswers } from "./store-answers.ts";
import { watchAnswersOf } from "./watch-answer.ts";

/** Checks at compile time that the schema produces values of type `T`. */
function of<T>(schema: Checked<T>): Checked<T> {
  return schema;
}

const count = pipe(number(), safeInteger(), minValue(0));
const texts = array(string());
const resources = strictObject({ cpuMillis: count, memoryBytes: count });
const described = <Schema extends GenericSchema>(schema: Schema, words: string) =>
  pipe(schema, description(words));

const advice = described(
  adviceOf(strictObject),
  "A command that helps, and on whom. Later releases have more kinds: pass those over, the text beside them says the same.",
);
const helps = array(advice);

/** Strict rules: this release sends only the listed enum values and fields. */
const rules: ViewRules = {
  object: strictObject,
  word: picklist,
  count,
  spec: specSchema,
  prerequisites: prerequisitesSchema,
  port: portSchema,
  helps,
};

const problem: Checked<Problem> = strictObject({
  code: picklist(problemCodes),
  message: string(),
  places: exactOptional(
    array(
      strictObject({
        file: exactOptional(string()),
        line: exactOptional(count),
        column: exactOptional(count),
        path: exactOptional(string()),
        message: string(),
      }),
    ),
  ),
  next: exactOptional(string()),
  helps: exactOptional(helps),
  isUnknownRoute: exactOptional(described(literal(true), "What was not found is the request's own path.")),
});

const empty = strictObject({});

const write: Checked<WriteAnswer> = strictObject({
  deployment: string(),
  templateHash: string(),
  desired: count,
  changed: described(boolean(), "False when the deployment already was exactly so."),
  epoch: count,
  index: count,
  notes: texts,
  run: exactOptional(described(count, "Of a job: the run that this write began or ended.")),
  helps: exactOptional(helps),
});

const deployment: Checked<JudgedDeployment> = strictObject({
  ...deploymentFieldsOf(rules),
  troubles: described(
    array(troubleSchema),
    "What is wrong or under way, the gravest first; empty when it is well. Without what `/v1/network` tells.",
  ),
});

const image = {
  reference: string(),
  digest: string(),
  layers: texts,
  config: strictObject({
    entrypoint: texts,
    command: texts,
    env: texts,
    workingDirectory: string(),
    user: string(),
    stopSignal: exactOptional(string()),
    volumes: exactOptional(texts),
  }),
  sizeBytes: count,
};

const stored = { ...image, pulledAtMs: count, isInUse: boolean(), isReplaced: boolean() };

const node: Checked<NodeView> = strictObject({
  id: string(),
  name: string(),
  status: picklist(memberStatuses),
  condition: exactOptional(
    described(
      picklist(memberConditions),
      "What the node says of itself: it is about to leave, its store takes no writes, or has taken none for long.",
    ),
  ),
  addresses: texts,
  version: string(),
  architecture: string(),
  capacity: resources,
  free: resources,
  zone: exactOptional(string()),
  labels: record(string(), string()),
  taints: exactOptional(described(texts, "Words that keep away replicas which do not tolerate them.")),
  protocol: exactOptional(described(count, "The newest version of the protocol that it knows.")),
  heardMs: exactOptional(described(count, "Of a dead one: when the answering node last heard it.")),
  returnedMs: exactOptional(described(count, "When the answering agent last saw it come back from a death.")),
  life: exactOptional(described(count, "Another number after each start of its agent.")),
  hasFirewall: exactOptional(
    described(literal(true), "A firewall of its machine drops what is forwarded for replicas."),
  ),
  self: described(boolean(), "This is the node that answers."),
});

const namespace: Checked<NamespaceView> = strictObject({
  name: string(),
  isOpen: boolean(),
  deployments: count,
});

const event: Checked<HistoryEvent> = strictObject({
  deployment: string(),
  index: count,
  epoch: count,
  atMs: count,
  kind: picklist(historyKinds),
  actor: described(string(), 'A node\'s id, or "user".'),
  by: exactOptional(described(string(), 'The caller behind "user", unless that was root.')),
  node: exactOptional(string()),
  replica: exactOptional(count),
  promise: exactOptional(string()),
  cause: string(),
  heardMs: exactOptional(
    described(count, "Of `broken` by a machine's death: when the steward last heard it."),
  ),
  helps: exactOptional(helps),
});

const usage: Checked<UsageView> = strictObject({
  nodes: array(nodeUsageViewOf(rules)),
  unreachable: texts,
});

export const answers = {
  advice,
  problem: strictObject({ problem }),
  empty,
  status: of<StatusView>(
    strictObject({
      id: string(),
      name: string(),
      version: string(),
      commit: string(),
      pid: count,
      uptimeMs: count,
      fleet: string(),
      members: strictObject({ alive: count, suspect: count, dead: count }),
      refusal: exactOptional(described(string(), "Why a machine of the fleet does not let this node in.")),
      admittedBy: exactOptional(
        described(
          strictObject({ address: string(), name: exactOptional(string()) }),
          "The member that let this node in, when it joined with this start of its agent.",
        ),
      ),
      promises: count,
      groups: count,
      rssBytes: count,
    }),
  ),
  self: of<SelfView>(
    strictObject({
      caller: string(),
      role: picklist(roles),
      namespaces: exactOptional(described(texts, "Absent: all of them.")),
      node: described(string(), "The name of the node that answers."),
      deployment: exactOptional(described(string(), "Of a program: its deployment, such as shop/web.")),
      replica: exactOptional(count),
      api: exactOptional(picklist(apiScopes)),
    }),
  ),
  gaugeReceipt: strictObject({}),
  problemReceipt: strictObject({
    isShown: described(boolean(), "False while a machine of the fleet runs 0.2.0."),
  }),
  nodes: of<readonly NodeView[]>(array(node)),
  invite: of<Awaited<ReturnType<FleetApi["invite"]>>>(
    strictObject({
      token: string(),
      expiresAtMs: count,
      join: texts,
    }),
  ),
  invites: of<InvitesView>(
    strictObject({
      invites: array(
        strictObject({
          id: string(),
          node: string(),
          nodeName: string(),
          madeAtMs: count,
          expiresAtMs: count,
          once: described(boolean(), "It lets one machine in, at the node that made it."),
        }),
      ),
      unreachable: texts,
    }),
  ),
  nodeAvailability: of<NodeAvailability>(
    strictObject({ node: string(), name: string(), availability: picklist(availabilities) }),
  ),
  markedNode: of<MarkedNode>(
    strictObject({ node: string(), name: string(), labels: record(string(), string()), taints: texts }),
  ),
  nodeForgotten: of<ForgottenView>(
    strictObject({
      node: string(),
      name: string(),
      untold: described(texts, "Nodes that have the fleet's new keys still to come."),
      waiting: described(texts, "Deployments that may still wait for data on it: no steward answered."),
    }),
  ),
  inviteTakenBack: of<Awaited<ReturnType<FleetApi["invites"]["takeBack"]>>>(
    strictObject({
      id: string(),
      unreachable: described(texts, "Nodes that were not told: they ask others before they let anybody in."),
    }),
  ),
  promises: of<Awaited<ReturnType<FleetApi["promises"]>>>(
    strictObject({
      promises: array(promiseViewOf(rules)),
      unreachable: texts,
    }),
  ),
  write,
  /** Restarting all replicas is a write to the deployment. Restarting one replica has an empty response. */
  restart: of<WriteAnswer | Readonly<Record<never, never>>>(union([write, empty])),
  spec: specSchema,
  deployment,
  deployments: of<readonly JudgedDeployment[]>(array(deployment)),
  cohort: cohortViewOf(rules),
  event,
  usage,
  pastUsage: pastUsageOf(rules),
  ...watchAnswersOf({
    port: rules.port,
    deployment: watchedDeploymentOf(rules),
    node,
    namespace,
    event,
    usage,
  }),
  runs: runsViewOf(rules),
  logLine: of<ReplicaLogLine>(
    strictObject({
      replica: count,
      stream: picklist(["stdout", "stderr"]),
      atMs: count,
      text: string(),
      isNote: exactOptional(described(literal(true), "Muster's own line in the output of a job.")),
    }),
  ),
  network: of<NetworkView>(
    strictObject({
      openNamespaces: exactOptional(
        described(texts, "Namespaces whose replicas reach each other, as the answering node knows them."),
      ),
      nodes: array(nodeNetworkViewOf(rules)),
      unreachable: texts,
      absentPorts: exactOptional(
        described(
          array(
            strictObject({
              port: count,
              protocol: picklist(protocols),
              address: string(),
              namespace: string(),
              name: string(),
            }),
          ),
          "Published on an address that no node which answers has.",
        ),
      ),
    }),
  ),
  namespaces: of<readonly NamespaceView[]>(array(namespace)),
  namespaceChange: of<NamespaceChange>(
    strictObject({
      name: string(),
      isOpen: boolean(),
      changed: described(boolean(), "False when it was so already."),
      alike: exactOptional(
        described(texts, "Namespaces whose packets cannot be told from its own: they come in all the same."),
      ),
      withinMs: described(count, "After this every machine that is reached goes by it."),
      ...quotaAndUse,
      unreachable: exactOptional(described(texts, "Machines that have not confirmed the quota.")),
    }),
  ),
  quotaOrder: quotaOrderSchema,
  ...accessAnswers,
  name: nameViewOf(rules),
  trace: traceViewOf(rules),
  images: of<readonly StoredImage[]>(array(strictObject(stored))),
  tags: of<readonly TagAnswer[]>(
    array(
      strictObject({ image: string(), digest: exactOptional(string()), message: exactOptional(string()) }),
    ),
  ),
  imagePorts: of<Pick<ImageDetails, "exposedPorts">>(strictObject({ exposedPorts: texts })),
  prune: of<PruneReport>(strictObject({ images: texts, bytes: count })),
  image: of<ImageDetails>(
    strictObject({
      ...stored,
      platform: string(),
      created: exactOptional(string()),
      labels: record(string(), string()),
      exposedPorts: texts,
      healthCheck: exactOptional(
        strictObject({
          command: texts,
          intervalMs: exactOptional(count),
          timeoutMs: exactOptional(count),
          retries: exactOptional(count),
        }),
      ),
      layerDetails: array(strictObject({ digest: string(), diffId: string(), sizeBytes: count })),
    }),
  ),
  imageEvent: of<ImageEvent>(
    union([
      strictObject({
        kind: literal("progress"),
        progress: strictObject({ bytes: count, bytesTotal: count, layersDone: count, layersTotal: count }),
      }),
      strictObject({ kind: literal("done"), image: strictObject(image) }),
    ]),
  ),
  ...volumeAnswersOf(rules),
  ...storeAnswers,
};
