/**
 * Snapshots of a replicated SQLite database under writes, and faults in the middle of them. The base release mounts
 * the volume. The tests are consecutive steps, and only the long run has them.
 */
import { Database } from "bun:sqlite";
import { cpSync, existsSync, mkdtempDisposableSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { snapshotPaths } from "../../src/adapters/volumes/snapshots/layout.ts";
import type { Lab } from "../../src/lab/lab.ts";
import { allPids, argumentsOf, killProcess, parentOf } from "../../src/lab/processes.ts";
import { defined } from "../../src/model/assert.ts";
import { version } from "../../package.json";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, run } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { buildRelease } from "./release-programs.ts";
import {
  canReplicate,
  continuesWithout,
  labOf,
  stopAndCompare,
  untilContinued,
  untilCurrent,
  type Roles,
} from "./replicated-lab.ts";
import { WrittenDatabase } from "./written-database.ts";

const storageMiB = 384;
/** This machine has no copy, and receives the commands. */
const witness = "n3";
/** A snapshot of the whole deployment is refused, because it would lack the bind mount with the notes. */
const volume = "default/db/data";
let fleet: Fleet;
let lab: Lab;
let database: WrittenDatabase;

function pathOn(machine: string, path: string): string {
  return lab.pathOf(machine, join(fleet.dataDirectory(machine), path));
}

/** Takes a snapshot, checks that it is intact and has every earlier row, and removes it. */
async function expectGoodSnapshot(): Promise<void> {
  const { rowCount } = database;
  await fleet.text(witness, "volume", "snapshot", volume, "--name=good");
  const { id, nodeName } = defined(
    (await fleet.client(witness).snapshots.list({})).snapshots[0],
    "a snapshot",
  );
  using copy = mkdtempDisposableSync(join(fleet.directory, "snapshot-"));
  cpSync(snapshotPaths(pathOn(nodeName, "volumes"), id).data, copy.path, { recursive: true });
  using sqlite = new Database(join(copy.path, "data/db"));
  expect(sqlite.query("PRAGMA integrity_check").values()).toEqual([["ok"]]);
  expect(sqlite.query("SELECT token FROM written").values().length).toBeGreaterThanOrEqual(rowCount);
  await fleet.text(witness, "volume", "rm", "db@good", "--yes");
}

/** Stops a snapshot's cp, injects a fault, and returns the error of the command. */
async function errorAfter({ primary }: Roles, inject: () => Promise<unknown>): Promise<string> {
  const agents = fleet.agentPids(primary);
  const command = fleet.on(witness, "volume", "snapshot", volume);
  const isCopier = (pid: number): boolean =>
    argumentsOf(pid)?.[0] === "cp" && agents.includes(parentOf(pid) ?? 0);
  // The copy can be shorter than the pauses of `waitFor`.
  let copier: number | undefined;
  while ((copier = allPids().find(isCopier)) === undefined) {
    if (Bun.peek.status(command) !== "pending")
      throw new Error(`the snapshot ended early: ${(await command).errors}`);
    await Bun.sleep(10);
  }
  killProcess(copier, "SIGSTOP");
  await inject();
  const { code, errors } = await command;
  console.log(errors);
  expect(code).not.toBe(0);
  return errors;
}

function leftoversOn(machine: string): readonly string[] {
  const mounts = readFileSync(lab.pathOf(machine, "/proc/1/mountinfo"), "utf8").split("\n");
  const copies = pathOn(machine, "copies");
  return [
    ...mounts.filter((line) => line.includes(`${fleet.dataDirectory(machine)}/copies/.snapshot-`)),
    ...readdirSync(copies).filter(
      (name) => name.startsWith(".") || existsSync(join(copies, name, "primary/filtered")),
    ),
    ...(existsSync(pathOn(machine, "volumes/.snapshots"))
      ? readdirSync(pathOn(machine, "volumes/.snapshots"))
      : []),
  ];
}

