/** A simulated fleet whose volumes are restored. Each volume has one file, whose name is the data's version. */
import { expect } from "bun:test";
import type { MemoryContainer } from "../../src/adapters/runtimes/memory-machine.ts";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { isFinished, type SnapshotOperation } from "../../src/model/storage/snapshot.ts";
import type { VolumeSwaps } from "../../src/ports/volume-swaps.ts";
import type { Doubles, SimulatedNode, WorldOptions } from "../world/world.ts";
import { data, key, OneVolume, plainSpec, replicatedSpec } from "./one-volume.ts";
import { held, plain, users, volume } from "./shared-copies-harness.ts";

const wal = { ...data, volume: "wal", target: "/wal" };
export const layouts = {
  plain: [plainSpec([data, wal])],
  "plain shared": users(plain, { ...wal, shared: true }),
  replicated: [replicatedSpec([data, wal])],
  "shared replicated": [volume(), ...users(held())],
} as const;
export const kinds = ["plain", "plain shared", "replicated", "shared replicated"] as const;

/** Returns the versions in a container's volumes, and so a single one unless they are half swapped. */
function versionOf({ disks, volumes }: SimulatedNode, { spec }: MemoryContainer): string {
  const versions = (spec.mounts ?? []).flatMap((mount) => {
    if (mount.kind !== "bind" || mount.isVolume !== true) return [];
    const found = disks.volumeAt(mount.source);
    const files = found?.mount.image.filesOf(found.volume) ?? volumes.filesAt(mount.source);
    return [...(files?.keys() ?? ["unmounted"])].join();
  });
  return [...new Set(versions)].join(" and ");
}

export class RestoredFleet {
  fleet!: OneVolume;
  /** The methods of `VolumeSwaps` that fail. */
  readonly failing = new Set<keyof VolumeSwaps>();
  /** The version that each container's bind mounts had at its creation. */
  readonly #bound = new Map<MemoryContainer, string>();
  #count = 0;

  /** Starts the deployments, and restores `v1` into their empty volumes. */
  static async start(
    specs: readonly DeploymentSpec[],
    options: Partial<WorldOptions> = {},
  ): Promise<RestoredFleet> {
    const rig = new RestoredFleet();
    rig.fleet = await OneVolume.empty({ ...options, doubles: rig.#doubles() });
    for (const spec of specs) await rig.fleet.declare(spec);
    await rig.serves(specs);
    expect(await rig.restore("v1")).toMatchObject({ stage: "done" });
    expect(await rig.serves(specs)).toBe("v1");
    return rig;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.fleet[Symbol.asyncDispose]();
    expect([...this.#bound.values()].filter((version) => !/^(v\d+)?$/.test(version))).toEqual([]);
  }

  /** Waits for all replicas and copies, and returns the version that the containers have and were created with. */
  async serves(specs: readonly DeploymentSpec[]): Promise<string> {
    const { fleet } = this;
    const count = specs.reduce((sum, { replicas }) => sum + replicas, 0);
    const isUp = async (): Promise<boolean> => {
      for (const spec of specs) {
        const { replicas = [], copies = [] } = (await fleet.view(spec)) ?? {};
        const current = copies[0]?.copies.filter(({ state, isNodeUp }) => state === "current" && isNodeUp);
        if (current?.length !== spec.template.copies) return false;
        if (replicas.filter(({ ready }) => ready).length !== spec.replicas) return false;
      }
      return fleet.world.running().length === count;
    };
    await fleet.until("all replicas", isUp, 180_000);
    return this.versions().join(" or ");
  }

  versions(): readonly (string | undefined)[] {
    const versions = this.fleet.world.nodes.flatMap((node) =>
      node.machine
        .all()
        .filter(({ status }) => status.phase === "running" || status.phase === "created")
        .flatMap((container) => [this.#bound.get(container), versionOf(node, container)]),
    );
    return [...new Set(versions)];
  }

  /** Returns the versions in the snapshots of replaced data, except the empty volumes of the start. */
  saved(): readonly string[] {
    const versions = this.fleet.world.nodes
      .flatMap(({ volumes }) => [...volumes.snapshots.values()])
      .filter(({ record }) => record?.name.startsWith("before-restore-"))
      .flatMap(({ volumes }) =>
        [...new Set(volumes.values().map((files) => [...files.keys()].join()))].join(" and "),
      );
    return [...new Set(versions)].filter((version) => version !== "").toSorted();
  }

  /** Waits until no draft, marker or staged file is left. */
  async isClean(): Promise<void> {
    const isClean = ({ volumes, disks }: SimulatedNode): boolean =>
      volumes.snapshots
        .values()
        .every(({ record, marker }) => record !== undefined && marker === undefined) &&
      disks.mounts.values().every(({ image }) => image.filesOf(".snapshots").size === 0);
    await this.fleet.until("the cleanup", () => this.fleet.world.live.every(isClean), 90_000);
  }

  /** Puts a snapshot with this version on `node`, and begins to restore it. */
  async begin(version: string, node = this.fleet.primary, bytes = 1): Promise<SnapshotOperation> {
    const id = String(++this.#count).padStart(16, "0");
    const names = ["data", "wal"];
    node.volumes.snapshots.set(id, {
      volumes: new Map(names.map((name) => [name, new Map([[version, "x".repeat(bytes)]])])),
      record: { id, of: key, name: id, atMs: 0, volumes: names, bytes: 2 * bytes },
    });
    const snapshot = { namespace: key.namespace, node: node.id, id };
    return this.#settle(
      defined(node.agent, "an agent").snapshots.restore({ snapshot, into: key, replace: true }, {}),
    );
  }

  /** Waits until the operation is in this stage, or has finished. */
  async reach(begun: SnapshotOperation, stage = "done"): Promise<SnapshotOperation> {
    const { world } = this.fleet;
    const { snapshots } = defined(world.nodes.find(({ id }) => id === begun.node)?.agent, "an agent");
    for (let polls = 0; polls < 4_000; polls++) {
      const operation = await this.#settle(snapshots.operation(begun));
      if (operation.stage === stage || isFinished(operation)) return operation;
      await world.run(stage === "done" ? 50 : 1);
    }
    throw new Error(`the restore did not reach the stage ${stage}`);
  }

  async restore(...args: Parameters<RestoredFleet["begin"]>): Promise<SnapshotOperation> {
    return this.reach(await this.begin(...args));
  }

  /** Uses steps of 1 ms, so that a test can interrupt any step of an operation. */
  async #settle<T>(request: Promise<T>): Promise<T> {
    let isOver = false;
    void Promise.allSettled([request]).then(() => (isOver = true));
    expect(await this.fleet.world.until(() => isOver, 60_000, 1)).toBe(true);
    return request;
  }

  #doubles(): Doubles {
    return {
      runtime: (runtime, node) => ({
        ...runtime,
        create: async (spec, signal) => {
          await runtime.create(spec, signal);
          const container = defined(node.machine.get(spec.id), "the container");
          this.#bound.set(container, versionOf(node, container));
        },
      }),
      swaps: (swaps) =>
        new Proxy(swaps, {
          get: (target, method: keyof VolumeSwaps) =>
            this.failing.has(method)
              ? () => Promise.reject(new Error("Input/output error"))
              : target[method].bind(target),
        }),
    };
  }
}
