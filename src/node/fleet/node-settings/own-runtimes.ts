/** The runtimes that this node has and accepts. Polling notices a runtime that is installed or removed later. */
import { acceptedRuntimes, type NodePolicy } from "../../../model/fleet/node-policy.ts";
import type { RuntimeLabel } from "../../../model/runtimes/advertised.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { DetectRuntimes } from "../../../ports/container-runtime.ts";
import type { Logger } from "../../../ports/logger.ts";

export interface OwnRuntimesPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly detectRuntimes?: DetectRuntimes;
}

const pollIntervalMs = 10_000;

export class OwnRuntimes {
  readonly #listeners: (() => void)[] = [];
  readonly #ports: OwnRuntimesPorts;
  readonly #policy: NodePolicy | undefined;
  #current: readonly RuntimeLabel[] | undefined;
  #cancel: (() => void) | undefined;
  #isClosed = false;

  constructor(ports: OwnRuntimesPorts, policy: NodePolicy | undefined) {
    this.#ports = ports;
    this.#policy = policy;
  }

  /** Undefined if the node does not detect its runtimes, and therefore tries any. */
  get current(): readonly RuntimeLabel[] | undefined {
    return this.#current;
  }

  /** Checks the machine now, and schedules the next check. */
  refresh(): void {
    const { clock, logger, detectRuntimes } = this.#ports;
    if (detectRuntimes === undefined || this.#isClosed) return;
    const again = (): void => this.refresh();
    this.#cancel?.();
    this.#cancel = clock.at(clock.now() + pollIntervalMs, again);
    const before = this.#current?.join();
    this.#current = acceptedRuntimes(this.#policy?.refuseRuntimes ?? [], detectRuntimes(again));
    const runtimes = this.#current.join();
    if (before === undefined || before === runtimes) return;
    logger.info("runtimes of this node have changed", { runtimes });
    for (const listener of this.#listeners) listener();
  }

  /** Calls `listener` after a runtime was installed or removed. */
  listen(listener: () => void): void {
    this.#listeners.push(listener);
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel?.();
  }
}
