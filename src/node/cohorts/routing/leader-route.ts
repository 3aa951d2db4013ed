/**
 * Routing of a request from any node to a cohort's leader. The first node tried is the leader known to this
 * node's cohort member, followed by the voters. If a response names the leader, that node is tried next.
 */
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { type Clock, pause } from "../../../ports/clock.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { mayRespond, type FleetView } from "../views/deployment-views.ts";

/** A node's response to a request for the leader. With `mayBeDone`, this attempt of a write may take effect. */
export type LeaderResponse<T> =
  | { readonly kind: "done"; readonly value: T }
  | { readonly kind: "not-steward"; readonly steward?: NodeId | undefined; readonly mayBeDone?: boolean }
  | { readonly kind: "unknown-group" }
  | {
      readonly kind: "failed";
      readonly reason: string;
      readonly isTimeout?: boolean;
      readonly mayBeDone?: boolean;
    };

export interface LeaderRoutePorts {
  readonly clock: Clock;
  readonly peers: { readonly leewayMs: number };
  /** Provides the leader according to the local member. */
  readonly cohortMembers: { get(group: GroupId): { readonly leader: NodeId | undefined } | undefined };
}

export type UserRoutePorts = LeaderRoutePorts & { readonly view: Pick<FleetView, "member"> };

export interface RouteFailure {
  /** The last response of each node that was tried. */
  readonly tried: ReadonlyMap<NodeId, string>;
  /** True if no voter knew the group, so the cohort record may be outdated. */
  readonly isStale: boolean;
  /** True if any attempt of a write may have taken effect, or may still do so. */
  readonly mayBeDone: boolean;
}

const retryPauseMs = 50;
/**
 * Timeout for one attempt, in case the node dies during the request. A node that times out is tried again
 * later.
 */
const attemptTimeoutMs = 500;
/** Deadline for user requests, chosen so that a "no quorum" error arrives within two seconds. */
const userDeadlineMs = 1_950;
/**
 * Extra time for an election. Voters take up to 2.4 s to notice that the leader's agent has stopped, and a
 * split vote takes another 1.9 s.
 */
const electionGraceMs = 3_000;

type Route = Pick<CohortRecord, "group" | "voters">;
export type Call<T> = (node: NodeId, timeoutMs: number) => Promise<LeaderResponse<T>>;
export type Routed<T> =
  { readonly ok: true; readonly value: T } | { readonly ok: false; readonly error: RouteFailure };

/** Sorts the live nodes first. A node outside the cohort would otherwise wait for a lost voter in each request. */
export function aliveFirst(discovery: Pick<Discovery, "known">, nodes: readonly NodeId[]): readonly NodeId[] {
  const rankOf = (node: NodeId): number => (discovery.known(node)?.status === "alive" ? 0 : 1);
  return nodes.toSorted((a, b) => rankOf(a) - rankOf(b));
}

/**
 * Routes a user request that needs a leader. The deadline is extended if a response is still likely: either
 * most voters are up and electing a leader, or the only voter is alive and slow, for example because its disk
 * stalls.
 */
export function callLeaderForUser<T>(
  ports: UserRoutePorts,
  record: Route,
  send: Call<T>,
): Promise<Routed<T>> {
  const { voters } = record;
  return callLeader(ports, record, ports.clock.now() + userDeadlineMs, send, ({ tried, hasTimedOut }) => {
    const isElecting = voters.filter((node) => tried.get(node) === "not-steward").length > voters.length / 2;
    const isSlow = hasTimedOut && voters.length === 1 && voters.every((node) => mayRespond(ports.view, node));
    // An election and the new leader's first commits take several round trips.
    return isElecting || isSlow ? electionGraceMs + 2 * ports.peers.leewayMs : 0;
  });
}

/**
 * Retries until a leader responds or the deadline passes. `extensionMs` extends the deadline based on the
 * responses so far. `send` receives the timeout for its attempt and must be idempotent. The deadline and the
 * attempt timeout both grow by `leewayMs`, because the leader's voters may be on high-latency links.
 */
export async function callLeader<T>(
  ports: LeaderRoutePorts,
  record: Route,
  baseDeadline: number,
  send: Call<T>,
  extensionMs: (soFar: Pick<RouteFailure, "tried"> & { readonly hasTimedOut: boolean }) => number = () => 0,
): Promise<Routed<T>> {
  const { leewayMs } = ports.peers;
  const tried = new Map<NodeId, string>();
  let mayBeDone = false;
  let hasTimedOut = false;
  let timeoutMs = attemptTimeoutMs;
  const timeLeftMs = (): number =>
    baseDeadline + leewayMs + extensionMs({ tried, hasTimedOut }) - ports.clock.now();
  for (;;) {
    const local = ports.cohortMembers.get(record.group);
    const queue = [...(local?.leader === undefined ? [] : [local.leader]), ...record.voters];
    const queried = new Set<NodeId>();
    let unknownGroupCount = 0;
    for (let node = queue.shift(); node !== undefined; node = queue.shift()) {
      if (queried.has(node)) continue;
      queried.add(node);
      const leftMs = timeLeftMs();
      if (leftMs <= 0) return { ok: false, error: { tried, isStale: false, mayBeDone } };
      const response = await send(node, Math.min(leftMs, timeoutMs + leewayMs));
      if (response.kind === "done") return { ok: true, value: response.value };
      if (response.kind === "unknown-group") unknownGroupCount += 1;
      if (response.kind === "not-steward" && response.steward !== undefined) queue.unshift(response.steward);
      mayBeDone ||= mayTakeEffect(response);
      hasTimedOut ||= response.kind === "failed" && response.isTimeout === true;
      tried.set(node, response.kind === "failed" ? response.reason : response.kind);
    }
    if (unknownGroupCount === queried.size) return { ok: false, error: { tried, isStale: true, mayBeDone } };
    if (timeLeftMs() <= retryPauseMs) return { ok: false, error: { tried, isStale: false, mayBeDone } };
    // A sole voter has no alternative, and drops each change that expires while it waits for a slow disk.
    const isWaitedFor = hasTimedOut && extensionMs({ tried, hasTimedOut }) > 0;
    if (isWaitedFor && record.voters.length === 1) timeoutMs = Math.min(2 * timeoutMs, userDeadlineMs);
    await pause(ports.clock, retryPauseMs);
  }
}

export function mayTakeEffect(response: LeaderResponse<unknown>): boolean {
  return "mayBeDone" in response && response.mayBeDone;
}
