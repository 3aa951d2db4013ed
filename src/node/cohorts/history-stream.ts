/** One cohort's history as a stream: what is kept, then what comes, each line once. */
import * as v from "valibot";
import type { HistoryQuery } from "../../api/deployments.ts";
import { advise } from "../../model/advice-words.ts";
import type { Charter } from "../../model/charter.ts";
import type { HistoryEvent } from "../../model/event.ts";
import type { GroupId } from "../../model/ids.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problem.ts";
import { type Clock, pause } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { eventsMethod } from "../../wire/stream-headers.ts";
import { historyEventSchema } from "../../wire/cohort.ts";
import type { Group } from "./group.ts";
import type { Groups } from "./groups.ts";
import { MessageStream } from "../peers/message-stream.ts";
import type { Peers } from "../peers/peers.ts";
import { mayAnswer, type FleetView } from "./views.ts";

/** Of one member: what is kept, then what comes, until the member ends or the reader lags too far behind. */
export async function* followHistory(
  group: Group,
  { follow, sinceIndex, tail, signal }: HistoryQuery,
): AsyncGenerator<HistoryEvent> {
  // Listening begins before the kept lines are read, so that nothing falls in between.
  const coming = follow ? group.events.follow(signal) : undefined;
  const first = coming?.next();
  let last = 0;
  const kept = (group.state?.history ?? []).filter(({ index }) => index >= sinceIndex);
  for (const event of lastOf(kept, tail)) {
    last = event.index;
    yield event;
  }
  if (coming === undefined || first === undefined) return;
  for (let next = await first; next.done !== true; next = await coming.next()) {
    // An entry's lines are kept before they are published: what was among the kept ones comes once more.
    if (next.value.index > last && next.value.index >= sinceIndex) yield next.value;
  }
}

function lastOf(events: readonly HistoryEvent[], count = Infinity): readonly HistoryEvent[] {
  return events.slice(Math.max(0, events.length - count));
}

export interface HistoryPorts {
  readonly clock: Clock;
  readonly groups: Groups;
  readonly peers: Peers;
  readonly logger: Logger;
  readonly view: FleetView;
  /** The deployment's as it is at the call; undefined when there is none, or no longer. */
  readonly charter: () => Promise<Charter | undefined>;
}

/** Briefly at first, because the next voter will do as well. Where none has answered, those that live may just be slow. */
const openTimeoutsMs = { first: 1_000, again: 3_000 };
const reopenPauseMs = 100;

/**
 * From this node's own member when it has one, else from the first voter that answers. Who follows is led to another
 * one when that ends, until the deployment is deleted. Undefined when there is no such deployment.
 */
export async function openHistory(
  ports: HistoryPorts,
  query: HistoryQuery,
): Promise<Outcome<AsyncIterable<HistoryEvent>, Problem> | undefined> {
  const charter = await ports.charter();
  if (charter === undefined) return undefined;
  const { tail } = query;
  // One line at least, which says where the history ends.
  const first = tail === undefined ? query : { ...query, follow: false, tail: Math.max(1, tail) };
  const opened = await openMember(ports, charter, first);
  if (!opened.ok) return opened;
  const begin = { group: charter.group, source: opened.value };
  if (tail !== undefined) return ok(fromTail(ports, begin, query));
  return query.follow ? ok(followMembers(ports, begin, query)) : opened;
}

interface Begin {
  readonly group: GroupId;
  readonly source: AsyncIterable<HistoryEvent> | undefined;
}

/** Yields the last `tail` events, then follows by a second request. The source has at least one event, also for a `tail` of 0. */
async function* fromTail(
  ports: HistoryPorts,
  { group, source }: Begin,
  { tail, ...query }: HistoryQuery,
): AsyncGenerator<HistoryEvent> {
  const kept = await Array.fromAsync(source ?? []);
  yield* lastOf(kept, tail);
  const sinceIndex = Math.max(query.sinceIndex, (kept.at(-1)?.index ?? 0) + 1);
  if (query.follow) yield* followMembers(ports, { group, source: undefined }, { ...query, sinceIndex });
}

async function* followMembers(
  ports: HistoryPorts,
  begin: Begin,
  query: HistoryQuery,
): AsyncGenerator<HistoryEvent> {
  const { clock, groups, logger } = ports;
  let { source } = begin;
  // An entry may have several lines: the next member tells the last entry again, whole.
  let index = query.sinceIndex;
  let told = 0;
  while (!query.signal.aborted && !groups.isClosed) {
    let known = told;
    try {
      for await (const event of source ?? []) {
        if (event.index === index && known > 0) {
          known -= 1;
          continue;
        }
        told = event.index === index ? told + 1 : 1;
        index = event.index;
        yield event;
      }
    } catch (error) {
      logger.debug("events break off", { error: String(error) });
    }
    await pause(clock, reopenPauseMs);
    const charter = await ports.charter();
    // One of the same name that came after it has a history of its own.
    if (charter?.group !== begin.group) return;
    const next = await openMember(ports, charter, { ...query, sinceIndex: index });
    source = next.ok ? next.value : undefined;
  }
}

async function openMember(
  { groups, peers, logger, view }: HistoryPorts,
  charter: Charter,
  query: HistoryQuery,
): Promise<Outcome<AsyncIterable<HistoryEvent>, Problem>> {
  const here = groups.get(charter.group);
  if (here?.state !== undefined) return ok(followHistory(here, query));
  const { follow, sinceIndex, tail } = query;
  const header = { group: charter.group, follow, sinceIndex, ...(tail === undefined ? {} : { tail }) };
  const { first, again } = openTimeoutsMs;
  const tries = [first, again].flatMap((timeoutMs) => charter.voters.map((voter) => ({ voter, timeoutMs })));
  for (const { voter, timeoutMs } of tries) {
    if (timeoutMs === again && !mayAnswer(view, voter)) continue;
    try {
      const duplex = await peers.open(voter, eventsMethod, header, timeoutMs);
      query.signal.addEventListener("abort", () => duplex.abort(), { once: true });
      return ok(parsedEvents(new MessageStream(duplex)));
    } catch (error) {
      logger.debug("no events from a voter", { voter, error: String(error) });
    }
  }
  return refused({
    code: "unreachable",
    message: `no voter of ${charter.namespace}/${charter.name} can be reached`,
    ...advise`${{ kind: "list-nodes" }} shows who is up`,
  });
}

async function* parsedEvents(stream: MessageStream): AsyncGenerator<HistoryEvent> {
  for await (const message of stream.messages()) yield v.parse(historyEventSchema, message);
}
