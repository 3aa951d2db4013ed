/** The part of `Fleet` that `AvailabilityChecker` and `ImageDamage` use. */
import type { MemoryCopy } from "../../src/adapters/replicated-disks/memory-disk-host.ts";
import type { CohortState } from "../../src/core/cohort/state.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import type { DataChecker } from "./data-checker.ts";

export interface ObservedFleet {
  readonly world: World;
  readonly checker: DataChecker;
  readonly state: CohortState | undefined;
  readonly drained: Set<string>;
  readonly restarts: Map<SimulatedNode, number>;
  pick<T>(items: readonly T[]): T;
  copyOn(node: SimulatedNode, replica: number): MemoryCopy | undefined;
  intactHolders(replica: number): readonly SimulatedNode[];
  hasIntactCopy(node: SimulatedNode, replica: number): boolean;
}
