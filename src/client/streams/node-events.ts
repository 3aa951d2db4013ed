/** Derives node events by comparing successive node states from `watch`. Performs no I/O. */
import type { NodeId } from "../../model/ids.ts";
import type { MemberCondition } from "../../model/fleet/member.ts";
import type { NodeView } from "../../model/views.ts";
import type { NodeLine } from "../../model/watch/stream.ts";
import { keepNewest } from "../../model/keep-newest.ts";
import { formatAge } from "../../format/duration.ts";

export interface NodeEvent {
  readonly node: NodeId;
  readonly nodeName: string;
  /** When the client learned of the event, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  readonly kind: "joined" | "dead" | "back" | "restarted" | "left" | "forgotten" | "open" | MemberCondition;
  /** A human-readable description. */
  readonly cause: string;
  /** For `dead`: when the node was last heard from, in milliseconds since the Unix epoch. */
  readonly heardMs?: number;
}

type News = Pick<NodeEvent, "kind" | "cause" | "heardMs">;

/**
 * A node's liveness. `suspect` is not reported: most suspected nodes turn out to be alive, and a newly
 * started agent suspects every node.
 */
type Standing = "up" | "dead" | "left";

interface Known {
  readonly name: string;
  readonly standing: Standing;
  readonly condition: MemberCondition | undefined;
  readonly life: number | undefined;
  /**
   * When the node last returned from being dead. A reported return before this time is already known, and
   * produces no event.
   */
  readonly upSinceMs: number;
}

/**
 * Two reported return times of a node count as one return if they are less than this far apart. Agents notice
 * a return at slightly different times, and detecting a real second death takes longer than this interval.
 */
const sameReturnMs = 1_000;

/** The number of names that a long-running client remembers for nodes that are no longer listed. */
export const formerNamesMax = 1_000;

const conditionMessages: Readonly<Record<MemberCondition | "open", string>> = {
  open: "accepts replicas again",
  cordoned: "is cordoned, and accepts no new replicas",
  draining: "is being drained",
  leaving: "is leaving the fleet",
  stalled: "is stalled: its disk rejects writes",
  lost: "counts as lost: its disk rejects writes",
};

export class NodeEventTracker {
  readonly #known = new Map<NodeId, Known>();
  /** Node names by ID. Includes forgotten nodes, because deployment histories still refer to them. */
  readonly #names = new Map<NodeId, string>();

  nameOf(node: NodeId): string | undefined {
    return this.#names.get(node);
  }

  /**
   * Returns the events that one message of the watch stream implies. `isFirst` marks a message of the initial
   * state, for which only dead nodes are reported.
   */
  observe(
    line: NodeLine,
    { nowMs, isFirst }: { readonly nowMs: number; readonly isFirst: boolean },
  ): readonly NodeEvent[] {
    const listsAll = line.fleetSize === undefined;
    if ("gone" in line) return this.#forget(line.node, nowMs).filter(() => listsAll);
    const { id, name } = line.is;
    const before = this.#known.get(id);
    const after = knownOf(line.is, before, nowMs);
    this.#known.set(id, after);
    this.#names.set(id, name);
    if (before === undefined) keepNewest(this.#names, formerNamesMax, (node) => this.#known.has(node));
    const all = before === undefined ? arrival(line.is, nowMs) : changes(line.is, { before, after, nowMs });
    return all
      .filter(({ kind }) => (!isFirst && (listsAll || before !== undefined)) || kind === "dead")
      .map(({ cause, ...news }) => ({
        node: id,
        nodeName: name,
        atMs: nowMs,
        ...news,
        cause: `${name} ${cause}`,
      }));
  }

  #forget(nodeName: string, atMs: number): readonly NodeEvent[] {
    const [node, known] = [...this.#known].find(([, { name }]) => name === nodeName) ?? [];
    if (node === undefined) return [];
    this.#known.delete(node);
    if (known?.standing === "left") return [];
    return [{ node, nodeName, atMs, kind: "forgotten", cause: `${nodeName} is no longer listed` }];
  }
}

function knownOf(view: NodeView, before: Known | undefined, nowMs: number): Known {
  const { name, status, condition, life, returnedMs = 0 } = view;
  // The `condition` and `life` fields are reported by the node itself. For an unresponsive node they may be
  // stale, for example loaded from an agent's disk.
  const isSelfReportCurrent = status === "alive" || condition !== undefined;
  const silent = status === "dead" || status === "left" ? status : (before?.standing ?? "up");
  return {
    name,
    standing: isSelfReportCurrent ? "up" : silent,
    condition: isSelfReportCurrent ? condition : before?.condition,
    life: isSelfReportCurrent || before === undefined ? life : before.life,
    upSinceMs: Math.max(returnedMs, before?.upSinceMs ?? nowMs - sameReturnMs),
  };
}

function arrival(view: NodeView, nowMs: number): readonly News[] {
  const joined = { kind: "joined", cause: "joined" } as const;
  if (view.status === "left") return [joined, leftEvent];
  return view.status === "dead" && view.condition === undefined ? [joined, death(view, nowMs)] : [joined];
}

const leftEvent: News = { kind: "left", cause: "has left the fleet" };

function changes(
  view: NodeView,
  { before, after, nowMs }: { readonly before: Known; readonly after: Known; readonly nowMs: number },
): readonly News[] {
  if (after.standing !== "up") {
    if (after.standing === before.standing) return [];
    return [after.standing === "dead" ? death(view, nowMs) : leftEvent];
  }
  const hasRestarted = before.life !== undefined && after.life !== undefined && before.life !== after.life;
  const agent = hasRestarted ? ", after an agent restart" : "";
  const news: News[] = [];
  if (before.standing === "left") news.push({ kind: "joined", cause: "joined again" });
  else if (before.standing === "dead") news.push({ kind: "back", cause: `is back${agent}` });
  else if (after.upSinceMs > before.upSinceMs + sameReturnMs)
    news.push({ kind: "dead", cause: "was dead for a while" }, { kind: "back", cause: `is back${agent}` });
  else if (hasRestarted)
    news.push({ kind: "restarted", cause: `restarted its agent, version ${view.version}` });
  const kind = after.condition ?? "open";
  if (after.condition !== before.condition && !(kind === "open" && before.standing === "left"))
    news.push({
      kind,
      cause:
        kind === "draining" && view.isShuttingDown === true ? "is shutting down" : conditionMessages[kind],
    });
  return news;
}

function death({ heardMs, isShuttingDown }: NodeView, nowMs: number): News {
  if (isShuttingDown === true)
    return { kind: "dead", cause: "has shut down", ...(heardMs !== undefined && { heardMs }) };
  if (heardMs === undefined) return { kind: "dead", cause: "is dead" };
  const agoMs = Math.max(0, nowMs - heardMs);
  const ago = agoMs < 60_000 ? `${(agoMs / 1000).toFixed(1)} s` : formatAge(agoMs);
  return { kind: "dead", heardMs, cause: `is dead, last heard ${ago} ago` };
}
