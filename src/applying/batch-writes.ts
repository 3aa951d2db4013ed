/** Performs one write for each of several declarations, and collects the results. */
import { ProblemError } from "../model/problems/problem.ts";
import { deploymentName } from "../model/deployment/spec.ts";
import type { Key } from "./declared.ts";
import type { Write } from "./changes.ts";

/** A pending write. */
export interface Step extends Key {
  write(): Promise<Write>;
}

export interface SeveralWrites {
  readonly writes: readonly Write[];
  /** The errors of the failed writes. Each message includes the name of the declaration. */
  readonly refusals: readonly unknown[];
  /** True if the connection was lost or the caller cancelled, so the remaining writes were not attempted. */
  readonly isCutOff: boolean;
  readonly untried: readonly Key[];
}

export const nothingWritten: SeveralWrites = { writes: [], refusals: [], isCutOff: false, untried: [] };

/** Performs the writes sequentially. A rejected write stops the others only with `stopsAtRefusal`. */
export async function writeEach<T extends Key>(
  all: readonly T[],
  write: (one: T) => Promise<Write>,
  stopsAtRefusal = false,
): Promise<SeveralWrites> {
  const writes: Write[] = [];
  const refusals: unknown[] = [];
  for (const [at, one] of all.entries()) {
    try {
      writes.push(await write(one));
    } catch (error) {
      refusals.push(named(one, error));
      const isCutOff = !(error instanceof ProblemError);
      if (isCutOff || stopsAtRefusal) return { writes, refusals, isCutOff, untried: all.slice(at + 1) };
    }
  }
  return { ...nothingWritten, writes, refusals };
}

const concurrentWritesMax = 8;

/** Like `writeEach`, for writes that do not depend on each other. */
export async function writeConcurrently<T extends Key>(
  all: readonly T[],
  write: (one: T) => Promise<Write>,
): Promise<SeveralWrites> {
  const size = Math.ceil(all.length / concurrentWritesMax);
  const parts = Array.from({ length: concurrentWritesMax }, (_, at) => all.slice(at * size, (at + 1) * size));
  const results = await Promise.all(parts.map((part) => writeEach(part, write)));
  return results.reduce(joined);
}

export function joined(first: SeveralWrites, second: SeveralWrites): SeveralWrites {
  return {
    writes: [...first.writes, ...second.writes],
    refusals: [...first.refusals, ...second.refusals],
    isCutOff: first.isCutOff || second.isCutOff,
    untried: [...first.untried, ...second.untried],
  };
}

/** Adds the name of the declaration to an error that lacks it. */
export function named(key: Key, error: unknown): unknown {
  const name = deploymentName(key);
  if (!(error instanceof ProblemError) || error.problem.message.includes(name)) return error;
  const message = `${name}: ${error.problem.message}`;
  return new ProblemError({ ...error.problem, message }, { cause: error });
}
