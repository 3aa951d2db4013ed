/**
 * Reports when conmon closes a log, either to rotate it or because it has exited. Reports are throttled to
 * one per 20 ms for each log, so that rapid rotation cannot overload the agent.
 */
import type { Clock } from "../../../../ports/clock.ts";
import type { InotifyWatcher } from "../watchers/inotify.ts";

const pauseMs = 20;
const logName = "log";

export interface LogChangesPorts {
  readonly clock: Clock;
  readonly inotify: Pick<InotifyWatcher, "add" | "remove">;
  readonly changed: (id: string) => void;
}

export class LogChanges {
  readonly #ports: LogChangesPorts;
  /** The logs being throttled, and whether each has changed again. */
  readonly #throttled = new Map<string, boolean>();

  constructor(ports: LogChangesPorts) {
    this.#ports = ports;
  }

  add(id: string, directory: string): void {
    this.#ports.inotify.add(directory, (name = logName) => {
      if (name === logName) this.#notify(id);
    });
  }

  remove(directory: string): void {
    this.#ports.inotify.remove(directory);
  }

  #notify(id: string): void {
    const { clock, changed } = this.#ports;
    if (this.#throttled.has(id)) return void this.#throttled.set(id, true);
    this.#throttled.set(id, false);
    clock.at(clock.now() + pauseMs, () => {
      const hasChanged = this.#throttled.get(id) === true;
      this.#throttled.delete(id);
      if (hasChanged) this.#notify(id);
    });
    changed(id);
  }
}
