/** A cohort's history as a stream: stored events first, then live events, without duplicates. */
import * as v from "valibot";
import type { HistoryQuery } from "../../../api/deployments.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { HistoryEvent } from "../../../model/cohort/event.ts";
import type { GroupId } from "../../../model/ids.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { type Clock, pause } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import { eventsMethod } from "../../../wire/rpc/streams.ts";
import { historyEventSchema } from "../../../wire/cohort/log-entries.ts";
import type { CohortMember } from "../cohort-member.ts";
import type { CohortMembers } from "../cohort-members.ts";
import { MessageStream } from "../../peers/message-stream.ts";
import type { Peers } from "../../peers/peers.ts";
import { mayRespond } from "../views/deployment-views.ts";
import { locatedView, type LocatingPorts } from "../views/located-view.ts";
import type { Freshness } from "../../../model/views.ts";

/**
 * Yields the local member's stored events, then live events until the member stops or the consumer lags too
 * far behind.
 */
export async function* followHistory(
  member: CohortMember,
  { follow, sinceIndex, tail, signal }: HistoryQuery,
): AsyncGenerator<HistoryEvent> {
  // Subscribe before reading the stored events, so that no event is missed.
  const live = follow ? member.events.follow(signal) : undefined;
  const first = live?.next();
  let last = 0;
  const kept = (member.state?.history ?? []).filter(({ index }) => index >= sinceIndex);
  for (const event of lastOf(kept, tail)) {
    last = event.index;
    yield event;
  }
  if (live === undefined || first === undefined) return;
  for (let next = await first; next.done !== true; next = await live.next()) {
    // Events are stored before they are published, so skip those that were already yielded.
    if (next.value.index > last && next.value.index >= sinceIndex) yield next.value;
  }
}

function lastOf(events: readonly HistoryEvent[], count = Infinity): readonly HistoryEvent[] {
  return events.slice(Math.max(0, events.length - count));
}

export interface HistoryPorts extends LocatingPorts {
  readonly clock: Clock;
  readonly cohortMembers: CohortMembers;
  readonly peers: Peers;
  readonly logger: Logger;
  /** Returns the deployment's current cohort record, or undefined if the deployment does not exist. */
  readonly record: () => Promise<CohortRecord | undefined>;
  /** Returns the leader and its confirmed log index, or undefined if no leader responds. */
  readonly confirm: (record: CohortRecord) => Promise<Freshness | undefined>;
}

/**
 * The first timeout is short, because any voter can serve the history. If no voter responds, the live ones
 * may just be slow, and are tried again with the longer timeout.
 */
const openTimeoutsMs = { first: 1_000, again: 3_000 };
const reopenPauseMs = 100;

/**
 * Opens the history from this node's cohort member if that is current, otherwise from the leader. Without a
 * leader, any member serves it. With `follow`, the stream reconnects to another member whenever its source
 * ends, until the deployment is deleted. Returns undefined if the deployment does not exist.
 */
export async function openHistory(
  ports: HistoryPorts,
  query: HistoryQuery,
): Promise<Outcome<AsyncIterable<HistoryEvent>, Problem> | undefined> {
  const record = await ports.record();
  if (record === undefined) return undefined;
  const { tail } = query;
  // Fetch at least one event, to learn the index at which the history ends.
  const first = tail === undefined ? query : { ...query, follow: false, tail: Math.max(1, tail) };
  const leader = await ports.confirm(record);
  if (leader === undefined) query.onStale?.();
  const opened = await openMember(ports, record, first, leader);
  if (!opened.ok) return opened;
  const begin = { group: record.group, source: opened.value };
  if (tail !== undefined) return ok(fromTail(ports, begin, query));
  return query.follow ? ok(followMembers(ports, begin, query)) : opened;
}

interface StreamStart {
  readonly group: GroupId;
  readonly source: AsyncIterable<HistoryEvent> | undefined;
}

/**
 * Yields the last `tail` events of `source`. With `follow`, it then opens a second stream for later events.
 * `source` includes the last event even if `tail` is 0, because the second stream starts after that event's
 * index.
 */
async function* fromTail(
  ports: HistoryPorts,
  { group, source }: StreamStart,
  { tail, ...query }: HistoryQuery,
): AsyncGenerator<HistoryEvent> {
  const kept = await Array.fromAsync(source ?? []);
  yield* lastOf(kept, tail);
  const sinceIndex = Math.max(query.sinceIndex, (kept.at(-1)?.index ?? 0) + 1);
  if (query.follow) yield* followMembers(ports, { group, source: undefined }, { ...query, sinceIndex });
}

async function* followMembers(
  ports: HistoryPorts,
  begin: StreamStart,
  query: HistoryQuery,
): AsyncGenerator<HistoryEvent> {
  const { clock, cohortMembers, logger } = ports;
  let { source } = begin;
  // One log entry can produce several events. After a reconnect, the new source resends all events of the
  // last entry. `yieldedCount` is how many of them to skip.
  let index = query.sinceIndex;
  let yieldedCount = 0;
  while (!query.signal.aborted && !cohortMembers.isClosed) {
    let known = yieldedCount;
    try {
      for await (const event of source ?? []) {
        if (event.index === index && known > 0) {
          known -= 1;
          continue;
        }
        yieldedCount = event.index === index ? yieldedCount + 1 : 1;
        index = event.index;
        yield event;
      }
    } catch (error) {
      logger.debug("event stream interrupted", { error: String(error) });
    }
    await pause(clock, reopenPauseMs);
    source = undefined;
    const record = await ports.record().catch(() => "unknown" as const);
    if (record === "unknown") continue;
    // A later deployment with the same name has a separate history.
    if (record?.group !== begin.group) return;
    const next = await openMember(ports, record, { ...query, sinceIndex: index });
    if (next.ok) source = next.value;
  }
}

async function openMember(
  { cohortMembers, peers, logger, view, discovery }: HistoryPorts,
  record: CohortRecord,
  query: HistoryQuery,
  leader?: Freshness,
): Promise<Outcome<AsyncIterable<HistoryEvent>, Problem>> {
  const here = cohortMembers.get(record.group);
  if (here?.state !== undefined && here.state.index >= (leader?.index ?? 0))
    return ok(followHistory(here, query));
  const { follow, sinceIndex, tail } = query;
  const header = { group: record.group, follow, sinceIndex, ...omitUndefined({ tail }) };
  const { first, again } = openTimeoutsMs;
  const voters = [...new Set([...(leader === undefined ? [] : [leader.node]), ...record.voters])];
  const tries = [first, again].flatMap((timeoutMs) => voters.map((voter) => ({ voter, timeoutMs })));
  for (const { voter, timeoutMs } of tries) {
    if (timeoutMs === again && !mayRespond(await locatedView({ view, discovery }, [voter]), voter)) continue;
    try {
      const duplex = await peers.open(voter, eventsMethod, header, timeoutMs);
      if (leader !== undefined && voter !== leader.node) query.onStale?.();
      query.signal.addEventListener("abort", () => duplex.abort(), { once: true });
      return ok(parsedEvents(new MessageStream(duplex)));
    } catch (error) {
      logger.debug("failed to get events from a voter", { voter, error: String(error) });
    }
  }
  return refused({
    code: "unreachable",
    message: `cannot read the events of ${record.namespace}/${record.name}: none of the nodes that store them can be reached`,
    ...advise`${{ kind: "list-nodes" }} shows which nodes are up`,
  });
}

async function* parsedEvents(stream: MessageStream): AsyncGenerator<HistoryEvent> {
  for await (const message of stream.messages()) yield v.parse(historyEventSchema, message);
}
