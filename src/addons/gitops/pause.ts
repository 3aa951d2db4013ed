/**
 * Pausing the GitOps add-on. A user with the editor role pauses the add-on by setting the pause value in the
 * add-on's store. Between two reconcile rounds, the add-on copies the store's version number of that value
 * into the add-on's status. The user then knows that no apply is in flight.
 */
import { sleep } from "../../client/sleep.ts";
import { pauseKey } from "../../model/storage/store.ts";
import type { RunContext } from "../addon.ts";

const pollMs = 2_000;

/** Returns the store's version number of the pause value, or undefined if the add-on is not paused. */
export async function readPause({ client, self }: Pick<RunContext, "client" | "self">, stale = false) {
  return (await client.stores.get(self, pauseKey, { stale }))?.version;
}

/**
 * Calls `onChange` after each pause and resume, until the signal aborts. Store errors are ignored here,
 * because the reconcile rounds report them.
 */
export async function watchPause(running: RunContext, onChange: () => void): Promise<void> {
  for (let seen: number | undefined; !running.signal.aborted;) {
    const version = await readPause(running).catch(() => seen);
    if (version !== seen) onChange();
    seen = version;
    await sleep(pollMs, running.signal);
  }
}
