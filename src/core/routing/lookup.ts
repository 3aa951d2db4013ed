/** Iterative lookup: the node asks the nearest node that it has learned of, until no nearer node remains. */
import { isUp } from "../../model/fleet/member.ts";
import { byId, nearestOnRing } from "../../model/fleet/ring.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Exchanges } from "./exchanges.ts";
import type { Contact, Found, Response, Search } from "./protocol.ts";
import { isInSpan, type RoutingTable } from "./table.ts";

/** The number of next hops in a response. The spare ones lead past dead entries. */
const nextHops = 4;
/** A search for more records gets this many, and then any of the five nearest live members that they lack. */
const recordsMax = 10;
const liveRecords = 5;
/** A lookup fails after this many response timeouts. */
const timeoutsMax = 25;

export interface Router {
  readonly self: NodeId;
  readonly table: RoutingTable;
  readonly exchanges: Exchanges;
}

export function nearestOf<T extends Contact>(key: string, sorted: readonly T[], count: number): T[] {
  const ids = sorted.map(({ id }) => id);
  return nearestOnRing(key, ids, count).flatMap((id) => sorted[ids.indexOf(id)] ?? []);
}

/** Returns this node's response to a search. */
export function find({ self, table }: Router, { key, count, goal }: Search, hops = nextHops): Found {
  const ring = table.ring();
  const isWanted = ({ id }: Contact): boolean => goal !== "neighbours" || id !== key;
  const next = nearestOf(key, ring.contacts.filter(isWanted), hops);
  const contacts = next.map(({ id, addresses }) => ({ id, addresses }));
  const exact = ring.leafSet.filter(({ id }) => goal === "member" && id === key);
  // A node that has just restarted lists its cached neighbours as dead.
  if (exact.some((one) => table.isJoined || isUp(one))) return { kind: "found", contacts, members: exact };
  const isNear = contacts.slice(0, nextHops).some(({ id }) => id === self);
  // Nodes that start together must find their neighbours through each other.
  if (!isNear || (goal !== "neighbours" && !(table.isJoined && isInSpan(key, ring))))
    return { kind: "found", contacts };
  const eligible = ring.leafSet.filter((one) =>
    goal === "neighbours" ? isUp(one) && isWanted(one) : one.status !== "left",
  );
  const nearest = nearestOf(key, eligible, goal === "member" ? 0 : Math.min(count, recordsMax));
  const live = count > recordsMax ? nearestOf(key, eligible.filter(isUp), liveRecords) : [];
  return { kind: "found", contacts, members: [...new Set([...nearest, ...live])].slice(0, count) };
}

interface Candidate extends Contact {
  readonly hops: number;
  state: "new" | "asked" | "slow" | "silent" | Found;
}

/** Runs a lookup, and calls `done` once. The first attempt begins at `via`, if that is given. */
export function lookUp(
  router: Router,
  search: Search,
  done: (found: Found | undefined, hops: number) => void,
  via?: Contact,
): void {
  const { self, exchanges } = router;
  const candidates = new Map<NodeId, Candidate>();
  const isResponsive = ({ id }: Contact) =>
    !["slow", "silent"].some((bad) => candidates.get(id)?.state === bad);
  let isDone = false;
  const cancel = exchanges.after(timeoutsMax * exchanges.timeoutMs, () => finish(undefined, 0));

  function finish(found: Found | undefined, hops: number): void {
    isDone = true;
    cancel();
    const contacts = found?.contacts.filter(isResponsive);
    done(found && contacts && { ...found, contacts }, hops);
  }

  function receive(from: Candidate, response: Response | undefined): void {
    if (isDone) return;
    from.state = response?.kind === "found" ? response : "silent";
    if (from.state === "silent") return advance();
    if (search.goal === "member" && from.state.members?.[0]?.status === "alive")
      return finish(from.state, from.hops);
    for (const contact of from.state.contacts)
      if (!candidates.has(contact.id))
        candidates.set(contact.id, { ...contact, hops: from.hops + 1, state: "new" });
    advance();
  }

  function ask(next: Candidate): void {
    next.state = "asked";
    const onRetry = (): void => {
      next.state = "slow";
      if (!isDone) advance();
    };
    exchanges.request(next, { kind: "find", ...search }, (response) => receive(next, response), onRetry);
  }

  function advance(): void {
    const all = [...candidates.values()].toSorted(byId);
    if (all.some(({ state }) => state === "asked")) return;
    const responsive = all.filter(isResponsive);
    for (const next of nearestOf(search.key, responsive, nextHops)) {
      if (typeof next.state === "string") return ask(next);
      if (next.state.members !== undefined) return finish(next.state, next.hops);
    }
    // The leaf sets around the key are under repair, so begin again shortly.
    if (!all.some(({ state }) => state === "slow")) exchanges.after(exchanges.timeoutMs, begin);
  }

  function begin(): void {
    const own: Candidate = { id: self, addresses: [], hops: 0, state: "asked" };
    candidates.clear();
    candidates.set(self, own);
    if (!isDone) receive(own, find(router, search, 4 * nextHops));
  }

  if (via === undefined) return begin();
  candidates.set(via.id, { id: via.id, addresses: via.addresses, hops: 1, state: "new" });
  advance();
}
