/** The CRI log format, as conmon writes it: `2026-01-02T03:04:05.123456789+00:00 stdout F text`. */
import type { LogLine } from "../../../../model/container/log-line.ts";

/** Maximum line length. Longer lines are split, as the `ContainerRuntime` port specifies. */
export const lineBytesMax = 256 * 1024;

interface Pending {
  /** Raw bytes, because conmon may split a line within a UTF-8 character. */
  readonly pieces: Buffer[];
  bytes: number;
  readonly atMs: number;
}

const record = /^(\S+) (stdout|stderr) ([FP])(?: |$)/;
/** Upper bound on the length of a record's header. */
export const headBytesMax = 64;

/** Reassembles lines from partial records. Use one instance per read of a log. */
export class LogLineReader {
  readonly #pending = new Map<LogLine["stream"], Pending>();
  /** Streams whose partial line has already been returned. */
  readonly #flushed = new Set<LogLine["stream"]>();

  /** Returns the line that a record completes, or undefined if the record is partial or malformed. */
  read(bytes: Buffer): LogLine | undefined {
    const [head = "", time, streamName, tag] = record.exec(bytes.toString("latin1", 0, headBytesMax)) ?? [];
    if (time === undefined) return undefined;
    const stream = streamName === "stdout" ? "stdout" : "stderr";
    const payload = bytes.subarray(head.length);
    // Skip the empty terminator of a line that has already been returned.
    if (this.#flushed.delete(stream) && tag === "F" && payload.length === 0) return undefined;
    const line = this.#pending.get(stream) ?? { pieces: [], bytes: 0, atMs: parseTime(time) };
    this.#pending.delete(stream);
    line.pieces.push(payload);
    line.bytes += payload.length;
    if (tag === "F") return { stream, atMs: line.atMs, text: textOf(line) };
    if (line.bytes < lineBytesMax) {
      this.#pending.set(stream, line);
      return undefined;
    }
    const all = Buffer.concat(line.pieces);
    const end = lastCharBoundary(all);
    if (end === all.length) this.#flushed.add(stream);
    else this.#pending.set(stream, { ...line, pieces: [all.subarray(end)], bytes: all.length - end });
    return { stream, atMs: line.atMs, text: all.toString("utf8", 0, end) };
  }

  /** Returns the pending partial lines. Call at the end of the log. */
  rest(): readonly LogLine[] {
    const lines = [...this.#pending].map(([stream, line]) => ({
      stream,
      atMs: line.atMs,
      text: textOf(line),
    }));
    for (const { stream } of lines) this.#flushed.add(stream);
    this.#pending.clear();
    return lines;
  }
}

/** Decodes a line. Invalid UTF-8 becomes U+FFFD. */
function textOf({ pieces }: Pending): string {
  const [first] = pieces;
  return (pieces.length === 1 && first !== undefined ? first : Buffer.concat(pieces)).toString();
}

/** Returns the offset after the last complete UTF-8 character. */
function lastCharBoundary(bytes: Uint8Array): number {
  const isInside = (at: number): boolean => ((bytes[at] ?? 0) & 0xc0) === 0x80;
  let start = bytes.length - 1;
  while (start > bytes.length - 4 && isInside(start)) start -= 1;
  const first = bytes[start] ?? 0;
  const length = first >= 0xf0 ? 4 : first >= 0xe0 ? 3 : first >= 0xc0 ? 2 : 1;
  return start + length > bytes.length ? start : bytes.length;
}

/** Returns the streams that end in a partial line, each with the time of its last record. */
export function unfinishedStreams(
  records: string,
): readonly { readonly stream: string; readonly time: string }[] {
  const open = new Map<string, string>();
  for (const line of records.split("\n")) {
    const [, time = "", stream = "", tag] = record.exec(line) ?? [];
    if (tag === "P") open.set(stream, time);
    if (tag === "F") open.delete(stream);
  }
  return [...open].map(([stream, time]) => ({ stream, time }));
}

/** Returns the time of the record that starts at `offset`, or undefined if the record is malformed. */
export function recordTime(bytes: Buffer, offset: number): number | undefined {
  const atMs = parseTime(record.exec(bytes.toString("latin1", offset, offset + headBytesMax))?.[1] ?? "");
  return Number.isNaN(atMs) ? undefined : atMs;
}

/** Parses an RFC 3339 time, truncated to the milliseconds that `Date.parse` reliably accepts. */
function parseTime(text: string): number {
  return Date.parse(text.replace(/(\.\d{3})\d+/, "$1"));
}
