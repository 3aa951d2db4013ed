/**
 * The stamp ties an image to its record. The stamp is one line of text in the last block of the span, which no
 * file system reaches, so a truncated image loses the stamp and a restored image has an older one.
 */
import { blockBytes } from "../../../../ports/replicated-disks.ts";
import type { OpenImage } from "./comparison.ts";
import { alignedBuffer, spanOf } from "./image-file.ts";

export interface Stamp {
  /** Random, and different on each node. */
  readonly image: string;
  readonly revision: number;
}

const stampBytes = 4_096;

export function stampOffsetOf(sizeBytes: number): number {
  return spanOf(sizeBytes) - blockBytes;
}

export async function readStamp({ file, stampOffset }: OpenImage): Promise<Stamp | undefined> {
  const { buffer } = await file.read(alignedBuffer(stampBytes), 0, stampBytes, stampOffset);
  const [, image, revision] = /^image (\S+) revision (\d+)\n/.exec(buffer.toString("latin1")) ?? [];
  return image === undefined ? undefined : { image, revision: Number(revision) };
}

/** Writes or erases the stamp, and syncs the whole image. */
export async function writeStamp({ file, stampOffset }: OpenImage, stamp: Stamp | undefined): Promise<void> {
  const buffer = alignedBuffer(stampBytes);
  if (stamp !== undefined) buffer.write(`image ${stamp.image} revision ${stamp.revision}\n`);
  await file.write(buffer, 0, stampBytes, stampOffset);
  await file.sync();
}
