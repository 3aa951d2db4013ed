/**
 * The wire format of a volume copy: a sequence of records, each of which is one operation on the receiver's
 * tree. A record consists of the JSON length (4 bytes), the data length (4 bytes), the JSON, and the file
 * data. Names are byte strings (one character per byte), relative to the directory entered last. Records
 * contain no paths, so a tree may be deeper than PATH_MAX allows.
 */
import { readSync, writeSync } from "node:fs";
import * as v from "valibot";
import { nodeTypes } from "../../../linux/file-syscalls.ts";
import { countSchema } from "../../../wire/schemas/scalars.ts";

/** The copy's directory within the receiving child's chroot. */
export const treeName = "data";
export const dataBytesMax = 1024 * 1024;
/** Maximum directory depth. Each level holds a file descriptor open at both ends. */
export const depthMax = 512;

const headerBytes = 8;
const textBytesMax = 2 * 1024 * 1024;
const flushBytes = 256 * 1024;

const nameSchema = v.pipe(v.string(), v.maxLength(255), v.regex(/^(?!\.\.?$)[^/\0]+$/));
const timeSchema = v.pipe(v.string(), v.regex(/^-?\d{1,30}$/));

const traitsSchema = v.object({
  uid: countSchema,
  gid: countSchema,
  mode: countSchema,
  modifiedNs: timeSchema,
  accessedNs: timeSchema,
  /** Extended attributes, as name and value. */
  attributes: v.array(v.tuple([v.string(), v.string()])),
});

const { fifo, socket, characterDevice, blockDevice } = nodeTypes;
const specialTypes: readonly number[] = [fifo, socket, characterDevice, blockDevice];

const recordSchema = v.variant("op", [
  /** Opens or creates a regular file, to which `resize`, `write`, `hole` and `close` then apply. */
  v.object({ op: v.literal("open"), name: nameSchema }),
  v.object({ op: v.literal("resize"), size: countSchema }),
  v.object({ op: v.literal("write"), at: countSchema }),
  v.object({ op: v.literal("hole"), at: countSchema, length: v.pipe(countSchema, v.maxValue(dataBytesMax)) }),
  v.object({ op: v.literal("close") }),
  /** Sets metadata; on the current directory if there is no name. */
  v.object({ op: v.literal("traits"), name: v.exactOptional(nameSchema), traits: traitsSchema }),
  /** Enters a directory, creating it if needed. */
  v.object({ op: v.literal("enter"), name: nameSchema }),
  v.object({ op: v.literal("leave") }),
  v.object({ op: v.literal("remove"), name: nameSchema }),
  v.object({ op: v.literal("symlink"), name: nameSchema, target: v.string() }),
  v.object({
    op: v.literal("node"),
    name: nameSchema,
    type: v.picklist(specialTypes),
    major: countSchema,
    minor: countSchema,
  }),
  /**
   * Assigns an ID (`number`) to a file with several hard links. `link` records use the ID to create the other
   * links.
   */
  v.object({ op: v.literal("number"), name: nameSchema, number: countSchema }),
  v.object({ op: v.literal("link"), name: nameSchema, number: countSchema }),
  v.object({ op: v.literal("forget"), number: countSchema }),
  v.object({ op: v.literal("end"), isLast: v.boolean(), files: countSchema, bytes: countSchema }),
]);

export type PassRecord = v.InferOutput<typeof recordSchema>;
export type Traits = v.InferOutput<typeof traitsSchema>;

/** The destination of a sender's records. */
export interface RecordSink {
  sentBytes: number;
  readonly records: number;
  put(record: PassRecord, data?: Uint8Array): void;
  /** Makes the open file a reflink of `fd`. After `false`, the open file is empty or unchanged. */
  reflink?(fd: number, allocatedBytes: number): boolean;
  /** The sender calls this at the end of each pass. */
  flush(): void;
}

/** Buffers and writes records, blocking while the reader is behind. */
export class RecordWriter implements RecordSink {
  readonly #fd: number;
  readonly #buffer = Buffer.alloc(flushBytes + headerBytes + textBytesMax + dataBytesMax);
  #length = 0;
  sentBytes = 0;
  records = 0;

  constructor(fd: number) {
    this.#fd = fd;
  }

  put(record: PassRecord, data?: Uint8Array): void {
    const text = JSON.stringify(record);
    if (text.length > textBytesMax) throw new Error("the file's extended attributes are too large to copy");
    this.records += 1;
    const start = this.#length + headerBytes;
    this.#buffer.writeUInt32BE(text.length, this.#length);
    this.#buffer.writeUInt32BE(data?.length ?? 0, this.#length + 4);
    this.#buffer.write(text, start, "latin1");
    if (data !== undefined) this.#buffer.set(data, start + text.length);
    this.#length = start + text.length + (data?.length ?? 0);
    if (this.#length >= flushBytes) this.flush();
  }

  flush(): void {
    for (let at = 0; at < this.#length;) at += writeSync(this.#fd, this.#buffer, at, this.#length - at);
    this.sentBytes += this.#length;
    this.#length = 0;
  }
}

export class RecordReader {
  readonly #fd: number;
  readonly #buffer = Buffer.alloc(headerBytes + textBytesMax + dataBytesMax);
  #start = 0;
  #end = 0;

  constructor(fd: number) {
    this.#fd = fd;
  }

  /** Returns the next record. Its data is valid only until the next call. */
  next(): { readonly record: PassRecord; readonly data: Uint8Array } {
    const header = this.#take(headerBytes);
    const [textBytes, dataBytes] = [header.readUInt32BE(0), header.readUInt32BE(4)];
    if (textBytes > textBytesMax || dataBytes > dataBytesMax)
      throw new Error("a record in the volume copy stream is too long");
    const body = this.#take(textBytes + dataBytes);
    const record = v.parse(recordSchema, JSON.parse(body.toString("latin1", 0, textBytes)));
    return { record, data: body.subarray(textBytes) };
  }

  #take(length: number): Buffer {
    if (this.#end - this.#start < length) {
      this.#buffer.copyWithin(0, this.#start, this.#end);
      [this.#start, this.#end] = [0, this.#end - this.#start];
    }
    while (this.#end - this.#start < length) {
      const count = readSync(this.#fd, this.#buffer, this.#end, this.#buffer.length - this.#end, null);
      if (count === 0) throw new Error("the source node aborted the volume copy");
      this.#end += count;
    }
    this.#start += length;
    return this.#buffer.subarray(this.#start - length, this.#start);
  }
}
