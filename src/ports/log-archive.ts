/**
 * The port for reading the logs of this machine's removed containers. The runtime adds a log before the
 * container disappears, so a reader that misses a container finds the log here under the same ID. Lines that
 * a replacement inherits (`ContainerSpec.replaces`) belong to the replacement only.
 *
 * The archive outlives the agent. An adapter may drop the oldest part of any log at any time.
 */
import type { LogOwner } from "../model/container/labels.ts";
import type { LogLine } from "../model/container/log-line.ts";
import type { LogReadOptions } from "./container-runtime.ts";

export interface ArchivedLog extends LogOwner {
  /** The removed container's ID. */
  readonly id: string;
  /** The time of the first line, in milliseconds since the Unix epoch. */
  readonly firstMs: number;
  /** The last line is not later than this time. */
  readonly lastMs: number;
}

export interface LogArchive {
  /** Returns the logs that are not empty, in the order of `firstMs`. There may be some thousands. */
  list(): Promise<readonly ArchivedLog[]>;
  /** Yields a log's lines in bounded memory. Yields nothing for an unknown ID. */
  read(id: string, options: Omit<LogReadOptions, "follow">): AsyncIterable<LogLine>;
}
