/** The programs and devices that a machine needs to keep copies. Every agent loads this file. */
import { existsSync } from "node:fs";
import { statfs } from "node:fs/promises";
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

export async function capacityAt(directory: string): ReturnType<CopyFiles["capacity"]> {
  if (process.getuid?.() !== 0) return { missing: "root privileges" };
  const missing = missingForCopies().map(({ what }) => what);
  if (missing.length > 0) return { missing: missing.join(", ") };
  return freeBytesAt(directory).then(
    (freeBytes) => ({ freeBytes }),
    () => ({ missing: `a working disk at ${directory}` }),
  );
}

/** Returns the space that copies may take. The rest is for the agent's database, images and logs. */
export async function freeBytesAt(directory: string): Promise<number> {
  const { bavail, blocks, bsize } = await statfs(directory);
  return Math.max(0, bavail * bsize - Math.min(Math.floor(blocks * headroomShare) * bsize, headroomBytesMax));
}
