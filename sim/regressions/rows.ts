/** The regressions of all subjects. */
import { creation } from "./creation.ts";
import { staleState } from "./stale-state.ts";
import { fleetState } from "./fleet-state.ts";
import { copySync } from "./copy-sync.ts";
import type { Regression } from "./regression.ts";
import { replicatedVolumes } from "./replicated-volumes.ts";

export const regressions: readonly Regression[] = [
  ...creation,
  ...staleState,
  ...fleetState,
  ...copySync,
  ...replicatedVolumes,
];
