/** Works out what forgetting a machine means for each replica with replicated volumes. */
import { findCause } from "../../../model/causes/parse.ts";
import type { CopyFallback } from "../../../core/cohort/storage/forget-copies.ts";
import { unknownProblem } from "../../../model/deployment/listed-deployment.ts";
import { isSameName } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { latestCopy, registeredMs, type FoundCopy } from "../../../model/storage/found-copies.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { surveyCopies } from "../../cohorts/copy-survey.ts";
import { mayRespond, nodeNameOf, type FleetView } from "../../cohorts/views/deployment-views.ts";
import { volumesOn } from "../../containers/volumes-on.ts";
import type { DataLocation } from "../../fleet/directory/data-locations.ts";
import type { Keyring } from "../../identity/keyring.ts";
import { hasDataAmong, type LostDataPorts } from "./lost-data.ts";
import { confirmedView } from "../../cohorts/views/located-view.ts";
import { formatCopyTime } from "../../../format/copies-status.ts";

export interface LostCopiesPorts extends LostDataPorts {
  readonly view: FleetView;
  readonly keyring: Pick<Keyring, "isForgotten">;
}

export interface SlotLoss {
  /** Undefined if no write is lost. */
  readonly fallback?: CopyFallback;
  readonly note: string;
  /** The directory entries that no longer lead to usable data. */
  readonly obsolete: readonly DataLocation[];
}

interface Situation {
  readonly deployment: DeploymentView;
  readonly lost: NodeId;
  readonly found: readonly FoundCopy[];
  readonly locations: readonly DataLocation[];
}

function dataNodes(
  { copies = [], homes = [] }: DeploymentView,
  locations: readonly DataLocation[],
): readonly NodeId[] {
  return [
    ...new Set([...copies.flatMap((slot) => slot.copies), ...homes, ...locations].map(({ node }) => node)),
  ];
}

/** Resolves a machine's name or ID prefix, also for a machine that the member list has dropped. */
export async function copyNodeNamed(
  ports: LostCopiesPorts,
  deployment: DeploymentView,
  wanted: string,
): Promise<NodeId | undefined> {
  const nodes = dataNodes(deployment, await ports.dataPlaces.of(deployment.id));
  const view = await confirmedView(ports, nodes);
  const isNamed = (node: NodeId): boolean =>
    isSameName(nodeNameOf(view, node), wanted) || (wanted.length >= 8 && node.startsWith(wanted));
  const named = nodes.filter(isNamed);
  // A replacement machine may have the name of the lost one.
  return named.find((node) => !mayRespond(view, node)) ?? named[0];
}

/** Returns the consequences for each affected replica. A usable copy on a running machine is never lost. */
export async function lostCopies(
  given: LostCopiesPorts,
  deployment: DeploymentView,
  lost: NodeId,
  onlyReplica?: number,
): Promise<Outcome<readonly SlotLoss[], Problem>> {
  if (deployment.freshness.source !== "steward")
    return refused(unknownProblem(deployment, "no data was abandoned"));
  const locations = await given.dataPlaces.of(deployment.id);
  const ports = { ...given, view: await confirmedView(given, [lost, ...dataNodes(deployment, locations)]) };
  const live = dataNodes(deployment, locations).filter((node) => mayRespond(ports.view, node));
  const survey = await surveyCopies(ports, deployment.id, live);
  if (!survey.ok) return survey;
  const situation = { deployment, lost, locations, found: survey.value };
  const { copies = [], homes = [] } = deployment;
  const losses: SlotLoss[] = [];
  for (const replica of new Set([...copies, ...homes, ...survey.value].map((one) => one.replica))) {
    if (replica !== (onlyReplica ?? replica)) continue;
    if (mayRespond(ports.view, lost) && (await isIntact(ports, situation, replica))) continue;
    const loss = lossOf(ports, situation, replica);
    if (loss !== undefined) losses.push(loss);
  }
  return ok(losses);
}

