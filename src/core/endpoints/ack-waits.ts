/**
 * Tracks callers that wait until all nodes subscribed to a deployment have acked its latest endpoint list.
 * Subscribers that timed out in an earlier wait are skipped.
 */
import type { GroupId, NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { EndpointsEffect } from "./protocol.ts";

interface Wait {
  readonly wait: number;
  readonly group: GroupId;
  readonly index: number;
  readonly until: Instant;
}

interface Followed {
  readonly followers: ReadonlyMap<NodeId, number>;
}

export class AckWaits {
  readonly #lead: (group: GroupId) => Followed | undefined;
  readonly #waits = new Set<Wait>();
  /** Cohorts with a new leader, each with the earliest time at which a wait for acks may succeed. */
  readonly #begun = new Map<GroupId, Instant>();
  /**
   * Subscribers that caused a wait to time out. They do not block further waits until they have caught up.
   */
  readonly #late = new Map<GroupId, Set<NodeId>>();

  constructor(lead: (group: GroupId) => Followed | undefined) {
    this.#lead = lead;
  }

  begin(group: GroupId, until: Instant): void {
    this.#begun.set(group, until);
  }

  add(wait: Wait): void {
    this.#waits.add({ ...wait, until: Math.max(wait.until, this.#begun.get(wait.group) ?? 0) });
  }

  caughtUp(group: GroupId, node: NodeId): void {
    this.#late.get(group)?.delete(node);
  }

  deadline(): Instant {
    let earliest = Infinity;
    for (const { group, until } of this.#waits)
      earliest = Math.min(earliest, until, this.#begun.get(group) ?? Infinity);
    return earliest;
  }

  advance(now: Instant): readonly EndpointsEffect[] {
    for (const [group, until] of this.#begun) if (until <= now) this.#begun.delete(group);
    for (const group of this.#late.keys()) if (this.#lead(group) === undefined) this.#late.delete(group);
    const effects: EndpointsEffect[] = [];
    for (const one of this.#waits) {
      const { wait, group, until } = one;
      const late = this.#behind(one);
      const isReady = late.length === 0 && !this.#begun.has(group);
      if (!isReady && until > now) continue;
      this.#waits.delete(one);
      if (late.length > 0) this.#late.set(group, new Set([...(this.#late.get(group) ?? []), ...late]));
      effects.push({ kind: "settled", wait, late });
    }
    return effects;
  }

  #behind({ group, index }: Wait): readonly NodeId[] {
    const late = this.#late.get(group);
    const followers = this.#lead(group)?.followers ?? [];
    return [...followers]
      .filter(([node, has]) => has < index && late?.has(node) !== true)
      .map(([node]) => node);
  }
}
