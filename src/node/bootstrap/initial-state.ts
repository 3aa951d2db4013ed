/**
 * The initial state of a new cohort: the placement of its first replicas, and the snapshot that each voter
 * receives.
 */
import type { Cause } from "../../model/causes/cause.ts";
import type { Succession } from "../../core/bootstrap/succession.ts";
import { recoveredState, type Fork } from "../../core/cohort/lineages/recovered-state.ts";
import { initialCohortState } from "../../core/cohort/bootstrap.ts";
import { dataNodesAmong, type DataNodes } from "../../core/cohort/scheduling/data-nodes.ts";
import { withInheritedRequests } from "../../core/cohort/lineages/inherited-requests.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import { bootstrapState } from "../../core/consensus/bootstrap.ts";
import type { Snapshot } from "../../core/consensus/entry.ts";
import type { PlacementPolicy } from "../../core/cohort/scheduling/placement-policy.ts";
import { defined } from "../../model/assert.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { byField } from "../../model/cohort/event.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import { pinsField, type Pin } from "../../model/images/pin.ts";
import type { Run } from "../../model/jobs/job.ts";
import { isNearOthers } from "../../model/scheduling/constraints.ts";
import { type DeploymentSpec, replicasMax } from "../../model/deployment/spec.ts";
import { keepsData, keepsOwnData, sharedVolumesOf } from "../../model/deployment/template.ts";
import { folderIdOf, type DataLocations } from "../fleet/directory/data-locations.ts";
import type { VolumeLocations } from "../fleet/directory/volume-locations.ts";
import { placementRequestFor, type OfferRequestPorts, type OfferResults } from "./request-offers.ts";
import type { AwaitedVersions } from "../../model/deployment/update-order.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { isScheduledJob } from "../../model/deployment/workload.ts";
import { sourceDataNode } from "./one-off-data.ts";
import type { StoreState } from "../../core/cohort/store/state.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import { chainHead, chainStart, withChain } from "../../core/cohort/log/history-chain.ts";
import { heldVolumeOf } from "../../model/storage/volume-holder.ts";
import { snapshotDataOf } from "../cohorts/raft/log-encoding.ts";
import { isTiedToData, sharesBinds, tyingBindsOf } from "../../model/storage/replica-data.ts";
import { closedForData, hasFreeSlots } from "../../core/cohort/slots.ts";

export interface InitialPlacementPorts {
  readonly policy: PlacementPolicy;
  readonly peers: OfferRequestPorts["peers"];
  readonly dataPlaces: Pick<DataLocations, "of">;
  readonly volumeLocations: Pick<VolumeLocations, "of">;
}

/** The deployment or store to create. */
export interface InitialSpec {
  readonly deployment: DeploymentId;
  readonly spec: DeploymentSpec;
  readonly templateHash: string;
  /** The digests to which the image tags resolve. */
  readonly pins?: readonly Pin[];
  readonly requestId: string;
  /** The name of the API caller who made the request. */
  readonly by?: string;
  /** Create the deployment even if no node has capacity for any replica yet. */
  readonly mayWait?: true;
  /** Ignore the spec's dependencies, because the deployment had already started before it was restored. */
  readonly hasBegun?: true;
  /** The last run of a job that is restored from a backup. */
  readonly lastRun?: Run;
  /** The contents of a store that is restored from a backup. */
  readonly store?: StoreState;
  /** The versions of its dependencies that the deployment waits for. */
  readonly afterVersions?: AwaitedVersions;
  readonly isUnconfirmed?: true;
  /** In a recovery, the surviving state of the previous cohort and the reason for the recovery. */
  readonly left?: {
    readonly state: CohortState;
    readonly cause: Cause;
    readonly fork: Fork;
  };
}

export interface InitialPlacement {
  /** The nodes that are awarded the first replicas, in replica order. */
  readonly places: readonly NodeId[];
  /** The node that already has the volume data of each replica, if any. */
  readonly homes: DataNodes;
  /** True if the directory lists copies of replicated volumes. */
  readonly hadCopies: boolean;
  /** The number of replicas for which there is capacity. */
  readonly placeable: number;
  /** True if the deployment may be created even though no replica can be scheduled. */
  readonly mayWait: boolean;
  /**
   * True if the deployment waits for its dependencies. Replicas are scheduled only when the wait ends,
   * because a dependency may be a job, which frees capacity when it finishes.
   */
  readonly isWaiting: boolean;
}

