/** Request and response schemas of the RPCs between nodes. */
import { durationChangeSchema, loggedDurationSchema } from "../schemas/leases.ts";
import { lockMethods } from "../stores/locks.ts";
import * as v from "valibot";
import { confirmationSchema } from "../membership/confirmation.ts";
import { reservationSchema, witnessListSchema } from "../membership/witnesses.ts";
import { nodePlacementSchema } from "../views/placement.ts";
import { relayMethods } from "./relay.ts";
import {
  availabilitySchema,
  labelsSchema,
  labelsAndTaintsChangeSchema,
  taintsSchema,
} from "../membership/messages.ts";
import { expiringInviteSchema } from "../membership/invites.ts";
import { heldSchema, receiptSchema, bySchema, userChangeSchema } from "../cohort/log-entries.ts";
import { wireguardEndpoints } from "./wireguard.ts";
import { snapshotSchema } from "../cohort/consensus.ts";
import {
  offerResponseSchema,
  ancestorSchema,
  cohortRecordSchema,
  cohortRefSchema,
  pinsSchema,
  placementRequestSchema,
  problemSchema,
  refusalSchema,
  reportSchema,
  sharedVolumeSchema,
  sharedVolumesSchema,
  termsSchema,
  storageNeedSchema,
  userNeedsSchema,
} from "../schemas/domain.ts";
import { crashOutputResponseSchema, crashOutputRequestSchema } from "./crash-output.ts";
import { heldTriesSchema, runKeySchema } from "./run-outputs.ts";
import { hasLogsSchema, logSelectionSchema } from "./log-history.ts";
import { jobStateSchema } from "../schemas/job.ts";
import { allowlistMax, keyChainSchema } from "../membership/key-chain.ts";
import { knownNamespacesSchema } from "../cohort/directory.ts";
import { packetTraceRequestSchema, packetStepsSchema } from "../network/packet-trace.ts";
import { copyLinkFields } from "../views/network.ts";
import { nodePastUsageSchema, pastUsageRequestSchema } from "../views/past-usage.ts";
import {
  countSchema,
  deploymentNameSchema,
  groupIdSchema,
  idSchema,
  millisSchema,
  placeSchema,
  promiseIdSchema,
  textSchema,
  causeSchema,
  nameSchema,
  requestIdSchema,
  messageSchema,
} from "../schemas/scalars.ts";
import {
  embeddedConfigsSchema,
  portsSchema,
  templateSchema,
  ownConfigsSchema,
  configSetsSchema,
} from "../schemas/template.ts";
import { excerptRequestSchema, excerptResponseSchema } from "../views/watch.ts";
import { replicationMethods } from "./replication.ts";
import { movingMethods } from "./volume-moves.ts";
import { storeMethods, writeRedirectResponses } from "../stores/methods.ts";
import { storageMethod, foundCopiesMethod } from "../cohort/slot-storage.ts";
import { layerMethods } from "./image-blobs.ts";
import { readDocuments } from "./documents.ts";
import { imageCopyMethods } from "./image-copies.ts";
import { loadedImageMethods } from "./loaded-images.ts";
import { historyResponseSchema } from "./history.ts";
import { snapshotMethods } from "./snapshots.ts";
import { trafficReportSchema } from "./traffic.ts";
import { storageUse } from "./storage-use.ts";
import { auditMethods } from "./audit.ts";

/** A request for offers. */
const callRequestSchema = placementRequestSchema;
const callResponseSchema = offerResponseSchema;

/**
 * Asks a node to pull the images and check capacity for a replacement replica, before the old replica is
 * stopped. The resources of the promise in `replaces` count as free.
 */
const prepareRequestSchema = v.object({
  deployment: idSchema,
  volumes: v.exactOptional(sharedVolumesSchema),
  template: templateSchema,
  pins: v.exactOptional(pinsSchema),
  replaces: promiseIdSchema,
  storage: v.exactOptional(storageNeedSchema),
  userNeeds: v.exactOptional(userNeedsSchema),
  name: v.exactOptional(deploymentNameSchema),
  place: v.exactOptional(placeSchema),
});
const prepareResponseSchema = v.variant("kind", [
  v.object({ kind: v.literal("ready") }),
  v.object({ kind: v.literal("pulling") }),
  v.object({ kind: v.literal("refusal"), refusal: refusalSchema }),
  v.object({ kind: v.literal("fault"), detail: causeSchema, image: v.exactOptional(textSchema) }),
]);

