/**
 * The copy of a container's output from Docker's log to the relay, and so to Muster's log. A cursor file for
 * each stream has the timestamp of the last copied entry, from which a restarted agent continues.
 */
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { isErrno, readIfExists } from "../../../linux/files.ts";
import { openFifo } from "../daemon/relay.ts";
import { pipeWriter } from "../monitored/sessions/input-pipe.ts";
import type { DockerClient } from "./client.ts";
import { frames, terminalEntries, timestampBytes } from "./frames.ts";

export interface LogSource {
  /** The container's path in Docker's API. */
  readonly path: string;
  /** The bundle directory. */
  readonly directory: string;
  readonly terminal: boolean;
}

interface LogCopy extends LogSource {
  /** Continues until the container exits. */
  readonly follow: boolean;
  readonly signal: AbortSignal;
}

const timestampPattern = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)\.(\d{9})Z $/;

/** Copies the new entries. The streams are read separately, because timestamps ascend only within each. */
export async function copyLog(client: DockerClient, copy: LogCopy): Promise<void> {
  const failed = new AbortController();
  const signal = AbortSignal.any([copy.signal, failed.signal]);
  await Promise.all(
    (["stdout", "stderr"] as const).map((stream) =>
      copyStream(client, { ...copy, signal }, stream).catch((error: unknown) => failed.abort(error)),
    ),
  );
  signal.throwIfAborted();
}

async function copyStream(
  client: DockerClient,
  { path, directory, terminal, follow, signal }: LogCopy,
  stream: "stdout" | "stderr",
): Promise<void> {
  const cursor = join(directory, `${stream}.cursor`);
  const query = `${stream}=1&timestamps=1&follow=${follow}&since=${justAfter(readIfExists(cursor) ?? "")}`;
  const relay = pipeWriter(openFifo(directory, stream));
  try {
    const response = coalesced(await client.stream("GET", `${path}/logs?${query}`, { signal }));
    for await (const batch of terminal ? terminalEntries(response) : frames(response)) {
      const entries = batch
        .map(({ data }) => data)
        .filter((data) => timestampPattern.test(timestampOf(data)));
      const last = entries.at(-1);
      if (last === undefined) continue;
      signal.throwIfAborted();
      await relay.write(Buffer.concat(entries.map((data) => data.subarray(timestampBytes))));
      saveCursor(cursor, timestampOf(last));
    }
  } finally {
    await relay.close();
  }
}

/** Joins the chunks that have already arrived. Docker sends each line as a separate HTTP chunk. */
async function* coalesced(response: Readable): AsyncGenerator<Buffer> {
  for await (const chunk of response)
    yield Buffer.concat([chunk, response.read(response.readableLength) ?? Buffer.alloc(0)]);
}

/** Overwrites the cursor in place, so that a killed agent cannot leave an empty file. */
function saveCursor(path: string, timestamp: string): void {
  try {
    writeFileSync(path, timestamp, { flag: existsSync(path) ? "r+" : "w" });
  } catch (error) {
    if (!isErrno(error, "ENOSPC")) throw error;
  }
}

function timestampOf(entry: Uint8Array): string {
  return String.fromCodePoint(...entry.subarray(0, timestampBytes));
}

/** Returns the `since` value for the nanosecond after a timestamp. */
function justAfter(timestamp: string): string {
  const [, time, fraction] = timestampPattern.exec(timestamp) ?? [];
  if (fraction === undefined) return "0";
  const nanoseconds = String(BigInt(Date.parse(`${time}Z`)) * 1_000_000n + BigInt(fraction) + 1n);
  return `${nanoseconds.slice(0, -9)}.${nanoseconds.slice(-9)}`;
}