const containers = (): readonly string[] => fleet.containers("db").map(({ container }) => container);

describe.skipIf(!isLong || !canReplicate("snapshots of a replicated volume"))(
  "a snapshot of a replicated volume",
  () => {
    beforeAll(async () => {
      const release = await buildRelease();
      fleet = await Fleet.up("rsnp", 3, { programs: { n1: release, n2: release }, flags: ["--lossy-disks"] });
      lab = labOf(fleet);
      database = await WrittenDatabase.up(fleet, { megabytes: 100, pauseMs: 20, release });
      await database.apply({ copies: 2, storage: `${storageMiB}Mi`, place: { on: [`node!=${witness}`] } });
      await untilCurrent(fleet);
    });
    afterAll(async () => fleet?.down());

    afterEach(async () => {
      await fleet.untilAllAlive();
      await untilCurrent(fleet);
      await database.untilWritten();
      expect(await database.check(witness)).toEqual({ integrity: "ok", missing: [] });
      await waitFor("nothing of a snapshot remains", () => {
        const leftovers = ["n1", "n2"].flatMap(leftoversOn);
        return leftovers.length === 0 || notYet(leftovers.join());
      });
    });

    test("succeeds on a mount that the base release started", async () => {
      const before = containers();
      for (const machine of ["n1", "n2"]) {
        await lab.killAgent(machine);
        await lab.startAgent(machine, binaryPath);
        await fleet.untilVersion(machine, version);
        await untilCurrent(fleet);
      }
      await expectGoodSnapshot();
      expect(containers()).toEqual(before);
    });

    test("fails when its agent is killed, and the database keeps running", async () => {
      const [roles, before] = [await untilCurrent(fleet), containers()];
      const error = await errorAfter(roles, async () => {
        await lab.killAgent(roles.primary);
        await database.untilWritten();
        await lab.startAgent(roles.primary);
      });
      expect(error).toContain("restart");
      await database.untilWritten();
      expect(containers()).toEqual(before);
    });

    test("fails when its disk fills up, and the database keeps running", async () => {
      const [roles, before] = [await untilCurrent(fleet), containers()];
      const filler = pathOn(roles.primary, "filler");
      // fallocate keeps the blocks that it gets before it fails.
      expect(await errorAfter(roles, () => run(["fallocate", "--length=64G", filler]))).toMatch(
        /disk space|disk is full/,
      );
      await database.untilWritten();
      rmSync(filler);
      await expectGoodSnapshot();
      expect(containers()).toEqual(before);
    });

    test("fails when the replica moves, and does not hold up the move", async () => {
      const roles = await untilCurrent(fleet);
      const move = () => fleet.text(witness, "volume", "move", "db", "--to", roles.secondary);
      expect(await errorAfter(roles, move)).toContain("the volume was unmounted");
      expect(database.machines).toEqual([roles.secondary]);
    });

    test.each(["power loss", "partition"])(
      "fails in a failover after a %s, and then succeeds",
      async (fault) => {
        await untilContinued(fleet, async (roles) => {
          const { primary } = roles;
          const inject = () => (fault === "partition" ? lab.cut(primary, undefined) : lab.kill(primary));
          expect(await errorAfter(roles, inject)).toContain(primary);
          const continues = await continuesWithout(fleet, primary);
          if (continues) await database.untilWritten().then(expectGoodSnapshot);
          await (lab.isOn(primary) ? lab.heal(undefined, undefined) : lab.start(primary));
          return continues;
        });
      },
    );

    test("succeeds while the deployment is stopped, and does not hold up its start", async () => {
      expect(await stopAndCompare(fleet, storageMiB * 1024 ** 2)).toEqual([]);
      await expectGoodSnapshot();
      const start = () => fleet.text(witness, "scale", "db", "1", "--wait");
      expect(await errorAfter(await untilCurrent(fleet), start)).toContain("needed for a start");
    });
  },
);