/** Promises awarded to one node. */
const awardRequestSchema = v.object({
  cohort: cohortRefSchema,
  promises: v.pipe(v.array(termsSchema), v.maxLength(10_000)),
  makesRoom: v.exactOptional(v.literal(true)),
});
const awardResponseSchema = v.array(
  v.object({ promise: promiseIdSchema, refusal: v.exactOptional(refusalSchema) }),
);

/** Promises that their cohort no longer needs. */
const releaseRequestSchema = v.object({
  cohort: cohortRefSchema,
  promises: v.array(promiseIdSchema),
  reason: causeSchema,
});
const releaseResponseSchema = v.object({
  accepted: v.array(promiseIdSchema),
  unknown: v.array(promiseIdSchema),
});

/** A new leader asks a node to report all promises that the node has made to the cohort. */
const inquireRequestSchema = v.object({
  cohort: cohortRefSchema,
  /** Asks the node to send all status reports again, with higher sequence numbers. */
  isAnew: v.exactOptional(v.literal(true)),
  /** When the leader's log recorded that the node was dead and had broken promises. */
  declaredDeadMs: v.exactOptional(millisSchema),
  /** The current contents of the configs that running containers reload without a restart. */
  copies: v.exactOptional(embeddedConfigsSchema),
  ownConfigs: v.exactOptional(ownConfigsSchema),
  configSets: v.exactOptional(configSetsSchema),
});
const inquireResponseSchema = v.object({
  reports: v.array(reportSchema),
  /**
   * Set if the node also runs replicas of the deployment for another lineage. This cohort may still adopt
   * those replicas.
   */
  isPartial: v.exactOptional(v.literal(true)),
});

/**
 * Status reports from a replica's node to a voter of the cohort. The response either confirms that the voter
 * accepted the reports, or names the leader.
 */
const reportRequestSchema = v.object({ group: groupIdSchema, reports: v.array(reportSchema) });
const reportResponseSchema = v.variant("kind", [
  v.object({ kind: v.literal("taken") }),
  v.object({ kind: v.literal("not-steward"), steward: v.exactOptional(idSchema) }),
  /** The receiver has no such Raft group. */
  v.object({ kind: v.literal("unknown-group") }),
]);

/**
 * Asks to renew the leases of the listed promises. The response lists the promises whose leases were granted.
 */
const leaseRequestSchema = v.object({
  group: groupIdSchema,
  promises: v.pipe(v.array(promiseIdSchema), v.maxLength(10_000)),
  changes: v.exactOptional(v.pipe(v.array(durationChangeSchema), v.maxLength(10_000))),
});
const leaseResponseSchema = v.variant("kind", [
  v.object({
    kind: v.literal("granted"),
    promises: v.array(promiseIdSchema),
    durations: v.exactOptional(v.array(loggedDurationSchema)),
  }),
  v.object({ kind: v.literal("not-steward"), steward: v.exactOptional(idSchema) }),
  v.object({ kind: v.literal("unknown-group") }),
]);

/** Asks a directory node for the Raft group ID of a deployment's live cohort. */
const cohortOfRequestSchema = v.object({
  deployment: idSchema,
  /** Also asks for the node's witness list, or for the dead machines in that list. */
  witnesses: v.exactOptional(v.picklist(["all", "absent"])),
  /** The node writes this reservation to its disk before it responds. */
  reserve: v.exactOptional(reservationSchema),
});
/**
 * `isNew` means that the directory node has just joined the fleet and may not have the cohort record yet.
 */
const cohortOfResponseSchema = v.object({
  group: v.exactOptional(groupIdSchema),
  isNew: v.exactOptional(v.literal(true)),
  witnesses: v.exactOptional(witnessListSchema),
  /** With `absent`: the machines whose agents have stopped and left their containers running. */
  stopped: v.exactOptional(confirmationSchema.entries.off),
  reservations: v.exactOptional(v.array(reservationSchema)),
});

/**
 * The leader tells a replica's node which of that node's status reports are in the Raft log, and which of
 * that node's promises do not belong to the cohort.
 */
