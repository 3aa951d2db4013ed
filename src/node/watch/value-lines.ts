/**
 * The watch kind `value`. The node polls the stores that its readers can see once a second, and merges the
 * changes into their streams. Stores are few and small, so their leaders do not track watchers.
 */
import { ValueFeed, type StoreState } from "../../core/watch/value-feed.ts";
import type { Charter } from "../../model/charter.ts";
import type { GroupId } from "../../model/ids.ts";
import { ok } from "../../model/outcome.ts";
import type { Problem } from "../../model/problem.ts";
import { storeKeyOf, storeName } from "../../model/store.ts";
import type { SyncedLine, Versions, WatchLine } from "../../model/watch.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { StoreRoute } from "../stores/store-route.ts";
import { Round } from "./round.ts";

export interface ValueLinesPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stores: Pick<StoreRoute, "charters" | "charterOf" | "read">;
}

interface Seat {
  /** Undefined means all namespaces. */
  readonly namespaces: readonly string[] | undefined;
  readonly feed: ValueFeed;
  /**
   * Result of the latest poll, or undefined before the first. A slow reader costs no more memory than this.
   */
  states: ReadonlyMap<string, StoreState> | undefined;
  wake: () => void;
}

/** `group` is the cohort whose leader confirmed this state. */
type Seen = StoreState & { readonly group?: GroupId };

const lookMs = 1_000;
const restMs = 50;

export class ValueLines {
  readonly #ports: ValueLinesPorts;
  readonly #seats = new Set<Seat>();
  readonly #round: Round;
  /** State from the last poll, so that polling an unchanged store costs the same for any number of keys. */
  #seen: ReadonlyMap<string, Seen> = new Map();

  constructor(ports: ValueLinesPorts) {
    this.#ports = ports;
    this.#round = new Round(ports, { everyMs: lookMs, restMs, look: async () => this.#look() });
  }

  /**
   * Merges value lines into `others`, and ends when `others` does. The `synced` line is delayed until the
   * initial values have been sent.
   */
  async *among(
    others: AsyncGenerator<readonly WatchLine[]>,
    {
      namespaces,
      have,
      signal,
    }: Pick<Seat, "namespaces"> & { readonly have: Versions; readonly signal: AbortSignal },
  ): AsyncGenerator<readonly WatchLine[]> {
    const feed = new ValueFeed(have, (namespace) => namespaces?.includes(namespace) ?? true);
    const seat: Seat = { namespaces, feed, states: undefined, wake: () => {} };
    const leave = (): void => {
      this.#seats.delete(seat);
      this.#round.wanted(this.#seats.size > 0);
    };
    signal.addEventListener("abort", leave, { once: true });
    this.#seats.add(seat);
    this.#round.soon();
    this.#round.wanted(true);
    try {
      yield* mixed(others, seat);
    } finally {
      signal.removeEventListener("abort", leave);
      leave();
      // Not awaited, because the generator returns only at its next heartbeat.
      void others.return(undefined).catch(() => undefined);
    }
  }

  async #look(): Promise<void> {
    const seats = [...this.#seats];
    const scopes = new Set(
      seats.flatMap(({ namespaces }): readonly (string | undefined)[] => namespaces ?? [undefined]),
    );
    const asked = scopes.has(undefined) ? [undefined] : [...scopes];
    const listed = (await Promise.all(asked.map((one) => this.#ports.stores.charters(one)))).flat();
    // The list may miss a store whose directory nodes are unresponsive, so also query each store that a
    // reader has by name.
    const charters = new Map(listed.map((one) => [storeName(storeKeyOf(one)), one]));
    const names = new Set([...charters.keys(), ...seats.flatMap(({ feed }) => feed.stores)]);
    const states = await Promise.all(
      [...names].map(async (name) => [name, await this.#stateOf(name, charters.get(name))] as const),
    );
    this.#seen = new Map(states);
    for (const seat of seats) {
      const sees = (name: string): boolean =>
        seat.namespaces?.some((one) => name.startsWith(`${one}/`)) ?? true;
      seat.states = new Map(states.filter(([name]) => sees(name)));
      seat.wake();
    }
  }

  async #stateOf(store: string, listed: Charter | undefined): Promise<Seen> {
    const { stores } = this.#ports;
    const [namespace = "", name = ""] = store.split("/");
    const seen = this.#seen.get(store);
    // Right after a recovery, the list may still name the previous cohort.
    const isSame = listed !== undefined && listed.group === seen?.group;
    const charter = isSame ? ok(listed) : await stores.charterOf({ namespace, name });
    if (!charter.ok) return unread(charter.error);
    const selection = { withContents: false, ...(isSame && { unlessVersion: seen.version }) };
    const found = await stores.read(charter.value, selection, true);
    if (!found.ok) return unread(found.error);
    const { state, freshness } = found.value;
    if (freshness.source !== "steward") return { ...state, isSure: false };
    return isSame && state.version === seen.version
      ? seen
      : { ...state, isSure: true, group: charter.value.group };
  }
}

function unread({ code }: Problem): StoreState {
  return { isSure: code === "not-found", version: 0, values: [] };
}

async function* mixed(
  others: AsyncIterator<readonly WatchLine[]>,
  seat: Seat,
): AsyncGenerator<readonly WatchLine[]> {
  let next = others.next();
  let taken: Seat["states"];
  let synced: SyncedLine | undefined;
  let told = "";
  for (;;) {
    const looked = new Promise<undefined>((resolve) => {
      seat.wake = () => resolve(undefined);
      if (seat.states !== taken) seat.wake();
    });
    const batch = await Promise.race([next, looked]);
    if (batch?.done === true) return;
    const lines: WatchLine[] = [];
    for (const line of batch?.value ?? [])
      if ("synced" in line) synced = line;
      else lines.push(line);
    if (seat.states !== taken)
      for (const [store, state] of seat.states ?? [])
        if (state !== taken?.get(store)) lines.push(...seat.feed.take(store, state));
    taken = seat.states;
    const unsureStores = [...(taken ?? [])].flatMap(([store, { isSure }]) => (isSure ? [] : [store])).sort();
    const line = synced && taken && { ...synced, unsureStores };
    if (line !== undefined && JSON.stringify(line) !== told) {
      told = JSON.stringify(line);
      lines.push(line);
    }
    if (lines.length > 0) yield lines;
    if (batch !== undefined) next = others.next();
  }
}
