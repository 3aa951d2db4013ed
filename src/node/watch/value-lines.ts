/**
 * Watching of store values (the watch kind `value`). Once a second, the node polls the stores that its watch
 * clients may see, and merges the changes into the clients' streams. Stores are few and small, so polling is
 * cheap enough, and a store's leader need not track watch clients.
 */
import { ValueFeed, type StoreState } from "../../core/watch/value-feed.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { GroupId } from "../../model/ids.ts";
import { ok } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { storeKeyOf, storeName } from "../../model/storage/store.ts";
import type { SyncedLine, Versions, WatchLine } from "../../model/watch/stream.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { StoreRoute } from "../stores/store-route.ts";
import { Poller } from "./poller.ts";
import { anySelects, exactNamespaces } from "../../model/permissions/namespace-pattern.ts";

export interface ValueLinesPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stores: Pick<StoreRoute, "records" | "cohortRecordOf" | "read">;
}

interface ValueReader {
  /** Undefined means all namespaces. */
  readonly namespaces: readonly string[] | undefined;
  readonly feed: ValueFeed;
  /**
   * Result of the latest poll, or undefined before the first. Only the latest is kept, so a slow client needs
   * no queue.
   */
  states: ReadonlyMap<string, StoreState> | undefined;
  wake: () => void;
}

/**
 * A store's state from a poll. `group` is set if a leader confirmed the state, and is that leader's Raft
 * group.
 */
type Seen = StoreState & { readonly group?: GroupId };

const pollIntervalMs = 1_000;
const minPauseMs = 50;

export class ValueLines {
  readonly #ports: ValueLinesPorts;
  readonly #readers = new Set<ValueReader>();
  readonly #poller: Poller;
  /** Each store's state from the last poll. With it, the poll of an unchanged store transfers no keys. */
  #seen: ReadonlyMap<string, Seen> = new Map();

  constructor(ports: ValueLinesPorts) {
    this.#ports = ports;
    this.#poller = new Poller(ports, {
      intervalMs: pollIntervalMs,
      minPauseMs,
      poll: async () => this.#poll(),
    });
  }

  /**
   * Merges value changes into the watch stream `others`, and ends when that stream does. The `synced` line,
   * which marks the end of the initial state, is delayed until the initial values have been sent.
   */
  async *mergeInto(
    others: AsyncGenerator<readonly WatchLine[]>,
    {
      namespaces,
      have,
      signal,
    }: Pick<ValueReader, "namespaces"> & { readonly have: Versions; readonly signal: AbortSignal },
  ): AsyncGenerator<readonly WatchLine[]> {
    const feed = new ValueFeed(have, (namespace) => anySelects(namespaces, namespace));
    const reader: ValueReader = { namespaces, feed, states: undefined, wake: () => {} };
    const leave = (): void => {
      this.#readers.delete(reader);
      this.#poller.setEnabled(this.#readers.size > 0);
    };
    signal.addEventListener("abort", leave, { once: true });
    this.#readers.add(reader);
    this.#poller.trigger();
    this.#poller.setEnabled(true);
    try {
      yield* mergeLines(others, reader);
    } finally {
      signal.removeEventListener("abort", leave);
      leave();
      // Not awaited, because `others` returns only when it next yields a heartbeat.
      void others.return(undefined).catch(() => undefined);
    }
  }

  async #poll(): Promise<void> {
    const readers = [...this.#readers];
    const scopes = new Set(
      readers.flatMap(
        ({ namespaces }): readonly (string | undefined)[] => exactNamespaces(namespaces) ?? [undefined],
      ),
    );
    const queriedScopes = scopes.has(undefined) ? [undefined] : [...scopes];
    const listed = (await Promise.all(queriedScopes.map((one) => this.#ports.stores.records(one)))).flat();
    // The list may miss a store whose directory nodes are unresponsive, so also look up each store that a
    // client already knows.
    const records = new Map(listed.map((one) => [storeName(storeKeyOf(one)), one]));
    const names = new Set([...records.keys(), ...readers.flatMap(({ feed }) => feed.stores)]);
    const states = await Promise.all(
      [...names].map(async (name) => [name, await this.#stateOf(name, records.get(name))] as const),
    );
    this.#seen = new Map(states);
    for (const reader of readers) {
      const sees = (name: string): boolean => anySelects(reader.namespaces, name.split("/")[0] ?? "");
      reader.states = new Map(states.filter(([name]) => sees(name)));
      reader.wake();
    }
  }

  async #stateOf(store: string, listed: CohortRecord | undefined): Promise<Seen> {
    const { stores } = this.#ports;
    const [namespace = "", name = ""] = store.split("/");
    const seen = this.#seen.get(store);
    // Right after a recovery, the list may still name the previous cohort.
    const isSame = listed !== undefined && listed.group === seen?.group;
    const record = isSame ? ok(listed) : await stores.cohortRecordOf({ namespace, name });
    if (!record.ok) return unreadableState(record.error);
    const selection = { withContents: false, ...(isSame && { unlessVersion: seen.version }) };
    const found = await stores.read(record.value, selection, true);
    if (!found.ok) return unreadableState(found.error);
    const { state, freshness } = found.value;
    if (freshness.source !== "steward") return { ...state, isSure: false };
    return isSame && state.version === seen.version
      ? seen
      : { ...state, isSure: true, group: record.value.group };
  }
}

function unreadableState({ code }: Problem): StoreState {
  return { isSure: code === "not-found", version: 0, values: [] };
}

async function* mergeLines(
  others: AsyncIterator<readonly WatchLine[]>,
  reader: ValueReader,
): AsyncGenerator<readonly WatchLine[]> {
  let next = others.next();
  let taken: ValueReader["states"];
  let synced: SyncedLine | undefined;
  let lastSynced = "";
  for (;;) {
    const polled = new Promise<undefined>((resolve) => {
      reader.wake = () => resolve(undefined);
      if (reader.states !== taken) reader.wake();
    });
    const batch = await Promise.race([next, polled]);
    if (batch?.done === true) return;
    const lines: WatchLine[] = [];
    for (const line of batch?.value ?? [])
      if ("synced" in line) synced = line;
      else lines.push(line);
    if (reader.states !== taken)
      for (const [store, state] of reader.states ?? [])
        if (state !== taken?.get(store)) lines.push(...reader.feed.take(store, state));
    taken = reader.states;
    const unsureStores = [...(taken ?? [])].flatMap(([store, { isSure }]) => (isSure ? [] : [store])).sort();
    const line = synced && taken && { ...synced, unsureStores };
    if (line !== undefined && JSON.stringify(line) !== lastSynced) {
      lastSynced = JSON.stringify(line);
      lines.push(line);
    }
    if (lines.length > 0) yield lines;
    if (batch !== undefined) next = others.next();
  }
}
