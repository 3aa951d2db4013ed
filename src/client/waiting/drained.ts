/** Computes the progress of a node's drain. */
import { isEverywhere, toleratesCordon } from "../../model/scheduling/constraints.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { canOverlap, keepsData } from "../../model/deployment/template.ts";
import type { DeploymentView, PromiseView } from "../../model/views.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { formatSchedulingReasons } from "../../format/event-cause.ts";
import type { CopiesView } from "../../model/storage/replication.ts";
import { formatSubject, wordedFor, formatReplicaName } from "../../format/volume-names.ts";
import { isHolder, usesHolder } from "../../model/storage/held-volumes.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { stopRefusal } from "../../model/deployment/disruption.ts";
import { immovablePathsOf } from "../../model/storage/replica-data.ts";

export interface Held {
  /** The replica, such as `shop/web/2`. */
  readonly replica: string;
  /** Why the replica stays or cannot be scheduled. Undefined while it is moving. */
  readonly reason?: string;
  /** Set if only its data keeps the replica on the node, so that a volume move would free it. */
  readonly hasData?: true;
  /** Set for a shared replicated volume, whose `replica` is a text such as `volume shop/uploads`. */
  readonly isVolume?: true;
}

export interface HeldThere {
  /** Replicas that have to move to another node. */
  readonly going: readonly Held[];
  /** Replicas that keep running until the node goes down. */
  readonly staying: readonly Held[];
}

/**
 * Returns the replicas on the node with the ID `node`. If a deployment's cohort does not respond, or a
 * partition hides it from the list, its replicas are taken from `promises`, which the nodes report directly.
 */
export function heldOn(
  node: string,
  deployments: readonly ListedDeployment[],
  promises: readonly PromiseView[],
  { keepsCopies = false }: { readonly keepsCopies?: boolean | undefined } = {},
): HeldThere {
  const going: Held[] = [];
  const staying: Held[] = [];
  const allHolders = deployments.filter(isHolder);
  const known = deployments.filter(isKnown);
  const names = new Set(known.map(deploymentName));
  for (const one of promises) {
    const name = deploymentName(one);
    if (one.node === node && !names.has(name) && one.phase !== "stopped")
      going.push({ replica: `${name}/${one.replica}`, reason: `no leader of ${name} responds` });
  }
  for (const view of known) {
    const refusalOf = (slot: number): string | undefined => {
      const own = view.replicas.filter((one) => one.replica === slot && one.node === node);
      const refusal = view.spec.disruption && stopRefusal(view, known, own);
      return refusal && `${formatSubject(view)}: ${refusal}`;
    };
    for (const slot of view.copies ?? []) {
      if (keepsCopies && !slot.copies.some((copy) => copy.node === node && copy.isPrimary)) continue;
      const found = heldCopy(node, view, slot);
      if (found !== undefined)
        (found.stays ? staying : going).push({
          ...heldOf(view, slot.replica),
          reason: (found.stays ? undefined : refusalOf(slot.replica)) ?? found.reason,
        });
    }
    const holders = allHolders.filter((one) => usesHolder(view, one));
    for (const { node: at, phase, replica } of view.replicas) {
      if (view.copies?.some((slot) => slot.replica === replica) === true) continue;
      if (at !== node || phase === "broken" || phase === "stopped") continue;
      const hasMoved = view.homes?.some((home) => home.replica === replica && home.node !== node) === true;
      const why =
        (hasMoved || holders.length > 0) && phase === "completed"
          ? { reason: "has ended there" }
          : holders.length > 0
            ? stayingVolume(node, holders)
            : reasonToStay(view);
      const held = heldOf(view, replica);
      const [unplaced] = view.unplaced;
      const reason =
        [refusalOf(replica), unplaced && wordedFor(view.name, formatSchedulingReasons([unplaced]))]
          .filter(Boolean)
          .join("; ") || awaitedReplica(view, node);
      if (why !== undefined) staying.push({ ...held, ...why });
      else going.push({ ...held, ...omitUndefined({ reason }) });
    }
  }
  return { going, staying };
}

function awaitedReplica(view: DeploymentView, drained: string): string | undefined {
  const other = view.replicas.find(
    ({ node, phase, ready }) => node !== drained && phase === "running" && !ready,
  );
  return other && `${formatReplicaName(deploymentName(view), other.replica)} is not ready yet`;
}

function heldOf(view: DeploymentView, replica: number): Held {
  return {
    replica: formatReplicaName(deploymentName(view), replica),
    ...(isHolder(view) && { isVolume: true }),
  };
}

/** The user of shared replicated volumes leaves with them, so it stays only if a primary copy stays. */
function stayingVolume(
  node: string,
  holders: readonly ListedDeployment[],
): Omit<Held, "replica"> | undefined {
  const holder = holders
    .filter(isKnown)
    .find((view) =>
      view.copies?.some(
        (slot) =>
          slot.copies.some((copy) => copy.node === node && copy.isPrimary) &&
          heldCopy(node, view, slot)?.stays,
      ),
    );
  return holder && { reason: `uses ${formatSubject(holder)}, which stays there` };
}

/** Returns why a replica with replicated volumes still needs the node, if it does. */
function heldCopy(
  node: string,
  view: DeploymentView,
  slot: CopiesView,
): { readonly stays: boolean; readonly reason: string } | undefined {
  const own = slot.copies.find((copy) => copy.node === node);
  if (own === undefined) return undefined;
  const holder = view.replicas.find(({ replica, phase }) => replica === slot.replica && phase !== "broken");
  const role = own.isPrimary ? "has its primary copy there" : "has its second copy there";
  if (slot.replica >= view.desired || holder?.phase === "completed")
    return own.state === "current" ? { stays: true, reason: `does not run, and ${role}` } : undefined;
  if (own.isPrimary && view.spec.template.restart === "never") return { stays: true, reason: "runs once" };
  if (slot.difference?.nodeNames.includes(own.nodeName) === true)
    return { stays: false, reason: `${role}; the copies differ, so choose one of them first` };
  // The users of a shared volume start only once the new primary has connected to this copy.
  if (isHolder(view) && holder !== undefined && ["awarded", "admitted", "starting"].includes(holder.phase))
    return { stays: false, reason: `is being mounted on ${holder.nodeName}` };
  // The node's former copy is listed until its replacement is current, and the drain waits for that.
  if (
    own.state === "outdated" &&
    holder?.node !== node &&
    !slot.copies.some(({ state }) => state === "syncing")
  )
    return undefined;
  return {
    stays: slot.lacksNode === true,
    reason: slot.problem === undefined ? role : `${role}; ${slot.problem}`,
  };
}

function reasonToStay(view: DeploymentView): Omit<Held, "replica"> | undefined {
  const { spec } = view;
  const { template } = spec;
  if (template.csi !== undefined) return { reason: "is the node's CSI driver" };
  if (toleratesCordon(spec.place)) return { reason: "runs on every node, also on drained ones" };
  // A replica of a deployment that runs on every node belongs to this node, and simply stops.
  if (isEverywhere(spec.place)) return undefined;
  const paths = immovablePathsOf(view);
  if (paths.length > 0) return { reason: `has its data there, in ${paths.join(", ")}` };
  if (canOverlap(template)) return undefined;
  if (template.restart === "never") return { reason: "runs once" };
  return keepsData(template)
    ? { reason: "has its data there", hasData: true }
    : { reason: "writes to the host or uses one of its devices" };
}
