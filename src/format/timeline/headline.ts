/**
 * Builds an incident's headline. In order of precedence, it describes node deaths, failures and exits,
 * changes by users, or moves.
 */
import { findCause, isCause } from "../../model/causes/parse.ts";
import { counted, joined } from "../counting.ts";
import type { HistoryEvent } from "../../model/cohort/event.ts";
import type { PromiseId } from "../../model/ids.ts";
import {
  previousExit,
  formatExit,
  hasEndedBadly,
  isNodeLoss,
  isRestart,
  isDeath,
  isStoppedForData,
} from "./causes.ts";
import type { Incident, Lane, NodeNames } from "./incident.ts";
import type { EventGroup } from "./event-groups.ts";
import { formatStep } from "./steps.ts";
import { formatCause, formatExitReason } from "../event-cause.ts";
import { countedReplicas, isHolderName, wordedFor } from "../volume-names.ts";

export interface Headline extends Pick<Incident, "kind" | "isBad"> {
  readonly words: string;
  /** How often the described event occurred. Defaults to 1. */
  readonly times?: number;
  /** For a death: the part of `words` that says what became of the replicas. */
  readonly outcome?: string;
}

interface Material {
  readonly subject: string;
  readonly events: readonly HistoryEvent[];
  readonly lanes: readonly Lane[];
  readonly names: NodeNames;
  /** The promises that a node death broke, up to this incident. */
  readonly lost: ReadonlySet<PromiseId>;
  /** The `unplaceable` event that still applies at the end of the incident. */
  readonly stuck: HistoryEvent | undefined;
}

export function headlineOf(
  { moments: events, first }: EventGroup,
  around: Pick<Material, "lanes" | "names" | "lost">,
): Headline {
  const { names } = around;
  const placing = events.findLast(({ kind }) => kind === "unplaceable" || kind === "placeable");
  const all = {
    ...around,
    subject: first.deployment,
    events,
    stuck: placing?.kind === "unplaceable" ? placing : undefined,
  };
  const data = lastOf(events, "moving", "moved", "stayed");
  const shown = (
    event: HistoryEvent | undefined,
    kind: Incident["kind"],
    isBad: boolean,
  ): Headline | undefined => event && { kind, isBad, words: formatStep(event, names) };
  return (
    ofDeaths(all) ??
    shown(lastOf(events, "failed", "conflict"), "failure", true) ??
    shown(data, "move", data?.kind === "stayed") ??
    ofExits(all) ??
    ofChange(all) ??
    shown(lastOf(events, "founded"), "lead", false) ??
    ofMoves(all) ??
    ofVolumeMove(all) ??
    shown(all.stuck, "no-place", true) ??
    ofReturn(all) ??
    ofLead(all) ?? { kind: "other", ...ofRest(events, first, names) }
  );
}

function lastOf(events: readonly HistoryEvent[], ...kinds: readonly string[]): HistoryEvent | undefined {
  return events.findLast(({ kind }) => kinds.includes(kind));
}

function nodesOf(events: readonly HistoryEvent[], names: NodeNames): string {
  return joined(events.flatMap(({ node }) => (node === undefined ? [] : names(node))).toSorted());
}

/** Formats the events' replicas: `replica 0`, `replicas 0 and 2`. */
function replicasOf(subject: string, events: readonly HistoryEvent[]): string {
  if (isHolderName(subject)) return "the volume";
  const numbers = [...new Set(events.flatMap(({ replica }) => replica ?? []))].toSorted((a, b) => a - b);
  return `${numbers.length === 1 ? "replica" : "replicas"} ${joined(numbers.map(String))}`;
}

function ofDeaths({ subject, events, lanes, names, stuck }: Material): Headline | undefined {
  const deaths = events.filter(isNodeLoss);
  if (deaths.length === 0) return undefined;
  const fates = lanes.flatMap(({ stretches }) => {
    const lost = stretches.find(({ state }) => state === "lost");
    const end = stretches.at(-1);
    if (lost === undefined || end === undefined) return [];
    const isDone = end.state === "running" || end.state === "ended";
    const fate = isDone
      ? end.nodeName === lost.nodeName
        ? "back on"
        : "moved to"
      : end.state === "failing"
        ? "failing on"
        : end.state === "lost"
          ? "lost"
          : "starting on";
    return { fate, nodeName: end.nodeName } as const;
  });
  const parts = [...Map.groupBy(fates, ({ fate }) => fate)].map(([fate, alike]) => {
    const where = `${fate} ${joined(alike.map(({ nodeName }) => nodeName).toSorted())}`;
    return `${countedReplicas(subject, alike.length)} ${fate !== "lost" ? where : stuck === undefined ? "lost" : "not scheduled"}`;
  });
  const recovered = lastOf(events, "founded") === undefined ? [] : ["recovered after quorum loss"];
  const outcome = [...recovered, ...parts].join(", ");
  return {
    kind: "death",
    outcome,
    isBad: fates.some(({ fate }) => fate === "lost" || fate === "failing on"),
    words: `${nodesOf(deaths, names)} ${deaths.some(isDeath) ? "died" : "shut down"}: ${outcome}`,
  };
}

