/**
 * The pause of the add-on: a value in its store, which editors may set. The add-on copies the value's version into its status
 * between two rounds, so that copy proves that no apply is in flight.
 */
import { sleep } from "../../client/sleep.ts";
import { pauseKey } from "../../model/store.ts";
import type { Running } from "../shipped.ts";

const pollMs = 2_000;

/** Returns the version of the pause; undefined when the add-on is not paused. */
export async function readPause({ client, self }: Pick<Running, "client" | "self">, stale = false) {
  return (await client.stores.get(self, pauseKey, { stale }))?.version;
}

/** Calls `onChange` after each pause and resume, until the signal aborts. The rounds report a store that fails. */
export async function watchPause(running: Running, onChange: () => void): Promise<void> {
  for (let seen: number | undefined; !running.signal.aborted;) {
    const version = await readPause(running).catch(() => seen);
    if (version !== seen) onChange();
    seen = version;
    await sleep(pollMs, running.signal);
  }
}
