/**
 * Operations on the replicated volume of a database under constant writes, in labs with lossy disks. The
 * tests add, move, grow, drain, recover and remove copies. One test shows that the lab loses rows when
 * flushes are dropped.
 */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { readOverwrittenFile } from "../contract/overwritten-file.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { DatabaseWriters } from "./database-writers.ts";
import { Fleet } from "./fleet.ts";
import {
  canReplicate,
  continuesWithout,
  copyDirectory,
  damageText,
  labOf,
  machinesWithText,
  untilContinued,
  untilCurrent,
} from "./replicated-lab.ts";

const isPossible = canReplicate("changes of replicated volumes");
const replicated = { copies: 2, storage: "64Mi" };
const sizeBytes = 64 * 2 ** 20;
let fleet: Fleet;
let writers: DatabaseWriters;

async function startLab(machines: number, flags: readonly string[] = ["--lossy-disks"]): Promise<void> {
  fleet = await Fleet.up("rchg", machines, { flags });
  writers = await DatabaseWriters.prepare(fleet, ["sqlite"]);
}

async function expectAllRows(machine = "n1"): Promise<void> {
  await writers.untilWritten();
  expect(await writers.problems(machine)).toEqual([]);
}

async function identities(): Promise<readonly string[]> {
  return (await fleet.text("n1", "volume", "ls", "--json")).match(/(?<="identity": ?")[0-9a-f]{16}/g) ?? [];
}

describe.skipIf(!isPossible)("in a fleet of three", () => {
  let identity: readonly string[] = [];
  beforeAll(() => startLab(3));
  afterEach(() => expectAllRows());
  afterAll(async () => fleet?.down());

  test("adding copies keeps the data of a plain volume", async () => {
    await writers.apply("n1", {});
    const [home] = writers.machines;
    identity = await identities();
    expect(identity).toHaveLength(1);
    await writers.apply("n1", replicated);
    expect(await untilCurrent(fleet)).toMatchObject({ primary: home });
    expect(await identities()).toEqual(identity);
  });

  test("a move to the secondary swaps the roles and kills a one-off run, whose file a job then reads", async () => {
    const { primary, secondary } = await untilCurrent(fleet);
    const script = "echo guest >/data/note; exec sleep 9999";
    const oneOff = fleet.on("n1", "run", "--from", "db", "--", "sh", "-c", script);
    await fleet.text("n1", "exec", "db", "--", "sh", "-c", "until [ -s /data/note ]; do sleep 0.1; done");
    await fleet.text("n1", "volume", "move", "db", "--to", secondary);
    await writers.untilWritten();
    expect(await untilCurrent(fleet)).toEqual({ primary: secondary, secondary: primary });
    expect(await oneOff).toMatchObject({ code: 137, errors: expect.stringContaining("db is unmounting") });

    const job = {
      name: "backup",
      image: fleet.image,
      command: ["cat", "/data/note"],
      job: {},
      mounts: [{ volume: "sqlite", from: "db", target: "/data", readOnly: true }],
    };
    const applied = await fleet.withInput(
      "n1",
      JSON.stringify(job),
      "apply",
      "-f",
      "-",
      "--wait",
      "--timeout=5m",
    );
    expect(applied).toMatchObject({ code: 0 });
    await waitFor("the job's log has the file's text", async () => {
      const { out, errors } = await fleet.on("n1", "logs", "backup");
      return out.includes("guest") || notYet(out + errors);
    });
    await fleet.text("n1", "delete", "backup", "--yes", "--wait");
  });

  test("verify names a damaged file under writes, and --keep replaces that copy", async () => {
    const { primary, secondary } = await untilCurrent(fleet);
    const script = "{ seq 30000; echo intact-text; seq 30000; } >/data/photo; sync -f /data";
    await fleet.text("n1", "exec", "db", "--", "sh", "-ec", script);
    await damageText(fleet, secondary, "intact-text", sizeBytes);
    expect(await fleet.on("n1", "volume", "verify", "db")).toMatchObject({
      code: 1,
      out: expect.stringContaining("sqlite/photo"),
    });
    await fleet.text("n1", "volume", "verify", "db", "--keep", primary);
    await untilCurrent(fleet);
    expect(await fleet.text("n1", "volume", "verify", "db")).toContain("the copies are equal");
    await fleet.text(secondary, "volume", "rm", "--old", "db/sqlite");
  });

  test("a file that was damaged on the secondary can be read intact after a failover and a resync", async () => {
    const lab = labOf(fleet);
    const script = '{ seq 30000; echo "$0"; seq 30000; } >/data/scan; sync -f /data; cat /data/scan';
    let [intact, former] = ["", ""];
    await untilContinued(fleet, async ({ primary, secondary }) => {
      const text = `precious-${crypto.randomUUID()}`;
      intact = await fleet.text("n1", "exec", "db", "--", "sh", "-ec", script, text);
      former = primary;
      await damageText(fleet, secondary, text, sizeBytes);
      await lab.kill(primary);
      const continues = await continuesWithout(fleet, primary);
      await lab.start(primary);
      await writers.untilWritten();
      return continues;
    });
    await untilCurrent(fleet);
    expect(await fleet.text("n1", "volume", "verify", "db")).toContain("the copies are equal");
    expect(await fleet.text("n1", "exec", "db", "--", "cat", "/data/scan")).toContain("?recious-");
    const copy = copyDirectory(fleet, former);
    const time = await waitFor("the overwritten blocks are readable", () => {
      const newest = readdirSync(join(copy, "overwritten")).toSorted().at(-1) ?? "";
      return existsSync(join(copy, "overwritten", newest, "extents")) ? newest : undefined;
    });
    await fleet.text("n1", "stop", "db", "--wait", "--timeout=5m");
    const found = await readOverwrittenFile(copy, time, "sqlite/scan");
    await fleet.text("n1", "scale", "db", "1", "--wait", "--timeout=5m");
    expect(found.trim()).toBe(intact.trim());
  });

  test("without its agent, a replica stops gracefully, and its last unsynced file reaches the second copy", async () => {
    const script = "trap 'echo stopped >/data/last; exit' USR1; cat /data/last; sleep 9999 & wait";
    const mounts = [{ volume: "notes", target: "/data" }];
    const notes = { name: "notes", image: fleet.image, ...replicated, mounts, stopSignal: "SIGUSR1" };
    const manifest = JSON.stringify({ ...notes, command: ["sh", "-c", script] });
    expect(await fleet.withInput("n1", manifest, "apply", "-f", "-", "--wait")).toMatchObject({ code: 0 });
    const { primary, secondary } = await untilCurrent(fleet, "notes");
    await labOf(fleet).killAgent(primary);
    await waitFor("the next replica has read the file", async () => {
      const { out, errors } = await fleet.on(secondary, "logs", "notes");
      return out.includes("| stopped") || notYet(out + errors);
    });
    await labOf(fleet).startAgent(primary);
    await fleet.text(secondary, "delete", "notes", "--yes", "--wait");
  });

  test.if(isLong)("a move to the third machine makes that machine the primary", async () => {
    const used = Object.values(await untilCurrent(fleet));
    const third = defined(
      fleet.machines.find((one) => !used.includes(one)),
      "a third machine",
    );
    await fleet.text("n1", "volume", "move", "db", "--to", third);
    await writers.untilWritten();
    expect(await untilCurrent(fleet)).toMatchObject({ primary: third });
  });

  test.if(isLong)("a grown volume has its new size on the secondary too", async () => {
    await writers.apply("n1", { ...replicated, storage: "192Mi" });
    // Without CAP_SYS_RESOURCE, the file system grows only at its next mount.
    await fleet.text("n1", "restart", "db", "--wait");
    await fleet.text(
      "n1",
      "exec",
      "db",
      "--",
      "sh",
      "-ec",
      "head -c 100000000 /dev/urandom >/data/big; md5sum /data/big >/data/sum; sync -f /data",
    );
    const { primary, secondary } = await untilCurrent(fleet);
    await fleet.lab("kill", primary);
    await expectAllRows(secondary);
    await fleet.text(secondary, "exec", "db", "--", "sh", "-ec", "md5sum -c /data/sum; rm /data/big");
    await fleet.lab("start", primary);
    await fleet.untilAllAlive();
  });

  for (const role of ["primary", "secondary"] as const)
    test.if(isLong)(`draining the ${role} puts both copies on the other machines`, async () => {
      const drained = (await untilCurrent(fleet))[role];
      await fleet.text("n1", "node", "drain", drained, "--move-data");
      await waitFor(
        `${drained} has no current copy`,
        async () => !Object.values(await untilCurrent(fleet)).includes(drained),
      );
      await fleet.text("n1", "node", "uncordon", drained);
    });

  test.if(isLong)("a deployment that is deleted and created again finds its data", async () => {
    await fleet.text("n1", "delete", "db", "--yes", "--wait");
    await writers.apply("n1", { ...replicated, storage: "192Mi" });
    await untilCurrent(fleet);
  });

  test("removing copies keeps the data in a plain volume, also after a power loss", async () => {
    await writers.apply("n1", {});
    expect((await fleet.inspect("n1", "db")).copies).toBeUndefined();
    expect(await identities()).toEqual(identity);
    const home = defined(writers.machines[0], "the database's machine");
    await fleet.lab("kill", home);
    await fleet.lab("start", home);
  });
});

describe.skipIf(!isPossible || !isLong)("in a fleet of two", () => {
  beforeAll(async () => {
    await startLab(2);
    await writers.apply("n1", replicated);
  });
  afterAll(async () => fleet?.down());

  test("writes continue without the secondary", async () => {
    const { primary, secondary } = await untilCurrent(fleet);
    await fleet.lab("kill", secondary);
    await expectAllRows(primary);
    await fleet.lab("start", secondary);
  });

  test("the replica waits for its primary until recover, and the old primary returns as the secondary", async () => {
    const { primary, secondary } = await untilCurrent(fleet);
    await fleet.lab("kill", primary);
    await fleet.untilDead(secondary, primary);
    expect(writers.machines).toEqual([]);
    await fleet.text(secondary, "recover", "db", "--may-run-twice");
    await expectAllRows(secondary);
    await fleet.lab("start", primary);
    await waitFor("the roles are swapped", async () => (await untilCurrent(fleet)).primary === secondary);
    await expectAllRows(primary);
  });
});

describe.skipIf(!isPossible || !isLong)("a lab machine whose writes wait for the secondary", () => {
  afterEach(async () => fleet?.down());

  for (const flags of [[], ["--lossy-disks"]])
    for (const command of ["kill", "down"])
      test(`is ended by lab ${command}, and leaves no loop device (${flags[0] ?? "ordinary disks"})`, async () => {
        await startLab(2, flags);
        await writers.apply("n1", replicated);
        const { primary, secondary } = await untilCurrent(fleet);
        const device = /loop\d+/.exec(
          await fleet.text(primary, "exec", "db", "--", "grep", " /data ", "/proc/mounts"),
        )?.[0];
        const read = (file: string): string => readFileSync(`/sys/block/${device}/${file}`, "utf8");
        // The kernel gives a loop device a new sequence number when it detaches the file.
        const attachment = read("diskseq");
        await fleet.lab("kill-agent", primary);
        await fleet.lab("kill", secondary);
        await waitFor("a write waits", () => Number(read("stat").trim().split(/ +/)[8]) > 0);
        await (command === "kill" ? fleet.lab("kill", primary) : fleet.lab("down"));
        await waitFor(`${device} is detached`, () => read("diskseq") !== attachment);
      });
});

describe.if(isPossible && isLong)("with writeThrough", () => {
  beforeAll(() => startLab(3));
  afterAll(async () => fleet?.down());

  test("power losses of either copy and of both lose no acknowledged row", async () => {
    await writers.apply("n1", replicated);
    await writers.apply("n1", { ...replicated, writeThrough: true });
    await fleet.text("n1", "run", "--from", "db", "--", "ls", "/data");
    const lab = labOf(fleet);
    for (const lost of [
      ["primary", "secondary"],
      ["secondary"],
      ["primary"],
      ["secondary", "primary"],
    ] as const) {
      const roles = await untilCurrent(fleet);
      await writers.untilWritten();
      expect(await fleet.text("n1", "exec", "db", "--", "grep", " /data ", "/proc/mounts")).toContain(
        "nobarrier",
      );
      const machines = lost.map((role) => roles[role]);
      await lab.kill(...machines);
      if (machines.length === 1) await writers.untilWritten();
      await Promise.all(machines.map((machine) => lab.start(machine)));
      await fleet.untilAllAlive();
      await expectAllRows();
    }
    await untilCurrent(fleet);
    expect(await fleet.text("n1", "volume", "verify", "db")).toContain("the copies are equal");
  });
});

// These tests show that the other tests of replicated volumes would notice a lost write.
describe.skipIf(!isPossible)("with flushes dropped on purpose", () => {
  async function startDatabase(): Promise<void> {
    await startLab(2);
    await writers.apply("n1", replicated);
  }

  beforeAll(async () => {
    process.env["MUSTER_LAB_DROP_FLUSHES"] = "1";
    await startDatabase();
  });
  afterAll(async () => {
    delete process.env["MUSTER_LAB_DROP_FLUSHES"];
    await fleet?.down();
  });

  test("the check of the database reports a missing row", async () => {
    const token = writers.lastToken("sqlite");
    const statement = `DELETE FROM written WHERE token = '${token}';`;
    await fleet.text("n1", "exec", "db", "--", "sh", "-c", 'echo "$0" | sqlite-sql', statement);
    expect(await writers.problems("n1")).toEqual([`sqlite lost 1 acknowledged rows, from ${token} on`]);
  });

  /** Cuts the power of both machines, and returns those whose image still has the last acknowledged row. */
  async function survivorsOfPowerLoss(): Promise<readonly string[]> {
    await untilCurrent(fleet);
    await writers.untilWritten();
    await waitFor(
      "both images have the last row",
      async () => (await machinesWithText(fleet, writers.lastToken("sqlite"), sizeBytes)).length === 2,
    );
    const lab = labOf(fleet);
    await lab.kill(...fleet.machines);
    const token = writers.lastToken("sqlite");
    await Promise.all(fleet.machines.map((machine) => lab.start(machine)));
    return machinesWithText(fleet, token, sizeBytes);
  }

  // This test reads the images, because the power loss can also corrupt the file system or the database.
  test("a power loss of both copies loses an acknowledged row", async () => {
    let survivors = await survivorsOfPowerLoss();
    // The kernel's own writeback can save the row by chance.
    for (let attempt = 1; survivors.length > 0 && attempt < 10; attempt++) {
      await fleet.down();
      await startDatabase();
      survivors = await survivorsOfPowerLoss();
    }
    expect(survivors).toEqual([]);
  });
});
