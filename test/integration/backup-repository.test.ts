/** Tests of the backup add-on's repository with the restic on PATH. */
import { afterAll, describe, expect, test } from "bun:test";
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { repositoryDestination, type OwnSnapshots } from "../../src/addons/backup/destinations.ts";
import { launchScript } from "../../src/addons/backup/restic/container.ts";
import { endedAfterMs, OwnRuns } from "../../src/addons/backup/restic/lease.ts";
import type { Restic } from "../../src/addons/backup/restic/process.ts";
import { Repository } from "../../src/addons/backup/restic/repository.ts";
import { waitFor } from "../wait-for.ts";
import { canRun } from "./machine-needs.ts";
import { run, temporaryRepositories } from "./restic-repository.ts";

const db = { of: { namespace: "shop", name: "db" }, sharedVolumes: [] };
const temporaryRepository = temporaryRepositories();
const directories: string[] = [];
afterAll(() => directories.forEach((one) => rmSync(one, { recursive: true })));

function setUp() {
  const root = mkdtempSync(join(tmpdir(), "muster-restic-"));
  directories.push(root);
  mkdirSync(`${root}/data/files`, { recursive: true });
  // Without these capabilities, even root cannot read a file with mode 0.
  const launcher = [
    "setpriv",
    "--bounding-set=-dac_override,-dac_read_search",
    "sh",
    "-c",
    launchScript,
    `${root}/keys`,
  ];
  writeFileSync(`${root}/keys`, "RESTIC_PASSWORD=a $(false) `b` \\c");
  const env = { PATH: process.env["PATH"], TZ: "UTC", RESTIC_REPOSITORY: `${root}/repository` };
  const spawn = (args: readonly string[]) =>
    Bun.spawn([...launcher, "--no-cache", ...args], { env, stdio: ["pipe", "pipe", "pipe"] });
  const restic: Restic = async (args, idleMs) => {
    const child = spawn(args);
    const [exitCode, stdout, stderr] = await Promise.all([
      child.exited,
      new Response(child.stdout).text(),
      new Response(child.stderr).text(),
    ]);
    return { exitCode, stdout, stderr, idleMs };
  };
  const repository = new Repository(restic, `${root}/data`, { signal: new AbortController().signal });
  const backUp = async ({
    name = "backup",
    lineage = "first",
    node = "n1",
    isAccepted = false,
    data = db,
    atMs = Date.now(),
    keep = 1,
  } = {}) => {
    const snapshots: OwnSnapshots = {
      take: async (of) => ({
        id: "",
        of,
        name: "",
        atMs,
        volumes: ["files"],
        identities: { files: Bun.hash(of.name ?? "").toString(16) },
        bytes: 1,
        node,
        nodeName: node,
      }),
      list: async () => [],
      remove: async () => {},
    };
    const destination = repositoryDestination(
      {
        self: { namespace: "shop", name },
        lineage,
        snapshots,
        abandonments: async () => [],
        isDownloading: async () => false,
        withRepository: (_options, work) => work(repository),
      },
      { keep },
    );
    await destination.open({ mayCreate: true });
    const saved = await destination.save(data, await destination.take(data, { isAlone: true }), isAccepted);
    await destination.expire([{ ...saved, ...data }], { isInUse: () => true, forks: [] });
    return saved.id;
  };
  const listed = async () =>
    (await repository.list("shop")).map(({ id, isComplete }) => (isComplete ? id.slice(0, 8) : "partial"));
  return { root, spawn, restic, repository, backUp, listed };
}

