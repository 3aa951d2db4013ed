/** Tests of damaged backups with the restic on PATH. */
import { describe, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { linkSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { Checks } from "../../src/addons/backup/checks.ts";
import type { Restic } from "../../src/addons/backup/restic/process.ts";
import { Repository } from "../../src/addons/backup/restic/repository.ts";
import type { BackupStatus } from "../../src/client/queries/backup-status.ts";
import { isLong } from "../rounds.ts";
import { canRun } from "./machine-needs.ts";
import { corrupt, temporaryRepositories } from "./restic-repository.ts";

const setUp = temporaryRepositories();

function checked(repository: Repository, spentBytes = 0) {
  const checks = new Checks({
    self: { namespace: "shop", name: "backup" },
    signal: new AbortController().signal,
    dailyBytes: 2 ** 30,
    mayRepair: true,
    now: Date.now,
    log: () => {},
    describe: String,
    withRepository: (work) => work(repository),
  });
  const reading = { turn: 0, sinceMs: Date.now(), bytes: spentBytes };
  let status: BackupStatus = { hasRepository: true, data: [], reading };
  const check = async () => {
    status = { ...status, ...(await checks.run(status)) };
    expect(status.checkFailure).toBeUndefined();
    return status.check;
  };
  return { checks, check };
}

describe.skipIf(!canRun("damaged backups", ["restic"]))("a damaged repository", () => {
  test("an unreadable snapshot file hides no other backup, and no other damage", async () => {
    const { root, files, restic, save, objects } = await setUp();
    // restic 0.20 stops at a snapshot file that earlier versions skip with a warning.
    const strict: Restic = async (args, idleMs) => {
      const result = await restic(args, idleMs);
      const [, error] = /^Ignoring "\w+": (.*)/m.exec(result.stderr) ?? [];
      return error === undefined ? result : { ...result, exitCode: 1, stdout: "", stderr: error };
    };
    const repository = new Repository(strict, `${root}/data`, { signal: new AbortController().signal });
    writeFileSync(`${files}/table`, randomBytes(1_000_000));
    const [lost, kept] = [await save(), await save()];
    await restic(["backup", files], 0);
    corrupt(`${root}/repository/snapshots/${lost.id}`);
    expect(await repository.list("shop")).toEqual([kept]);
    const findings = await repository.check();
    expect(findings.snapshots).toEqual([lost.id.slice(0, 10)]);
    const pack = basename(objects("data")[0] ?? "");
    expect(await repository.damagedAmong([kept], findings, [pack])).toEqual([kept]);
  });

  test("a restore names the damaged files, and with consent restores all others", async () => {
    const { files, repository, save, objects } = await setUp();
    const odd = "ph*to: [1]\n\\é";
    writeFileSync(`${files}/${odd}`, randomBytes(3_000_000));
    linkSync(`${files}/${odd}`, `${files}/z-link`);
    mkdirSync(`${files}/a*`);
    mkdirSync(`${files}/ab`);
    writeFileSync(`${files}/a*/table`, "rows");
    const backup = await save();
    await repository.readAll(backup);
    corrupt(objects("data")[0]);
    await expect(repository.readAll(backup)).rejects.toThrow();
    const restore = (options: object) => {
      rmSync(files, { recursive: true, force: true });
      return repository.restore(backup, options).catch((error: unknown) => error);
    };
    expect(await restore({})).toMatchObject({ files: [`files/${odd}`], canSkip: true });
    expect(await restore({ skipDamaged: true })).toEqual([`files/${odd}`, "files/z-link"]);
    expect(readdirSync(files, { recursive: true }).toSorted()).toEqual(["a*", "a*/table", "ab"]);
    expect(await restore({ path: "files/a*" })).toEqual([]);
    expect(readdirSync(files, { recursive: true }).toSorted()).toEqual(["a*", "a*/table"]);
  });

  test("a check finds a missing pack, and only the backups that need it stay damaged", async () => {
    const { files, repository, save, objects } = await setUp();
    writeFileSync(`${files}/photo`, randomBytes(100_000));
    await save();
    const [pack = ""] = objects("data");
    writeFileSync(`${files}/table`, "rows");
    const backup = await save();
    rmSync(pack);
    // The structure alone shows the loss.
    const { checks, check } = checked(repository, 2 ** 30);
    expect(await check()).toMatchObject({ damagedBackups: [backup.id.slice(0, 8)], isRepaired: true });
    rmSync(files, { recursive: true });
    expect(await repository.restore(backup, { skipDamaged: true })).toEqual(["files/photo"]);
    expect(readdirSync(files)).toEqual(["table"]);
    await save();
    expect(await check()).not.toHaveProperty("damage");
    expect(checks.damagedIds().size).toBe(2);
    expect(await repository.remove([backup]).catch(String)).toContain("frees no space");
    await repository.remove((await repository.list("shop")).slice(1));
  });

  test("after a check, the next backup stores a corrupt file again, or the check names the restic that would", async () => {
    const { files, restic, repository, save, objects } = await setUp();
    writeFileSync(`${files}/photo`, randomBytes(100_000));
    const first = await save();
    corrupt(objects("data")[0]);
    const { check } = checked(repository);
    expect((await check())?.damage).toContain("the newest backup of shop/db");
    await save();
    const isOld = /^restic 0\.1[456]\./.test((await restic(["version"], 0)).stdout);
    const restored = await repository.restore(first).then(() => "whole", String);
    expect([(await check())?.damage, restored]).toEqual(
      isOld
        ? [expect.stringContaining("before 0.17"), expect.stringContaining("files/photo")]
        : [undefined, "whole"],
    );
  });

  test.if(isLong)("a check rebuilds a damaged index, which has stopped all backups", async () => {
    const { repository, save, objects } = await setUp();
    await save();
    corrupt(objects("index")[0]);
    expect((await checked(repository).check())?.damage).toContain("the newest backups are intact");
    expect(await save()).toMatchObject({ isComplete: true });
  });
});
