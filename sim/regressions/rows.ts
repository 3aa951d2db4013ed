/** The regressions of all subjects. */
import { adoption } from "./adoption.ts";
import { backups } from "./backups.ts";
import { copyAncestry } from "./copy-ancestry.ts";
import { copyClocks } from "./copy-clocks.ts";
import { copySync } from "./copy-sync.ts";
import { creation } from "./creation.ts";
import { dataWaits } from "./data-waits.ts";
import { deadlines } from "./deadlines.ts";
import { fleetState } from "./fleet-state.ts";
import { growth } from "./growth.ts";
import { lostChanges } from "./lost-changes.ts";
import { healing } from "./healing.ts";
import { merges } from "./merges.ts";
import { namespaces } from "./namespaces.ts";
import { nodeStartup } from "./node-startup.ts";
import { orderedReplicas } from "./ordered-replicas.ts";
import { overwrittenBlocks } from "./overwritten-blocks.ts";
import { plannedWork } from "./planned-work.ts";
import { reads } from "./reads.ts";
import { recovery } from "./recovery.ts";
import type { Regression } from "./regression.ts";
import { replicatedVolumes } from "./replicated-volumes.ts";
import { restoredVoters } from "./restored-voters.ts";
import { retries } from "./retries.ts";
import { returningNodes } from "./returning-nodes.ts";
import { reusedNames } from "./reused-names.ts";
import { routes } from "./routes.ts";
import { staleState } from "./stale-state.ts";
import { trust } from "./trust.ts";
import { voters } from "./voters.ts";
import { witnesses } from "./witnesses.ts";
import { wrongDates } from "./wrong-dates.ts";
import { wallClocks } from "./wall-clocks.ts";

export const regressions: readonly Regression[] = [
  ...adoption,
  ...backups,
  ...copyAncestry,
  ...copyClocks,
  ...copySync,
  ...creation,
  ...dataWaits,
  ...deadlines,
  ...fleetState,
  ...growth,
  ...healing,
  ...merges,
  ...lostChanges,
  ...namespaces,
  ...nodeStartup,
  ...orderedReplicas,
  ...overwrittenBlocks,
  ...plannedWork,
  ...reads,
  ...recovery,
  ...replicatedVolumes,
  ...restoredVoters,
  ...retries,
  ...returningNodes,
  ...reusedNames,
  ...routes,
  ...staleState,
  ...trust,
  ...voters,
  ...witnesses,
  ...wrongDates,
  ...wallClocks,
];
