/** Disk reservations and packing in storms. */
import type { DeploymentSpec, Resources } from "../../src/model/deployment/spec.ts";
import { randomStream } from "../world/random-stream.ts";
import type { WorldOptions } from "../world/world.ts";

const gibibyte = 2 ** 30;
export const smallDisk: Resources = { cpuMillis: 4_000, memoryBytes: gibibyte, diskBytes: 10 * gibibyte };

/** In a fleet with small disks, makes every deployment reserve disk, and packs every third. */
export function withPlacementFields(spec: DeploymentSpec, { seed, capacity }: WorldOptions): DeploymentSpec {
  if (capacity?.diskBytes === undefined) return spec;
  const rng = randomStream(seed, `disk of ${spec.name}`);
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