const acknowledgeRequestSchema = v.object({
  cohort: cohortRefSchema,
  acked: v.array(v.object({ promise: promiseIdSchema, seq: countSchema })),
  unknown: v.array(promiseIdSchema),
});

/** A user's change, forwarded to the leader. */
const changeRequestSchema = v.object({
  group: groupIdSchema,
  requestId: requestIdSchema,
  change: userChangeSchema,
  by: bySchema,
  /**
   * Set if another cohort member already forwarded the request. A non-leader does not forward such a request
   * again.
   */
  isRelayed: v.boolean(),
});
const changeResponseSchema = v.variant("kind", [
  v.object({ kind: v.literal("receipt"), receipt: receiptSchema }),
  v.object({ kind: v.literal("problem"), problem: problemSchema }),
  ...writeRedirectResponses,
]);

/**
 * Asks a voter to join a new cohort. Sent by the node that received the create request. The voter makes the
 * initial snapshot durable before responding.
 */
const foundRequestSchema = v.object({
  charter: cohortRecordSchema,
  snapshot: snapshotSchema,
  /** The node that gets the receiver's vote in the first term. */
  lead: idSchema,
});

/**
 * Asks a node for any state it still has of a deployment that has lost quorum, so that the deployment can be
 * recovered.
 */
const remainsRequestSchema = v.object({ deployment: idSchema });
/** Without `group`, the response has the member of the highest rank. */
const remainsOfGroupSchema = v.object({ deployment: idSchema, group: v.exactOptional(groupIdSchema) });
const remainsResponseSchema = v.object({
  /**
   * If the node is a member of the cohort: the cohort's state after applying the node's whole log, including
   * uncommitted entries.
   */
  newest: v.exactOptional(
    v.object({
      group: groupIdSchema,
      term: countSchema,
      index: countSchema,
      /** The commit index. */
      decided: countSchema,
      /** The last committed spec version, if the other voters may replace the later versions in `state`. */
      committedVersion: v.exactOptional(countSchema),
      /** Set if the node's Raft configuration has one voter. */
      soleVoter: v.exactOptional(idSchema),
      state: v.instance(Uint8Array),
    }),
  ),
  /** The node has a log of the requested group, but cannot use it in this agent run. */
  isQuarantined: v.exactOptional(v.literal(true)),
  held: heldSchema,
});

export const wakeGroupsMax = 512;

/** A request that only names a Raft group, such as the request to discard a group whose bootstrap failed. */
const groupRequestSchema = v.object({ group: groupIdSchema });

const emptySchema = v.object({});

/** Requests a view of a deployment or its cohort. The response holds the same JSON as the API. */
const viewRequestSchema = v.object({
  group: groupIdSchema,
  what: v.picklist(["deployment", "cohort"]),
  /** The leader first confirms its leadership, and responds with `unconfirmed` if that takes longer. */
  confirmMs: v.exactOptional(millisSchema),
});
const viewResponseSchema = v.variant("kind", [
  v.object({ kind: v.literal("view"), json: v.string() }),
  v.object({ kind: v.literal("unconfirmed") }),
  v.object({ kind: v.literal("not-steward"), steward: v.exactOptional(idSchema) }),
  v.object({ kind: v.literal("unknown-group") }),
]);

const runsResponseSchema = v.variant("kind", [
  v.object({ kind: v.literal("runs"), job: jobStateSchema }),
  v.object({ kind: v.literal("not-steward"), steward: v.exactOptional(idSchema) }),
  v.object({ kind: v.literal("unknown-group") }),
]);

/** Asks whether the receiver's list of namespaces differs from the sender's. */
const namespacesRequestSchema = v.object({ digest: v.pipe(v.string(), v.maxLength(64)) });
/** `versions` is the receiver's list of namespaces, and is absent if that list equals the sender's. */
const namespacesResponseSchema = v.object({ versions: v.exactOptional(knownNamespacesSchema) });

/** Asks whether a node has a shared volume, or is assigned to have it. */
const keepsVolumeRequestSchema = v.object({ volume: sharedVolumeSchema });
const keepsVolumeResponseSchema = v.object({ isKept: v.boolean() });

