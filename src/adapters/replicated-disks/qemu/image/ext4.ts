/** Creates, checks and grows the file system in an image. */
import { existsSync, readFileSync } from "node:fs";
import { rm, type FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { syncDirectory, writeDurably } from "../../../../linux/durable-file.ts";
import { programOutput, runProgram, type ProgramOptions } from "../../../../linux/run-program.ts";
import { runTool, toolCommand } from "../tools.ts";
import { alignedBuffer } from "./image-file.ts";

const blockBytes = 4_096;
const groupBytes = 128 * 2 ** 20;
/** The tools leave out a last block group that is too short for its own metadata. */
const shortGroupBytesMax = 16 * 2 ** 20;
/** Exists in the copy's directory while an unmounted file system grows. */
const growthMarker = "growing";
export const EXT4_SUPER_MAGIC = 0xef_53;
const superblockOffset = 1_024;
const magicOffset = 1_080;
const CAP_SYS_RESOURCE = 24n;
/** Bounds the delay of a start, and of a lookup of files, on a volume with very many files. */
const scanTimeoutMs = 5_000;

/** e2fsck has found errors that it did not repair. */
export class CheckError extends Error {}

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

/** Reads only the magic number, which stays the same while the file system is written. */
export async function hasSuperblock(image: FileHandle): Promise<boolean> {
  const { buffer } = await image.read(alignedBuffer(blockBytes), 0, blockBytes, 0);
  return buffer.readUInt16LE(magicOffset) === EXT4_SUPER_MAGIC;
}

/** Returns the size of the files according to the superblock, which ext4 updates at an unmount. */
export async function recordedDataBytes(image: FileHandle): Promise<number> {
  const { buffer } = await image.read(alignedBuffer(blockBytes), 0, blockBytes, 0);
  const field = (offset: number): number => buffer.readUInt32LE(superblockOffset + offset);
  // See Documentation/filesystems/ext4/super.rst in Linux. The largest volume has 2^30 blocks.
  const [total, free, overhead] = [field(0x4), field(0xc), field(0x2_48)];
  return Math.max(0, total - free - overhead) * blockBytes;
}

/** Replays the journal, as at a boot. After a recorded error, makes the repairs that are safe. */
export async function checkFileSystem(device: string, copy: string): Promise<void> {
  if (!existsSync(join(copy, growthMarker))) return runCheck(device, "-p");
  // The file system was intact before the growth, whose half-written metadata `-p` refuses to rebuild.
  await runCheck(device, "-fy");
  await removeGrowthMarker(copy);
}

/** Replays the journal, and reads all metadata. Repairs nothing unless `repairs` is set. */
export async function checkBeforeMount(device: string, copy: string, repairs: boolean): Promise<void> {
  if (existsSync(join(copy, growthMarker))) return checkFileSystem(device, copy);
  if (repairs) return runCheck(device, "-fp");
  // e2fsck would silently continue from a backup of the superblock.
  const { exitCode, isKilled, stdout, stderr } = await runProgram(toolCommand("dumpe2fs", "-h", device));
  // The exit code is the low byte of a library error, so only the version line shows that dumpe2fs has run.
  if (exitCode !== 0 && !isKilled && stderr.startsWith("dumpe2fs "))
    throw new CheckError("the image has no valid ext4 superblock");
  // The link also carries the record of an error that ext4 found on the other copy. With that record, e2fsck would
  // drop the list of orphans, and then report each file that was deleted while open.
  const hasRecordedError = /^Filesystem state:.*errors|^Journal errno:/m.test(stdout);
  if (hasRecordedError)
    await programOutput(toolCommand("debugfs", "-w", "-f", "-", device), {
      input: "journal_run\nset_super_value state 1\n",
    });
  await runCheck(device, "-pEjournal_only");
  await runCheck(device, "-fn", hasRecordedError ? {} : { timeoutMs: scanTimeoutMs });
}

/** Returns the paths of the files that have data at these offsets of a device. */
export async function filesAtOffsets(device: string, offsets: readonly number[]): Promise<readonly string[]> {
  const query = async (
    command: string,
    numbers: readonly (number | string)[],
  ): Promise<readonly string[]> => {
    const argv = toolCommand("debugfs", "-c", "-R", `${command} ${numbers.join(" ")}`, device);
    const { stdout } = await runProgram(argv, { timeoutMs: scanTimeoutMs });
    return [...new Set(stdout.matchAll(/^\d+\t([\d/].*)$/gm).map(([, value = ""]) => value))];
  };
  const blocks = offsets.map((offset) => offset / blockBytes);
  return (await query("ncheck", await query("icheck", blocks))).map((path) => path.replace(/^\/+/, ""));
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

async function runCheck(device: string, flags: string, options: ProgramOptions = {}): Promise<void> {
  const { exitCode, isKilled, stdout, stderr } = await runProgram(
    toolCommand("e2fsck", flags, device),
    options,
  );
  if (exitCode < 4) return;
  // Only the exit code tells whether a finding is an error.
  if (isKilled && options.timeoutMs !== undefined)
    return stdout.includes("? no") ? runCheck(device, flags) : undefined;
  const findings = `${stdout}\n${stderr}`
    .replaceAll(/^(?:Pass \d|e2fsck \d).*$/gm, "")
    .replaceAll(device, "image");
  const detail = findings
    .trim()
    .replaceAll(/\s+/g, " ")
    .replace(/^(?=.{201})(.{1,200}) .*/, "$1 ...");
  // See EXIT CODE in e2fsck(8).
  if (exitCode < 16 && (exitCode & 4) !== 0) throw new CheckError(`e2fsck found errors: ${detail}`);
  throw new Error(`e2fsck failed with exit code ${exitCode}: ${detail}`);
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
