/**
 * Decides whether a deployment needs standby copies of its images, and ranks the nodes for them. The log does not
 * record the choice. Any member can compute the ranking, so the next leader finds the copies of a lost one.
 */
import { isStopped } from "../../../model/deployment/replica-count.ts";
import { imagesOf, requestOf } from "../../../model/deployment/template.ts";
import { isScheduledJob } from "../../../model/deployment/workload.ts";
import { compareReliability } from "../../../model/fleet/outages.ts";
import { protocolOfReplica } from "../../../model/fleet/protocol.ts";
import type { NodeId } from "../../../model/ids.ts";
import { ownImage } from "../../../model/images/own-image.ts";
import { isTag, pinFor, referenceWith } from "../../../model/images/pin.ts";
import { cannotRun } from "../../../model/runtimes/advertised.ts";
import { isEverywhere, specMisfit, specPreference } from "../../../model/scheduling/constraints.ts";
import type { PlacementRequest } from "../../../model/scheduling/offers.ts";
import { shortageOf } from "../../../model/scheduling/resources.ts";
import { heldVolumesOf, isGuest } from "../../../model/storage/guest.ts";
import { snapshotMountsOf } from "../../../model/storage/snapshot-mount.ts";
import { isCordonTolerated, supportsProtocol } from "../fleet.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import type { Candidate } from "../messages.ts";
import { withFailoverVersion } from "../scheduling/filling.ts";
import { heldInZones } from "../scheduling/misplaced.ts";
import { followedNodes } from "../shared-volumes/volume-nodes.ts";
import { isServing, type CohortState, type PromiseRecord } from "../state.ts";
import { isTiedToData } from "../../../model/storage/replica-data.ts";

export interface StandbyNeed {
  /** The state with the version that a failover would start. */
  readonly version: CohortState;
  /** The replicas that have the images, or will soon. */
  readonly replicas: readonly PromiseRecord[];
  /** A scheduled job has no replica between its runs, and so needs two copies. */
  readonly count: 1 | 2;
  /** No node has pulled the images yet. A copy must not compete with that pull. */
  readonly isEarly: boolean;
  /** Only the secondary of the replicas' shared volume could take over. */
  readonly followsVolume: boolean;
}

/** The number of nodes of the ranking that a failover asks for offers, in addition to the voters. */
const likelyMax = 3;

/** A volume of the deployment itself either binds it to one node, or has a secondary that `SecondaryWatch` prepares. */
export function standbyNeedOf(state: CohortState): StandbyNeed | undefined {
  const replicas = [...state.promises.values()].filter((one) => isServing(one) && one.phase !== "completed");
  const version = replicas[0] === undefined ? state : withFailoverVersion(state, replicas[0]);
  const { template, place, job } = version.spec;
  const followsVolume = heldVolumesOf(template).length > 0;
  const isBound =
    isTiedToData({ ...state, spec: version.spec }) ||
    isGuest(template) ||
    snapshotMountsOf(template).length > 0;
  const runsOnce = template.oneOff !== undefined || (template.restart === "never" && job === undefined);
  const images = imagesOf(template).filter((image) => image !== ownImage);
  if (state.status !== "active" || images.length === 0 || isEverywhere(place) || runsOnce) return undefined;
  if (isBound && !followsVolume) return undefined;
  const isPinned = images.every(
    (one) => !isTag(one) || pinFor(state.pins.get(version.templateHash), one) !== undefined,
  );
  const isScheduled = isScheduledJob(state.spec) && !isStopped(state.spec);
  if (replicas.length === 0 && !(isScheduled && isPinned)) return undefined;
  const isPulling = ({ containers }: PromiseRecord): boolean =>
    containers.length === 0 || containers.some(({ imageDigest }) => imageDigest === undefined);
  const isEarly = !isPinned || (!isScheduled && replicas.every(isPulling));
  return { version, replicas, count: isScheduled ? 2 : 1, isEarly, followsVolume };
}

/** Returns the nodes that could take over, the best first. A node's free capacity only affects the order. */
export function standbyCandidates(step: LeaderStep, need: StandbyNeed): readonly Candidate[] {
  if (!need.followsVolume) return ranked(step, need.count === 1 ? need.replicas : []);
  const { primary, secondary } = followedNodes(step) ?? {};
  return [secondary, need.count === 2 ? primary : undefined].flatMap(
    (id) => step.fleet.alive.get(id ?? "") ?? [],
  );
}

/** Returns the nodes that probably have a standby copy. */
export function likelyStandbys(step: LeaderStep): readonly NodeId[] {
  const best = ranked(step, [...step.state.promises.values()].filter(isServing)).slice(0, likelyMax);
  return [...step.state.voters, ...best.map(({ id }) => id)];
}

/** Returns `failoverImages` if one of the slots has lost its replica. */
export function failoverField(
  { state: { spec, promises, pins, templateHash }, isLost }: LeaderStep,
  slots: readonly number[],
): Pick<PlacementRequest, "failoverImages"> {
  // The search for a node starts before the `break` entry is committed.
  const hasLoss = promises
    .values()
    .some(({ stage, node, replica }) => (stage === "broken" || isLost(node)) && slots.includes(replica));
  if (!hasLoss) return {};
  return { failoverImages: imagesOf(spec.template).map((one) => referenceWith(pins.get(templateHash), one)) };
}

function ranked({ state, fleet }: LeaderStep, replicas: readonly PromiseRecord[]): readonly Candidate[] {
  const { spec, voters, deployment } = state;
  const used = new Set(replicas.map(({ node }) => node));
  const architectures = new Set([...used].map((node) => fleet.alive.get(node)?.architecture));
  const zones = heldInZones(state, fleet);
  const [protocol, resources] = [protocolOfReplica(spec), requestOf(spec.template)];
  const isOpen = (node: Candidate): boolean =>
    (node.isLeaving !== true && node.isClosed !== true) || isCordonTolerated(node, spec.place);
  return [...fleet.alive.values()]
    .filter((node) => !used.has(node.id) && isOpen(node) && supportsProtocol(node, protocol))
    .filter((node) => specMisfit(spec, node) === undefined && !cannotRun(node, spec.template))
    .map((node) => ({
      node,
      isFull: Number(shortageOf(node.free, resources) !== undefined),
      preferred: specPreference(spec, node),
      // Only a node of the same architecture can copy the image from a replica's node.
      isSame: Number(architectures.has(node.architecture)),
      inZone: replicas.length === 0 ? 0 : (zones.get(node.zone) ?? 0),
      // Every member knows the voters, even with a partial view.
      isVoter: Number(voters.includes(node.id)),
      distance: distanceOf(deployment, node.id),
    }))
    .toSorted(
      (a, b) =>
        a.isFull - b.isFull ||
        b.preferred - a.preferred ||
        b.isSame - a.isSame ||
        a.inZone - b.inZone ||
        compareReliability(a.node, b.node) ||
        b.isVoter - a.isVoter ||
        a.distance - b.distance,
    )
    .map(({ node }) => node);
}

/** A rendezvous hash of two random IDs, which spreads the copies of all deployments evenly. */
function distanceOf(deployment: string, node: NodeId): number {
  const [a, b] = [Number.parseInt(deployment.slice(0, 8), 16), Number.parseInt(node.slice(0, 8), 16)];
  return Math.imul(a | 1, b | 1) >>> 0;
}
