/** Reads the commit of a Git working tree. */
import { existsSync, lstatSync } from "node:fs";
import { userInfo } from "node:os";
import { dirname, join } from "node:path";
import type { GitCommit } from "../../model/deployment/release.ts";

const noGroup = 65_534;
const subjectLengthMax = 72;
const limits = { timeout: 3_000, killSignal: "SIGKILL", maxBuffer: 64 * 1024 } as const;

/**
 * Returns undefined outside a repository, without `git`, and if `git` fails. A repository's configuration can run
 * commands, so root runs `git` as the repository's owner, without root's environment and terminal.
 */
export function gitCommitOf(path: string): GitCommit | undefined {
  if (!existsSync(join(path, ".git"))) return dirname(path) === path ? undefined : gitCommitOf(dirname(path));
  try {
    const { uid } = lstatSync(join(path, ".git"));
    const owner = userInfo().uid === 0 && uid !== 0 ? { uid, gid: noGroup } : {};
    const command = [Bun.which("git") ?? "git", "-c", "core.fsmonitor=", "-c", "log.showSignature=false"];
    const env = { GIT_OPTIONAL_LOCKS: "0", GIT_CONFIG_NOSYSTEM: "1" };
    const git = (...words: string[]) =>
      Bun.spawnSync([...command, ...words], {
        ...owner,
        ...limits,
        cwd: path,
        env,
        detached: true,
        stderr: "ignore",
      });
    const [, id, subject] =
      /^([\da-f]{40,64}) (.*)/.exec(git("-c", "format.pretty=%H %s", "log", "-1").stdout.toString()) ?? [];
    if (id === undefined) return undefined;
    const { stdout, success } = git("status", "-z", "-uno");
    return {
      id,
      subject: subject?.slice(0, subjectLengthMax),
      isDirty: stdout.length > 0 || (success ? false : undefined),
    };
  } catch {
    return undefined;
  }
}