/** Converts a deployment's private volume into the shared volume of that name. */
const shareVolumeRequestSchema = v.object({ deployment: idSchema, volume: sharedVolumeSchema });
const shareVolumeResponseSchema = v.object({ isShared: v.boolean(), refusal: v.exactOptional(v.string()) });

/** A response that carries a view as JSON text, such as the node's own promises. */
const jsonResponseSchema = v.object({ json: v.string() });

const containerNameSchema = v.pipe(v.string(), v.minLength(1), v.maxLength(1_024));

/** Restarts the containers of a promise in place. */
const restartRequestSchema = v.object({
  promise: promiseIdSchema,
  /** If absent, all containers except the init containers. */
  container: v.exactOptional(containerNameSchema),
});
const restartResponseSchema = v.object({ isHeld: v.boolean() });

const availabilityRequestSchema = v.object({
  availability: availabilitySchema,
  keepsCopies: v.exactOptional(v.boolean()),
});

/** The node's labels and taints after the change, or the reason why the change was rejected. */
const labelsAndTaintsResponseSchema = v.variant("ok", [
  v.object({ ok: v.literal(true), value: v.object({ labels: labelsSchema, taints: taintsSchema }) }),
  v.object({ ok: v.literal(false), error: problemSchema }),
]);

/**
 * Asks a node to consent to a rotation of the fleet's keys. `mark` identifies the current key chain. With
 * `isOver`, withdraws the earlier request for consent.
 */
const agreeOnKeysRequestSchema = v.object({
  mark: v.exactOptional(v.pipe(v.string(), v.maxLength(64))),
  isOver: v.exactOptional(v.boolean()),
  /** The coordinating node, if the request travels in a query. */
  by: v.exactOptional(idSchema),
  /** With `by`: the digest of the new keys. */
  proposal: v.exactOptional(v.pipe(v.string(), v.length(64))),
});
const agreeOnKeysResponseSchema = v.object({
  isAgreed: v.boolean(),
  /** With full views, the machines that may come back. A new coordinator has never met those that are away. */
  known: v.exactOptional(v.pipe(v.array(idSchema), v.maxLength(allowlistMax))),
});

/** Optionally offers a key chain to adopt. The response is always the receiver's chain after the call. */
/** With partial views, the time since the agreement on each key change. */
const changeAgesMs = v.exactOptional(v.array(countSchema));
const keysRequestSchema = v.object({ chain: v.exactOptional(keyChainSchema), changeAgesMs });
const keysResponseSchema = v.object({ chain: keyChainSchema, changeAgesMs });
const secretKeysSchema = v.object({
  mark: agreeOnKeysRequestSchema.entries.mark,
  isRotated: v.boolean(),
  /** The chain's `divergedKeys`, encrypted with the newest key. */
  diverged: v.exactOptional(v.string()),
});

