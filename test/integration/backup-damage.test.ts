/** Tests of damaged backups with the restic on PATH. */
import { describe, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { linkSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { canRun } from "./machine-needs.ts";
import { corrupt, temporaryRepositories } from "./restic-repository.ts";

const setUp = temporaryRepositories();

describe.skipIf(!canRun("damaged backups", ["restic"]))("a damaged repository", () => {
  test("a restore names the damaged files, and with consent restores all others", async () => {
    const { files, repository, save, objects } = await setUp();
    const odd = "ph*to: [1]\n\\é";
    writeFileSync(`${files}/${odd}`, randomBytes(3_000_000));
    linkSync(`${files}/${odd}`, `${files}/z-link`);
    mkdirSync(`${files}/a*`);
    mkdirSync(`${files}/ab`);
    writeFileSync(`${files}/a*/table`, "rows");
    const backup = await save();
    corrupt(objects("data")[0]);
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

  test("a restore continues without the files that the index has lost", async () => {
    const { files, restic, repository, save, objects } = await setUp();
    writeFileSync(`${files}/photo`, randomBytes(100_000));
    await save();
    const [pack = ""] = objects("data");
    writeFileSync(`${files}/table`, "rows");
    const backup = await save();
    rmSync(pack);
    await restic(["rebuild-index"], 0);
    rmSync(files, { recursive: true });
    expect(await repository.restore(backup, { skipDamaged: true })).toEqual(["files/photo"]);
    expect(readdirSync(files)).toEqual(["table"]);
  });
});
