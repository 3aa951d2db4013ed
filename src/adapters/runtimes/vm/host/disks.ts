/** A Linux guest's disks. The host never mounts either of them. */
import { chmodSync, chownSync, mkdirSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ImageCache } from "../../image-cache.ts";
import type { NewContainer } from "../../monitored/container-kind.ts";
import type { KernelMounts } from "../../oci/mounts/kernel-mounts.ts";
import { mountOverlay } from "../../oci/mounts/overlay.ts";
import { hostTool } from "./host-tool.ts";
import { qemuUid } from "./sandbox-config.ts";
import { vmPaths } from "./vm-paths.ts";

const mebibyte = 2 ** 20;
const defaultDiskMebibytes = 32 * 1024;

/** Returns the path of the image's read-only EROFS disk, which all its VMs share. */
export async function rootDisk(
  { spec, paths, signal }: NewContainer,
  cache: ImageCache,
  mounts: KernelMounts,
): Promise<string> {
  const name = "root.erofs";
  const entry = await cache.ensure(spec.layers, async ({ directory }) => {
    const { image } = vmPaths(paths);
    const overlay = { layers: spec.layers, upper: `${image}.upper`, work: `${image}.work` };
    for (const path of [image, overlay.upper, overlay.work]) mkdirSync(path);
    mountOverlay(mounts, image, overlay);
    await hostTool(["mkfs.erofs", "--quiet", join(directory, name), image], "", signal);
    mounts.unmount(image);
    chmodSync(join(directory, name), 0o444);
  });
  return join(entry.directory, name);
}

/**
 * Creates the sparse disk of the writable layer. The disk is larger than the spec's limit, so that the disk
 * watch stops a program over the limit and gives the reason, as for any container.
 */
export async function createWritableDisk({ spec, paths }: NewContainer): Promise<void> {
  const { disk } = vmPaths(paths);
  const { ephemeralBytes = 0 } = spec;
  const mebibytes =
    ephemeralBytes > 0 ? Math.ceil((1.25 * ephemeralBytes) / mebibyte) + 32 : defaultDiskMebibytes;
  writeFileSync(disk, "", { mode: 0o600 });
  truncateSync(disk, mebibytes * mebibyte);
  await hostTool([
    ...["mkfs.ext4", "-q", "-F", "-m", "0", "-b", "4096", "-i", "8192"],
    ...["-O", "^has_journal,^resize_inode,sparse_super2", "-E", "lazy_itable_init=1,num_backup_sb=0", disk],
  ]);
  chownSync(disk, qemuUid(paths), qemuUid(paths));
}
