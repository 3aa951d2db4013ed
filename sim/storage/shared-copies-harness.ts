/** A simulated fleet whose deployments share replicated volumes, which the test itself writes. */
import { assert, defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer, type VolumeMount } from "../../src/model/deployment/template.ts";
import { holderNameOf } from "../../src/model/storage/guest-volume.ts";
import { holderSpec, type HolderFields } from "../../src/model/storage/volume-holder.ts";
import type { SimulatedNode, WorldOptions } from "../world/world.ts";
import { data, key, OneVolume } from "./one-volume.ts";

const { namespace } = key;

export function volume(name = "data", fields: Partial<HolderFields> = {}): DeploymentSpec {
  return holderSpec(name, { namespace, ...fields });
}

export function held(name = "data"): VolumeMount {
  return { ...data, volume: name, target: `/${name}`, from: holderNameOf(name) };
}

export const plain: VolumeMount = { ...data, shared: true };

/** Returns `db`, whose `/data` the methods of `OneVolume` use, and two replicas of `web`. */
export function users(...mounts: readonly VolumeMount[]): readonly [DeploymentSpec, DeploymentSpec] {
  const template = singleContainer({ image: "web", mounts }, { restart: "on-failure" });
  return [
    { ...key, replicas: 1, template },
    { namespace, name: "web", replicas: 2, template },
  ];
}

/** Starts a fleet, waits for the users and for two copies of each volume, and writes the file `first`. */
export async function startShared(
  specs: readonly DeploymentSpec[] = [volume(), ...users(held())],
  options: Partial<WorldOptions> = {},
): Promise<OneVolume> {
  const fleet = await OneVolume.empty(options);
  // With partial views, a new field needs a census of the protocol versions.
  if (options.viewSize !== undefined) await fleet.world.run(45_000);
  for (const spec of specs) await fleet.declare(spec);
  await usersRun(fleet);
  await isRedundant(fleet, specs);
  await fleet.write("first");
  return fleet;
}

export function runningUsers({ world }: OneVolume): ReturnType<typeof world.running> {
  return world.running().filter(({ deployment }) => /(db|web)$/.test(deployment));
}

/** Returns the time until all three users run on one node. */
export function usersRun(fleet: OneVolume, node?: SimulatedNode, limitMs?: number): Promise<number> {
  const holds = (): boolean => {
    const running = runningUsers(fleet);
    return running.filter((one) => one.node === (node ?? running[0]?.node)).length === 3;
  };
  return fleet.until(`the users on ${node?.name ?? "one node"}`, holds, limitMs);
}

/** Waits until all volumes have current copies on the same two running nodes, in the same roles. */
export async function isRedundant(
  fleet: OneVolume,
  specs: readonly DeploymentSpec[],
  limitMs?: number,
): Promise<void> {
  const holds = async (): Promise<boolean> => {
    const pairs = new Set<string>();
    for (const spec of specs.filter(({ holder }) => holder !== undefined)) {
      const view = await fleet.view(spec);
      const current = view?.copies?.[0]?.copies.filter(
        ({ state, isNodeUp }) => state === "current" && isNodeUp,
      );
      const primary = view?.replicas.find(({ ready }) => ready)?.node;
      if (current?.length !== 2 || primary === undefined) return false;
      pairs.add([primary, ...current.map(({ node }) => node).toSorted()].join());
    }
    return pairs.size <= 1;
  };
  await fleet.until("two current copies of each volume", holds, limitMs);
}

/** Throws if a running container uses a replicated volume that is not mounted (G2). */
export function checkMounted({ world }: OneVolume): void {
  for (const { machine, disks, volumes, name } of world.nodes)
    for (const { spec } of machine.all().filter(({ status }) => status.phase === "running"))
      for (const mount of defined(spec.mounts, "mounts"))
        if (mount.kind === "bind" && mount.isVolume === true)
          assert(
            (disks.volumeAt(mount.source) ?? volumes.filesAt(mount.source)) !== undefined,
            `${spec.id} on ${name} runs without ${mount.source}`,
          );
}

export function cutOff({ world }: OneVolume, node: SimulatedNode): void {
  for (const other of world.nodes) if (other !== node) world.net.cut(node.id, other.id);
}

/** Returns the volumes `data` and `logs`, and users that mount both. */
export function group(first: Partial<HolderFields> = {}, second = first): readonly DeploymentSpec[] {
  return [
    volume("logs", { ...second, holder: { beside: "data" } }),
    volume("data", { ...first, holder: { followers: ["logs"] } }),
    ...users(held(), held("logs")),
  ];
}
