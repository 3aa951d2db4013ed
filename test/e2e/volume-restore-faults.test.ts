/** B4 on lossy disks: power cuts and killed agents in each stage of a restore. Only the long run has this file. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { snapshotStages, type SnapshotOperation } from "../../src/model/storage/snapshot.ts";
import { isLong } from "../rounds.ts";
import { deadlineMs, notYet, waitFor } from "../wait-for.ts";
import { Fleet } from "./fleet.ts";
import { canReplicate, continuesWithout, labOf, untilCurrent } from "./replicated-lab.ts";

const volumes = ["a", "b", "c", "d"];
/** Prints the versions of the volumes in the working directory, and fails if a file is damaged. */
const readScript = `for v in ${volumes.join(" ")}; do (cd $v; md5sum -c sum >/dev/null; ls -d version-*); done`;
let fleet: Fleet;
let rounds = 0;

const distinct = (lines: string): string => [...new Set(lines.trim().split("\n"))].join();
const onMachine = (machine: string, script: string, ...args: readonly string[]): Promise<string> =>
  fleet.lab("exec", machine, "--", "sh", "-ec", script, "sh", ...args);
const snapshotsOn = (machine: string): string => join(fleet.dataDirectory(machine), "volumes/.snapshots");

function exec(name: string, script: string, machine = "n1"): Promise<string> {
  return waitFor(`${name} runs ${script}`, async () => {
    const ran = await fleet.on(machine, "exec", name, "--", "sh", "-ec", script);
    return ran.code === 0 ? distinct(ran.out) : notYet(ran.errors);
  });
}

async function apply(name: string, isReplicated: boolean): Promise<void> {
  // The container records what it finds at its start, so that a later swap cannot hide a mixed state.
  const command = `trap exit TERM; (cd /; ${readScript}) >/at-start 2>&1; touch /ready; sleep 9999 & wait`;
  const manifest = {
    name,
    replicas: 1,
    image: fleet.image,
    command: ["sh", "-c", command],
    mounts: volumes.map((volume) => ({ volume, target: `/${volume}` })),
    ...(isReplicated && { copies: 2, storage: "96Mi" }),
  };
  const applied = await fleet.withInput(
    "n1",
    JSON.stringify(manifest),
    "apply",
    "-f",
    "-",
    "--wait",
    "--timeout=5m",
  );
  expect(applied).toMatchObject({ code: 0 });
}

async function write(name: string, version: string): Promise<void> {
  const fill = `rm -f *; head -c 3000000 /dev/urandom >${version}; md5sum ${version} >sum; sync * .`;
  await exec(name, `for v in ${volumes.join(" ")}; do cd /$v; ${fill}; done`);
}

const list = async (name: string) =>
  (await fleet.client("n1").snapshots.list({})).snapshots.filter(({ of }) => of.name === name);

async function beginRestore(name: string): Promise<SnapshotOperation> {
  const {
    node,
    id,
    of: into,
  } = defined(
    (await list(name)).find((one) => one.name === "new"),
    "the snapshot",
  );
  const snapshot = { namespace: into.namespace, node, id };
  return fleet.client("n1").snapshots.restore({ snapshot, into, replace: true });
}

/** Returns the machine's directories for restores: beside the plain volumes, and in each mounted image. */
function restoreDirectories(machine: string): readonly string[] {
  const images = readFileSync(labOf(fleet).pathOf(machine, "/proc/1/mounts"), "utf8").match(
    /\S+\/copies\/\S+\/volumes(?= )/g,
  );
  return [snapshotsOn(machine), ...(images ?? []).map((image) => join(image, ".snapshots"))];
}

/** Polls faster than `waitFor`, because a stage can take a few milliseconds. Returns the last stage seen. */
async function reach(begun: SnapshotOperation, moment: string): Promise<string> {
  const { nodeName, id } = begun;
  const markers = restoreDirectories(nodeName).map((one) =>
    labOf(fleet).pathOf(nodeName, join(one, id, "restore.json")),
  );
  const stages: readonly string[] = snapshotStages;
  const { snapshots } = fleet.client(nodeName);
  for (const end = Date.now() + deadlineMs; Date.now() < end; await Bun.sleep(1)) {
    const { stage, problem } = await snapshots.operation(begun);
    expect(problem).toBeUndefined();
    if (moment === "marker" && markers.some((path) => existsSync(path))) return stage;
    if (stages.indexOf(stage) >= stages.indexOf(moment === "marker" ? "saving" : moment)) return stage;
  }
  throw new Error(`the restore did not reach ${moment}`);
}

