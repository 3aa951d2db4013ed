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
import type { ReplicaLogLine } from "../../api/containers.ts";
import type { FleetApi, MarkedNode, ForgottenView, OffView, NodeAvailability } from "../../api/fleet.ts";
import type { WriteResponse } from "../../api/writes.ts";
import { warningFields } from "../../wire/schemas/warnings.ts";
import { runsViewOf } from "../../wire/schemas/job.ts";
import { roles, type SelfView, apiScopes } from "../../model/permissions/caller.ts";
import { historyKinds, type HistoryEvent } from "../../model/cohort/event.ts";
import { availabilities } from "../../model/fleet/member.ts";
import type {
  CopyLinkView,
  NamespaceChange,
  NamespaceView,
  NetworkView,
} from "../../model/network/network-views.ts";
import { problemCodes, type Problem } from "../../model/problems/problem.ts";
import type { DiagnosedDeployment } from "../../model/problems/diagnosis.ts";
import type { UsageView } from "../../model/usage/usage.ts";
import type { DownView, InvitesView, NodeView, StatusView } from "../../model/views.ts";
import { adviceOf } from "../../wire/schemas/advice.ts";
import { copyLinkFields, nameViewOf, nodeNetworkViewOf, traceViewOf } from "../../wire/views/network.ts";
import { nodePlacementSchema } from "../../wire/views/placement.ts";
import { pastUsageOf } from "../../wire/views/past-usage.ts";
import type { Checked } from "../../wire/schemas/template.ts";
import { cohortViewOf, deploymentFieldsOf, promiseViewOf } from "../../wire/views/deployments.ts";
import { nodeUsageViewOf } from "../../wire/views/usage.ts";
import { watchedDeploymentOf } from "../../wire/views/watch.ts";
import { accessResponses, confirmedShare } from "./access.ts";
import { quotaAndUse, quotaOrderSchema } from "./quotas.ts";
import { portSchema } from "../requests/template-body.ts";
import { problemSchema } from "./deployment-problems.ts";
import { volumeResponsesOf } from "./volumes.ts";
import { storeResponses } from "./stores.ts";
import { watchResponsesOf } from "./watch.ts";
import { nodeViewOf } from "./node.ts";
import type { AbandonedView } from "../../api/deployments.ts";
import { documentResponses } from "./documents.ts";
import { imageResponses } from "./images.ts";
import { verification } from "./verification.ts";
import { pageEntries } from "../../wire/views/page.ts";
import { protocols } from "../../model/network/protocol.ts";
import type { ViewRules } from "../../wire/views/view-rules.ts";
import { dependenciesSchema, specSchema } from "../requests/spec-body.ts";

/** Checks at compile time that the schema produces values of type `T`. */
function of<T>(schema: Checked<T>): Checked<T> {
  return schema;
}

const count = pipe(number(), safeInteger(), minValue(0));
const texts = array(string());
const resources = strictObject({ cpuMillis: count, memoryBytes: count, diskBytes: exactOptional(count) });
const described = <Schema extends GenericSchema>(schema: Schema, text: string) =>
  pipe(schema, description(text));

const advice = described(
  adviceOf(strictObject),
  "A suggested command and its target. Later releases may add kinds; ignore unknown ones, because the accompanying text has the same information.",
);
const helps = array(advice);

/**
 * Rules for building the response schemas. The schemas are strict, because this release sends only the listed
 * enum values and fields.
 */
const rules: ViewRules = {
  object: strictObject,
  word: picklist,
  count,
  spec: specSchema,
  dependencies: dependenciesSchema,
  port: portSchema,
  helps,
};

const write: Checked<WriteResponse> = strictObject({
  deployment: string(),
  templateHash: string(),
  desired: count,
  changed: described(boolean(), "False if the deployment already matched the request."),
  epoch: count,
  index: count,
  notes: texts,
  run: exactOptional(described(count, "For a job, the run that this write started or stopped.")),
  helps: exactOptional(helps),
});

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
  isUnknownRoute: exactOptional(described(literal(true), "The request's path is not a known route.")),
  lacksRoom: exactOptional(described(literal(true), "A snapshot or a restore lacks disk space.")),
  isOutcomeUnknown: exactOptional(
    described(literal(true), "The change may have been applied, or may still take effect."),
  ),
  stored: exactOptional(described(write, "The change is stored, but an ingress has not confirmed it.")),
});

const empty = strictObject({});

const deployment: Checked<DiagnosedDeployment> = strictObject({
  ...deploymentFieldsOf(rules),
  troubles: described(
    array(problemSchema),
    "Problems and work in progress, most severe first; empty if the deployment is healthy. Excludes the problems that `/v1/network` reports.",
  ),
});

const node = nodeViewOf(count, resources);

const namespace: Checked<NamespaceView> = strictObject({
  name: string(),
  isOpen: boolean(),
  deployments: count,
  replicatedVolumes: exactOptional(count),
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
  cause: described(string(), "The stored text of the cause, which the hash covers."),
  reason: exactOptional(
    described(string(), 'The code of the cause, or "unknown". Later releases add codes.'),
  ),
  message: exactOptional(described(string(), "The cause as text for users. Its wording may change.")),
  heardMs: exactOptional(
    described(
      count,
      "For a `broken` event caused by a machine failure, the time of the leader's last contact with that machine.",
    ),
  ),
  helps: exactOptional(helps),
  number: exactOptional(described(count, "The position in the history's hash chain, from 1.")),
  previousHash: exactOptional(string()),
  hash: exactOptional(string()),
});

const usage: Checked<UsageView> = strictObject({
  nodes: array(nodeUsageViewOf(rules)),
  ...pageEntries,
  unreachable: texts,
});

