/** `muster chaos`: repeatedly injects failures into a lab's deployment, and prints the recovery times. */
import { Option } from "@commander-js/extra-typings";
import type { CliContext } from "../cli/terminal/console.ts";
import { usageFailure } from "../cli/terminal/failure.ts";
import { CommandFailure } from "../client/failures.ts";
import { flag, parseCount } from "../cli/terminal/flags.ts";
import { parseDuration } from "../manifest/values/quantity.ts";
import type { Program } from "../cli/root.ts";
import { formatTable } from "../cli/terminal/table.ts";
import { deploymentTarget } from "../cli/terminal/target.ts";
import { chaosRound, singleVictims, victims, waitRestored, type ChaosRound, type Victim } from "./chaos.ts";
import { parseLabName, labLocationOf } from "./cli.ts";
import { reportLabErrors } from "./failure.ts";
import { Lab } from "./lab.ts";
import { DeploymentObserver } from "./deployment-observer.ts";
import { omitUndefined } from "../model/omit-undefined.ts";

const timeoutMsDefault = 60_000;
const roundsMax = 10_000;

interface Summary {
  readonly killed: Victim;
  readonly rounds: number;
  readonly medianMs: number;
  readonly worstMs: number;
  readonly recoverAfterMs?: number;
}

/**
 * Creates the `--kill` option. Help and errors list `leader`. The old name `steward` is still accepted, for
 * existing scripts.
 */
function killOption() {
  const option = new Option(
    "--kill <kind...>",
    "what to kill: a replica's process (replica) or an agent (agent); or whose power to cut: a node that runs a replica (holder), the leader's node (leader), or most nodes",
  )
    .choices(victims.map((kind) => (kind === "steward" ? "leader" : kind)))
    .default(singleVictims, "replica, holder and leader in turn");
  const parseChoice = option.parseArg;
  option.parseArg = (kind, previous) =>
    parseChoice?.(kind === "steward" ? "leader" : kind, previous) ?? previous;
  return option;
}

export function registerChaos(program: Program, context: CliContext): void {
  program
    .command("chaos")
    .argument("<name>", "deployment in the lab: NAME or NAMESPACE/NAME")
    .option("--rounds <number>", "number of rounds for each kind of failure", flag(parseCount), 1)
    .addOption(killOption())
    .option(
      "--timeout <duration>",
      "how long to wait for the deployment to recover",
      flag(parseDuration),
      timeoutMsDefault,
    )
    .option("--lab <name>", "lab name (default: $MUSTER_LAB, or lab)", flag(parseLabName))
    .option("--dir <dir>", "directory of the lab's disks")
    .action(async (name, options, self) => {
      const flags = self.optsWithGlobals();
      if (options.rounds < 1 || options.rounds > roundsMax)
        throw usageFailure(`--rounds must be between 1 and ${roundsMax}`);
      const key = deploymentTarget(name, flags.namespace);
      // Map `leader` to `steward`, the name in the JSON output.
      const chosen: readonly Victim[] = options.kill.map((kind) => (kind === "leader" ? "steward" : kind));
      const kinds = victims.filter((kind) => chosen.includes(kind));
      const { json } = flags;
      await reportLabErrors(async () => {
        const lab = Lab.open(
          labLocationOf(omitUndefined({ name: options.lab, dir: options.dir }), context.env),
        );
        await new DeploymentObserver(lab, key).mustExist();
        const waiting = { key, timeoutMs: options.timeout, signal: context.console.interrupted };
        await waitRestored(lab, waiting);
        const rounds: ChaosRound[] = [];
        for (let round = 0; round < options.rounds * kinds.length; round++) {
          if (context.console.interrupted.aborted)
            throw new CommandFailure({
              code: "interrupted",
              message: `the chaos test was interrupted after ${round} rounds`,
            });
          const victim = kinds[round % kinds.length] ?? "replica";
          const result = await chaosRound(lab, {
            ...waiting,
            victim,
            rng: () => Math.random(),
          });
          rounds.push(result);
          if (json !== true) await context.console.write(`${describe(result)}\n`);
        }
        if (json === true) {
          const report = { rounds: rounds.map(rounded), summary: summaries(rounds) };
          await context.console.write(`${JSON.stringify(report)}\n`);
        } else if (options.rounds > 1) await context.console.write(formatSummary(rounds));
      });
    });
}

const victimLabels = {
  holder: "runs a replica",
  steward: "leader",
  agent: "agent",
  majority: "a majority of the voters",
  "all-but-one": "all machines but one",
} as const;

function describe(round: ChaosRound): string {
  if (round.agent !== undefined) {
    const { awayMs, containers } = round.agent;
    const its = containers === 1 ? "its container" : `its ${containers} containers`;
    return `the agent of ${round.machine} killed, down for ${awayMs} ms: nothing stopped, ${its} kept running`;
  }
  const what =
    round.killed === "replica"
      ? `a replica on ${round.machine} killed`
      : `${round.machines.join(", ")} (${victimLabels[round.killed]}) lost power`;
  const wait = round.recoverAfterMs;
  const waited = wait === undefined ? "" : `, including the configured wait of ${wait} ms (--recover-after)`;
  return `${what}: recovered after ${Math.round(round.wholeAfterMs)} ms${waited}`;
}

function rounded(round: ChaosRound): ChaosRound {
  return {
    ...round,
    wholeAfterMs: Math.round(round.wholeAfterMs),
    restoredAfterMs: Math.round(round.restoredAfterMs),
  };
}

function summaries(rounds: readonly ChaosRound[]): readonly Summary[] {
  return victims.flatMap((killed) => {
    const same = rounds.filter((round) => round.killed === killed);
    const times = same.map((round) => Math.round(round.wholeAfterMs)).toSorted((a, b) => a - b);
    const recoverAfterMs = same.find((round) => round.recoverAfterMs !== undefined)?.recoverAfterMs;
    const worstMs = times.at(-1);
    if (worstMs === undefined) return [];
    const figures = { killed, rounds: times.length, medianMs: medianOf(times), worstMs };
    return [recoverAfterMs === undefined ? figures : { ...figures, recoverAfterMs }];
  });
}

function medianOf(sorted: readonly number[]): number {
  const high = sorted[Math.floor(sorted.length / 2)] ?? 0;
  const low = sorted[Math.floor((sorted.length - 1) / 2)] ?? 0;
  return Math.round((low + high) / 2);
}

function formatSummary(rounds: readonly ChaosRound[]): string {
  return `\n${formatTable(
    ["KILLED", "ROUNDS", "MEDIAN", "WORST", "SET WAIT"],
    summaries(rounds).map((one) => [
      one.killed === "steward" ? "leader" : one.killed,
      String(one.rounds),
      `${one.medianMs} ms`,
      `${one.worstMs} ms`,
      one.recoverAfterMs === undefined ? "-" : `${one.recoverAfterMs} ms`,
    ]),
  )}`;
}
