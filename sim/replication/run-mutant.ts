/**
 * Loads the agent with the mutant that the first argument names, and runs storms until a safety check fails.
 * Prints the seed and the violation. A mutant needs its own process, because a module loads only once.
 */
import { defined } from "../../src/model/assert.ts";
import { applyPatches } from "../regressions/patch.ts";
import { mutants } from "./mutants.ts";

const seedsMax = 100;
const name = process.argv[2] ?? "";
const { faults, lateCalls = 0, isFast = false, ...patch } = defined(mutants[name], `the mutant ${name}`);
await applyPatches([patch]);

const { replicationStorm } = await import("./storm.ts");
const profile = { name, faults, lateCalls, isFast, actions: [] };
for (let seed = 1; seed <= seedsMax; seed++) {
  const { problems } = await replicationStorm({ seed, nodes: 3, profile });
  // R6 and R10 are about progress, and not about data.
  const violation = problems.find((problem) => /^R(?!6:|10:)\d+:/.test(problem));
  if (violation === undefined) continue;
  console.log(`seed ${seed} ${violation}`);
  break;
}
