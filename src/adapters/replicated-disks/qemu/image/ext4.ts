/** Creates, checks and grows the file system in an image. */
import { existsSync, readFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { syncDirectory, writeDurably } from "../../../../linux/durable-file.ts";
import { runProgram } from "../../../../linux/run-program.ts";
import { runTool, toolCommand } from "../tools.ts";

const blockBytes = 4_096;
const groupBytes = 128 * 2 ** 20;
/** The tools leave out a last block group that is too short for its own metadata. */
const shortGroupBytesMax = 16 * 2 ** 20;
/** Exists in the copy's directory while an unmounted file system grows. */
const growthMarker = "growing";
const CAP_SYS_RESOURCE = 24n;

/** A fixed list, because the other node may have an older kernel and older tools. */
const features =
  "none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,64bit,flex_bg,sparse_super,large_file,huge_file,dir_nlink,extra_isize,metadata_csum";

/** The image must be all zeros. */
export async function makeFileSystem(image: string, sizeBytes: number): Promise<void> {
  const make = (extended: string): Promise<string> =>
    runTool(
      ...["mkfs.ext4", "-q", "-F", "-b", String(blockBytes), "-I", "256", "-m", "0", "-O", features],
      ...["-E", `nodiscard,${extended}`, image, blockCount(sizeBytes)],
    );
  // Older releases of e2fsprogs lack the first option.
  await make("assume_storage_prezeroed=1").catch(() => make("lazy_itable_init=1,lazy_journal_init=1"));
}

/** Replays the journal, as at a boot. After a recorded error, makes the repairs that are safe. */
export async function checkFileSystem(device: string, copy: string): Promise<void> {
  if (!existsSync(join(copy, growthMarker))) return runCheck(device, "-p");
  // The file system was intact before the growth, whose half-written metadata `-p` refuses to rebuild.
  await runCheck(device, "-fy");
  await removeGrowthMarker(copy);
}

export async function growUnmounted(device: string, sizeBytes: number, copy: string): Promise<void> {
  await runCheck(device, "-fp");
  await writeDurably(join(copy, growthMarker), "");
  await growFileSystem(device, sizeBytes);
  await removeGrowthMarker(copy);
}

async function removeGrowthMarker(copy: string): Promise<void> {
  await rm(join(copy, growthMarker));
  await syncDirectory(copy);
}

async function runCheck(device: string, flags: string): Promise<void> {
  const { exitCode, stdout, stderr } = await runProgram(toolCommand("e2fsck", flags, device));
  if (exitCode < 4) return;
  const detail = `${stderr} ${stdout}`.trim().replaceAll(/\s+/g, " ").slice(0, 300);
  throw new Error(`the image's file system is missing, unreadable or needs a manual e2fsck: ${detail}`);
}

export async function isSmallerThan(device: string, sizeBytes: number): Promise<boolean> {
  const bytes =
    Number(/^Block count:\s*(\d+)$/m.exec(await runTool("dumpe2fs", "-h", device))?.[1]) * blockBytes;
  return sizeBytes - bytes >= (bytes % groupBytes === 0 ? shortGroupBytesMax : blockBytes);
}

export function canGrowMounted(): boolean {
  const capabilities = /^CapEff:\s*(\w+)$/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1] ?? "0";
  return ((BigInt(`0x${capabilities}`) >> CAP_SYS_RESOURCE) & 1n) === 1n;
}

export async function growFileSystem(device: string, sizeBytes: number): Promise<void> {
  await runTool("resize2fs", device, blockCount(sizeBytes));
}

function blockCount(sizeBytes: number): string {
  return String(Math.floor(sizeBytes / blockBytes));
}
