/** Makes the directory and the cohorts point to this node's restored volumes. Every step can be repeated. */
import { byField } from "../../model/cohort/event.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import type { Entropy } from "../../ports/entropy.ts";
import { deploymentIdOf } from "../../wire/encoding/digest.ts";
import type { DataLocations } from "../fleet/directory/data-locations.ts";
import type { VolumeLocations } from "../fleet/directory/volume-locations.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { NotifyCohortsPorts } from "../moving/notify-cohorts.ts";
import { downAmong } from "./find-data.ts";
import type { DeploymentSlots, Installation } from "./install-plan.ts";

export interface InstallClaimPorts extends Pick<NotifyCohortsPorts, "change"> {
  readonly peers: { readonly self: NodeId };
  readonly entropy: Entropy;
  readonly discovery: Discovery;
  readonly dataPlaces: Pick<DataLocations, "ofReplica" | "register" | "unregister">;
  readonly volumeLocations: Pick<VolumeLocations, "of" | "claimRestored" | "abandon">;
}

export function idOf({ namespace, name }: DeploymentSlots): DeploymentId {
  return deploymentIdOf(namespace, name);
}

/** Returns the directory's entries for the owner's slots, including the abandoned ones. */
export async function entriesOf(
  { dataPlaces }: InstallClaimPorts,
  { owner }: Pick<Installation, "owner">,
): ReturnType<DataLocations["ofReplica"]> {
  return (
    await Promise.all(owner?.slots.map((slot) => dataPlaces.ofReplica(idOf(owner), slot)) ?? [])
  ).flat();
}

/** Returns the reason if the target has other data by now. Rejects if the attempt should be repeated. */
export async function claimData(
  ports: InstallClaimPorts,
  installation: Installation,
): Promise<string | undefined> {
  const { owner, sharers, down, by } = installation;
  const stillDown = await downAmong(ports, down);
  // A machine that has returned keeps its replicas, unless an earlier step has already decided against it.
  let lost = installation.lost.filter((node) => stillDown.includes(node) || !down.includes(node));
  for (const volume of sharedOf(installation)) {
    if (!(await ports.volumeLocations.claimRestored(volume, lost)))
      return `another node has the volume ${volume} by now`;
    lost = installation.lost;
  }
  const conflict = owner && (await claimOwn(ports, owner, { ...installation, lost }));
  if (conflict !== undefined) return conflict;
  // The directory has decided for the sharers, so a refusal means only that a sharer has changed.
  for (const sharer of sharers) await bind(ports, sharer, { lost, ...byField(by) });
  return undefined;
}

/** The directory comes first, because a deployment that is created later reads it. */
async function claimOwn(
  ports: InstallClaimPorts,
  owner: DeploymentSlots,
  installation: Installation,
): Promise<string | undefined> {
  const { atMs, lost } = installation;
  const { self } = ports.peers;
  for (const replica of owner.slots)
    await ports.dataPlaces.register(idOf(owner), { node: self, replica, atMs });
  const entries = await entriesOf(ports, installation);
  const own = entries.filter((entry) => entry.node === self && entry.atMs >= atMs);
  if (own.length < owner.slots.length) throw new Error("the fleet's directory did not record the volumes");
  if (own.some(({ isGone }) => isGone)) return "the data on this node was abandoned meanwhile";
  const refusal = await bind(ports, owner, installation);
  if (refusal?.code !== "not-found") return refusal?.message;
  const hasRival = entries.some(({ node, isGone }) => !isGone && node !== self && !lost.includes(node));
  return hasRival ? `another node has data of ${owner.name} by now` : undefined;
}

/** Returns the cohort's refusal, if that is final. */
async function bind(
  { change, peers, entropy }: InstallClaimPorts,
  { slots, ...key }: DeploymentSlots,
  { lost, by }: Pick<Installation, "lost" | "by">,
): Promise<Problem | undefined> {
  const options = { requestId: `restore/${entropy.bytes(8).toHex()}`, ...byField(by) };
  const outcome = await change(key, options, { kind: "restore-data", node: peers.self, slots, lost });
  if (outcome.ok) return undefined;
  if (outcome.error.code === "not-found" || outcome.error.code === "conflict") return outcome.error;
  throw new ProblemError(outcome.error);
}

/** Marks the other nodes' data as abandoned, which deletes nothing. */
export async function forgetOthers(ports: InstallClaimPorts, installation: Installation): Promise<void> {
  await unregister(ports, installation, (node) => node !== ports.peers.self);
}

export async function withdrawClaim(ports: InstallClaimPorts, installation: Installation): Promise<void> {
  const { self } = ports.peers;
  if (!installation.lost.includes(self)) await unregister(ports, installation, (node) => node === self);
  for (const volume of sharedOf(installation)) await ports.volumeLocations.abandon(volume, self);
}

async function unregister(
  ports: InstallClaimPorts,
  { owner }: Installation,
  matches: (node: NodeId) => boolean,
): Promise<void> {
  if (owner === undefined) return;
  for (const entry of await entriesOf(ports, { owner }))
    if (!entry.isGone && matches(entry.node)) await ports.dataPlaces.unregister(idOf(owner), entry);
}

function sharedOf({ volumes }: Installation): readonly string[] {
  return volumes.flatMap(({ owner, volume }) =>
    owner.name === undefined ? `${owner.namespace}/${volume}` : [],
  );
}
