/** Wrappers that wake a sleeping replica for a session or a copy, and keep it awake until that has ended. */
import type { ExecSession } from "../../model/container/exec.ts";
import type { PromiseId } from "../../model/ids.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";

type Table = Pick<PromiseTableDriver, "keepAwake">;

export async function awakeDuring<T>(table: Table, promise: PromiseId, work: () => Promise<T>): Promise<T> {
  const release = await table.keepAwake(promise);
  try {
    return await work();
  } finally {
    release();
  }
}

export async function awakeSession(
  table: Table,
  promise: PromiseId,
  open: () => Promise<ExecSession>,
): Promise<ExecSession> {
  const release = await table.keepAwake(promise);
  try {
    const session = await open();
    session.exitCode.then(release, release);
    return session;
  } catch (error) {
    release();
    throw error;
  }
}

/** An archive that is never read does not keep the replica awake. */
export async function awakeArchive(
  table: Table,
  promise: PromiseId,
  open: () => Promise<AsyncIterable<Uint8Array>>,
): Promise<AsyncIterable<Uint8Array>> {
  const archive = await awakeDuring(table, promise, open);
  return (async function* () {
    const release = await table.keepAwake(promise);
    try {
      yield* archive;
    } finally {
      release();
    }
  })();
}
