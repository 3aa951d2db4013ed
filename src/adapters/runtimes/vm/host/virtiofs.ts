/**
 * The export of volumes and bind mounts to a guest. virtiofsd confines itself to a read-only directory that
 * holds nothing but these mounts. The host enforces `readOnly`, and the guest cannot create device nodes.
 */
import { chmodSync, closeSync, existsSync, mkdirSync, openSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { causeText } from "../../../../model/causes/cause.ts";
import { openLibc, SystemCallError } from "../../../../linux/libc.ts";
import type { CgroupTree } from "../../monitored/cgroups/cgroups.ts";
import type { MonitoredContainer } from "../../monitored/container-kind.ts";
import { badSpec, unavailable } from "../../monitored/runtime-failure.ts";
import type { KernelMounts } from "../../oci/mounts/kernel-mounts.ts";
import { makeStaging, stagingDirectory } from "../../oci/mounts/staging.ts";
import { vmPaths } from "./vm-paths.ts";

export interface Share {
  readonly source: string;
  readonly isReadOnly: boolean;
}

export const virtiofsSocket = "virtiofs";
/** The separate package of Debian 13, and the program that QEMU included until version 8. */
const programs = { standalone: "/usr/libexec/virtiofsd", bundled: "/usr/lib/qemu/virtiofsd" };

/**
 * Joins the cgroups before `--`, drops the agent's protection from the OOM killer, and runs the rest. A guest
 * would wait forever for a dead virtiofsd, so the script then kills the sandbox, unless the program has exited
 * or QEMU was already exiting.
 */
const superviseScript = `while [ "$1" != -- ]; do echo $$ >"$1" || exit; members=$1; shift; done; shift
echo 0 >/proc/self/oom_score_adj; ulimit -n "$(ulimit -Hn)"
"$@"; status=$?
for pause in 0 0.1 1 1 1 1 1; do
  sleep $pause
  [ ! -s "$CODE_FILE" ] && grep -qx "$SANDBOX_PID" "$members" || exit
done
printf %s "${causeText("virtiofsd-exited", { code: "$status" })}" >"$REASON_FILE"
kill -9 "$SANDBOX_PID"`;

/** Mounts each share under its index in a new directory, and returns the directory. */
export function stageShares(
  { id, paths }: MonitoredContainer,
  shares: readonly Share[],
  mounts: KernelMounts,
): string {
  const staging = stagingDirectory(paths.directory);
  const root = join(staging, "root");
  makeStaging(staging);
  mkdirSync(root);
  mounts.tmpfs(root, "mode=0755");
  mounts.isolatePropagation(root);
  for (const [index, { source, isReadOnly }] of shares.entries()) {
    const target = join(root, String(index));
    const stat = statSync(source);
    if (stat.isDirectory()) mkdirSync(target);
    else if (stat.isFile()) writeFileSync(target, "");
    else
      throw badSpec(id, `${source} is a socket, FIFO or device; a VM can mount only files and directories`);
    mounts.bindTree(source, target);
    mounts.isolatePropagation(target);
    if (isReadOnly) mounts.makeReadOnly(target);
  }
  mounts.sealFile(root, true);
  return root;
}

/** Starts virtiofsd in the container's cgroup. virtiofsd outlives the agent, and ends together with QEMU. */
export function startVirtiofsd(
  { paths, cgroup }: MonitoredContainer,
  directory: string,
  tree: CgroupTree,
  sandboxPid: number,
): void {
  const command = virtiofsdCommand(directory);
  const groups = tree.mounts
    .map((mount) => `${mount}${cgroup}/cgroup.procs`)
    .filter((path) => existsSync(path));
  const socket = listen(vmPaths(paths).run);
  try {
    Bun.spawn(["/bin/sh", "-c", superviseScript, paths.directory, ...groups, "--", ...command], {
      stdio: ["ignore", "ignore", "ignore", socket],
      env: { SANDBOX_PID: String(sandboxPid), CODE_FILE: vmPaths(paths).code, REASON_FILE: paths.ended },
      cwd: "/",
      detached: true,
    }).unref();
  } finally {
    closeSync(socket);
  }
}

function virtiofsdCommand(directory: string): readonly string[] {
  const common = ["--fd=3", "--rlimit-nofile=0"];
  if (existsSync(programs.standalone)) {
    const options = ["--cache=auto", "--xattr", "--announce-submounts", "--modcaps=-mknod"];
    return [programs.standalone, ...common, `--shared-dir=${directory}`, ...options];
  }
  if (!existsSync(programs.bundled))
    throw unavailable("virtiofsd", "a VM with mounts needs it; install the package virtiofsd");
  return [
    programs.bundled,
    ...common,
    "-o",
    `source=${directory},cache=auto,xattr,announce_submounts,modcaps=-mknod`,
  ];
}

/** Returns a blocking, listening socket, so that QEMU can connect before virtiofsd has started. */
function listen(directory: string): number {
  const [unixFamily, streamCloseOnExec] = [1, 0o2000001];
  const libc = openLibc({
    socket: { args: ["i32", "i32", "i32"], returns: "i32" },
    bind: { args: ["i32", "ptr", "u32"], returns: "i32" },
    listen: { args: ["i32", "i32"], returns: "i32" },
  });
  // The full path may be too long for a socket address.
  const directoryFd = openSync(directory, "r");
  const address = Buffer.from(`\0\0/proc/self/fd/${directoryFd}/${virtiofsSocket}\0`);
  address.writeUInt16LE(unixFamily);
  const fd = libc.symbols.socket(unixFamily, streamCloseOnExec, 0);
  try {
    if (fd === -1 || libc.symbols.bind(fd, address, address.length) !== 0 || libc.symbols.listen(fd, 1) !== 0)
      throw new SystemCallError("cannot create the socket of virtiofsd", libc.errno());
    chmodSync(join(directory, virtiofsSocket), 0o666);
    return fd;
  } catch (error) {
    if (fd !== -1) closeSync(fd);
    throw error;
  } finally {
    closeSync(directoryFd);
    libc.close();
  }
}
