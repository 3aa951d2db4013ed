/** The agent reads an archive back and forth, so what comes through a pipe becomes a file first. */
import { mkdtemp, open, rm, statfs } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { packingOf } from "../../../model/packing.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { Console } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { untilInterrupted } from "../../client/bounded-input.ts";
import { formatSize } from "./image-words.ts";

const spoolBytesMax = 64_000_000_000;
/** Of the room on its disk: others write there, too. */
const shareMax = 0.9;
const tarHeaderBytes = 512;

/** Nothing of the file is left afterwards. */
export async function withSpooled<T>(console: Console, use: (path: string) => Promise<T>): Promise<T> {
  if (console.terminal !== undefined)
    throw usageFailure("no archive comes from a terminal", "pipe one in, or name its file");
  const directory = await mkdtemp(join(tmpdir(), "muster-load-")).catch(notWritten);
  try {
    const path = join(directory, "archive.tar");
    const { bavail, bsize } = await statfs(directory);
    const bytesMax = Math.min(spoolBytesMax, bavail * bsize * shareMax);
    await spool(path, checked(untilInterrupted(console.input(), console.interrupted), bytesMax)).catch(
      notWritten,
    );
    return await use(path);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

async function spool(path: string, pieces: AsyncIterable<Uint8Array>): Promise<void> {
  await using file = await open(path, "wx", 0o600);
  for await (const piece of pieces) await file.appendFile(piece);
}

/** Throws CommandFailure as soon as it is seen to be no archive, or too long. What is shorter than a header the agent judges. */
export async function* checked(
  pieces: AsyncIterable<Uint8Array>,
  bytesMax: number,
): AsyncGenerator<Uint8Array> {
  let first = Buffer.alloc(0);
  let bytes = 0;
  for await (const piece of pieces) {
    if (first.length < tarHeaderBytes) {
      first = Buffer.concat([first, piece.subarray(0, tarHeaderBytes)]);
      if (first.length >= tarHeaderBytes && !beginsArchive(first))
        throw new CommandFailure({
          code: "invalid-request",
          message:
            "standard input is no image archive: it begins neither as a tar file nor as a compressed one",
          next: "pipe in what docker save or muster image save writes",
        });
    }
    bytes += piece.length;
    if (bytes > bytesMax)
      throw new CommandFailure({
        code: "invalid-request",
        message: `standard input is longer than the ${formatSize(Math.floor(bytesMax))} that it may take in ${tmpdir()}`,
        next: "name the archive's file instead, or a directory with more room in TMPDIR",
      });
    yield piece;
  }
}

/** Every kind of tar header has its checksum in octal digits at byte 148. */
function beginsArchive(first: Buffer): boolean {
  return (
    packingOf(first) !== undefined ||
    /^ *[0-7]+ +$/.test(first.toString("latin1", 148, 156).replaceAll("\0", " "))
  );
}

function notWritten(error: unknown): never {
  if (error instanceof CommandFailure) throw error;
  throw new CommandFailure({
    code: "internal",
    message: `standard input could not be kept in ${tmpdir()}: ${error instanceof Error ? error.message : String(error)}`,
    next: "name the archive's file instead, or another directory in TMPDIR",
  });
}
