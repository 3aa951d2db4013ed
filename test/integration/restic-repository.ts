/** A repository in a temporary directory, for tests with the restic on PATH. */
import { afterAll } from "bun:test";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Restic, ResticResult } from "../../src/addons/backup/restic/process.ts";
import { Repository } from "../../src/addons/backup/restic/repository.ts";

export async function run(args: readonly string[], cwd = tmpdir()): Promise<ResticResult> {
  const child = Bun.spawn([...args], { cwd, env: { PATH: process.env["PATH"], TZ: "UTC" }, stderr: "pipe" });
  const [exitCode, stdout, stderr] = await Promise.all([
    child.exited,
    new Response(child.stdout).text(),
    new Response(child.stderr).text(),
  ]);
  return { exitCode, stdout, stderr, idleMs: 0 };
}

/** Call this at the top of a test file. The result creates a repository with the volume `files`. */
export function temporaryRepositories() {
  const directories: string[] = [];
  afterAll(() => directories.forEach((one) => rmSync(one, { recursive: true })));
  return async () => {
    const root = mkdtempSync(join(tmpdir(), "muster-restic-"));
    directories.push(root);
    const files = `${root}/data/files`;
    mkdirSync(files, { recursive: true });
    writeFileSync(`${root}/password`, "a");
    const command = ["restic", "--no-cache", `--repo=${root}/repository`, `--password-file=${root}/password`];
    const restic: Restic = (args) => run([...command, ...args], root);
    const repository = new Repository(restic, `${root}/data`, { signal: new AbortController().signal }, run);
    await restic(["init"], 0);
    let order = 0;
    const save = () =>
      repository.save({
        of: { namespace: "shop", name: "db", replica: 0 },
        atMs: Date.now(),
        order: ++order,
        abandonments: [],
        bytes: 1,
        volumes: ["files"],
        sharedVolumes: [],
        addOn: "backup",
        lineage: "first",
        node: "n1",
      });
    /** Returns the paths of the repository's files of one kind, largest first. */
    const objects = (kind: string) =>
      readdirSync(`${root}/repository/${kind}`, { recursive: true, withFileTypes: true })
        .flatMap((entry) => (entry.isFile() ? join(entry.parentPath, entry.name) : []))
        .toSorted((a, b) => statSync(b).size - statSync(a).size);
    return { root, files, command, restic, repository, save, objects };
  };
}

/** Overwrites 16 bytes in the middle of a file. */
export function corrupt(path = ""): void {
  const content = readFileSync(path);
  randomBytes(16).copy(content, content.length >> 1);
  rmSync(path);
  writeFileSync(path, content);
}
