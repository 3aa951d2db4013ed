/**
 * Reports when conmon closes a log, either to rotate it or because it has exited. Reports are throttled to
 * one per 20 ms for each log, so that rapid rotation cannot overload the agent.
 */
import type { Clock } from "../../../../ports/clock.ts";
import type { FileNews } from "../file-news.ts";

const pauseMs = 20;
const logName = "log";

export interface LogChangesPorts {
  readonly clock: Clock;
  readonly news: Pick<FileNews, "add" | "remove">;
  readonly changed: (id: string) => void;
}

export class LogChanges {
  readonly #ports: LogChangesPorts;
  /** The logs being throttled, and whether each has changed again. */
  readonly #resting = new Map<string, boolean>();

  constructor(ports: LogChangesPorts) {
    this.#ports = ports;
  }

  add(id: string, directory: string): void {
    this.#ports.news.add(directory, (name = logName) => {
      if (name === logName) this.#tell(id);
    });
  }

  remove(directory: string): void {
    this.#ports.news.remove(directory);
  }

  #tell(id: string): void {
    const { clock, changed } = this.#ports;
    if (this.#resting.has(id)) return void this.#resting.set(id, true);
    this.#resting.set(id, false);
    clock.at(clock.now() + pauseMs, () => {
      const hasChanged = this.#resting.get(id) === true;
      this.#resting.delete(id);
      if (hasChanged) this.#tell(id);
    });
    changed(id);
  }
}
