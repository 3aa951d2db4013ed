import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { GitRepository } from "../../../test/git-repository.ts";
import { hasPrograms } from "../../../test/integration/machine-needs.ts";
import { gitCommitOf } from "./git-commit.ts";

let folder: string;
beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), "muster-commit-"))));
afterEach(() => rmSync(folder, { recursive: true }));

const withGit = test.skipIf(!hasPrograms("the commit of a release", ["git"]));

withGit("an edited file makes the commit dirty, and an empty repository has no commit", async () => {
  const repository = new GitRepository(folder);
  const file = join(folder, "app/compose.yaml");
  expect(gitCommitOf(file)).toBeUndefined();
  const id = await repository.commit({ "app/compose.yaml": "one" });
  for (const content of ["one", "two"]) {
    await Bun.write(file, content);
    expect(gitCommitOf(file)).toEqual({ id, subject: "change app/compose.yaml", isDirty: content === "two" });
  }
});

withGit("a filter of the repository runs as the repository's owner", async () => {
  const repository = new GitRepository(folder);
  const id = await repository.commit({ ".gitattributes": "a filter=mark", a: "one" });
  repository.git("config", "filter.mark.clean", ": >ran; /bin/cat");
  await Bun.write(join(folder, "a"), "two");
  const owner = userInfo().uid || 12_345;
  Bun.spawnSync(["chown", "-R", `${owner}`, folder]);
  expect(gitCommitOf(folder)).toMatchObject({ id, isDirty: true });
  expect(statSync(join(folder, "ran")).uid).toBe(owner);
});
