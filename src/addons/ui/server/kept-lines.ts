/** The lines of a watch that still count: what a reader who comes now has to be told. */
import type { FleetLine } from "../page-messages.ts";

/** Of each deployment. */
export const eventsKept = 100;

export class KeptLines {
  /** As JSON, by subject. */
  readonly #lines = new Map<string, readonly string[]>();

  /** Returns the line as JSON. */
  note(line: FleetLine): string {
    const text = JSON.stringify(line);
    const [subject, count] = subjectOf(line);
    if ("gone" in line) this.#lines.delete(subject);
    else this.#lines.set(subject, [...(this.#lines.get(subject) ?? []), text].slice(-count));
    return text;
  }

  /** They were of the agent that is lost. */
  forgetReadings(): void {
    this.#lines.delete("usage");
    this.#lines.delete("beat");
  }

  /** `synced` is the last. */
  all(): readonly string[] {
    const others = [...this.#lines].flatMap(([subject, lines]) => (subject === "synced" ? [] : lines));
    return [...others, ...(this.#lines.get("synced") ?? [])];
  }
}

/** And how many of its lines count. */
function subjectOf(line: FleetLine): readonly [subject: string, count: number] {
  if ("deployment" in line) return [`deployment ${line.deployment}`, 1];
  if ("node" in line) return [`node ${line.node}`, 1];
  if ("namespace" in line) return [`namespace ${line.namespace}`, 1];
  if ("event" in line) return [`event ${line.event}`, eventsKept];
  // A rate takes two readings.
  if ("usage" in line) return ["usage", 2];
  if ("network" in line) return ["network", 1];
  if ("entrance" in line) return ["entrance", 1];
  if ("synced" in line) return ["synced", 1];
  return ["beat" in line ? "beat" : "of a later release", 1];
}
