/** Waits for writes to take effect. */
import { withVolumeNames } from "../format/volume-names.ts";
import type { MusterClient } from "../client/muster-client.ts";
import type { WaitOptions } from "../client/waiting/wait.ts";
import type { Reached } from "./kind.ts";
import { kindOf } from "./kinds.ts";
import type { Write } from "./changes.ts";

export interface Arrived {
  readonly write: Write;
  readonly reached: Reached;
}

export interface Missed {
  readonly write: Write;
  readonly failure: unknown;
}

/** Both lists keep the order of the writes. */
export interface Waited {
  readonly arrived: readonly Arrived[];
  readonly missed: readonly Missed[];
}

const statesMax = 3;

function formatStates(states: readonly string[]): string {
  const more = states.length - statesMax;
  const rest = more > 0 ? `; ${more} more ${more === 1 ? "change is" : "changes are"} pending` : "";
  return `${states.slice(0, statesMax).join(", ")}${rest}`;
}

/** Waits for all writes concurrently, under one shared timeout. The progress line names those that are pending. */
export async function waitForAll(
  client: MusterClient,
  writes: readonly Write[],
  options: WaitOptions,
): Promise<Waited> {
  const within = { ...options, beganMs: performance.now() };
  const states = new Map<Write, string>();
  const waits = writes.map((write) => {
    const wait = kindOf(write).wait(client, write);
    const onState = (state?: string): void => {
      if (state === undefined) states.delete(write);
      // In the joined line, the wording for a volume would also change the states that follow it.
      else states.set(write, withVolumeNames(state));
      if (states.size > 0) options.onState?.(formatStates([...states.values()]));
    };
    return (): Promise<Arrived | Missed> =>
      wait({ ...within, onState })
        .then(
          (reached) => ({ write, reached }),
          (failure: unknown) => ({ write, failure }),
        )
        .finally(onState);
  });
  const first = await Promise.all(waits.map(async (again) => ({ again, seen: await again() })));
  // Check again, because a container may have exited while another write was awaited.
  const isStale = (seen: Arrived | Missed): boolean =>
    writes.length > 1 && !options.signal.aborted && "reached" in seen && seen.reached !== "gone";
  const last = await Promise.all(first.map(async ({ again, seen }) => (isStale(seen) ? again() : seen)));
  return {
    arrived: last.filter((seen) => "reached" in seen),
    missed: last.filter((seen) => "failure" in seen),
  };
}
