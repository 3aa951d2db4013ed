/**
 * The OCI configuration of the container in which QEMU runs. QEMU has its own user, no capabilities and a
 * seccomp filter, and sees only the host's programs and libraries and the files of its guest.
 */
import { existsSync } from "node:fs";
import { omitUndefined } from "../../../../model/omit-undefined.ts";
import type { ContainerMount } from "../../../../ports/container-runtime.ts";
import type { BundlePaths } from "../../monitored/bundle/layout.ts";
import type { NewContainer } from "../../monitored/container-kind.ts";
import type { OciDevice } from "../../oci/config/devices.ts";
import { ociConfig } from "../../oci/config/oci-config.ts";
import type { Machine } from "../../oci/machine.ts";
import { machineArguments, qemuProgram, type QemuMachine } from "./qemu-command.ts";
import { vmPaths } from "./vm-paths.ts";

export interface QemuLaunch {
  readonly machine: QemuMachine;
  /** The arguments after `machineArguments`. Relative paths are in `VmPaths.run`. */
  readonly args: readonly string[];
  /** Host files by name, which QEMU sees at `sandboxFile(name)`. Their modes must admit `qemuUid`. */
  readonly files: Readonly<Record<string, { readonly source: string; readonly isWritable?: boolean }>>;
  /** An addition to the sandbox's memory limit. */
  readonly extraMebibytes?: number;
  /** The initial CPU limit. 0 means unlimited. */
  readonly cpuMillis: number;
}

/** The exit code of a Linux guest that stopped without reporting one. */
export const crashExitCode = 255;

/**
 * Runs QEMU, and exits with its status. If the file `code` exists, a successful QEMU's guest reports the
 * status there. With a terminal, the guest does the line editing. A clone reads its state from a pipe on
 * descriptor 5, because QEMU 10 prints a deprecation warning for a regular file.
 */
export const launchScript: string = `[ ! -t 0 ] || stty raw -echo -onlcr
state=${sandboxFile("state")}
if [ -e $state ]; then { cat $state | "$@" 5<&0 <&6 6<&-; } 6<&0; else "$@"; fi 4>&1 >/dev/null || exit
[ -e code ] || exit 0
read -r code _ <code
case $code in [0-9] | [1-9][0-9] | 1[0-9][0-9] | 2[0-4][0-9] | 25[0-5]) exit "$code" ;; esac
exit ${crashExitCode}`;

const systemPaths = ["/usr", "/bin", "/lib", "/lib64", "/etc/ld.so.cache"];
/** The memory that QEMU and virtiofsd may use beside the guest's, apart from page tables. */
const overheadMebibytes = 192;
const threadsMax = 1_024;
/** A range of host IDs just below those of user namespaces. */
const uids = { first: 0x3000_0000, count: 0x1000_0000 };

export function sandboxFile(name: string): string {
  return `/files/${name}`;
}

/** Returns QEMU's user and group ID. Namespaces still separate two VMs whose IDs collide. */
export function qemuUid({ directory }: BundlePaths): number {
  return uids.first + Number(BigInt(Bun.hash(directory)) % BigInt(uids.count));
}

export function sandboxConfig(
  { spec, paths, cgroup }: NewContainer,
  launch: QemuLaunch,
  host: Machine,
): object {
  const { machine } = launch;
  const { run, sandboxRoot } = vmPaths(paths);
  const uid = qemuUid(paths);
  return ociConfig({
    spec: {
      id: spec.id,
      labels: {},
      layers: [],
      env: [],
      user: "",
      hostname: "qemu",
      ...omitUndefined({ networkNamespace: spec.networkNamespace, terminal: spec.terminal }),
      args: ["/bin/sh", "-c", launchScript, "sh", qemuProgram, ...machineArguments(machine), ...launch.args],
      workingDirectory: "/run",
      readOnlyRoot: true,
      cpuMillis: launch.cpuMillis,
      reservedCpuMillis: spec.reservedCpuMillis ?? spec.cpuMillis,
      memoryBytes:
        Math.ceil(machine.memoryMebibytes * 1.01 + overheadMebibytes + (launch.extraMebibytes ?? 0)) *
        2 ** 20,
    },
    root: sandboxRoot,
    mounts: [
      ...systemPaths.filter((path) => existsSync(path)).map((path) => bind(path, path)),
      bind(run, "/run", true),
      ...Object.entries(launch.files).map(([name, file]) =>
        bind(file.source, sandboxFile(name), file.isWritable),
      ),
    ],
    devices: [
      miscDevice("/dev/net/tun", 200),
      ...(machine.acceleration === "kvm" ? [miscDevice("/dev/kvm", 232)] : []),
    ],
    user: { uid, gid: uid, additionalGids: [] },
    cgroup,
    // A core dump would write the guest's secrets to disk.
    rlimits: [{ name: "core", number: 4, soft: 0n, hard: 0n }],
    pidsMax: threadsMax,
    filesMax: host.filesMax,
    oomScoreAdj: Math.max(0, host.oomScoreAdj),
    hasSwapLimit: host.hasSwapLimit,
    missingCgroupFeatures: host.missingCgroupFeatures,
    thermalCounters: host.thermalCounters,
    capabilities: [],
    imageVolumes: [],
    files: [],
    canRecurseReadOnly: false,
    sharesKernel: true,
    sandbox: undefined,
    idRange: undefined,
    appArmorProfile: undefined,
  });
}

function bind(source: string, target: string, isWritable = false): ContainerMount {
  return { kind: "bind", source, target, readOnly: !isWritable };
}

function miscDevice(path: string, minor: number): OciDevice {
  return { path, type: "c", major: 10, minor, fileMode: 0o666, uid: 0, gid: 0, access: "rw" };
}
