/**
 * Checks for data loss in volumes. Each running replica writes rows, and must find all rows ever written to
 * its volumes, on whichever node it runs.
 */
import { deploymentName, type DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { localVolumeMountsOf, volumeName, type VolumeMount } from "../../src/model/deployment/template.ts";
import { deploymentIdOf, volumeIdOf } from "../../src/wire/encoding/digest.ts";
import type { World } from "../world/world.ts";

export class VolumeDataChecker {
  readonly faults = new Set<string>();
  /**
   * Interval between two row writes. To detect a lost write during a volume move, it must be shorter than
   * each phase of the move.
   */
  pauseMs = 50;
  readonly #world: World;
  readonly #mounts: ReadonlyMap<string, readonly { readonly owner: string; readonly mount: VolumeMount }[]>;
  /**
   * The number of the last row written, by volume. Rows are sequential, so the volume's file stores only that
   * number.
   */
  readonly #written = new Map<string, number>();

  /**
   * In `specs`, each volume that is not shared must be `perReplica`, or else all replicas of its deployment
   * must be on one node.
   */
  constructor(world: World, specs: readonly DeploymentSpec[]) {
    this.#world = world;
    const mountsOf = ({ namespace, name, template }: DeploymentSpec) =>
      localVolumeMountsOf(template).map((mount) => ({
        mount,
        owner:
          mount.shared === true
            ? volumeIdOf(`${namespace}/${mount.volume}`)
            : deploymentIdOf(namespace, name),
      }));
    this.#mounts = new Map(specs.map((spec) => [deploymentName(spec), mountsOf(spec)]));
    const tick = (): void => {
      this.#write();
      world.clock.at(world.clock.now() + this.pauseMs, tick);
    };
    tick();
  }

  #write(): void {
    for (const { node, deployment, replica } of this.#world.running())
      for (const { owner, mount } of this.#mounts.get(deployment) ?? []) {
        const volume = volumeName(mount, replica);
        const files = node.volumes.files(owner, volume);
        const key = `${owner}/${volume}`;
        const written = this.#written.get(key) ?? 0;
        if (files === undefined || Number(files.get("rows") ?? 0) !== written) {
          this.faults.add(`${deployment}/${replica} runs on ${node.name} without all rows of ${volume}`);
          continue;
        }
        // Add bulk data, so that the initial copy of a volume move takes a while.
        if (written === 0) files.set("ballast", "x".repeat(20_000));
        files.set("rows", String(written + 1));
        this.#written.set(key, written + 1);
      }
  }
}
