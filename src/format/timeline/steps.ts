/** Formats each event of an incident as a sentence. */
import { findCause, isCause } from "../../model/causes/parse.ts";
import type { HistoryEvent } from "../../model/cohort/event.ts";
import { sanitize } from "../../model/sanitize.ts";
import { previousExit, formatExit, isDeath, causeDetail, isStoppedForData } from "./causes.ts";
import type { NodeNames, Step } from "./incident.ts";
import { lastSeenAfterMs, type TimedEvent } from "./event-groups.ts";
import { formatCause, formatKind, isCancellation } from "../event-cause.ts";
import { wordedFor, formatReplica, isHolderName } from "../volume-names.ts";

/**
 * Returns the steps of an incident. A repeated step is listed at its last occurrence, so that a replica's
 * last step shows the replica's current state.
 */
export function stepsOf(moments: readonly TimedEvent[], names: NodeNames): readonly Step[] {
  const lastSeen = new Map<string, Step>();
  const byText = new Map<string, Omit<Step, "words"> & { readonly times: number }>();
  for (const moment of moments) {
    const { node, kind, afterMs } = moment;
    const heardMs = lastSeenAfterMs(moment);
    if (node !== undefined && heardMs !== undefined && !lastSeen.has(node))
      lastSeen.set(node, {
        afterMs: heardMs,
        kind: "heard",
        words: sanitize(`last contact with ${names(node)}`),
      });
    const words = sanitize(formatStep(moment, names));
    const times = (byText.get(words)?.times ?? 0) + 1;
    byText.delete(words);
    byText.set(words, { afterMs, kind, times });
  }
  const steps = [...byText].map(([words, { times, ...step }]) => ({
    ...step,
    words: withTimes(words, times),
  }));
  return [...lastSeen.values(), ...steps].toSorted((a, b) => a.afterMs - b.afterMs);
}

export function withTimes(words: string, times: number): string {
  return times === 1 ? words : `${words} (${times} times)`;
}

export function formatStep(event: HistoryEvent, names: NodeNames): string {
  const subject = event.deployment;
  const node = event.node === undefined ? "a machine" : names(event.node);
  const replica = event.replica === undefined ? "a replica" : formatReplica(subject, event.replica);
  const quoted = (text: string): string => wordedFor(subject, text);
  const news = quoted(causeDetail(event));
  const why = news === "" ? "" : `: ${news}`;
  switch (event.kind) {
    case "steward":
      return `${node} was elected leader`;
    case "handing-over":
      return `leadership moves to ${node}${why}`;
    case "voter-added":
      return `${node} became a voter`;
    case "voter-removed":
      return `${node} is no longer a voter`;
    case "broken":
      if (isCancellation(event)) return `the replacement of ${replica} on ${node} is cancelled${why}`;
      if (isCause(event.cause, "volume-left"))
        return `${replica} stopped on ${node}: ${quoted(formatCause(event))}`;
      return `${replica} on ${node} is lost: ${isDeath(event) ? `${node} is dead` : quoted(formatCause(event))}`;
    case "awarded":
      return `${replica} is assigned to ${node}${why}`;
    case "promised":
      return `${node} accepted ${replica}${why}`;
    case "refused":
      return `${node} refused ${replica}${why}`;
    case "starting":
    case "running": {
      if (isStoppedForData(event)) return `${replica} on ${node} is ${news}`;
      const does = `${replica} ${event.kind === "starting" ? "starts" : "runs"} on ${node}`;
      const end = previousExit(event);
      return end === undefined ? `${does}${why}` : `${does} again after ${quoted(formatExit("it", end))}`;
    }
    case "ready":
      return `${replica} is ready on ${node}`;
    case "unready":
      return `${replica} is not ready on ${node}${why}`;
    case "asleep":
      return `${replica} fell asleep on ${node}`;
    case "awake":
      return `${replica} woke on ${node}`;
    case "limited":
      return `${replica} hit a limit on ${node}${why}`;
    case "backoff":
      return isStoppedForData(event)
        ? `${replica} on ${node} is ${news}`
        : quoted(formatExit(`${replica} on ${node}`, event.cause));
    case "completed":
      return `${replica} on ${node} has finished${why}`;
    case "replacing": {
      const version = findCause(event.cause, "outdated")?.fields.version;
      return `${replica} on ${node} is being replaced${version === undefined ? why : ` with version ${version}`}`;
    }
    case "kept":
      return `${replica} stays on ${node}${why}`;
    case "releasing":
      return `${replica} stops on ${node}${why}`;
    case "released":
      return `${node} has released ${replica}`;
    case "unplaceable":
      return `cannot schedule${why}`;
    case "copies":
      if (event.node === undefined) return quoted(formatCause(event));
      return `${event.replica === undefined ? node : `${replica} on ${node}`}${why}`;
    case "moving":
    case "moved":
    case "stayed": {
      const moved = findCause(event.cause, "primary-move-started")?.fields.replica;
      const cause =
        moved === undefined
          ? news
          : `${isHolderName(subject) ? "the volume" : `replica ${moved}`} moves to ${node} once that copy is current`;
      return `${cause}${event.by === undefined ? "" : `, requested by ${event.by}`}`;
    }
    case "founded":
    case "placeable":
    case "failed":
    case "held":
      return quoted(formatCause(event));
    default: {
      // Changes by users, and event kinds from newer releases.
      const about = [
        formatKind(event),
        event.replica === undefined ? "" : replica,
        event.node === undefined ? "" : `on ${node}`,
        event.by === undefined ? "" : `by ${event.by}`,
      ];
      return `${about.filter((part) => part !== "").join(" ")}${why}`;
    }
  }
}
