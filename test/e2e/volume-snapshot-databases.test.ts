/**
 * Snapshots of PostgreSQL, MariaDB and SQLite under constant writes (B1 and B2). Only the long run has these tests.
 * `SNAPSHOTS=20` sets the number of snapshots for each kind of volume.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { readCgroupTree } from "../../src/adapters/runtimes/monitored/cgroups/cgroups.ts";
import { isFrozen as isCgroupFrozen } from "../../src/adapters/runtimes/monitored/cgroups/freezer.ts";
import { snapshotPaths } from "../../src/adapters/volumes/snapshots/layout.ts";
import { defined } from "../../src/model/assert.ts";
import { isFinished, type SnapshotOperation } from "../../src/model/storage/snapshot.ts";
import { rounds } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { Bank } from "./bank.ts";
import { mustRun } from "./binary.ts";
import { databases } from "./database-image.ts";
import { Fleet, retried } from "./fleet.ts";
import { canReplicate, labOf, untilCurrent } from "./replicated-lab.ts";

const count = Number(process.env["SNAPSHOTS"] ?? rounds(0, 3));
const of = { namespace: "default", name: "db" };
/** A snapshot of the whole deployment is refused, because it would lack the bind mount with the notes. */
const volumes = `default/db/${databases.join()}`;
const attemptsMax = 10;
/** Copies $1 to $2. Large files and logs come last, in order and with pauses, as if the volume were larger. */
const slowCopy = `cd "$1"; find . -type d | tar -c --no-recursion -T - | tar -xC "$2"
find . -type f -size -1000k ! -name 'pg_control' ! -name 'db-*' | tar -cT - | tar -xC "$2"
find . -type f '(' -size +999k -o -name pg_control -o -name 'db-*' ')' | LC_ALL=C sort | while read -r file; do
  cp -a "$file" "$2/$file"; sleep 1
done`;

describe.skipIf(count === 0 || !canReplicate("snapshots of databases")).each(["plain", "replicated"])(
  "%s volumes",
  (kind) => {
    let fleet: Fleet;
    let bank: Bank;
    let machine: string;
    const snapshots = () => fleet.client(machine).snapshots;
    const volumesRoot = () => join(fleet.dataDirectory(machine), "volumes");
    const untilFinished = (begun: SnapshotOperation) =>
      waitFor("the snapshot finishes", async () => {
        const operation = await snapshots().operation(begun);
        return isFinished(operation) ? operation : notYet(operation.stage);
      });

    /** Takes, audits and removes a snapshot, and returns its pause. */
    async function expectCorrectSnapshot(): Promise<number> {
      const earlier = bank.commits();
      const begun = await waitFor("the snapshot begins", () =>
        snapshots().take({ of, withinMs: 60_000 }).catch(retried),
      );
      const { problem, pauseMs = 0 } = await untilFinished(begun);
      expect(problem).toBeUndefined();
      const data = labOf(fleet).pathOf(machine, snapshotPaths(volumesRoot(), begun.id).data);
      expect(
        await bank.audit(earlier, (volume, to) => mustRun(["cp", "-aT", join(data, volume), to])),
      ).toEqual(new Map());
      await snapshots().remove(begun);
      await bank.untilCommitted();
      return pauseMs;
    }

    /** Returns while the containers are frozen, or while QEMU keeps a snapshot. */
    async function untilMidway(): Promise<SnapshotOperation> {
      for (let attempt = 0; attempt < attemptsMax; attempt++) {
        let operation = await snapshots().take({ of, withinMs: 60_000 });
        for (; !isFinished(operation); operation = await snapshots().operation(operation))
          if (kind === "plain" ? isFrozen() : operation.copiedBytes > 0 && operation.stage !== "syncing")
            return operation;
        await snapshots().remove(operation);
      }
      throw new Error("every snapshot finished before the test could interrupt it");
    }

    const isFrozen = (): boolean =>
      fleet
        .containers("db")
        .some(({ container }) =>
          isCgroupFrozen(readCgroupTree(), `/muster-${fleet.name}/${machine}/${container}`),
        );

    beforeAll(async () => {
      fleet = await Fleet.up("bank", kind === "plain" ? 1 : 3, { productionTimers: false });
      bank = await Bank.open(fleet, kind === "plain" ? {} : { copies: 2, storage: "512Mi" });
      machine = kind === "plain" ? "n1" : (await untilCurrent(fleet)).primary;
    });
    afterAll(async () => fleet?.down());

    test(`${count} snapshots have every earlier commit, and correct balances`, async () => {
      const pauses: number[] = [];
      for (let round = 0; round < count; round++) pauses.push(await expectCorrectSnapshot());
      if (kind === "plain") console.log(`pauses: ${pauses.toSorted((a, b) => a - b).join(", ")} ms`);
    });

    test.if(kind === "plain")("a copy without a freeze fails the same check in every database", async () => {
      const { id } = await fleet.inspect(machine, "db");
      const live = labOf(fleet).pathOf(machine, join(volumesRoot(), id));
      const undamaged = new Map(bank.commits());
      for (let attempt = 1; attempt <= attemptsMax && undamaged.size > 0; attempt++) {
        const defects = await bank.audit(undamaged, (volume, to) =>
          mustRun(["sh", "-c", slowCopy, "sh", join(live, volume), to]),
        );
        console.log(`copy ${attempt} without a freeze:`, defects);
        for (const name of defects.keys()) undamaged.delete(name);
      }
      expect([...undamaged.keys()]).toEqual([]);
    });

    test("a full target fails the snapshot, and no commit", async () => {
      const target = join(volumesRoot(), ".snapshots");
      await fleet.lab(
        "exec",
        machine,
        "--",
        "mount",
        "--mkdir",
        "-t",
        "tmpfs",
        "-o",
        "size=256k",
        "full",
        target,
      );
      const { code, errors } = await fleet.on(machine, "volume", "snapshot", volumes);
      await fleet.lab("exec", machine, "--", "umount", "--lazy", target);
      expect({ code, errors }).toEqual({ code: 1, errors: expect.stringMatching(/full|space/i) });
      await expectCorrectSnapshot();
    });

    test("an agent that is killed during a snapshot fails no commit, and leaves no snapshot", async () => {
      const pid = defined(fleet.agentPids(machine).at(-1), "an agent");
      await untilMidway();
      process.kill(pid, "SIGKILL");
      await waitFor("the agent is gone", () => fleet.agentPids(machine).length === 0);
      await bank.untilCommitted();
      await labOf(fleet).startAgent(machine);
      expect((await snapshots().list({})).snapshots).toEqual([]);
      await expectCorrectSnapshot();
    });

    test("a restore brings back all three databases", async () => {
      const earlier = bank.commits();
      await fleet.text("n1", "volume", "snapshot", volumes, "--name", "good", "--within", "1m");
      for (const name of earlier.keys())
        await fleet.text(
          "n1",
          "exec",
          "db",
          "-c",
          name,
          "--",
          "sh",
          "-c",
          "echo 'DROP TABLE transfers;' | $0-sql",
          name,
        );
      await fleet.text("n1", "volume", "restore", `${volumes}@good`);
      await waitFor(
        "db runs",
        async () => (await fleet.on("n1", "exec", "db", "-c", "sqlite", "--", "true")).code === 0,
      );
      expect(await bank.auditInPlace(earlier)).toEqual(new Map());
    });
  },
);
