/**
 * A cache of the watch events that are still current, from which a newly connected page gets its snapshot.
 */
import type { FleetLine } from "../page-messages.ts";

/** Number of history events to keep per deployment. */
export const eventsKept = 100;

export class WatchCache {
  /** The events as JSON, keyed by the deployment, node or other object that they describe. */
  readonly #lines = new Map<string, readonly string[]>();

  /** Records an event and returns it as JSON. */
  record(line: FleetLine): string {
    const text = JSON.stringify(line);
    const [subject, count] = subjectOf(line);
    if ("gone" in line) this.#lines.delete(subject);
    else this.#lines.set(subject, [...(this.#lines.get(subject) ?? []), text].slice(-count));
    return text;
  }

  /**
   * Drops the usage readings and the heartbeat after a disconnect. Both are valid only for the agent that
   * sent them, and the next connection may go to another agent.
   */
  forgetReadings(): void {
    this.#lines.delete("usage");
    this.#lines.delete("beat");
  }

  /** Returns all cached events, with `synced` last. */
  all(): readonly string[] {
    const others = [...this.#lines].flatMap(([subject, lines]) => (subject === "synced" ? [] : lines));
    return [...others, ...(this.#lines.get("synced") ?? [])];
  }
}

/** Returns the event's cache key, and how many events to keep for that key. */
function subjectOf(line: FleetLine): readonly [subject: string, count: number] {
  if ("deployment" in line) return [`deployment ${line.deployment}`, 1];
  if ("node" in line) return [`node ${line.node}`, 1];
  if ("namespace" in line) return [`namespace ${line.namespace}`, 1];
  if ("event" in line) return [`event ${line.event}`, eventsKept];
  // Computing a rate needs two readings.
  if ("usage" in line) return ["usage", 2];
  if ("network" in line) return ["network", 1];
  if ("entrance" in line) return ["entrance", 1];
  if ("applications" in line) return ["applications", 1];
  if ("backups" in line) return ["backups", 1];
  if ("stores" in line) return ["stores", 1];
  if ("synced" in line) return ["synced", 1];
  return ["beat" in line ? "beat" : "of a later release", 1];
}
