/**
 * Identifies OCI runtime binaries and handles their quirks. A binary is identified by its `--version`,
 * because `runc` is sometimes a symlink to crun.
 *
 * - runc runs with GOMAXPROCS=1. Idle Go threads would otherwise take a sixteenth of its run of about 50 ms.
 * - crun 1.8 fails on hybrid cgroups, so on such hosts crun runs in a mount namespace without the v2 mount.
 * - crun chowns the container's standard streams to the container's user. conmon's stdin is the host's
 *   /dev/null, which must not be chowned, so an empty pipe is passed instead.
 * - runsc (gVisor) runs with `--network=host`, because its own network stack would take over the namespace's
 *   interfaces and does not start on all kernels. Signals go through `runsc kill`, since the host sees only
 *   the gVisor process. Each container has its own kernel, so the containers of one replica do not share
 *   System V IPC, and the pids limit counts gVisor's threads.
 */
import { basename, isAbsolute } from "node:path";
import type { CgroupTree } from "../monitored/cgroups/cgroups.ts";

export interface RuntimeProgram {
  /** The name or absolute path that was requested. */
  readonly name: string;
  /** The name that the runtime reports, such as `crun`. */
  readonly family: string;
  /** The command line up to the runtime's subcommand. */
  readonly command: readonly [string, ...string[]];
  /** Environment variables for `create`. */
  readonly environment: Readonly<Record<string, string>>;
  /** Whether the container's process is a host process that can be signalled directly. */
  readonly hasVisibleProcess: boolean;
  /** Whether created containers wait on `exec.fifo` in the runtime's state directory (see start-gate.ts). */
  readonly hasStartGate: boolean;
  /** Whether the runtime supports recursive read-only bind mounts (`rro`). */
  readonly knowsRecursiveReadOnly: boolean;
  /** Whether mounts can propagate from a container to the host. */
  readonly canShareMounts: boolean;
  /** Capabilities, without `CAP_`, that the runtime rejects as unknown. */
  readonly unknownCapabilities: readonly string[];
  /** Whether containers run on the host kernel, so that user namespaces and seccomp apply. */
  readonly sharesKernel: boolean;
}

const ownInput = 'if [ /proc/self/fd/0 -ef /dev/null ]; then : | "$@"; else exec "$@"; fi';
const withoutUnified = `umount "$0" && ${ownInput}`;

export const runcEnvironment = { GOMAXPROCS: "1" } as const;

const versionTimeoutMs = 10_000;

/** Finds a program on the search path. */
type Locate = (program: string) => string | null;

/**
 * Returns the paths of the runtime and of `unshare`, which may be needed to launch it. Returns undefined if
 * either is missing.
 */
export function locateRuntime(
  name: string,
  locate: Locate,
): { readonly path: string; readonly unshare: string } | undefined {
  if (name.includes("/") && !isAbsolute(name)) return undefined;
  const path = locate(name);
  const unshare = locate("unshare");
  return path === null || unshare === null ? undefined : { path, unshare };
}

/** Describes the named runtime, or returns undefined if it is not installed. */
export function runtimeProgram(name: string, tree: CgroupTree, locate: Locate): RuntimeProgram | undefined {
  const found = locateRuntime(name, locate);
  if (found === undefined) return undefined;
  const { path, unshare } = found;
  const family = familyOf(path);
  const isSandbox = family === "runsc";
  return {
    name,
    family,
    command: commandOf(family, path, { tree, unshare }),
    // GOMAXPROCS is set only for runc. The runsc binary also runs gVisor's kernel, which would be limited to
    // one CPU.
    environment: family === "runc" ? runcEnvironment : {},
    hasVisibleProcess: !isSandbox,
    hasStartGate: family === "runc",
    knowsRecursiveReadOnly: family === "runc" || family === "crun",
    canShareMounts: !isSandbox && !(family === "crun" && isHybridCgroups(tree)),
    unknownCapabilities: isSandbox ? ["PERFMON", "BPF", "CHECKPOINT_RESTORE"] : [],
    sharesKernel: !isSandbox,
  };
}

/** Returns the name in `--version` output such as "crun version 1.8.1", falling back to the file name. */
function familyOf(path: string): string {
  const { stdout } = Bun.spawnSync([path, "--version"], {
    stdio: ["ignore", "pipe", "ignore"],
    env: { GOMAXPROCS: "1" },
    timeout: versionTimeoutMs,
  });
  const reported = /^(\S+) version /.exec(stdout.toString())?.[1];
  return reported ?? basename(path).split(/[-.]/, 1)[0] ?? "";
}

/** Returns whether cgroup v1 and v2 are both mounted (hybrid mode). */
function isHybridCgroups(tree: CgroupTree): tree is CgroupTree & { readonly unified: string } {
  return !tree.isV2 && tree.unified !== undefined;
}

function commandOf(
  family: string,
  path: string,
  { tree, unshare }: { readonly tree: CgroupTree; readonly unshare: string },
): RuntimeProgram["command"] {
  if (family === "runsc") return [path, "--network=host"];
  if (family !== "crun") return [path];
  if (!isHybridCgroups(tree)) return ["/bin/sh", "-c", ownInput, "sh", path];
  return [unshare, "--mount", "--propagation", "slave", "/bin/sh", "-c", withoutUnified, tree.unified, path];
}
