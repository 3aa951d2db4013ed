/**
 * Checks the watch API with clients that switch nodes and resume from the last watch versions (resume tokens)
 * that they received. Each client must end with the fleet's true states and events (invariants W1 to W5 in
 * docs/internals/protocols/watch.md).
 */
import type { WatchQuery } from "../../src/api/watch.ts";
import type { CohortState } from "../../src/core/cohort/state.ts";
import type { Rng } from "../../src/core/rng.ts";
import { randomStream } from "../world/random-stream.ts";
import { lineageIn, parseVersion } from "../../src/core/watch/position.ts";
import { defined } from "../../src/model/assert.ts";
import type { HistoryEvent } from "../../src/model/cohort/event.ts";
import { isDeployment } from "../../src/model/deployment/workload.ts";
import { deploymentName } from "../../src/model/deployment/spec.ts";
import { epochOf } from "../../src/model/ids.ts";
import { watchSilenceMs, type WatchedDeployment, type WatchLine } from "../../src/model/watch/stream.ts";
import { pause } from "../../src/ports/clock.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import type { NodeView } from "../../src/model/views.ts";
import { isLeftAlone } from "./convergence.ts";
import { isExempt } from "./exemptions.ts";

/** A watch client and the state that it accumulates from the stream, across any number of nodes. */
export class WatchClient {
  readonly lines: WatchLine[] = [];
  readonly states = new Map<string, { readonly version: string; readonly is: WatchedDeployment }>();
  readonly events = new Map<string, HistoryEvent[]>();
  readonly nodes = new Map<string, NodeView>();
  readonly missed = new Set<string>();
  /**
   * The deployments whose state may be stale, according to the latest `synced` message. Undefined until the
   * current node has sent a `synced` message.
   */
  unsure: readonly string[] | undefined;
  node: SimulatedNode | undefined;
  receivedAt = 0;
  /** Delay after each batch of messages, to simulate a slow client. */
  slowMs = 0;
  /** Called before each watch message is processed. */
  onLine: (line: WatchLine) => void = () => {};
  readonly #world: World;
  readonly #bookmarks = new Map<string, string>();
  #query: Omit<WatchQuery, "signal">;
  #abort = new AbortController();

  constructor(world: World, query: Omit<WatchQuery, "signal"> = { kinds: ["deployment", "event"] }) {
    this.#world = world;
    this.#query = query;
  }