/**
 * Replicas are placed at creation only if the deployment has at most this many. More placements would enlarge
 * the bootstrap snapshot and delay the response.
 */
const initialPlacementsMax = 16;
const noDataNodes: DataNodes = new Map();

export async function initialPlacement(
  { policy, peers, dataPlaces, volumeLocations }: InitialPlacementPorts,
  { deployment, spec, mayWait, hasBegun, left }: Omit<InitialSpec, "templateHash" | "requestId">,
  { offers, refusals, awaited }: OfferResults,
): Promise<InitialPlacement> {
  const { template, replicas } = spec;
  const held = heldVolumeOf(spec);
  const volumes = held === undefined ? sharedVolumesOf(spec) : [`${spec.namespace}/${held}`];
  const found = await Promise.all(volumes.map((volume) => volumeLocations.of(volume)));
  const shared = found.filter((dataNode) => dataNode !== undefined);
  const hasData =
    template.oneOff === undefined
      ? isTiedToData({ spec, unnamedData: left?.state.unnamedData })
      : keepsData(template);
  const { homes: own, hadCopies = false } = hasData
    ? await ownDataNodes(dataPlaces, deployment, spec)
    : { homes: noDataNodes };
  const isNew = left === undefined && shared.length + own.size === 0;
  const node =
    isNew && hasData && sharesBinds(spec)
      ? await folderNode({ peers, dataPlaces }, spec, offers)
      : shared.find(({ isMade }) => isMade)?.node;
  const dataNodes =
    node === undefined || (own.size > 0 && keepsOwnData(template))
      ? own
      : new Map(Array.from({ length: replicas }, (_, replica) => [replica, node]));
  const places = policy.assign(offers, placementRequestFor(deployment, spec));
  const isWaiting = spec.after !== undefined && hasBegun !== true;
  // The request for offers reaches only a sample of nodes. A shared volume or a mounted host directory may be
  // on a node outside that sample.
  const isElsewhere = shared.length > 0 || refusals.some(({ reason }) => reason === "path");
  const isMoreImportant = refusals.some(({ displaces }) => displaces !== undefined);
  return {
    // If replicas already have data on some node, leave scheduling to the leader, which can make a replica
    // wait for that node. Only the leader also knows where a holder's users fit.
    places:
      replicas <= initialPlacementsMax && dataNodes.size === 0 && !isWaiting && spec.holder === undefined
        ? places.slice(0, sharesBinds(spec) ? Math.min(1, replicas) : replicas)
        : [],
    homes: dataNodes,
    hadCopies,
    placeable: places.length,
    mayWait:
      mayWait === true ||
      dataNodes.size > 0 ||
      isElsewhere ||
      awaited.length > 0 ||
      isMoreImportant ||
      isWaiting ||
      isScheduledJob(spec) ||
      isNearOthers(spec.place),
    isWaiting,
  };
}

/**
 * Returns the node for a new deployment that writes to host paths, among those that offer: the one on which another
 * deployment last used such a path, or else this node, whose folder the user means.
 */
async function folderNode(
  { peers, dataPlaces }: Pick<InitialPlacementPorts, "peers" | "dataPlaces">,
  spec: DeploymentSpec,
  offers: OfferResults["offers"],
): Promise<NodeId | undefined> {
  const used = await Promise.all(
    tyingBindsOf(spec).map(({ source }) => dataPlaces.of(folderIdOf(spec.namespace, source))),
  );
  const wanted = [...used.flatMap(([newest]) => newest?.node ?? []), peers.self];
  return wanted.find((node) => offers.some((offer) => offer.node === node));
}

