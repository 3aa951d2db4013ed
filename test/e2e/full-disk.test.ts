/**
 * Tests of a machine with a full disk while containers run and write logs. Errors must be clear, and the
 * machine must recover.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { statfsSync, statSync } from "node:fs";
import { join } from "node:path";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools, mustRun, run } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const machine = "n1";
const diskMiB = 96;

describe.skipIf(missing.length > 0)("a full disk", () => {
  let fleet: Fleet;
  let disk = "";
  const shell = (script: string) => mustRun(["/bin/bash", "-c", script, "bash", disk]);

  beforeAll(async () => {
    fleet = await Fleet.up("disk", 1);
    disk = fleet.dataDirectory(machine);
    // Move the agent's directory to a small filesystem. A machine sees only the mounts that existed when it
    // was powered on.
    await fleet.lab("kill", machine);
    const copy = join(fleet.directory, "copy");
    await mustRun(["cp", "-a", disk, copy]);
    await mustRun(["mount", "-t", "tmpfs", "-o", `size=${diskMiB}m,mode=0700`, "muster-e2edisk", disk]);
    await mustRun(["cp", "-a", `${copy}/.`, disk]);
    await fleet.lab("start", machine);
  });
  afterAll(async () => {
    if (fleet !== undefined) await fleet.lab("kill", machine);
    if (disk !== "") await run(["umount", disk]);
    await fleet?.down();
  });

  /** Fills the disk completely. */
  const fill = () =>
    shell(
      'dd if=/dev/zero of="$1/ballast" bs=64k 2>/dev/null; dd if=/dev/zero bs=512 >>"$1/ballast" 2>/dev/null; sync',
    );
  const clear = () => shell('rm "$1/ballast"');

  test("a container that fills the disk can be deleted, and others are unaffected", async () => {
    await fleet.text(machine, "run", fleet.image, "--name", "rock", "-r", "2", "--wait");
    const talk = "i=0; while :; do i=$((i+1)); echo line $i; usleep 20000; done";
    await fleet.text(machine, "run", fleet.image, "--name", "talk", "--wait", "--", "/bin/sh", "-c", talk);
    const rocks = fleet.containers("rock");
    // Compare only PID 1, because its sleeping child keeps changing.
    const shells = () => fleet.containers("talk").map(({ container, pids }) => [container, pids[0]]);
    const talker = shells();
    await waitFor("the store has reserved disk space", async () => {
      const { size } = statSync(join(disk, "muster.db-wal"));
      return size >= 6 * 1024 * 1024 || notYet(`its log has ${size} bytes`);
    });
    const hog =
      "while :; do dd if=/dev/zero bs=64k >>/fill; dd if=/dev/zero bs=512 >>/fill; usleep 100000; done";
    await fleet.text(
      machine,
      "run",
      fleet.image,
      "--name",
      "hog",
      "--stop-timeout",
      "0s",
      "--wait",
      "--",
      "/bin/sh",
      "-c",
      hog,
    );
    await waitFor("the disk is full", async () => {
      const { bfree } = statfsSync(disk);
      return bfree === 0 || notYet(`${bfree} blocks are free`);
    });

    const refused = await fleet.on(machine, "run", fleet.image, "--name", "late");
    expect([refused.code, refused.errors]).toEqual([1, expect.stringContaining("its disk is full")]);
    // Existing deployments can still be listed, entered and changed.
    expect(await fleet.text(machine, "ps")).toContain("hog");
    expect(await fleet.text(machine, "logs", "talk", "--tail", "1")).toContain("line");
    expect(await fleet.text(machine, "exec", "rock/0", "--", "/bin/sh", "-c", "echo inside")).toBe(
      "inside\n",
    );
    expect(await fleet.text(machine, "scale", "rock", "3")).toContain("rock");
    expect(fleet.containers("rock")).toEqual(rocks);

    expect(await fleet.text(machine, "delete", "hog", "--yes", "--wait")).toContain("gone");
    await fleet.untilExactly(machine, "rock", 3);
    expect(fleet.containers("rock")).toEqual(expect.arrayContaining([...rocks]));
    // Output that could not be written is lost, but the program kept running.
    expect(shells()).toEqual(talker);
    await untilTalks();
    // Rejected deployments left no partial state.
    const listed = await fleet.json<readonly { readonly name: string }[]>(machine, "ps");
    expect(listed.map(({ name }) => name).toSorted()).toEqual(["rock", "talk"]);
  });

  test("an agent killed while the disk is full recovers its state", async () => {
    const rocks = fleet.containers("rock");
    await fill();
    await fleet.lab("kill-agent", machine);
    await fleet.lab("start-agent", machine).catch((error: unknown) => {
      expect(String(error)).toMatch(/full|no space/i);
    });
    expect(fleet.containers("rock")).toEqual(rocks);
    await clear();
    if ((await fleet.on(machine, "status")).code !== 0) await fleet.lab("start-agent", machine);
    await fleet.untilExactly(machine, "rock", 3);
    expect(fleet.containers("rock")).toEqual(rocks);
    await untilTalks();
    const restarts = (await fleet.inspect(machine, "rock")).replicas.map((replica) => replica.restarts);
    expect(restarts).toEqual([0, 0, 0]);
  });

  test("a machine with a full disk can stop its replicas and leave", async () => {
    await fill();
    expect(await fleet.text(machine, "stop", "talk", "--wait")).toContain("talk");
    await fleet.text(machine, "down");
    expect([...fleet.containers("rock"), ...fleet.containers("talk")]).toEqual([]);
  });

  async function untilTalks(): Promise<void> {
    const lastLine = async (): Promise<string | undefined> =>
      (await fleet.on(machine, "logs", "talk", "--tail", "1")).out.trim().split("\n").at(-1);
    const before = await lastLine();
    await waitFor("the log grows", async () => {
      const now = await lastLine();
      return (now !== undefined && now !== "" && now !== before) || notYet(`still ${before}`);
    });
  }
});