/** All RPCs between nodes, each with its wire name and its request and response schemas. */
export const methods = {
  ...relayMethods,
  call: { name: "placement.call", request: callRequestSchema, response: callResponseSchema },
  award: { name: "promise.award", request: awardRequestSchema, response: awardResponseSchema },
  release: { name: "promise.release", request: releaseRequestSchema, response: releaseResponseSchema },
  restart: { name: "promise.restart", request: restartRequestSchema, response: restartResponseSchema },
  prepare: { name: "promise.prepare", request: prepareRequestSchema, response: prepareResponseSchema },
  inquire: { name: "promise.inquire", request: inquireRequestSchema, response: inquireResponseSchema },
  report: { name: "cohort.report", request: reportRequestSchema, response: reportResponseSchema },
  lease: { name: "cohort.lease", request: leaseRequestSchema, response: leaseResponseSchema },
  storage: storageMethod,
  foundCopies: foundCopiesMethod,
  ...lockMethods,
  cohortOf: { name: "fleet.cohort-of", request: cohortOfRequestSchema, response: cohortOfResponseSchema },
  acknowledge: { name: "promise.acknowledge", request: acknowledgeRequestSchema, response: emptySchema },
  change: { name: "cohort.change", request: changeRequestSchema, response: changeResponseSchema },
  appliedRequests: {
    name: "cohort.applied-requests",
    /** With `isStale`, any member responds from its own state. */
    request: v.object({ group: groupIdSchema, prefix: requestIdSchema, isStale: v.boolean() }),
    response: v.variant("kind", [
      v.object({
        kind: v.literal("applied"),
        requests: v.array(v.object({ requestId: requestIdSchema, receipt: receiptSchema })),
      }),
      v.object({ kind: v.literal("not-steward"), steward: v.exactOptional(idSchema) }),
      v.object({ kind: v.literal("unknown-group") }),
    ]),
  },
  found: { name: "cohort.found", request: foundRequestSchema, response: emptySchema },
  abandon: { name: "cohort.abandon", request: groupRequestSchema, response: emptySchema },
  remains: { name: "cohort.remains", request: remainsOfGroupSchema, response: remainsResponseSchema },
  /** Asks a member of a recovered cohort's ancestor whether that ancestor has kept its quorum. */
  keptQuorum: {
    name: "cohort.kept-quorum",
    request: v.object({ founder: idSchema, deleted: v.boolean(), ancestor: ancestorSchema }),
    response: v.variant("kind", [
      v.object({ kind: v.literal("kept"), charter: cohortRecordSchema }),
      v.object({ kind: v.picklist(["unproven", "unknown-group"]) }),
    ]),
  },
  /** Wakes the members that follow the caller in these groups, or in any group. */
  wake: {
    name: "cohort.wake",
    request: v.object({
      groups: v.exactOptional(v.pipe(v.array(groupIdSchema), v.maxLength(wakeGroupsMax))),
    }),
    response: emptySchema,
  },
  lead: { name: "cohort.lead", request: groupRequestSchema, response: emptySchema },
  view: { name: "cohort.view", request: viewRequestSchema, response: viewResponseSchema },
  history: { name: "cohort.history", request: remainsRequestSchema, response: historyResponseSchema },
  runs: { name: "cohort.runs", request: groupRequestSchema, response: runsResponseSchema },
  clock: {
    name: "node.clock",
    /** With `group`, the response says whether the node has a member of another lineage of that deployment. */
    request: v.object({ group: v.exactOptional(groupIdSchema) }),
    response: v.object({ wallMs: millisSchema, hasRival: v.exactOptional(v.boolean()) }),
  },
  excerpt: { name: "cohort.excerpt", request: excerptRequestSchema, response: excerptResponseSchema },
  promises: { name: "node.promises", request: emptySchema, response: jsonResponseSchema },
  placement: { name: "node.placement", request: emptySchema, response: nodePlacementSchema },
  lastWords: {
    name: "node.last-words",
    request: crashOutputRequestSchema,
    response: crashOutputResponseSchema,
  },
  hasLogs: { name: "node.has-logs", request: logSelectionSchema, response: hasLogsSchema },
  runTries: { name: "node.run-tries", request: runKeySchema, response: heldTriesSchema },
  usage: { name: "node.usage", request: emptySchema, response: jsonResponseSchema },
  pastUsage: { name: "node.past-usage", request: pastUsageRequestSchema, response: nodePastUsageSchema },
  network: { name: "node.network", request: emptySchema, response: jsonResponseSchema },
  /** Asks a node to connect to the caller as the primary of a replicated volume would. */
  testCopyLink: {
    name: "node.test-copy-link",
    request: emptySchema,
    response: v.object({ links: v.pipe(v.array(v.object(copyLinkFields)), v.maxLength(1)) }),
  },
  portHolders: {
    name: "node.port-holders",
    request: v.object({ ports: portsSchema }),
    response: v.object({ taken: v.array(v.object({ port: textSchema, holder: messageSchema })) }),
  },
  namespaces: {
    name: "fleet.namespaces",
    request: namespacesRequestSchema,
    response: namespacesResponseSchema,
  },
  wireguardEndpoints,
  tunnel: { name: "node.tunnel", request: emptySchema, response: emptySchema },
  packet: { name: "node.packet", request: packetTraceRequestSchema, response: packetStepsSchema },
  volumes: {
    name: "node.volumes",
    request: emptySchema,
    response: v.object({
      ...jsonResponseSchema.entries,
      /** The machines that this node's member list has dropped, which may return with volumes. */
      dropped: v.exactOptional(v.array(v.object({ node: idSchema, nodeName: textSchema }))),
    }),
  },
  usesCsiVolume: {
    name: "node.uses-csi-volume",
    request: v.object({ namespace: textSchema, key: textSchema }),
    response: v.object({ isInUse: v.boolean() }),
  },
  keepsVolume: {
    name: "node.keeps-volume",
    request: keepsVolumeRequestSchema,
    response: keepsVolumeResponseSchema,
  },
  shareVolume: {
    name: "node.share-volume",
    request: shareVolumeRequestSchema,
    response: shareVolumeResponseSchema,
  },
  storageUse,
  /** Lists the deployments whose replicas on the node mount a shared replicated volume. */
  heldVolumeUsers: {
    name: "node.held-volume-users",
    request: v.object({ volume: sharedVolumeSchema }),
    response: v.object({ deployments: v.array(idSchema) }),
  },
  /** Drops the node's record of missing data. */
  forgetVolume: {
    name: "node.forget-volume",
    request: v.object({ namespace: nameSchema, name: v.exactOptional(nameSchema), volume: v.string() }),
    response: v.object({}),
  },
  /** Removes the node's copy of a shared replicated volume. */
  removeVolume: {
    name: "node.remove-volume",
    request: v.object({
      namespace: nameSchema,
      name: v.exactOptional(nameSchema),
      volume: v.string(),
      identity: v.exactOptional(v.string()),
    }),
    response: v.object({ refusal: v.exactOptional(v.string()) }),
  },
  /** Removes a node's old copies of a volume, and never the volume itself. */
  removeOldCopies: {
    name: "node.remove-old-copies",
    request: v.object({ namespace: nameSchema, name: v.exactOptional(nameSchema), volume: v.string() }),
    response: v.object({ refusal: v.exactOptional(v.string()) }),
  },
  ...movingMethods,
  ...snapshotMethods,
  ...layerMethods,
  ...replicationMethods,
  ...storeMethods,
  ...loadedImageMethods,
  ...imageCopyMethods,
  ...auditMethods,
  readDocuments,
  invites: { name: "node.invites", request: emptySchema, response: jsonResponseSchema },
  availability: { name: "node.availability", request: availabilityRequestSchema, response: emptySchema },
  leave: {
    name: "node.leave",
    request: v.object({ force: v.boolean(), forget: v.boolean() }),
    response: v.object({ problem: v.exactOptional(problemSchema) }),
  },
  labelsAndTaints: {
    name: "node.marks",
    request: labelsAndTaintsChangeSchema,
    response: labelsAndTaintsResponseSchema,
  },
  /** Sends a node's confirmation that the lost machines are off. The receiver keeps the newer of the two. */
  offNodes: {
    name: "fleet.off-nodes",
    request: confirmationSchema,
    response: v.object({ newer: v.exactOptional(confirmationSchema) }),
  },
  /** Waits until the receiver's ingress, if it has one, has applied the cohort's log up to `index`. */
  confirmRoute: {
    name: "routes.confirm",
    request: v.object({ group: groupIdSchema, index: countSchema }),
    response: v.object({ isConfirmed: v.boolean() }),
  },
  traffic: {
    name: "cohort.traffic",
    request: v.object({ group: groupIdSchema, report: trafficReportSchema }),
    response: emptySchema,
  },
  /** Ends the receiver's warning about the discarded changes of `NAMESPACE/NAME`. */
  dismissConflict: {
    name: "fleet.dismiss-conflict",
    request: v.object({ name: v.string() }),
    response: v.object({ isFound: v.boolean() }),
  },
  agreeOnKeys: {
    name: "fleet.agree-on-keys",
    request: agreeOnKeysRequestSchema,
    response: agreeOnKeysResponseSchema,
  },
  /** `isDifferent` is set if the receiver has other keys than `mark`, or knows of more machines than `size`. */
  keysState: {
    name: "fleet.keys-state",
    request: v.object({ mark: agreeOnKeysRequestSchema.entries.mark, size: v.exactOptional(countSchema) }),
    response: v.object({ isDifferent: v.boolean(), size: countSchema }),
  },
  keys: { name: "fleet.keys", request: keysRequestSchema, response: keysResponseSchema },
  secretKeys: { name: "fleet.secret-keys", request: secretKeysSchema, response: secretKeysSchema },
  takeBackInvite: { name: "node.take-back-invite", request: expiringInviteSchema, response: emptySchema },
} as const;
