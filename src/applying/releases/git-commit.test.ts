import { afterEach, beforeEach, expect, test } from "bun:test";
import { existsSync, mkdtempSync, renameSync, rmSync, symlinkSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { GitRepository } from "../../../test/git-repository.ts";
import { gitCommitOf } from "./git-commit.ts";

let folder: string;
beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), "muster-commit-"))));
afterEach(() => rmSync(folder, { recursive: true }));

const withGit = test.skipIf(Bun.which("git") === null);

withGit("edited and staged files make a commit dirty, and no configured command runs", async () => {
  const repository = new GitRepository(folder);
  const id = await repository.commit({ "app/compose.yaml": "one", "b.txt": "b" });
  const file = join(folder, "app/compose.yaml");
  for (const content of ["one", "two"]) {
    await Bun.write(file, content);
    expect(gitCommitOf(file)).toEqual({ id, isDirty: content === "two" });
  }
  repository.git("add", "--all");
  repository.git("config", "core.fsmonitor", "touch ran");
  expect(gitCommitOf(file)).toEqual({ id, isDirty: true });
  expect(existsSync(join(folder, "ran"))).toBe(false);
});

withGit("packed refs and worktrees are read, but a symlink or a truncated index is not", async () => {
  const repository = new GitRepository(folder);
  expect(gitCommitOf(folder)).toBeUndefined();
  const id = await repository.commit({ a: "a" });
  repository.git("worktree", "add", "linked");
  repository.git("pack-refs", "--all");
  expect(gitCommitOf(join(folder, "linked/a"))).toEqual({ id, isDirty: false });
  truncateSync(join(folder, ".git/index"), 30);
  expect(gitCommitOf(folder)).toEqual({ id });
  renameSync(join(folder, ".git/HEAD"), join(folder, "other"));
  symlinkSync("../other", join(folder, ".git/HEAD"));
  expect(gitCommitOf(folder)).toBeUndefined();
});