export const responses = {
  advice,
  verification,
  problem: strictObject({ problem }),
  empty,
  down: of<DownView>(
    strictObject({
      leases: exactOptional(
        described(
          array(strictObject({ deployment: string(), replica: count, stopsInMs: count })),
          "With keep: the exclusive replicas that stop unless an agent returns to this node in time.",
        ),
      ),
    }),
  ),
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
      view: exactOptional(
        strictObject({
          size: count,
          members: count,
          censusCoverage: number(),
          protocol: exactOptional(count),
        }),
      ),
      refusal: exactOptional(described(string(), "The reason why a machine of the fleet rejects this node.")),
      relays: exactOptional(described(array(string()), "The connected relays of an outbound-only node.")),
      relayProblem: exactOptional(described(string(), "Deprecated, and never set.")),
      warnings: exactOptional(described(array(strictObject(warningFields)), "The warnings of this node.")),
      admittedBy: exactOptional(
        described(
          strictObject({ address: string(), name: exactOptional(string()) }),
          "The member that admitted this node, if it joined during the current agent run.",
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
      namespaces: exactOptional(described(texts, "If absent, the role applies to all namespaces.")),
      node: described(string(), "The name of the responding node."),
      deployment: exactOptional(
        described(string(), "If the caller is a program, its deployment, such as shop/web."),
      ),
      replica: exactOptional(count),
      api: exactOptional(picklist(apiScopes)),
    }),
  ),
  gaugeReceipt: strictObject({}),
  problemReceipt: strictObject({
    isShown: described(boolean(), "Always true."),
  }),
  nodes: of<readonly NodeView[]>(array(node)),
  nodesPage: of<Awaited<ReturnType<FleetApi["listNodes"]>>>(
    strictObject({ nodes: array(node), ...pageEntries }),
  ),
  placement: of<Awaited<ReturnType<FleetApi["placement"]>>>(
    strictObject({ nodes: array(nodePlacementSchema), unreachable: texts }),
  ),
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
          once: described(boolean(), "A single-use invite, which only the node that created it accepts."),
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
  dataAbandoned: of<AbandonedView>(
    strictObject({
      notes: exactOptional(
        described(texts, "For replicated volumes: what happens to each affected replica."),
      ),
    }),
  ),
  nodesOff: of<OffView>(
    strictObject({ off: array(strictObject({ id: string(), name: string() })), stopped: array(string()) }),
  ),
  nodeForgotten: of<ForgottenView>(
    strictObject({
      node: string(),
      name: string(),
      notes: exactOptional(
        described(texts, "The consequences for replicated volumes that had a copy on the node."),
      ),
      secretKey: strictObject({
        isRotated: described(boolean(), "Whether new secrets get a key that the forgotten node never had."),
        waitsFor: described(texts, "Deprecated, and always empty."),
      }),
      untold: described(texts, "Nodes that have not yet received the fleet's new keys."),
      waiting: described(
        texts,
        "Deployments that may still be waiting for data on the node, because their leader did not respond.",
      ),
    }),
  ),
  inviteTakenBack: of<Awaited<ReturnType<FleetApi["invites"]["revoke"]>>>(
    strictObject({
      id: string(),
      unreachable: described(
        texts,
        "Nodes that did not receive the revocation. They check with other nodes before admitting a machine.",
      ),
    }),
  ),
  promises: of<Awaited<ReturnType<FleetApi["promises"]>>>(
    strictObject({
      promises: array(promiseViewOf(rules)),
      ...pageEntries,
      unreachable: texts,
    }),
  ),
  write,
  /** Restarting all replicas is a write to the deployment. Restarting one replica has an empty response. */
  restart: of<WriteResponse | Readonly<Record<never, never>>>(union([write, empty])),
  spec: specSchema,
  deployment,
  deployments: of<readonly DiagnosedDeployment[]>(array(deployment)),
  cohort: cohortViewOf(rules),
  event,
  usage,
  pastUsage: pastUsageOf(rules),
  ...watchResponsesOf({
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
      isNote: exactOptional(
        described(literal(true), "A line that Muster added, such as a report of missing lines."),
      ),
      name: exactOptional(string()),
      nodeName: exactOptional(string()),
      templateHash: exactOptional(string()),
      version: exactOptional(count),
      run: exactOptional(count),
    }),
  ),
  copyLinks: of<readonly CopyLinkView[]>(array(strictObject(copyLinkFields))),
  network: of<NetworkView>(
    strictObject({
      openNamespaces: exactOptional(
        described(texts, "Namespaces whose replicas can reach each other, as known to the responding node."),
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
          "Ports published on an address that none of the responding nodes has.",
        ),
      ),
    }),
  ),
  namespaces: of<readonly NamespaceView[]>(array(namespace)),
  namespaceChange: of<NamespaceChange>(
    strictObject({
      name: string(),
      isOpen: boolean(),
      changed: described(boolean(), "False if the request changed nothing."),
      alike: exactOptional(
        described(
          texts,
          "Namespaces whose names hash to the same network ID as this one. Their packets cannot be told apart, so they are still admitted.",
        ),
      ),
      withinMs: described(count, "Time within which every reachable machine enforces the change."),
      notes: exactOptional(texts),
      ...quotaAndUse,
      unreachable: exactOptional(described(texts, "Machines that have not confirmed the quota.")),
      confirmedShare,
    }),
  ),
  quotaOrder: quotaOrderSchema,
  ...accessResponses,
  name: nameViewOf(rules),
  trace: traceViewOf(rules),
  ...imageResponses,
  ...volumeResponsesOf(rules, problem),
  ...storeResponses,
  ...documentResponses,
};
