/**
 * Tests of moving a database under constant writes while one of the two machines loses power. No acknowledged
 * row may be lost. The long run cuts the power at every step of the move.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { WrittenDatabase } from "./written-database.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

let fleet: Fleet;
let database: WrittenDatabase;

interface Ends {
  readonly source: string;
  readonly target: string;
}

/** Returns the names of the volume and of its copies on a machine. */
function namesOn(machine: string): readonly string[] {
  const directory = join(fleet.dataDirectory(machine), "volumes", deploymentIdOf("default", "db"));
  return existsSync(directory) ? readdirSync(directory) : [];
}

const has = (machine: string, pattern: RegExp): boolean =>
  namesOn(machine).some((name) => pattern.test(name));

/**
 * The steps of a move, as observed from outside. Each condition stays true from its step on, so a slow poll
 * fires late but never misses.
 */
const steps: Readonly<Record<string, (ends: Ends) => boolean>> = {
  "the first pass has begun": ({ target }) => has(target, /^(\.incoming|\.whole|data$)/),
  "the database has stopped": ({ source }) => !database.machines.includes(source),
  "the copy is whole": ({ target }) => has(target, /^(\.whole|data$)/),
  "the copy is in its place": ({ target }) => has(target, /^data$/),
  "the old copy is set aside": ({ source }) => !has(source, /^data$/),
  "the database runs at the target": ({ target }) => database.machines.includes(target),
};

// The short run tests only the step at which both machines have the volume.
const cases = isLong
  ? Object.keys(steps).flatMap((step) => (["source", "target"] as const).map((end) => [end, step] as const))
  : ([["source", "the copy is in its place"]] as const);

describe.skipIf(missing.length > 0 || !canRun("database volume moves", ["sqlite3"]))("a move", () => {
  beforeAll(async () => {
    fleet = await Fleet.up("mpow", 3);
    database = await WrittenDatabase.up(fleet, { megabytes: 4, pauseMs: 20 });
  });
  afterAll(async () => fleet?.down());

  for (const [end, step] of cases)
    test(`the ${end} loses power when ${step}`, async () => {
      const [source = ""] = database.machines;
      const ends = { source, target: source === "n1" ? "n2" : "n1" };
      const sourceId = (await fleet.client("n3").nodes()).find(({ name }) => name === source)?.id ?? "";
      const agent = fleet.agentPids(ends[end]);
      const command = fleet.start("n3", "volume", "move", "db", "--to", ends.target);
      try {
        while (steps[step]?.(ends) !== true) {
          if (command.exitCode !== null && command.exitCode !== 0)
            throw new Error(await command.stderr.text());
          await Bun.sleep(1);
        }
        // Suspend the agent first, because powering off takes longer than a step.
        for (const pid of agent) process.kill(pid, "SIGSTOP");
        await fleet.lab("kill", ends[end]);
        await fleet.untilDead("n3", ends[end]);
        await fleet.lab("start", ends[end]);
        await waitFor("one machine has the volume and runs the database, and no copy is left", async () => {
          const holders = fleet.machines.filter((machine) => has(machine, /^(\.incoming|\.whole|data$)/));
          // Another machine lists no moves of the source until it has noticed the source's return.
          const { moves, unreachable } = await fleet.client(source).moves(sourceId);
          const isOver = unreachable.length === 0 && moves.every(({ stage }) => /moved|given-up/.test(stage));
          if (isOver && holders.length === 1 && holders.join() === database.machines.join()) return true;
          return notYet(
            `it runs on [${database.machines.join()}]; ${fleet.machines.map((one) => `${one} has ${namesOn(one).join(" ")}`).join("; ")}`,
          );
        });
        await fleet.untilExactly("n3", "db", 1);
        await database.untilWritten();
        expect(await database.check("n3")).toEqual({ integrity: "ok", missing: [] });
      } finally {
        command.kill("SIGKILL");
      }
    });
});
