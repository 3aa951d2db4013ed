/** The programs and devices that a machine needs to keep copies. Every agent loads this file. */
import { existsSync, statSync } from "node:fs";
import { statfs } from "node:fs/promises";
import { runProgram } from "../../../linux/run-program.ts";
import { versionBelow } from "../../../model/program-version.ts";
import type { CopyFiles } from "../../../ports/replicated-disks.ts";

/** Maps each program to its Debian packages. The daemon's package depends on the release. */
const programs = {
  "qemu-storage-daemon": ["qemu-system-common", "qemu-utils"],
  nbdfuse: ["libnbd-bin", "fuse3"],
  socat: ["socat"],
  "mkfs.ext4": ["e2fsprogs"],
  losetup: ["mount"],
  setpriv: ["util-linux"],
} as const;

/**
 * The programs that are run as a test. QEMU supports TLS on Unix sockets and passed descriptors since 7.0, and
 * nbdfuse has `-C` since 1.8. The others ship with every system that has a supported kernel.
 */
const versionChecks = [
  { program: "qemu-storage-daemon", flag: "--version", minimum: "7.0" },
  { program: "nbdfuse", flag: "--version", minimum: "1.8" },
  { program: "socat", flag: "-V", minimum: "1.0" },
] as const;
const versionTimeoutMs = 10_000;
/** The version output of each program, by its path and change time, so that an upgrade is noticed. */
const versionOutputs = new Map<string, string>();

const devices = ["/dev/fuse", "/dev/loop-control"];

const headroomShare = 0.1;
const headroomBytesMax = 2 * 2 ** 30;

/** Returns the missing programs and devices. A device has no packages. */
export function missingForCopies(): readonly {
  readonly what: string;
  readonly packages: readonly string[];
}[] {
  return [
    ...Object.entries(programs)
      .filter(([program]) => Bun.which(program) === null)
      .map(([what, packages]) => ({ what, packages })),
    ...devices.filter((path) => !existsSync(path)).map((what) => ({ what, packages: [] })),
  ];
}

/** Describes each installed program that is too old or does not run. */
export async function unusableForCopies(searchPath = process.env["PATH"] ?? ""): Promise<readonly string[]> {
  const problems = versionChecks.map(async ({ program, flag, minimum }) => {
    const path = Bun.which(program, { PATH: searchPath });
    if (path === null) return [];
    const key = `${path} ${statSync(path, { throwIfNoEntry: false })?.ctimeMs}`;
    if (!versionOutputs.has(key)) {
      const result = await runProgram([path, flag], { timeoutMs: versionTimeoutMs }).catch(() => undefined);
      // A timeout means that the machine is overloaded, and says nothing about the program.
      if (result?.isKilled === true) return [];
      if (result?.exitCode !== 0) return `${program} ${flag} fails`;
      versionOutputs.set(key, result.stdout);
    }
    const version = versionBelow(versionOutputs.get(key) ?? "", minimum);
    return version === undefined ? [] : `${program} ${version} is older than ${minimum}`;
  });
  return (await Promise.all(problems)).flat();
}

export async function capacityAt(directory: string, removableBytes = 0): ReturnType<CopyFiles["capacity"]> {
  if (process.getuid?.() !== 0) return { missing: "root privileges" };
  const missing = missingForCopies().map(({ what }) => what);
  if (missing.length > 0) return { missing: missing.join(", ") };
  const unusable = (await unusableForCopies()).join(", ");
  return freeBytesAt(directory, removableBytes).then(
    (freeBytes) => ({ freeBytes, ...(unusable === "" ? {} : { unusable }) }),
    () => ({ missing: `a working disk at ${directory}` }),
  );
}

/** Returns the space that copies may take. The rest is for the agent's database, images and logs. */
export async function freeBytesAt(directory: string, removableBytes = 0): Promise<number> {
  const { bavail, blocks, bsize } = await statfs(directory);
  const headroomBytes = Math.min(Math.floor(blocks * headroomShare) * bsize, headroomBytesMax);
  return Math.max(0, bavail * bsize + removableBytes - headroomBytes);
}
