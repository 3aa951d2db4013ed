/** CSI volumes in a lab. The strict fake driver runs as a deployment, with the host's programs. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { StorageState } from "../../src/adapters/csi/memory-csi-storage.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools, mustRun } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const key = "open-sesame";

const missing = [...missingTools(), ...(existsSync("/dev/loop-control") ? [] : ["loop devices"])];
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

describe.skipIf(missing.length > 0)("a lab of three with a CSI driver", () => {
  let fleet: Fleet;
  let storage: string;
  const state = (): StorageState => JSON.parse(readFileSync(join(storage, "state.json"), "utf8"));
  const attached = (): string[] =>
    Object.values(state().volumes).flatMap(({ attachments }) => Object.keys(attachments));
  const apply = async (manifest: object): Promise<void> => {
    const { code, errors } = await fleet.withInput(
      "n1",
      JSON.stringify(manifest),
      "apply",
      "-f",
      "-",
      "--wait",
      "--timeout=5m",
    );
    expect(code, errors).toBe(0);
  };
  const applyDriver = (version: string): Promise<void> =>
    apply({
      name: "disks",
      image: fleet.image,
      privileged: true,
      place: { everywhere: true },
      csi: { name: "disks", fences: true, secret: "disks-key" },
      command: ["/bun", "/storage/fake-driver.js", "/storage", key],
      env: { PATH: "/usr/sbin:/usr/bin", VERSION: version },
      mounts: [
        `${storage}:/storage`,
        `${process.execPath}:/bun:ro`,
        ...["/usr", "/lib", "/lib64"].filter(existsSync).map((path) => `${path}:${path}:ro`),
      ],
    });
  const applyDb = (): Promise<void> =>
    apply({
      name: "db",
      image: fleet.image,
      mounts: [{ volume: "data", target: "/data", csi: { driver: "disks", size: "16Mi" } }],
    });
  const holder = (except?: string): Promise<string> =>
    waitFor("db runs", () => fleet.containers("db").find(({ machine }) => machine !== except)?.machine);
  const inDb = (script: string): Promise<string> =>
    waitFor(`db runs ${script}`, async () => {
      const { code, out, errors } = await fleet.on(await holder(), "exec", "db", "--", "sh", "-c", script);
      return code === 0 ? out : notYet(errors);
    });

  beforeAll(async () => {
    fleet = await Fleet.up("csi", 3);
    storage = join(fleet.directory, "storage");
    await mustRun([
      process.execPath,
      "build",
      "--target=bun",
      `--outdir=${storage}`,
      join(import.meta.dir, "../csi/fake-driver.ts"),
    ]);
    const { code, errors } = await fleet.withInput("n1", `key=${key}`, "secret", "set", "disks-key");
    expect(code, errors).toBe(0);
    await applyDriver("1");
    await applyDb();
    await inDb("echo kept | dd of=/data/row conv=fsync");
  });
  afterAll(async () => fleet?.down());

  test("a volume follows a power loss, and stays when the old machine returns", async () => {
    const first = await holder();
    const lostAt = performance.now();
    await fleet.lab("kill", first);
    const next = await holder(first);
    console.log(`the replica ran on ${next} after ${Math.round(performance.now() - lostAt)} ms`);
    await fleet.lab("start", first);
    await fleet.untilAllAlive();
    await fleet.untilExactly(next, "disks", 3);
    expect([await inDb("cat /data/row"), attached(), state().violations]).toEqual([
      "kept\n",
      [await holder()],
      [],
    ]);
  });

  test.if(isLong)("after a driver update, a drain moves the volume without fencing", async () => {
    await applyDriver("2");
    const [first, { fenced }] = [await holder(), state()];
    await inDb("echo unsynced >/data/late");
    await fleet.text(first, "node", "drain", first);
    await holder(first);
    expect(await inDb("cat /data/late")).toBe("unsynced\n");
    expect(state()).toMatchObject({ fenced, violations: [] });
    await fleet.text(first, "node", "uncordon", first);
  });

  test("a new deployment of the same name finds the volume, and only volume rm deletes it", async () => {
    expect((await fleet.on("n1", "volume", "rm", "db/data@disks")).errors).toContain(
      "cannot remove volume data",
    );
    await fleet.text("n1", "delete", "db", "--yes", "--wait");
    await applyDb();
    expect(await inDb("cat /data/row")).toBe("kept\n");
    await fleet.text("n1", "delete", "db", "--yes", "--wait");
    await waitFor("the volume is listed as detached", async () => {
      const table = await fleet.text("n2", "volume", "ls");
      return /db +data .* CSI driver disks: detached/.test(table) || notYet(table);
    });
    await fleet.text("n2", "volume", "rm", "db/data@disks");
    expect([state().volumes, state().violations]).toEqual([{}, []]);
    for (const { log } of await fleet.status()) expect(readFileSync(log, "utf8")).not.toContain(key);
  });
});