async function isIntact(
  { peers }: LostCopiesPorts,
  { deployment, lost, found }: Situation,
  replica: number,
): Promise<boolean> {
  const slot = deployment.copies?.find((one) => one.replica === replica);
  const own = found.find((copy) => copy.node === lost && copy.replica === replica);
  if (own !== undefined) return own.state !== "inconsistent" && slot?.isUnusable !== true;
  // Without a record, the data may still be in plain volumes.
  if (slot !== undefined) return false;
  const plain = (await volumesOn(peers, lost)).filter(({ copy }) => copy === undefined);
  return hasDataAmong(deployment.spec, plain);
}

function lossOf(
  ports: LostCopiesPorts,
  { deployment, lost, found, locations }: Situation,
  replica: number,
): SlotLoss | undefined {
  const nameOf = (node: NodeId): string => nodeNameOf(ports.view, node);
  const {
    copies = [],
    problem = "",
    difference,
  } = deployment.copies?.find((one) => one.replica === replica) ?? {};
  const places = locations.filter((place) => (place.replica ?? replica) === replica);
  const obsolete = places.filter(({ node }) => node === lost);
  const other = copies.find(({ node, state }) => node !== lost && state === "current");
  if (other !== undefined) {
    if (difference?.nodeNames.includes(nameOf(lost)) === true)
      return {
        obsolete,
        note: `replica ${replica} continues from the copy on ${other.nodeName}; the copy on ${nameOf(lost)} differs from it, and the data that only that copy has is lost`,
      };
    const hadCopy = obsolete.length > 0 || copies.some(({ node }) => node === lost);
    return hadCopy
      ? { obsolete, note: `replica ${replica} loses no data: the copy on ${other.nodeName} is current` }
      : undefined;
  }
  const isOnlyOlder = findCause(problem, "copy-older", "copy-restored") !== undefined;
  const latest = latestCopy(
    found.filter(({ node }) => node !== lost || isOnlyOlder),
    places,
    replica,
  );
  const dataNode = deployment.homes?.find((one) => one.replica === replica)?.node;
  const awaitsPeer = latest?.peer === lost && latest.node === (dataNode ?? latest.node);
  if (dataNode !== lost && !awaitsPeer)
    return obsolete.length === 0
      ? undefined
      : { obsolete, note: `replica ${replica} no longer waits for ${nameOf(lost)}` };
  const sinceOf = (node: NodeId | undefined): number | undefined =>
    copies.find((copy) => copy.node === node)?.outdatedSinceMs;
  // The log lists outdated copies newest first. Their times come from the clocks of different leaders.
  const outdated = copies.map(({ node }) => node).filter((node) => sinceOf(node) !== undefined);
  const isLater = (node: NodeId, than: FoundCopy): boolean => {
    if (!outdated.includes(node)) return false;
    if (outdated.includes(than.node)) return outdated.indexOf(node) < outdated.indexOf(than.node);
    // Nothing else records the age of an image that was restored from a backup.
    if (than.node === lost) return (sinceOf(node) ?? 0) > than.writtenMs;
    return registeredMs(places, node) > registeredMs(places, than.node);
  };
  const away = [...outdated, ...[...copies, ...places].map(({ node }) => node)]
    .filter((node) => node !== lost && !mayRespond(ports.view, node) && !ports.keyring.isForgotten(node))
    .find((node) => latest === undefined || node === latest.peer || isLater(node, latest));
  if (away !== undefined) {
    const note = `replica ${replica} waits for ${nameOf(away)}, which is down, and will continue from its copy; that copy may lack writes`;
    return { fallback: { replica, node: away }, obsolete, note };
  }
  if (latest === undefined)
    return {
      fallback: { replica },
      obsolete: places,
      note: `replica ${replica} has no usable copy, and starts with empty volumes`,
    };
  const since = formatCopyTime((latest.node === lost ? undefined : sinceOf(latest.node)) ?? latest.writtenMs);
  const note = `replica ${replica} continues from the copy on ${nameOf(latest.node)}; writes after ${since} may be lost`;
  return { fallback: { replica, node: latest.node }, obsolete, note };
}