describe.skipIf(!isLong || !canReplicate("faults during restores"))("faults during restores", () => {
  beforeAll(async () => void (fleet = await Fleet.up("rest", 3, { flags: ["--lossy-disks"] })));
  afterAll(async () => fleet?.down());

  describe.each(["plain", "replicated"])("%s volumes", (name) => {
    const isReplicated = name === "replicated";

    beforeAll(async () => {
      await apply(name, isReplicated);
      await write(name, "version-new");
      await fleet.text("n1", "volume", "snapshot", name, "--name=new");
    });

    test("a stopped deployment is restored, and stays stopped", async () => {
      await write(name, "version-old");
      await fleet.text("n1", "stop", name, "--wait");
      await fleet.text("n1", "volume", "restore", `${name}@new`);
      expect(fleet.containers(name)).toEqual([]);
      await fleet.text("n1", "scale", name, "1", "--wait");
      expect(await exec(name, `cd /; ${readScript}`)).toBe("version-new");
    });

    test.each([
      ...["syncing", "swapping", "marker", "marker", "saving", "done"].map((moment) => [
        "a power cut",
        moment,
      ]),
      ...["stopping", "marker", "saving"].map((moment) => ["a killed agent", moment]),
      ...(isReplicated
        ? [
            ["a power cut of both", "marker"],
            ["a power cut of both", "done"],
            ["the secondary's loss", "staging"],
          ]
        : []),
    ])("%s at %s leaves all old or all new data", async (fault = "", moment = "") => {
      const lab = labOf(fleet);
      const old = `version-${++rounds}`;
      const { secondary = "" } = isReplicated ? await untilCurrent(fleet, name) : {};
      await write(name, old);
      const begun = await beginRestore(name);
      const { nodeName } = begun;
      let stage = await reach(begun, moment);
      if (fault === "a killed agent") await lab.killAgent(nodeName).then(() => lab.startAgent(nodeName));
      else if (fault === "a power cut of both") await lab.kill(nodeName, secondary);
      else if (fault === "the secondary's loss")
        stage = await lab.kill(secondary).then(() => reach(begun, "done"));
      else {
        await lab.kill(nodeName);
        if (isReplicated && (await continuesWithout(fleet, nodeName, name)))
          await exec(name, "true", secondary);
      }
      for (const machine of fleet.machines) if (!lab.isOn(machine)) await lab.start(machine);
      await fleet.untilAllAlive();

      const version = await exec(name, `test -e /ready; cd /; ${readScript}`);
      console.log(`${name}: ${fault} in the stage ${stage} left ${version}`);
      expect(version).toBeOneOf(
        stage === "saving" || stage === "done" ? ["version-new"] : [old, "version-new"],
      );
      expect(await exec(name, "cat /at-start")).toMatch(/^version-\w+$/);
      const leftovers = `for d; do for s in "$d"/*/; do [ ! -e "$s" ] || { [ -e "$s/snapshot.json" ] && [ ! -e "$s/restore.json" ]; } || echo "$s"; done; done`;
      for (const machine of fleet.machines)
        await waitFor(`${machine} has no leftovers`, async () => {
          const found = await onMachine(machine, leftovers, ...restoreDirectories(machine));
          return found.trim() === "" || notYet(found);
        });
      const saved = (await list(name)).filter((one) => one.name === begun.name);
      expect(saved.length > 0).toBe(version !== old);
      for (const one of saved) {
        const directory = join(snapshotsOn(one.nodeName), one.id, "data");
        expect(distinct(await onMachine(one.nodeName, `cd "$1"; ${readScript}`, directory))).toBe(old);
      }
    });
  });

  test("replaced data that the host's disk refused becomes a snapshot when copies is removed", async () => {
    const name = "exported";
    await apply(name, true);
    await write(name, "version-new");
    await fleet.text("n1", "volume", "snapshot", name, "--name=new");
    await write(name, "version-old");
    const begun = await beginRestore(name);
    await reach(begun, "staging");
    const setAttribute = (flag: string) =>
      onMachine(begun.nodeName, 'chattr "$@"', flag, snapshotsOn(begun.nodeName));
    await setAttribute("+i");
    await reach(begun, "done");
    await fleet.text("n1", "stop", name);
    await waitFor(
      "the image is unmounted",
      async () => (await fleet.inspect("n1", name)).replicas.length === 0,
    );
    await setAttribute("-i");
    expect((await fleet.on("n1", "volume", "snapshot", name)).errors).toContain("unfinished restore");
    await apply(name, false);
    expect(await exec(name, `cd /; ${readScript}`)).toBe("version-new");
    await fleet.text("n1", "volume", "restore", `${name}@${begun.name}`);
    expect(await exec(name, `cd /; ${readScript}`)).toBe("version-old");
  });

  test("all users of a shared replicated volume stop gracefully, and get the new directory", async () => {
    const command = ["sh", "-c", "trap 'touch /a/stopped; exit' TERM; sleep 9999 & wait"];
    const service = { image: fleet.image, command, volumes: ["a:/a"] };
    const a = { "x-muster-copies": 2, "x-muster-storage": "64Mi" };
    const file = JSON.stringify({
      name: "shop",
      services: { web: service, worker: service },
      volumes: { a },
    });
    expect(await fleet.withInput("n1", file, "apply", "-f", "-", "--wait", "--timeout=5m")).toMatchObject({
      code: 0,
    });
    await exec("shop/web", "touch /a/first");
    await fleet.text("n1", "volume", "snapshot", "shop/volume:a", "--name=first");
    const output = await fleet.on("n1", "volume", "restore", "shop/volume:a@first");
    for (const user of ["shop/web", "shop/worker"]) expect(await exec(user, "ls /a")).toBe("first");
    await fleet.text(
      "n1",
      "volume",
      "restore",
      `shop/volume:a@${/before-restore-[\d-]+/.exec(output.out)?.[0]}`,
    );
    expect(await exec("shop/worker", "ls /a")).toBe("first,stopped");
  });

  test("a restore that would fill the volume is refused, and works after files are deleted", async () => {
    await exec("shop/web", "head -c 30000000 /dev/urandom >/a/large");
    await fleet.text("n1", "volume", "snapshot", "shop/volume:a", "--name=large");
    const restore = () => fleet.on("n1", "volume", "restore", "shop/volume:a@large");
    expect((await restore()).errors).toContain("increase storage");
    await exec("shop/web", "rm /a/large; sync /a");
    expect(await restore()).toMatchObject({ code: 0 });
    expect(await exec("shop/worker", "wc -c </a/large")).toBe("30000000");
  });
});
