/**
 * Reports when conmon closes a log file, which happens on rotation and when conmon exits. Reports are
 * throttled to one per 20 ms for each log, so that rapid rotation cannot overload the agent.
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
  /**
   * The IDs of containers whose reports are throttled. The value is true if the log has changed again since
   * the last report.
   */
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
