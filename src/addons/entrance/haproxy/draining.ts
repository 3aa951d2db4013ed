/**
 * The requests that are under way to a replica when it leaves service. A busy program may not have accepted their connections yet,
 * and its stop would reset them. So the stop waits until the proxy has no session with the replica.
 */
import { sleep } from "../../../client/sleep.ts";
import type { ServerState } from "./master.ts";

/** A WebSocket ends only at the stop. Well below `tookMs`, within which the change has to come into force too. */
export const drainMs = 3_000;
const lookMs = 25;

export class Draining {
  readonly #readServers: () => Promise<readonly ServerState[]>;
  /** By `backend/server`: until when its sessions are waited for. */
  readonly #untilMs = new Map<string, number>();
  #last = Promise.resolve();

  constructor(readServers: () => Promise<readonly ServerState[]>) {
    this.#readServers = readServers;
  }

  begin(servers: readonly string[]): void {
    for (const server of servers) this.#untilMs.set(server, performance.now() + drainMs);
  }

  /** Of the servers that have begun until now; later ones hold nobody up. Resolves in the order of the calls, and never rejects. */
  done(): Promise<void> {
    const untilMs = new Map(this.#untilMs);
    this.#untilMs.clear();
    this.#last = this.#last.then(() => this.#waitFor(untilMs));
    return this.#last;
  }

  async #waitFor(untilMs: ReadonlyMap<string, number>): Promise<void> {
    const isAwaited = (server: string): boolean => performance.now() < (untilMs.get(server) ?? 0);
    for (; untilMs.keys().some(isAwaited); await sleep(lookMs)) {
      const servers = await this.#readServers().catch(() => undefined);
      const isBusy = servers?.some((one) => one.sessions > 0 && isAwaited(`${one.backend}/${one.name}`));
      if (isBusy === false) return;
    }
  }
}