  moveTo(node: SimulatedNode): this {
    const isResumed = this.node !== undefined;
    this.leave();
    const { signal } = (this.#abort = new AbortController());
    const deployment = Object.fromEntries([...this.states].map(([name, { version }]) => [name, version]));
    this.nodes.clear();
    const have = isResumed ? { have: { deployment, event: Object.fromEntries(this.#bookmarks) } } : {};
    const opened = defined(node.agent, "an agent").watch.open({ ...this.#query, ...have, signal });
    [this.node, this.unsure, this.receivedAt] = [node, undefined, this.#world.clock.now()];
    // The stream fails when its node shuts down. The client then receives nothing more.
    if (opened.ok) this.#read(opened.value, signal).catch(() => undefined);
    return this;
  }

  leave(): void {
    this.#abort.abort();
  }

  async #read(batches: AsyncIterable<readonly WatchLine[]>, signal: AbortSignal): Promise<void> {
    for await (const lines of batches) {
      if (signal.aborted) return;
      for (const line of lines) this.#handleLine(line);
      if (this.slowMs > 0) await pause(this.#world.clock, this.slowMs, signal);
    }
  }

  #handleLine(line: WatchLine): void {
    this.onLine(line);
    this.receivedAt = this.#world.clock.now();
    if (!("beat" in line)) this.lines.push(line);
    if ("synced" in line) {
      const { tail: _tail, ...query } = this.#query;
      [this.unsure, this.#query] = [line.unsure, query];
    } else if ("deployment" in line) {
      if ("gone" in line) this.states.delete(line.deployment);
      else this.states.set(line.deployment, line);
    } else if ("node" in line) {
      if ("gone" in line) this.nodes.delete(line.node);
      else this.nodes.set(line.node, line.is);
    } else if ("event" in line) {
      if ("gone" in line) this.#bookmarks.delete(line.event);
      if ("missed" in line) this.missed.add(line.event);
      if ("version" in line) this.#bookmarks.set(line.event, line.version);
      if ("is" in line) this.events.set(line.event, [...(this.events.get(line.event) ?? []), line.is]);
    }
  }
}

/**
 * Returns a label that identifies an event. The label omits the log index, because recovery after quorum loss
 * rewrites indexes.
 */
function labelOf({ deployment, epoch, atMs, kind, actor, node, promise, cause }: HistoryEvent): string {
  return [deployment, epoch, atMs, kind, actor, node, promise, cause].join(" ");
}

/** Returns the leader's state of each existing deployment. */
export function leaderStates(world: World): ReadonlyMap<string, CohortState> {
  const leading = world.live.flatMap(
    ({ agent }) => agent?.cohorts().filter((one) => one.isCurrentLeader) ?? [],
  );
  const living = leading.flatMap(({ state }) =>
    state === undefined || state.status === "deleted" || !isDeployment(state.spec) ? [] : state,
  );
  return new Map(living.map((state) => [deploymentName(state.spec), state]));
}

const firstEpochOf = ({ relations, epoch }: CohortState): number => relations?.first?.epoch ?? epoch;

/** Returns the group that wrote an event: the cohort itself, or the ancestor from which it inherited the event. */
function writerOf({ group, relations }: CohortState, { epoch }: HistoryEvent): string {
  const ancestor = relations?.line.findLast((one) => epochOf(one.group) === epoch);
  return epoch === epochOf(group) ? group : (ancestor?.group ?? "a forgotten ancestor");
}

export class WatchChecker {
  readonly violations: string[] = [];
  readonly #world: World;
  readonly #rng: Rng;
  /**
   * Three clients. The first stays on a node until that node is unresponsive. The second switches nodes
   * often. The third switches often and also reads slowly.
   */
  readonly #followers: readonly WatchClient[];
  readonly #noted = new WeakSet<CohortState>();
  /**
   * For each deleted deployment name, the greatest epoch at which a deleted cohort of that name was first
   * created (see `firstEpochOf`).
   */
  readonly #deleted = new Map<string, number>();
  readonly #lineages = new Map<string, Set<string>>();
  /**
   * For each event label, the lines that have it, each identified by its lineage and number. Rival creations
   * or recoveries can write equal events in the same millisecond, and a client receives all of them.
   */
  readonly #written = new Map<string, Set<string>>();
  /**
   * Lineages from which a client switched to a lineage that was created earlier. This is allowed only if the
   * abandoned lineage does not survive.
   */
  readonly #left = new Set<string>();
  /** By lineage, the highest index that a member has applied, and the terms of its leaders. */
  readonly #logs = new Map<string, { index: number; readonly terms: Set<number> }>();
  /** Lineages that have had a new leader without some applied entries, as only a disk rollback allows. */
  readonly #rolledBack = new Set<string>();

  constructor(world: World) {
    this.#world = world;
    this.#rng = randomStream(world.options.seed, "watch clients");
    const kinds = ["deployment", "event", ...(world.options.viewSize ? (["node"] as const) : [])] as const;
    this.#followers = [0, 0, 1_500].map((slowMs) => {
      const follower = new WatchClient(world, { kinds });
      follower.slowMs = slowMs;
      follower.onLine = (line) => this.#check(follower, line);
      return follower;
    });
    const { afterEvent } = world;
    world.afterEvent = () => (afterEvent(), this.#note());
  }

  act(): void {
    const { live, clock } = this.#world;
    for (const [at, follower] of this.#followers.entries()) {
      const isSilent = follower.node === undefined || clock.now() - follower.receivedAt > watchSilenceMs;
      const next = live[this.#rng.int(Math.max(1, live.length))];
      if (next?.life.isStopped === false && (isSilent || (at > 0 && this.#rng.int(8) === 0)))
        follower.moveTo(next);
    }
  }

  /**
   * Runs the final checks on a converged fleet, and disconnects the clients. A client may keep a deployment
   * that has lost entries and that the fleet has forgotten, as `unsure`.
   */
  async checkFinal(lostEntries: readonly string[] = []): Promise<void> {
    const world = this.#world;
    const differences = (): readonly string[] => {
      for (const follower of this.#followers)
        if (world.clock.now() - follower.receivedAt > watchSilenceMs)
          follower.moveTo(defined(world.live[0], "a node"));
      return this.#followers.flatMap((follower) => this.#differences(follower, lostEntries));
    };
    await world.until(() => differences().length === 0, 30_000, 250);
    this.violations.push(...differences());
    for (const [name, { group }] of leaderStates(world))
      if (this.#left.has(lineageIn(group)))
        this.violations.push(`watch W2: a client abandoned the surviving lineage of ${name}`);
    for (const follower of this.#followers) {
      follower.leave();
      for (const [label, same] of Map.groupBy([...follower.events.values()].flat(), labelOf))
        if (same.length > (this.#written.get(label)?.size ?? 0))
          this.violations.push(`watch W5: delivered ${same.length} times: ${label}`);
    }
  }

  #differences(
    { states, events, unsure, missed, nodes }: WatchClient,
    lostEntries: readonly string[],
  ): readonly string[] {
    const leading = leaderStates(this.#world);
    const forgotten = new Set(
      unsure?.filter(
        (name) => !leading.has(name) && isExempt("watch after a restore", lostEntries.includes(name)),
      ),
    );
    const found = [...states.keys()]
      .filter((name) => !leading.has(name) && !forgotten.has(name))
      .map((name) => `W1: a client still has the deleted ${name}`);
    if (unsure?.length !== forgotten.size) found.push(`W1: unsure of ${unsure?.join() ?? "all"}`);
    for (const [name, state] of leading) {
      const { version = "", is } = states.get(name) ?? {};
      // An unfinished run-once replica of a destroyed node stays in the log, and is shown as broken.
      const promises = [...state.promises.values()].filter(
        (one) =>
          one.stage !== "broken" && (one.phase === "completed" || !isLeftAlone(this.#world, state, one)),
      );
      const shown = is?.replicas.filter(({ phase }) => phase !== "broken").map(({ promise }) => promise);
      const isSame =
        parseVersion(version)?.position.lineage === lineageIn(state.group) &&
        is?.templateHash === state.templateHash &&
        is.desired === (state.status === "active" ? state.spec.replicas : 0) &&
        shown?.toSorted().join() ===
          promises
            .map(({ id }) => id)
            .toSorted()
            .join();
      if (!isSame) found.push(`W1: ${name} is ${version}, not ${state.group} at ${state.index}`);
      const reported = new Set(events.get(name)?.map(labelOf));
      // A recovery may inherit an uncommitted event, whose number the client already has from the ancestor.
      const isReplaced = ({ epoch, number }: HistoryEvent): boolean =>
        epoch < state.epoch &&
        events.get(name)?.some((one) => one.epoch === epoch && one.number === number) === true;
      // A cohort that is recovered from its cohort record generates a new first event.
      const lacked = state.history.find(
        (event, at) =>
          !reported.has(labelOf(event)) &&
          !isExempt(
            "event replaced by a recovery",
            isReplaced(event) || (at === 0 && state.relations !== undefined),
          ),
      );
      if (lacked !== undefined)
        found.push(`W5: ${name} lacks ${labelOf(lacked)} (missed: ${missed.has(name)})`);
    }
    if (this.#world.options.viewSize !== undefined) {
      const shown = new Set(nodes.values().flatMap(({ id, status }) => (status === "alive" ? [id] : [])));
      for (const id of shown.symmetricDifference(new Set(this.#world.live.map((node) => node.id))))
        found.push(`W1: the node ${id} is ${shown.has(id) ? "wrongly" : "not"} shown as alive`);
    }
    return found.map((text) => `watch ${text}`);
  }

  #check({ states, nodes }: WatchClient, line: WatchLine): void {
    this.#note();
    const addViolation = (text: string): void =>
      void this.violations.push(`watch ${text}: ${JSON.stringify(line).slice(0, 100)}`);
    if ("missed" in line && !this.#deleted.has(line.event) && this.#lineages.get(line.event)?.size === 1)
      addViolation("W5: events of a short history are reported as missed");
    if ("node" in line && "gone" in line && nodes.get(line.node)?.status === "alive")
      if (this.#world.live.some(({ id }) => id === nodes.get(line.node)?.id))
        addViolation("W3: a live node is reported as gone");
    if (!("deployment" in line)) return;
    const previous = parseVersion(states.get(line.deployment)?.version ?? "")?.position;
    if ("gone" in line) {
      if ((this.#deleted.get(line.deployment) ?? -1) < (previous?.firstEpoch ?? 0))
        addViolation("W3: an existing deployment is reported as gone");
      return;
    }
    const next = defined(parseVersion(line.version), "a version").position;
    if (
      previous?.lineage === next.lineage &&
      next.index < previous.index &&
      !isExempt("watch after a restore", this.#rolledBack.has(next.lineage))
    )
      addViolation(`W2: the index went back from ${previous.index}`);
    if (previous !== undefined && previous.lineage !== next.lineage && next.firstEpoch < previous.firstEpoch)
      this.#left.add(previous.lineage);
  }

  #noteLog({ group, index, stewardTerm }: CohortState, isLeader: boolean): void {
    const log = this.#logs.get(lineageIn(group)) ?? { index, terms: new Set<number>() };
    this.#logs.set(lineageIn(group), log);
    if (isLeader && !log.terms.has(stewardTerm) && index < log.index) this.#rolledBack.add(lineageIn(group));
    log.terms.add(stewardTerm);
    log.index = Math.max(log.index, index);
  }

  #note(): void {
    for (const { agent } of this.#world.live)
      for (const member of agent?.cohorts() ?? []) {
        const { state } = member;
        if (state === undefined || this.#noted.has(state)) continue;
        this.#noted.add(state);
        this.#noteLog(state, member.isCurrentLeader);
        const name = deploymentName(state.spec);
        this.#lineages.set(name, (this.#lineages.get(name) ?? new Set<string>()).add(state.group));
        if (state.status !== "active")
          this.#deleted.set(name, Math.max(this.#deleted.get(name) ?? 0, firstEpochOf(state)));
        for (const [at, event] of state.history.entries()) {
          const [label, number] = [labelOf(event), state.historyCount - state.history.length + at];
          const line = `${writerOf(state, event)} ${number}`;
          this.#written.set(label, (this.#written.get(label) ?? new Set<string>()).add(line));
        }
      }
  }
}
