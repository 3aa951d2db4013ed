/** The routing core of a fleet with partial views. This file holds the dispatch and the periodic work. */
import { shareOf, wholeRing, type IdRange } from "../../model/fleet/ring.ts";
import type { Instant, Machine } from "../machine.ts";
import type { Rng } from "../rng.ts";
import { censusKey, CensusState } from "./census.ts";
import { Exchanges } from "./exchanges.ts";
import { Isolation } from "./isolation.ts";
import { find, lookUp, nearestOf, type Router } from "./lookup.ts";
import type {
  Contact,
  FleetCensus,
  Found,
  Message,
  Neighbourhood,
  QueryResult,
  RoutingEffect,
  RoutingInput,
} from "./protocol.ts";
import { Queries } from "./queries.ts";
import { fleetSizeOf, RoutingTable } from "./table.ts";

/** The interval of pings to routing entries: ten times the probe interval of membership. */
export const pingIntervalMs = 3_000;
const refreshIntervalMs = 60_000;
const joinRetryMs = 50;
const joinAttempts = 8;
const repairDelayMs = 300;

export class RoutingMachine implements Machine<RoutingInput, RoutingEffect> {
  readonly table: RoutingTable;
  readonly census = new CensusState();
  readonly isolation: Isolation;
  readonly #view: Neighbourhood;
  readonly #rng: Rng;
  readonly #exchanges: Exchanges;
  readonly #router: Router;
  readonly #queries: Queries;
  /** The targets with a lookup in flight. */
  readonly #filling = new Set<string>();
  #isRepairDue = false;
  #cancelCensus = (): void => {};

