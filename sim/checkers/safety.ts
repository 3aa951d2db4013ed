/** Safety invariants, which must hold at every instant under any fault. */
import { isOccupying, type CohortState } from "../../src/core/cohort/state.ts";
import { encodeState } from "../../src/core/cohort/state-codec.ts";
import type { GroupId } from "../../src/model/ids.ts";
import { canonicalJson } from "../../src/model/canonical-json.ts";
import type { World } from "../world/world.ts";

/**
 * Checks these invariants on the live nodes:
 * - W1: no promise ever has two running containers. Promises are identified by ID and lineage, because a
 *   lineage that is recovered after quorum loss can reuse an ID of the old one.
 * - W2: members of a cohort that have applied the same index have the same state.
 * - W3: each term of a cohort has at most one leader.
 * - W4: no promise table exceeds its node's CPU, memory or disk, or assigns a published port twice.
 * - W5: every running container is in its node's promise table.
 * - W6: in a cohort's state, at most one promise occupies a slot (invariant H1 in
 *   docs/internals/protocols/cohort.md).
 * - W7: a cohort's history is append-only.
 * - W8: no promise table violates anti-affinity or a deployment's per-node replica limit.
 */
export class SafetyChecker {
  readonly #world: World;
  readonly #states = new Map<string, string>();
  readonly #leaders = new Map<string, string>();
  readonly #judged = new WeakSet<CohortState>();
  readonly #histories = new Map<GroupId, string[]>();
  /** The first cohort in whose state each promise was seen, keyed by promise ID and node ID. */
  readonly #givers = new Map<string, GroupId>();
  readonly violations: string[] = [];

  constructor(world: World) {
    this.#world = world;
  }

  check(): void {
    for (const node of this.#world.live) {
      this.#checkGroups(node.name, node);
      this.#checkPromiseTable(node);
    }
    this.#checkPromises();
  }

  #fail(text: string): void {
    this.violations.push(`${this.#world.clock.now().toFixed(1)} ms: ${text}`);
  }

  #checkPromises(): void {
    const seen = new Map<string, string>();
    for (const { deployment, promise, container, node } of this.#world.running()) {
      const key = `${node.name} ${promise}`;
      const run = `${promise} ${container} ${this.#givers.get(`${promise} ${node.id}`)}`;
      const other = seen.get(run);
      if (other !== undefined)
        this.#fail(`W1: ${container} of ${deployment} (${promise}) runs twice: ${other} and ${key}`);
      seen.set(run, key);
    }
  }

  #checkGroups(name: string, node: World["nodes"][number]): void {
    for (const member of node.agent?.cohorts() ?? []) {
      const { state } = member;
      if (state === undefined) continue;
      if (!this.#judged.has(state)) {
        this.#judged.add(state);
        this.#checkState(name, state);
        for (const { id, node: holder } of state.promises.values())
          if (!this.#givers.has(`${id} ${holder}`)) this.#givers.set(`${id} ${holder}`, state.group);
      }
      // Use Raft's own status, because the cohort code above Raft learns of a new leader only after the next
      // commit to the local database.
      const status = member.status();
      if (status.leader !== node.id) continue;
      const term = `${member.id}#${status.term}`;
      const leader = this.#leaders.get(term);
      if (leader === undefined) this.#leaders.set(term, name);
      else if (leader !== name) this.#fail(`W3: ${leader} and ${name} lead ${term}`);
    }
  }

  #checkState(name: string, state: CohortState): void {
    const at = `${state.group}@${state.index}`;
    const text = canonicalJson(encodeState(state));
    const known = this.#states.get(at);
    if (known !== undefined) {
      if (known !== text) this.#fail(`W2: ${name} differs at ${at}`);
      return;
    }
    this.#states.set(at, text);
    const occupied = new Set<number>();
    for (const promise of state.promises.values()) {
      if (!isOccupying(promise)) continue;
      if (occupied.has(promise.replica)) this.#fail(`W6: slot ${promise.replica} is promised twice at ${at}`);
      occupied.add(promise.replica);
    }
    this.#checkHistory(state, at);
  }

  #checkHistory({ group, history, historyCount }: CohortState, at: string): void {
    const lines = this.#histories.get(group) ?? [];
    this.#histories.set(group, lines);
    const first = historyCount - history.length;
    history.forEach((event, i) => {
      const line = canonicalJson(event);
      const known = lines[first + i];
      if (known === undefined) lines[first + i] = line;
      else if (known !== line) this.#fail(`W7: line ${first + i} of the history changed at ${at}`);
    });
  }

  #checkPromiseTable(node: World["nodes"][number]): void {
    const summary = node.agent?.promiseTableSummary();
    if (summary === undefined) return;
    let cpuMillis = 0;
    let memoryBytes = 0;
    const ports = new Map<string, string>();
    for (const line of summary.lines) {
      cpuMillis += line.resources.cpuMillis;
      memoryBytes += line.resources.memoryBytes;
      for (const { published, protocol } of line.ports) {
        if (published === undefined) continue;
        const holder = ports.get(`${published}/${protocol}`);
        if (holder !== undefined && (holder !== line.deployment || !summary.sharesPorts))
          this.#fail(`W4: ${node.name} promised port ${published}/${protocol} twice`);
        ports.set(`${published}/${protocol}`, line.deployment);
      }
    }
    if (cpuMillis > summary.capacity.cpuMillis) this.#fail(`W4: ${node.name} over-committed its CPU`);
    if (memoryBytes > summary.capacity.memoryBytes) this.#fail(`W4: ${node.name} over-committed its memory`);
    const diskBytes = summary.lines.reduce((sum, { resources }) => sum + (resources.diskBytes ?? 0), 0);
    if (diskBytes > (summary.capacity.diskBytes ?? Infinity))
      this.#fail(`W4: ${node.name} over-committed its disk`);
    for (const { holder, place } of summary.lines) {
      const others = place?.on?.filter((one) => one.startsWith("runs!=")).map((one) => one.slice(6)) ?? [];
      const conflicting = summary.lines.find(
        (line) => line.holder !== holder && others.includes(line.holder),
      );
      if (conflicting !== undefined)
        this.#fail(`W8: ${node.name} has both ${conflicting.holder} and ${holder}, despite anti-affinity`);
      const count = summary.lines.filter((line) => line.holder === holder).length;
      const most = others.includes(holder) || place?.everywhere === true ? 1 : (place?.perNode ?? Infinity);
      if (count > most) this.#fail(`W8: ${node.name} has ${count} replicas of ${holder}`);
    }
    const promised = new Set(summary.lines.map(({ promise }) => promise));
    for (const { spec, status } of node.machine.all()) {
      const promise = spec.labels["muster.promise"];
      if (
        status.phase === "running" &&
        promise !== undefined &&
        !promised.has(promise) &&
        !summary.released.has(promise)
      ) {
        this.#strays.set(
          `${node.name} ${spec.id}`,
          this.#strays.get(`${node.name} ${spec.id}`) ?? this.#world.clock.now(),
        );
      } else {
        this.#strays.delete(`${node.name} ${spec.id}`);
      }
    }
    for (const [key, since] of this.#strays) {
      if (!key.startsWith(`${node.name} `) || this.#world.clock.now() - since < strayGraceMs) continue;
      this.#fail(`W5: ${key} runs without a promise`);
      this.#strays.delete(key);
    }
  }

  /**
   * The time at which each container without a promise was first seen. A restarted agent has
   * `strayGraceMs` to remove the leftovers of its crash.
   */
  readonly #strays = new Map<string, number>();
}

const strayGraceMs = 5_000;
