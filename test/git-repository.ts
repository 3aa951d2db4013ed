/** A repository on this machine, for tests that serve it. */
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";

export class GitRepository {
  readonly folder: string;

  constructor(folder: string, ...initFlags: readonly string[]) {
    this.folder = folder;
    mkdirSync(folder, { recursive: true });
    this.git("init", "--quiet", "--initial-branch=main", ...initFlags);
  }

  /** Commits these files and returns the commit ID. A file whose content is undefined is deleted. */
  async commit(
    files: Readonly<Record<string, string | undefined>>,
    ...flags: readonly string[]
  ): Promise<string> {
    for (const [name, text] of Object.entries(files))
      if (text === undefined) rmSync(join(this.folder, name));
      else await Bun.write(join(this.folder, name), text);
    this.git("add", "--all");
    this.git(
      "commit",
      "--quiet",
      "--allow-empty",
      `--message=change ${Object.keys(files).join(", ")}`,
      ...flags,
    );
    return this.git("rev-parse", "HEAD");
  }

  git(...words: readonly string[]): string {
    const who = ["-c", "user.name=test", "-c", "user.email=test@example.org"];
    const env = { PATH: process.env["PATH"], GIT_CONFIG_NOSYSTEM: "1" };
    const { success, stdout, stderr } = Bun.spawnSync(["git", ...who, ...words], { cwd: this.folder, env });
    if (!success) throw new Error(stderr.toString());
    return stdout.toString().trim();
  }
}
