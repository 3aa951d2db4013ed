/** The regressions of all subjects. */
import type { Regression } from "./regression.ts";
import { replicatedVolumes } from "./replicated-volumes.ts";

export const regressions: readonly Regression[] = [...replicatedVolumes];