describe.skipIf(!canRun("the backup repository", ["restic", "setpriv", "unshare", "hostname"]))(
  "a restic repository",
  () => {
    test("a reader creates no repository, and an unreadable repository is not created again", async () => {
      const { root, repository } = setUp();
      expect(await repository.open({ mayCreate: false }).catch(String)).toContain("does not exist");
      expect(await repository.open({ mayCreate: true })).toBe(true);
      writeFileSync(`${root}/keys`, "RESTIC_PASSWORD=wrong");
      expect(await repository.open({ mayCreate: true }).catch(String)).toContain(
        "the password does not open",
      );
    });

    test("retention of an empty volume spares other data, other add-ons and a user's snapshots", async () => {
      const { root, restic, backUp, listed } = setUp();
      await backUp();
      const others = [
        await backUp({ name: "weekly" }),
        await backUp({ data: { ...db, of: { ...db.of, name: "db2" } } }),
      ];
      await restic(["backup", "--host=shop/db", `${root}/data/files`], 0);
      const latest = await backUp();
      expect(await listed()).toEqual([latest, ...others.toReversed()]);
      expect(readdirSync(`${root}/repository/snapshots`)).toHaveLength(4);
    });

    test("a partial backup stays incomplete, and the next success removes it despite a stale lock", async () => {
      const { root, spawn, backUp, listed } = setUp();
      const good = await backUp();
      writeFileSync(`${root}/data/files/table`, "rows", { mode: 0 });
      expect(await backUp().catch(String)).toContain("could not read every file");
      expect(await listed()).toEqual(["partial", good]);
      chmodSync(`${root}/data/files/table`, 0o600);
      const killed = spawn(["backup", "--stdin"]);
      await waitFor("the lock", () =>
        readdirSync(`${root}/repository/locks`).some((name) => name.length === 64),
      );
      killed.kill("SIGKILL");
      await killed.exited;
      expect([await backUp()]).toEqual(await listed());
    });

    test("an upload of live files is marked, and is complete only if its node confirms it", async () => {
      const { repository, save } = await temporaryRepository();
      const live = { ...(await save()), isLive: true };
      const interrupted = repository.save({ ...live, atMs: 1_000 }, () => Promise.reject(new Error("moved")));
      await expect(interrupted).rejects.toThrow("moved");
      expect((await repository.list("shop")).filter(({ isComplete }) => isComplete)).toHaveLength(1);
      expect(await repository.save({ ...live, atMs: 2_000 }, async () => {})).toMatchObject({ isLive: true });
    });

    test("the lock of a lost run is removed only after its lease, and no lock of another host", async () => {
      const { root, command, save, objects } = await temporaryRepository();
      const backup = await save();
      let nowMs = 0;
      const runs = new OwnRuns({ namespace: "shop", name: "backup" }, "first", () => nowMs);
      const on = (host: string) => [
        "unshare",
        "--uts",
        "sh",
        "-c",
        'hostname "$0" && exec "$@"',
        host,
        ...command,
      ];
      const lock = async (host: string) => {
        const count = objects("locks").length;
        const killed = Bun.spawn([...on(host), "backup", "--stdin"], { stdin: "pipe", stdout: "ignore" });
        await waitFor(
          "the lock",
          () => objects("locks").filter((path) => /\w{64}$/.test(path)).length > count,
        );
        killed.kill("SIGKILL");
        await killed.exited;
      };
      await lock("laptop");
      const foreign = objects("locks");
      await lock(runs.hostname);
      const waits: (string | undefined)[] = [];
      const onWait = async (reason?: string) => {
        waits.push(reason);
        if (reason === undefined) return;
        expect(objects("locks")).toHaveLength(1);
        nowMs += endedAfterMs;
      };
      const options = { signal: new AbortController().signal, runs, onWait };
      const repository = new Repository(
        (args) => run([...on(runs.hostname), ...args]),
        `${root}/data`,
        options,
      );
      runs.begin();
      nowMs += endedAfterMs;
      await repository.unlock();
      expect(objects("locks")).toEqual(foreign);
      foreign.forEach((path) => rmSync(path));
      await lock(runs.hostname);
      runs.begin();
      runs.end({ isLost: true });
      await repository.remove([backup]);
      expect(waits).toEqual([expect.stringContaining("an interrupted backup"), undefined]);
    });

    test("backups dated a year ahead or in 1970 are listed and removed in the order of their creation", async () => {
      const { backUp, listed } = setUp();
      const ids: string[] = [];
      for (const atMs of [Date.now() + 365 * 86_400_000, 60_000, Date.now()]) {
        ids.unshift(await backUp({ atMs, keep: 2 }));
        expect(await listed()).toEqual(ids.slice(0, 2));
      }
    });

    test("a new fleet saves only accepted data, and removes no backup of the old fleet", async () => {
      const { backUp, listed } = setUp();
      const first = await backUp();
      const reinstalled = await backUp({ lineage: "second" });
      const newFleet = { lineage: "third", node: "n9" };
      expect(await backUp(newFleet).catch(String)).toContain("from another installation");
      expect(await listed()).toEqual([reinstalled, first]);
      await backUp({ ...newFleet, isAccepted: true });
      expect([await backUp({ ...newFleet, node: "n8" }), reinstalled, first]).toEqual(await listed());
    });
  },
);