async function ownDataNodes(
  dataPlaces: Pick<DataLocations, "of">,
  deployment: DeploymentId,
  spec: DeploymentSpec,
): Promise<{ readonly homes: DataNodes; readonly hadCopies?: boolean }> {
  const { namespace, template, replicas } = spec;
  const { from, replica = 0 } = template.oneOff ?? {};
  if (from === undefined) {
    const locations = await dataPlaces.of(deployment);
    const hadCopies = locations.some(({ isCopy }) => isCopy);
    // Replicated volumes of higher slots count too, so that a later start or scale-up finds them. So do the
    // entries from a fleet's backup, which have the time 0. A deployment that is declared stopped keeps slot 0.
    const keepsAll = template.copies !== undefined || hadCopies || locations.some(({ atMs }) => atMs === 0);
    // A start-first update may have left the replicas in higher slots before they got their data.
    const used = [...new Set(locations.flatMap((one) => one.replica ?? []))].toSorted((a, b) => a - b);
    const last = hasFreeSlots(spec) ? (used.slice(0, Math.max(1, replicas)).at(-1) ?? 0) : 0;
    const slots = keepsAll ? replicasMax : Math.max(last + 1, replicas);
    return { homes: dataNodesAmong(locations, slots), hadCopies };
  }
  const node = await sourceDataNode(dataPlaces, { namespace, from, replica });
  return { homes: node === undefined ? noDataNodes : new Map([[0, node]]) };
}

/** Adds the directory's data locations to a recovered state that lacks them. */
function withDataNodes(state: CohortState, dataNodes: DataNodes): CohortState {
  const isComplete = state.homes.size > 0 && state.spec.template.copies === undefined;
  if (isComplete) return state;
  const located = { ...state, homes: new Map([...dataNodes, ...state.homes]) };
  // A state that was rebuilt from the cohort record does not know which slots the replicas had.
  const isRebuilt = state.steward === undefined && hasFreeSlots(state.spec);
  return isRebuilt ? { ...located, closed: closedForData(located) } : located;
}

export interface InitialState {
  readonly record: CohortRecord;
  readonly state: CohortState;
  /** The encoded state that each voter receives. */
  readonly snapshot: Snapshot;
}

export function initialState(
  record: CohortRecord,
  {
    deployment,
    spec,
    templateHash,
    pins,
    requestId,
    by,
    hasBegun,
    lastRun,
    afterVersions,
    isUnconfirmed,
    store,
    left,
    priorLeaseMs,
    priorRequests,
  }: InitialSpec & Succession,
  { places, homes: dataNodes, hadCopies }: InitialPlacement,
  { lead, atMs }: { readonly lead: NodeId; readonly atMs: number },
): InitialState {
  const { group, epoch, founder, voters } = record;
  const base =
    left === undefined
      ? initialCohortState({
          group,
          deployment,
          epoch,
          founder,
          voters,
          spec,
          templateHash,
          requestId,
          places,
          homes: dataNodes,
          lead,
          atMs,
          ...pinsField(pins),
          ...byField(by),
          ...omitUndefined({ hasBegun, lastRun, store, afterVersions, isUnconfirmed }),
        })
      : recoveredState(withDataNodes(left.state, dataNodes), {
          group,
          epoch,
          founder,
          voters,
          lead,
          atMs,
          cause: left.cause,
          fork: left.fork,
        });
  const state = chained(
    {
      ...withInheritedRequests(base, priorRequests),
      ...(hadCopies && { hadCopies }),
      ...omitUndefined({ priorLeaseMs, series: record.series, priorLine: record.priorLine }),
    },
    omitUndefined({ left, hasBegun }),
  );
  const { snapshot } = bootstrapState(voters, snapshotDataOf(state));
  return { record, state, snapshot: defined(snapshot, "a bootstrap snapshot") };
}

/** Continues the hash chain of the surviving state, or else starts a chain. */
function chained(
  state: CohortState,
  { left, hasBegun }: Pick<InitialSpec, "left" | "hasBegun">,
): CohortState {
  const head = left && chainHead(left.state);
  if (head !== undefined) return withChain(state, head, sha256Hex);
  const started = withChain(state, chainStart(state), sha256Hex);
  if (left === undefined) return hasBegun === true ? { ...started, historyOrigin: "backup" } : started;
  // Only a state that was rebuilt from the cohort record has never had a leader.
  return left.state.steward === undefined ? { ...started, historyOrigin: "directory-record" } : started;
}
