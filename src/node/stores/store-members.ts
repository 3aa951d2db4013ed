/**
 * The RPC handlers of a store's cohort member. The invariants V1, V2 and so on are in
 * docs/internals/protocols/stores.md.
 */
import type * as v from "valibot";
import { requestsMax, type CohortState } from "../../core/cohort/state.ts";
import { changeStore } from "../../core/cohort/store/change.ts";
import { emptyStore, type StoreChange } from "../../core/cohort/store/state.ts";
import { WriteRate } from "../../core/cohort/store/write-rate.ts";
import type { Members } from "../../core/cohort/messages.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { storeKeyOf } from "../../model/storage/store.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import type { CohortMembers } from "../cohorts/cohort-members.ts";
import type { Peers } from "../peers/peers.ts";
import type { Turn } from "../turn/turn.ts";
import { tooManyWrites } from "./store-messages.ts";
import type { Deadline } from "../peers/deadlines.ts";

export interface StoreMembersPorts {
  readonly peers: Peers;
  readonly cohortMembers: CohortMembers;
  readonly turn: Turn;
  readonly clock: Clock;
  readonly fleet: () => Members;
}

type Write = v.InferOutput<typeof methods.writeStore.request>;
type Written =
  | Exclude<v.InferOutput<typeof methods.writeStore.response>, { readonly kind: "problem" }>
  | { readonly kind: "problem"; readonly problem: Problem };
export type Read = v.InferOutput<typeof methods.readStore.request>;

/** State that a leader keeps only in memory. */
interface LeaderState {
  readonly rate: WriteRate;
  /** Refusals by request ID, oldest first, so that a late duplicate of a refused request is refused too. */
  readonly refusals: Map<string, Problem>;
}

const copyPollIntervalMs = 2;
/**
 * Maximum wait until a second machine has a write. The wait is shorter than the caller's timeout for one
 * attempt, so that the caller gets `uncopied` and retries.
 */
const copyMs = 400;
const noContent = new Uint8Array();

export class StoreMembers {
  readonly #ports: StoreMembersPorts;
  readonly #leaderStates = new WeakMap<CohortMember, LeaderState>();

  constructor(ports: StoreMembersPorts) {
    this.#ports = ports;
    ports.peers.handle(methods.writeStore, async (_from, request, deadline) =>
      this.#write(request, deadline),
    );
    ports.peers.handle(methods.readStore, async (_from, request) => this.#read(request));
  }

  async #write({ group, requestId, change }: Write, deadline: Deadline): Promise<Written> {
    const { cohortMembers, turn, clock } = this.#ports;
    const member = await cohortMembers.joined(group);
    if (member === undefined || member.standing.kind === "yielding") return { kind: "unknown-group" };
    const unproposed = (): Written => ({ ...notLeader(member), isUnproposed: true });
    if (member.bootstrapRefusal !== undefined) return { kind: "problem", problem: member.bootstrapRefusal };
    if (!member.isCurrentLeader) return unproposed();
    const leaderState = this.#leaderStateOf(member);
    const refusal = (): Problem | undefined =>
      member.hasRequest(requestId)
        ? undefined
        : (leaderState.refusals.get(requestId) ?? refusalOf(member.state, change));
    // A refusal reveals the store's state, so it needs the same leadership confirmation as a read (invariant
    // V3).
    if (refusal() !== undefined && !(await member.confirmRead())) return unproposed();
    const problem = refusal();
    if (problem !== undefined) {
      leaderState.refusals.set(requestId, problem);
      for (const oldest of leaderState.refusals
        .keys()
        .take(Math.max(0, leaderState.refusals.size - requestsMax)))
        leaderState.refusals.delete(oldest);
      return { kind: "problem", problem };
    }
    if (!member.hasRequest(requestId) && !leaderState.rate.admits(clock.now()))
      return { kind: "problem", problem: tooManyWrites(storeKeyOf(member.record)) };
    const outcome = await turn.unlessStoreFails(() =>
      member.change(requestId, { kind: "store", change }, undefined, deadline),
    );
    if (!outcome.ok)
      return outcome.error.code === "no-steward"
        ? notLeader(member)
        : { kind: "problem", problem: outcome.error };
    const { index, version = 0, changed } = outcome.value;
    return (await this.#isCopied(member, index))
      ? { kind: "written", version, changed }
      : { kind: "uncopied" };
  }

  /**
   * Returns whether the write at `index` may be acknowledged. A sole voter first waits until another machine
   * has the write on disk, unless no other machine is available (invariant V4).
   */
  async #isCopied(member: CohortMember, index: number): Promise<boolean> {
    const { clock, fleet, peers } = this.#ports;
    const end = clock.now() + copyMs;
    const isAwaited = (): boolean => {
      const { voters, match } = member.status();
      if (voters.length !== 1) return false;
      if ([...match].some(([node, matched]) => node !== peers.self && matched >= index)) return false;
      const { alive, suspect } = fleet();
      const staying = alive.filter(({ isLeaving, isDraining }) => isLeaving !== true || isDraining === true);
      return [...staying, ...suspect].some((node) => node.id !== peers.self);
    };
    while (isAwaited()) {
      if (clock.now() >= end) return false;
      await pause(clock, copyPollIntervalMs);
    }
    return true;
  }

  async #read({ group, isStale, key, prefix = "", withContents, unlessVersion }: Read) {
    const member = await this.#ports.cohortMembers.joined(group);
    if (member === undefined) return { kind: "unknown-group" } as const;
    if (!isStale && !(await member.confirmRead())) return notLeader(member);
    const state = isStale ? newestOf(member) : member.state;
    if (state === undefined) return { kind: "unknown-group" } as const;
    const { store = emptyStore } = state;
    const values = (!isStale && store.version === unlessVersion ? [] : store.values)
      .filter((value) => (key === undefined ? value.key.startsWith(prefix) : value.key === key))
      .map((value) => (withContents ? value : { ...value, content: noContent }));
    return { kind: "read", state: { ...store, values }, isDeleted: state.status !== "active" } as const;
  }

  #leaderStateOf(member: CohortMember): LeaderState {
    const leaderState = this.#leaderStates.get(member) ?? { rate: new WriteRate(), refusals: new Map() };
    this.#leaderStates.set(member, leaderState);
    return leaderState;
  }
}

/**
 * Returns the state for a stale read. If the store has a sole voter, the state includes uncommitted entries,
 * because that voter may have died before announcing that its last entry is committed (invariant V5).
 */
function newestOf(member: CohortMember): CohortState | undefined {
  return member.status().voters.length === 1 ? member.remains()?.state : member.state;
}

function refusalOf(state: CohortState | undefined, change: StoreChange): Problem | undefined {
  if (state?.status !== "active") return undefined;
  const changed = changeStore(state.store ?? emptyStore, change, {
    store: storeKeyOf(state.spec),
    locks: state.locks,
    epoch: state.epoch,
  });
  return changed.ok ? undefined : changed.error;
}

function notLeader({ leader }: CohortMember) {
  return { kind: "not-steward", ...omitUndefined({ steward: leader }) } as const;
}
