/**
 * Tests whether a container of crun can open a socket. If crun has an AppArmor profile, as on Ubuntu 24.04, crun
 * 1.14 and later stack that profile on the profile of a container with no_new_privs, and sockets may be denied.
 */
import { mkdtemp, rmdir } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runProgram } from "../../../../linux/run-program.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import type { CrunProbe } from "../../../../model/runtimes/requirement.ts";
import { readCgroupTree } from "../../monitored/cgroups/cgroups.ts";
import { runtimeProgram } from "../runtime-program.ts";
import { withTemporaryProfile } from "./apparmor.ts";

const timeoutMs = 20_000;
const deniedMark = "socket: ";
/** All files and mounts exist only in the script's mount namespace. */
const script = `mount -t tmpfs none "$0" && cd "$0" && cat >config.json && mkdir root && mount --rbind / root && exec "$@" </dev/null`;

/** Returns undefined if crun is not installed. Needs root. `selfCommand` starts this program. */
export async function probeCrun(selfCommand: readonly string[]): Promise<CrunProbe | undefined> {
  let directory: string | undefined;
  try {
    const crun = runtimeProgram("crun", readCgroupTree(), Bun.which);
    if (crun === undefined) return undefined;
    directory = await mkdtemp(join(tmpdir(), "muster-doctor-"));
    const command = [
      ...[
        "unshare",
        "--mount",
        "--net",
        "--propagation",
        "private",
        "sh",
        "-c",
        script,
        directory,
        ...crun.command,
      ],
      ...["--root", `${directory}/state`, "--cgroup-manager=disabled", "run", "--no-new-keyring", "probe"],
    ];
    const { exitCode, stdout, stderr } = await withTemporaryProfile((profile) =>
      runProgram(command, { input: JSON.stringify(configOf(selfCommand, profile)), timeoutMs }),
    );
    if (exitCode === 0) return { result: "opened" };
    if (stdout.startsWith(deniedMark))
      return { result: "denied", cause: stdout.slice(deniedMark.length).trim() };
    return { result: "untested", cause: stderr.trim().split("\n").at(-1) || `exit code ${exitCode}` };
  } catch (error) {
    return { result: "untested", cause: errorMessage(error) };
  } finally {
    if (directory !== undefined) await rmdir(directory);
  }
}

function configOf(selfCommand: readonly string[], apparmorProfile: string | undefined): object {
  return {
    ociVersion: "1.0.2",
    root: { path: "root", readonly: true },
    process: {
      user: { uid: 0, gid: 0 },
      args: [...selfCommand, "internal-socket"],
      env: ["HOME=/"],
      cwd: "/",
      // The program may be in a user's home directory.
      capabilities: Object.fromEntries(
        ["bounding", "effective", "permitted"].map((set) => [set, ["CAP_DAC_OVERRIDE"]]),
      ),
      noNewPrivileges: true,
      apparmorProfile,
    },
    mounts: [
      { destination: "/proc", type: "proc", source: "proc" },
      { destination: "/dev", type: "tmpfs", source: "tmpfs" },
    ],
    // As for a replica, the network namespace already exists.
    linux: { namespaces: ["mount", "pid"].map((type) => ({ type })) },
  };
}

/** The probe's process. */
export async function socketMain(): Promise<number> {
  try {
    Bun.listen({ hostname: "0.0.0.0", port: 0, socket: { data: () => {} } }).stop();
    return 0;
  } catch (error) {
    const cause = error instanceof Error && "code" in error ? String(error.code) : errorMessage(error);
    await Bun.write(Bun.stdout, `${deniedMark}${cause}\n`);
    return 1;
  }
}
