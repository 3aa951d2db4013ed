/** Disk reservations, packing and outage scores in storms. */
import { createRng } from "../../src/core/rng.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import type { WorldOptions } from "../world/world.ts";

/** Lower seeds have none of these features, so that the regression seeds among them keep their storms. */
const firstSeed = 23_000;
const gibibyte = 2 ** 30;

export function ignoresOutages(seed: number): boolean {
  return seed < firstSeed;
}

/** Returns the world's options for a seed. Every second fleet has small disks. */
export function placementOptionsOf(seed: number): Pick<WorldOptions, "capacity" | "ignoresOutages"> {
  if (ignoresOutages(seed)) return { ignoresOutages: true };
  if (createRng(seed ^ 0x6469736b).int(2) === 0) return {};
  return { capacity: { cpuMillis: 4_000, memoryBytes: gibibyte, diskBytes: 10 * gibibyte } };
}

/** In a fleet with small disks, makes every deployment reserve disk, and packs every third. */
export function withPlacementFields(spec: DeploymentSpec, { seed, capacity }: WorldOptions): DeploymentSpec {
  if (capacity?.diskBytes === undefined) return spec;
  const rng = createRng(seed ^ Bun.hash.crc32(spec.name));
  const reservedDiskBytes = (1 + rng.int(3)) * gibibyte;
  const containers = spec.template.containers.map((one) => ({
    ...one,
    resources: { ...one.resources, reservedDiskBytes },
  }));
  return {
    ...spec,
    ...(rng.int(3) === 0 && { place: { ...spec.place, strategy: "pack" } }),
    template: { ...spec.template, containers },
  };
}