function ofExits({ subject, events }: Material): Headline | undefined {
  const exits: HistoryEvent[] = [];
  /**
   * Replicas whose last exit is already counted. The next start event of such a replica mentions the same
   * exit, which must not be counted twice.
   */
  const known = new Set<number | undefined>();
  for (const event of events) {
    const { kind, replica, cause } = event;
    const isEnd = kind === "backoff" || hasEndedBadly(event);
    const end = isEnd ? cause : known.has(replica) ? undefined : previousExit(event);
    if (end !== undefined) {
      exits.push({ ...event, cause: end });
      known.add(replica);
    }
    if (kind === "running") known.delete(replica);
  }
  const last = exits.at(-1);
  if (last === undefined) return undefined;

  const alike = exits.filter((one) => formatExitReason(one.cause) === formatExitReason(last.cause));
  const who = replicasOf(subject, alike);
  // The text of `slow-stop` has a verb in the singular.
  const needsEach = isCause(last.cause, "slow-stop") && alike.some(({ replica }) => replica !== last.replica);
  return {
    kind: "exit",
    isBad: true,
    words: wordedFor(subject, formatExit(needsEach ? `each of ${who}` : who, last.cause)),
    times: alike.length,
  };
}

function ofChange({ events, names, stuck }: Material): Headline | undefined {
  const change = lastOf(events, "declared", "scaled", "deleted", "held", "paused", "resumed");
  const done = lastOf(events, "updated");
  const shown =
    done === undefined ||
    (change !== undefined && (isRestart(change) || events.indexOf(change) > events.indexOf(done)))
      ? change
      : { ...done, ...(change?.by === undefined ? {} : { by: change.by }) };
  if (shown === undefined) return undefined;
  const words = formatStep(shown, names);
  return {
    kind: "change",
    isBad: stuck !== undefined,
    words: stuck === undefined ? words : `${words}; ${formatStep(stuck, names)}`,
  };
}

function ofMoves({ subject, events, names, stuck }: Material): Headline | undefined {
  const moves = events.filter(({ kind }) => kind === "replacing");
  const awards = events.filter(({ kind }) => kind === "awarded");
  const [first] = moves;
  if (first === undefined || awards.length === 0) return undefined;
  const isOver = lastOf(events, "releasing") !== undefined;
  // No move happened if the replacement was refused or failed, and the old replica was kept.
  if (!isOver && lastOf(events, "kept") !== undefined) return undefined;
  const route = `from ${nodesOf(moves, names)} to ${nodesOf(awards, names)}`;
  return {
    kind: "move",
    isBad: stuck !== undefined,
    words: `${countedReplicas(subject, moves.length)} ${isOver ? "moved" : "moving"} ${route}: ${wordedFor(subject, formatCause(first))}`,
  };
}

function ofVolumeMove({ events, names }: Material): Headline | undefined {
  const left = events.filter(({ kind, cause }) => kind === "broken" && isCause(cause, "volume-left"));
  const volume = findCause(left[0]?.cause, "volume-left")?.fields.volume;
  const arrival = lastOf(events, "broken", "promised");
  if (volume === undefined || arrival?.kind !== "promised") return undefined;
  const count = new Set(left.map(({ replica }) => replica)).size;
  const route = `from ${nodesOf(left.slice(0, 1), names)} to ${nodesOf([arrival], names)}`;
  return {
    kind: "move",
    isBad: false,
    words: `${counted(count, "replica")} moved ${route} with the volume ${volume}`,
  };
}

function ofReturn({ subject, events, names, lost }: Material): Headline | undefined {
  const back = events.filter(
    ({ kind, promise = "" }) => (kind === "released" || kind === "promised") && lost.has(promise),
  );
  if (back.length === 0) return undefined;
  const nodes = new Set(back.map(({ node }) => node));
  // The returning node resumes a replica under its old promise, or under a new promise if the replica was
  // waiting for the data on that node.
  const kept = events.filter(({ kind, node }) => kind === "promised" && nodes.has(node));
  const [is, has] = nodes.size === 1 ? ["is", "has"] : ["are", "have"];
  const what =
    kept.length > 0
      ? `${has} resumed ${replicasOf(subject, kept)}`
      : `${has} released ${replicasOf(subject, back)}`;
  return { kind: "return", isBad: false, words: `${nodesOf(back, names)} ${is} back and ${what}` };
}

function ofLead({ events, names }: Material): Headline | undefined {
  const leader = lastOf(events, "steward");
  if (leader?.node === undefined) return undefined;
  const handover = lastOf(events, "handing-over");
  const why = handover && formatCause(handover);
  return {
    kind: "lead",
    isBad: false,
    words: `${names(leader.node)} is the new leader${why === undefined ? "" : `: ${why}`}`,
  };
}

/**
 * Builds the fallback headline. Prefers a lost replica, then a replica's final state if no replica was newly
 * scheduled. Otherwise uses the first event, which caused the later ones.
 */
function ofRest(
  events: readonly HistoryEvent[],
  first: HistoryEvent,
  names: NodeNames,
): Omit<Headline, "kind"> {
  const last = lastOf(events, "ready", "unready", "limited", "completed");
  const shown =
    lastOf(events, "broken") ??
    (lastOf(events, "awarded", "promised") === undefined ? last : undefined) ??
    first;
  return {
    isBad: (shown.kind === "unready" && !isStoppedForData(shown)) || shown.kind === "limited",
    words: formatStep(shown, names),
  };
}
