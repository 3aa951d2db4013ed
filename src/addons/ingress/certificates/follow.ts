/**
 * Synchronization of an ingress controller's certificates with the ingress's store. If the store has no
 * quorum, the controller reads possibly stale values from one of the store's voters, and keeps serving the
 * certificates that it has.
 */
import { sleep } from "../../../client/sleep.ts";
import { watchFleet } from "../../../client/streams/watch-fleet.ts";
import type { StoreFault } from "../../../model/ingress/status.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { storeName, type StoreKey } from "../../../model/storage/store.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { RunContext } from "../../addon.ts";
import { Mirror } from "./store-cache.ts";
import { settingsOf } from "./parameters.ts";
import { pairsOf, type Served } from "./served.ts";
import { keyPrefix, thumbprintOf } from "./stored.ts";

/**
 * Interval for listing the store's keys. The watch reports changed values, but only a list request shows that
 * the store has lost or regained quorum.
 */
const listMs = 5_000;
const tickMs = 100;

/**
 * Calls `onServed` after the first read and after each change, until the signal aborts. Until the store has
 * been read once, `Served` has a `fault` and no certificates. The caller should then keep the certificate
 * files that an earlier controller process wrote.
 */
export async function followCertificates(
  { client, self, values, signal }: Pick<RunContext, "client" | "self" | "values" | "signal">,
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
    for (let reported = ""; !signal.aborted; await sleep(tickMs)) {
      if (performance.now() < dueMs) continue;
      dueMs = performance.now() + listMs;
      const fault = await mirror.refresh(["account", "own", "ordered", "notes"], { stale: true }).then(
        () => (mirror.isStale ? noQuorumFault(self) : undefined),
        (error: unknown) => {
          dueMs = performance.now() + 1_000;
          return unreadable(self, error);
        },
      );
      const current = mirror
        .all("ordered")
        .flatMap((one) => (one.authority === authority && Date.now() < one.renewAtMs ? one.host : []));
      const state = `${mirror.changes} ${current.length} ${fault?.message}`;
      if (signal.aborted || reported === state) continue;
      reported = state;
      const account = mirror.get("account");
      onServed({
        ...(account === undefined ? {} : { thumbprint: thumbprintOf(account.key) }),
        pairs: pairsOf(mirror.all("own"), mirror.all("ordered")),
        certified: { uploaded: mirror.all("own").map(({ host }) => host), current },
        notes: new Map(mirror.get("notes")?.byHost),
        ...omitUndefined({ fault }),
      });
    }
  }

  await Promise.all([watch(), read()]);
}

function noQuorumFault(store: StoreKey): StoreFault {
  const name = storeName(store);
  return {
    code: "no-quorum",
    message: `certificates cannot be issued or renewed while the store ${name} has no quorum`,
    next: "restart the store's nodes, or make sure that the lost nodes are powered off and run muster recover --lost-are-off",
  };
}

function unreadable(store: StoreKey, error: unknown): StoreFault {
  const code = error instanceof ProblemError ? error.problem.code : "unreachable";
  if (code === "no-quorum" || code === "no-steward") return noQuorumFault(store);
  const why = errorMessage(error);
  return { code, message: `the store ${storeName(store)} cannot be read: ${why}` };
}
