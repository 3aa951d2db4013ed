/** What each feeder serves, from the store. Without a majority a member's copy will do, and what was served stays. */
import { sleep } from "../../../client/sleep.ts";
import { watchFleet } from "../../../client/watch-fleet.ts";
import type { StoreFault } from "../../../model/entrance/status.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { ProblemError } from "../../../model/problem.ts";
import { storeName, type StoreKey } from "../../../model/store.ts";
import type { Running } from "../../shipped.ts";
import { Mirror } from "./mirror.ts";
import { settingsOf } from "./parameters.ts";
import { pairsOf, type Served } from "./served.ts";
import { keyPrefix, thumbprintOf } from "./stored.ts";

/** The watch tells changes. Only a listing tells that the majority is gone, or back. */
const listMs = 5_000;
const lookMs = 100;

/**
 * Calls `onServed` after the first reading and with each change, until the signal aborts.
 * While the store was never read, `Served` has a `fault` and no pairs: files of an earlier feeder are better than that.
 */
export async function followCertificates(
  { client, self, values, signal }: Pick<Running, "client" | "self" | "values" | "signal">,
  onServed: (served: Served) => void,
): Promise<void> {
  const mirror = new Mirror(client.stores, self);
  const { authority } = settingsOf(values);
  let dueMs = 0;

  async function watch(): Promise<void> {
    for await (const line of watchFleet(client, { kinds: ["value"], namespace: self.namespace }, { signal }))
      if ("value" in line && line.value.startsWith(`${storeName(self)}/${keyPrefix}`)) dueMs = 0;
  }

  async function read(): Promise<void> {
    for (let told = ""; !signal.aborted; await sleep(lookMs)) {
      if (performance.now() < dueMs) continue;
      dueMs = performance.now() + listMs;
      const fault = await mirror.refresh(["account", "own", "ordered", "notes"], { stale: true }).then(
        () => (mirror.isStale ? withoutMajority(self) : undefined),
        (error: unknown) => {
          dueMs = performance.now() + 1_000;
          return unreadable(self, error);
        },
      );
      const current = mirror
        .all("ordered")
        .flatMap((one) => (one.authority === authority && Date.now() < one.renewAtMs ? one.host : []));
      const state = `${mirror.changes} ${current.length} ${fault?.message}`;
      if (signal.aborted || told === state) continue;
      told = state;
      const account = mirror.get("account");
      onServed({
        ...(account === undefined ? {} : { thumbprint: thumbprintOf(account.key) }),
        pairs: pairsOf(mirror.all("own"), mirror.all("ordered")),
        certified: { uploaded: mirror.all("own").map(({ host }) => host), current },
        notes: new Map(mirror.get("notes")?.byHost),
        ...(fault === undefined ? {} : { fault }),
      });
    }
  }

  await Promise.all([watch(), read()]);
}

function withoutMajority(store: StoreKey): StoreFault {
  const name = storeName(store);
  return {
    code: "no-quorum",
    message: `no certificate is ordered or renewed while the store ${name} has no majority`,
    next: `bring its machines back, or make sure that they are off and run muster store recover ${name} --lost-are-off`,
  };
}

function unreadable(store: StoreKey, error: unknown): StoreFault {
  const code = error instanceof ProblemError ? error.problem.code : "unreachable";
  if (code === "no-quorum" || code === "no-steward") return withoutMajority(store);
  const why = errorMessage(error);
  return { code, message: `the store ${storeName(store)} cannot be read: ${why}` };
}
