/**
 * Connection draining for a replica that leaves service.
 *
 * A busy replica may not have accepted all connections yet, and stopping the replica would reset those
 * connections. The stop is therefore delayed until the proxy has no sessions with the replica.
 */
import { sleep } from "../../../client/sleep.ts";
import type { ServerState } from "./master.ts";

/**
 * Drain timeout. A WebSocket stays open until the replica stops, so without a timeout it would block the stop
 * forever. The timeout is well below the time that the agent waits for a route ack (`tookMs`), because
 * updating HAProxy must also fit into that time.
 */
export const drainMs = 3_000;
const pollIntervalMs = 25;

export class Draining {
  readonly #readServers: () => Promise<readonly ServerState[]>;
  /** The drain deadline of each server, keyed by `backend/server`. */
  readonly #untilMs = new Map<string, number>();
  #last = Promise.resolve();

  constructor(readServers: () => Promise<readonly ServerState[]>) {
    this.#readServers = readServers;
  }

  begin(servers: readonly string[]): void {
    for (const server of servers) this.#untilMs.set(server, performance.now() + drainMs);
  }

  /**
   * Resolves when the servers that are draining now have drained. Servers that begin draining later are not
   * awaited. Calls resolve in order and never reject.
   */
  done(): Promise<void> {
    const untilMs = new Map(this.#untilMs);
    this.#untilMs.clear();
    this.#last = this.#last.then(() => this.#waitFor(untilMs));
    return this.#last;
  }

  async #waitFor(untilMs: ReadonlyMap<string, number>): Promise<void> {
    const isAwaited = (server: string): boolean => performance.now() < (untilMs.get(server) ?? 0);
    for (; untilMs.keys().some(isAwaited); await sleep(pollIntervalMs)) {
      const servers = await this.#readServers().catch(() => undefined);
      const isBusy = servers?.some((one) => one.sessions > 0 && isAwaited(`${one.backend}/${one.name}`));
      if (isBusy === false) return;
    }
  }
}