  constructor(view: Neighbourhood, viewSize: number, rng: Rng) {
    this.#view = view;
    this.#rng = rng;
    this.table = new RoutingTable(view, viewSize);
    this.#exchanges = new Exchanges(view, rng.int(2 ** 31), (contact) => this.#replace(contact));
    this.#router = { self: view.self().id, table: this.table, exchanges: this.#exchanges };
    this.isolation = new Isolation(this.#router);
    this.#queries = new Queries(this.#router, (members, last) => {
      this.#acceptCensus(last);
      return this.census.tally(members);
    });
  }

  step(input: RoutingInput, now: Instant): readonly RoutingEffect[] {
    const [version, landmarks] = [this.census.versionInUse, this.isolation.landmarks];
    this.#exchanges.now = now;
    this.#apply(input);
    const saved = { versionInUse: this.census.versionInUse, landmarks: this.isolation.landmarks };
    if (saved.versionInUse !== version || saved.landmarks !== landmarks) this.#emit({ kind: "save", saved });
    return this.#exchanges.effects.splice(0);
  }

  deadline(): Instant | undefined {
    return this.#exchanges.deadline();
  }

  /** Returns the share of a range that responded. The value is 1 only if nothing at all was missed. */
  coverageOf({ missed }: QueryResult, range: IdRange): number {
    const share = missed === 0 ? 0 : Math.max(Number.EPSILON, missed / shareOf(range));
    return Math.min(Math.max(0, 1 - share), this.isolation.coverageMax);
  }

  #apply(input: RoutingInput): void {
    const rng = this.#rng;
    switch (input.kind) {
      case "start":
        this.census.versionInUse = Math.max(this.census.versionInUse, input.saved?.versionInUse ?? 0);
        if (input.saved !== undefined) this.isolation.restore(input.saved.landmarks);
        this.#exchanges.after(rng.next() * pingIntervalMs, () => this.#ping(rng.int(2 ** 16)));
        this.#scheduleCensus();
        return this.table.isJoined
          ? this.#refreshIn(rng.next() * refreshIntervalMs, refreshIntervalMs)
          : this.#join(0);
      case "timeout":
        return this.#exchanges.runTimers();
      case "leaf-set-changed":
        return this.#scheduleRepair();
      case "message":
        return this.#receive(input.message);
      case "lookup":
        return lookUp(this.#router, input.search, (found, hops) =>
          this.#emit({ kind: "looked-up", ticket: input.ticket, found, hops }),
        );
      case "query":
        return this.#queries.start(rng.int(2 ** 32), input, (result) =>
          this.#emit({ kind: "queried", ticket: input.ticket, result }),
        );
      case "evaluated":
        return this.#queries.evaluated(input.ticket, input.result);
    }
  }

  #emit(effect: RoutingEffect): void {
    this.#exchanges.effects.push(effect);
  }

  #receive(message: Message): void {
    const { body } = message;
    switch (body.kind) {
      case "ping":
        return this.#exchanges.reply(message, { kind: "ack" });
      case "find":
        return this.#exchanges.reply(message, find(this.#router, body));
      case "get-census":
        return this.#exchanges.reply(message, { kind: "census", census: this.census.last });
      case "query":
      case "poll":
        return this.#queries.receive(message);
      default:
        return this.#exchanges.receive(message, body);
    }
  }

  /** Looks up this node's ID until the leaf set has the neighbours that the lookup returns. */
  #join(attempt: number): void {
    this.#findNeighbours(5, (isKnown) => {
      if (!this.#view.isSettled() || (!isKnown && attempt < joinAttempts))
        return void this.#exchanges.after(joinRetryMs * Math.min(attempt + 1, 5), () =>
          this.#join(attempt + 1),
        );
      this.table.isJoined = true;
      this.#repair();
      this.#refreshIn(1_000, 2_000);
    });
  }

  /** Begins at a random routing entry, so that the lookup finds and merges a separate ring. */
  #findNeighbours(count: number, done?: (isKnown: boolean) => void): void {
    const entries = this.table.entries();
    if (this.table.ring().contacts.length === 1) return done?.(true);
    const finish = (found: Found | undefined): void => {
      const neighbour = found?.contacts[0];
      if (neighbour !== undefined && this.census.last === undefined)
        this.#exchanges.request(neighbour, { kind: "get-census" }, (response) => {
          if (response?.kind === "census" && this.census.last === undefined)
            this.#acceptCensus(response.census);
        });
      const isNew = this.#introduce(found);
      done?.(found !== undefined && !isNew);
    };
    const via = entries[this.#rng.int(entries.length || 1)];
    lookUp(this.#router, { key: this.#router.self, count, goal: "neighbours" }, finish, via);
  }

  /** Passes members that the leaf set lacks or takes for dead to membership. Returns true if there are any. */
  #introduce(found: Found | undefined): boolean {
    const known = new Set(this.#view.leafSet().flatMap(({ id, status }) => (status === "dead" ? [] : id)));
    const members = found?.members?.filter(({ id, status }) => status === "alive" && !known.has(id)) ?? [];
    if (members.length > 0) this.#emit({ kind: "introduce", members });
    return members.length > 0;
  }

  #refreshIn(delayMs: number, nextDelayMs: number): void {
    this.#exchanges.after(delayMs, () => {
      this.#findNeighbours(1);
      this.#repair();
      this.#refreshIn(nextDelayMs, Math.min(2 * nextDelayMs, refreshIntervalMs));
    });
  }

  #ping(turn: number): void {
    const slots = [...this.table.slots.values()];
    const slot = slots[turn % slots.length] ?? [];
    const entry = slot[Math.floor(turn / slots.length) % slot.length];
    if (entry !== undefined) this.#exchanges.request(entry, { kind: "ping" }, () => {});
    this.#exchanges.after(pingIntervalMs, () => this.#ping(turn + 1));
  }

  #replace(silent: Contact): void {
    const targets = this.table.remove(silent.id);
    if (targets.length > 0) this.isolation.check();
    for (const target of targets) this.#fill(target);
  }

  #scheduleRepair(): void {
    if (this.#isRepairDue || !this.table.isJoined) return;
    this.#isRepairDue = true;
    this.#exchanges.after(repairDelayMs, () => {
      this.#isRepairDue = false;
      this.#repair();
    });
  }

  /** Fits the table to the leaf set, and renews entries that the fleet's growth has left far from their target. */
  #repair(): void {
    const ring = this.table.ring();
    const introduce = (found: Found | undefined): void => void this.#introduce(found);
    for (const entry of ring.missing)
      lookUp(this.#router, { key: entry.id, count: 1, goal: "member" }, introduce, entry);
    // A gap in the leaf set would make nearly every row look necessary.
    if (ring.missing.length > 0) return;
    const [targets, fleetSize] = [this.table.targets(ring), fleetSizeOf(ring)];
    for (const target of this.table.slots.keys())
      if (!targets.includes(target)) this.table.slots.delete(target);
    for (const target of targets) if (this.table.isStale(target, fleetSize)) this.#fill(target);
  }

  #fill(target: string): void {
    if (this.#filling.has(target)) return;
    this.#filling.add(target);
    lookUp(this.#router, { key: target, count: 0, goal: "nearest" }, (found) => {
      this.#filling.delete(target);
      if (found !== undefined) this.table.fill(target, found.contacts);
    });
  }

  #acceptCensus(census: FleetCensus | undefined): void {
    if (census === undefined) return;
    this.census.accept(census);
    if (census.coverage > 0.9)
      this.isolation.counted((census.counts.alive + census.counts.suspect) / census.coverage);
    this.#scheduleCensus();
  }

  #scheduleCensus(): void {
    this.#cancelCensus();
    this.#cancelCensus = this.#exchanges.after(this.census.intervalMs, () => {
      this.#scheduleCensus();
      const [nearest] = nearestOf(censusKey, this.table.ring().contacts, 1);
      if (this.table.isJoined && nearest?.id === this.#router.self) this.#takeCensus(false);
    });
  }

  /** A census carries the previous result to all nodes, so a second census follows at once after a change. */
  #takeCensus(isSecond: boolean): void {
    const { last } = this.census;
    const order = { task: { kind: "census", last }, limit: 0, range: wholeRing, timeoutMs: 0 } as const;
    this.#queries.start(0, order, (result) => {
      // A later census may have overtaken this census.
      if (result?.tally === undefined || this.census.last?.round !== last?.round) return;
      const next = this.census.conclude(result.tally, this.coverageOf(result, wholeRing));
      this.#acceptCensus(next);
      const isChanged =
        next.counts.alive !== last?.counts.alive || next.versions.inUse !== last.versions.inUse;
      if (isChanged && !isSecond) this.#takeCensus(true);
    });
  }
}
