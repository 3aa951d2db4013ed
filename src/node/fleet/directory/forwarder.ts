/**
 * Directory requests with a partial view. The state machine sees only the leaf set, so a request runs on a
 * directory node of its key, which a lookup finds.
 */
import type * as v from "valibot";
import { recordKinds } from "../../../core/directory/kinds/table.ts";
import {
  creationOf,
  mergeRecords,
  overlap,
  tombstonesOf,
  withoutTombstones,
  type DirectoryRecord,
  type RecordRef,
} from "../../../core/directory/record.ts";
import {
  directoryDefaults,
  type Copy,
  type DirectoryEffect,
  type ClaimOutcome,
} from "../../../core/directory/protocol.ts";
import { isUp, type MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import type { Clock } from "../../../ports/clock.ts";
import { forwardMethodsOf } from "../../../wire/cohort/directory.ts";
import type { Frozen, Method, Peers } from "../../peers/peers.ts";
import type { Discovery } from "../discovery/discovery.ts";
import { recordSchema } from "../../../core/directory/kinds/record-schema.ts";

export interface ForwarderPorts {
  readonly clock: Clock;
  readonly peers: Peers;
  readonly discovery: Discovery;
}

export const forwarded = forwardMethodsOf(recordKinds, recordSchema);

/** The next directory node also gets the request after this time. All requests are idempotent. */
const hedgeMs = 150;
const callTimeoutMs = 1_000;
/** Enough to find live members behind many dead ones. */
const nearestMax = 64;

export interface Route {
  /** The live directory nodes, in the order in which to try them. */
  readonly nodes: readonly NodeId[];
  /** The nodes that would store the record if all machines were up. */
  readonly witnesses: readonly MemberRecord[];
}

/** Looks up a key's directory nodes. The route is empty if the lookup fails. */
export async function routeTo({ discovery, peers }: ForwarderPorts, key: string): Promise<Route> {
  const { directoryNodes: count } = directoryDefaults;
  const nearest = (await discovery.nearest(key, nearestMax)) ?? [];
  const live = nearest.filter(isUp).slice(0, count);
  const nodes = live.map(({ id }) => id).sort((a, b) => Number(b === peers.self) - Number(a === peers.self));
  return { nodes, witnesses: nearest.slice(0, count) };
}

/** Resolves with the first response from a node of the route. Rejects with ProblemError if none responds. */
export function forward<Q extends v.GenericSchema, R extends v.GenericSchema>(
  { clock, peers }: ForwarderPorts,
  { nodes }: Route,
  method: Method<Q, R>,
  request: Frozen<v.InferInput<Q>>,
): Promise<v.InferOutput<R>> {
  const { promise, resolve, reject } = Promise.withResolvers<v.InferOutput<R>>();
  const untried = [...nodes];
  let failures = 0;
  let cancelHedge = (): void => {};
  const tryNext = (): void => {
    cancelHedge();
    if (failures === nodes.length) return reject(new ProblemError(unreachableDirectory));
    const node = untried.shift();
    if (node === undefined) return;
    cancelHedge = clock.at(clock.now() + hedgeMs + peers.leewayMs, tryNext);
    peers.call(node, method, request, callTimeoutMs + peers.leewayMs).then(resolve, () => {
      failures += 1;
      tryNext();
    });
  };
  tryNext();
  return promise.finally(() => {
    untried.length = 0;
    cancelHedge();
  });
}

export const unreachableDirectory: Problem = {
  code: "unreachable",
  message: "this node cannot reach the directory nodes that the request needs",
  next: "run the command again in a few seconds, or use another node",
};

/** Runs `read` for all items. With a partial view each costs a lookup and a connection, so they run in batches. */
export async function inBatches<Item, Result>(
  { isPartial }: Pick<Discovery, "isPartial">,
  items: readonly Item[],
  read: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const size = isPartial ? 64 : Infinity;
  const results: Result[][] = [];
  for (let at = 0; at < items.length; at += size)
    results.push(await Promise.all(items.slice(at, at + size).map(read)));
  return results.flat();
}

export type Reply = Extract<DirectoryEffect, { readonly kind: "reply" }>;
export type PutDone = Extract<DirectoryEffect, { readonly kind: "put-done" }>;

interface LocalRequests {
  get(ref: RecordRef): Promise<Reply>;
  put(copy: Copy): Promise<PutDone | undefined>;
  claim(record: DirectoryRecord): Promise<ClaimOutcome>;
  unclaim(record: DirectoryRecord): void;
}

/** Readers poll some indexes, and thousands of tombstones would make each poll slow. */
const sentTombstonesMax = 100;

export function withFewTombstones(reply: Reply): Reply {
  if (reply.record?.kind !== "index") return reply;
  const omitted = tombstonesOf(reply.record).slice(sentTombstonesMax);
  return { ...reply, record: withoutTombstones(reply.record, new Set(omitted.map(({ name }) => name))) };
}

export function serveForwarded(
  peers: Peers,
  directory: { directoryNodesOf(key: string): readonly NodeId[]; isFull(namespace: string): boolean },
  local: LocalRequests,
): void {
  const checked = <Ref extends RecordRef>(ref: Ref): Ref => {
    if (directory.directoryNodesOf(ref.key).length > 0) return ref;
    throw new Error(`this node is not a directory node of the key ${ref.key}`);
  };
  peers.handle(forwarded.get, async (_from, ref) => withFewTombstones(await local.get(checked(ref))));
  peers.handle(forwarded.isFull, (_from, namespace) => directory.isFull(namespace));
  peers.handle(forwarded.put, async (_from, { record, gone }) => {
    const done = await local.put({ record: checked(record), gone });
    if (done === undefined) throw new Error("the directory record is invalid");
    const isSettled = done.acks >= directoryDefaults.directoryNodes;
    return { record: mergeRecords(record, overlap(done.record, record)), isSettled };
  });
  peers.handle(forwarded.claim, (_from, record) => {
    if (creationOf(record) === undefined) throw new Error(`a record of kind ${record.kind} has no claims`);
    return local.claim(checked(record));
  });
  peers.handle(forwarded.unclaim, (_from, record) => {
    local.unclaim(checked(record));
    return {};
  });
}
