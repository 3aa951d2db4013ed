/**
 * Range queries. A node hands each part of a range to the nearest node that it knows, and responds for the
 * part that is nearest to itself. Parts never overlap, so no member counts twice, even if views disagree.
 */
import type { MemberRecord } from "../../model/fleet/member.ts";
import { divideAmong, isInRange, shareOf, type IdRange } from "../../model/fleet/ring.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Router } from "./lookup.ts";
import type { FleetCensus, Message, Query, QueryOrder, QueryResult, Request, Tally } from "./protocol.ts";
import { emptyResult, mergeResults } from "./results.ts";
import type { Ring } from "./table.ts";

export const queriesPerSecondMax = 20;
const weightMax = 2 * queriesPerSecondMax;
/** The weight of the narrowest query in the rate limit. */
const shareMin = 1 / 32;
const runningMax = 1_024;
/** The time for forwarding and for detours around dead nodes, in response timeouts. */
const forwardingTimeouts = 32;

type Part = Omit<Extract<Request, { kind: "query" }>, "kind">;
type Count = (members: readonly MemberRecord[], last: FleetCensus | undefined) => Tally;

interface Run {
  readonly query: Query;
  readonly endsAt: number;
  /** The ranges without a result, each with the function that stops the wait for it. */
  readonly open: Map<IdRange, () => void>;
  readonly silent: Set<NodeId>;
  readonly settle: (range: IdRange, result: QueryResult) => void;
}

export class Queries {
  readonly #router: Router;
  readonly #count: Count;
  /** The newest message of each request that this node is working on. */
  readonly #serving = new Map<string, Message>();
  readonly #evaluations = new Map<number, (result: QueryResult) => void>();
  #window = { endsAt: -Infinity, weight: 0, admitted: new Set<number>() };
  #nextTicket = 0;

  constructor(router: Router, count: Count) {
    this.#router = router;
    this.#count = count;
  }

  /** Refuses a wide query at half the limit for forwarding, so that narrow and running queries have room. */
  start(id: number, { range, timeoutMs, ...order }: QueryOrder, done: (result?: QueryResult) => void): void {
    const query = { id, task: order.task, limit: order.limit, share: shareOf(range) };
    if (!this.#admits(query, query.share > shareMin ? queriesPerSecondMax : weightMax)) return done();
    const budgetMs = timeoutMs + forwardingTimeouts * this.#router.exchanges.timeoutMs;
    this.#run({ query, range, budgetMs }, done);
  }

  /** Handles a query or a poll. A poll for finished work gets no response, so the sender repeats the query. */
  receive(message: Message): void {
    const { exchanges } = this.#router;
    const key = `${message.from.id}/${message.sequence}`;
    if (message.body.kind === "query") {
      const isNew = !this.#serving.has(key);
      this.#serving.set(key, message);
      if (isNew)
        this.#run(message.body, (result) => {
          exchanges.reply(this.#serving.get(key) ?? message, { kind: "result", result });
          this.#serving.delete(key);
        });
    }
    if (this.#serving.has(key)) exchanges.reply(message, { kind: "working" });
  }

  evaluated(ticket: number, result: QueryResult): void {
    this.#evaluations.get(ticket)?.(result);
    this.#evaluations.delete(ticket);
  }

  #admits({ id, share, task }: Query, limit: number): boolean {
    const { now } = this.#router.exchanges;
    if (this.#serving.size > runningMax) return false;
    if (now >= this.#window.endsAt) this.#window = { endsAt: now + 1_000, weight: 0, admitted: new Set() };
    if (task.kind === "census" || this.#window.admitted.has(id)) return true;
    if (this.#window.weight >= limit) return false;
    this.#window.weight += Math.max(share, shareMin);
    this.#window.admitted.add(id);
    return true;
  }

  #run({ query, range, budgetMs }: Part, done: (result: QueryResult) => void): void {
    const { exchanges } = this.#router;
    if (!this.#admits(query, weightMax)) return done(missed(range));
    const open: Run["open"] = new Map([[range, () => {}]]);
    let merged = emptyResult;
    const settle: Run["settle"] = (part, result) => {
      merged = mergeResults(merged, result, query.limit);
      if (!open.delete(part) || open.size > 0) return;
      cancel();
      done(merged);
    };
    const cancel = exchanges.after(budgetMs, () => {
      for (const [part, stop] of open) {
        stop();
        settle(part, missed(part));
      }
    });
    this.#divide({ query, endsAt: exchanges.now + budgetMs, open, silent: new Set(), settle }, range);
  }

  /** Replaces an open range with its parts. */
  #divide(run: Run, range: IdRange): void {
    const { self, table, exchanges } = this.#router;
    const { query, open, silent } = run;
    const ring = table.ring(1);
    if (query.task.kind !== "call")
      for (const { id, status } of ring.leafSet) if (status === "suspect") silent.add(id);
    const usable = ring.contacts.filter(({ id }) => id === self || !silent.has(id));
    for (const [owner, part] of divideAmong(range, usable)) {
      if (owner.id === self) {
        this.#respond(run, part, ring);
        continue;
      }
      // The next node must give up first, so that its partial result arrives in time.
      const budgetMs = Math.max(0, Math.floor(run.endsAt - exchanges.now - exchanges.timeoutMs));
      const stop = exchanges.request(owner, { kind: "query", query, range: part, budgetMs }, (response) => {
        if (response?.kind === "result") return run.settle(part, response.result);
        silent.add(owner.id);
        this.#divide(run, part);
      });
      open.set(part, stop);
    }
    run.settle(range, emptyResult);
  }

  /** Responds for a range from the leaf set, or waits while the leaf set does not span the range. */
  #respond(run: Run, range: IdRange, { leafSet, span }: Ring): void {
    const { table, exchanges } = this.#router;
    const { task } = run.query;
    const isSpanned = span.some((known) => isInRange(range.first, known) && isInRange(range.last, known));
    if (!table.isJoined || !isSpanned) {
      const stop = exchanges.after(exchanges.timeoutMs, () => this.#divide(run, range));
      return void run.open.set(range, stop);
    }
    for (const gap of table.gaps(range)) run.settle(gap, missed(gap));
    const members = leafSet.filter(({ id }) => isInRange(id, range));
    if (task.kind === "census")
      return run.settle(range, { ...emptyResult, tally: this.#count(members, task.last) });
    if (members.length === 0) return;
    const ticket = this.#nextTicket++;
    this.#evaluations.set(ticket, (result) => run.settle(range, result));
    run.open.set(range, () => this.#evaluations.delete(ticket));
    exchanges.effects.push({ kind: "evaluate", ticket, body: task.body, members });
  }
}

function missed(range: IdRange): QueryResult {
  return { ...emptyResult, missed: shareOf(range) };
}
