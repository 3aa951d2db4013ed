/**
 * A poller of the fleet's network status for the web dashboard. The API's watch stream does not include that
 * status. One poll serves all open pages. Polling runs only while a deployment publishes ports or a node has
 * a firewall.
 */
import type { MusterClient } from "../../../client/muster-client.ts";
import type { NetworkView } from "../../../model/network/network-views.ts";
import type { WatchLine } from "../../../model/watch/stream.ts";
import { networkEveryMs, DashboardState, type NetworkLine } from "../state/dashboard-state.ts";

/**
 * An empty status, sent to clear the pages' previous network status. `undefined` cannot be used, because JSON
 * drops it.
 */
const unknown: NetworkView = { nodes: [], unreachable: [] };

export class NetworkPoller {
  readonly #client: MusterClient;
  readonly #emit: (line: NetworkLine) => void;
  readonly #state = new DashboardState();
  #dueMs = 0;
  #wasNeeded = false;

  constructor(client: MusterClient, emit: (line: NetworkLine) => void) {
    this.#client = client;
    this.#emit = emit;
  }

  /**
   * Handles a watch event. The watch's heartbeats trigger the polls, so polling stops while no agent
   * responds.
   */
  handle(line: WatchLine): void {
    if ("deployment" in line || "node" in line || "synced" in line) this.#state.apply(line);
    const isTick = "beat" in line || "synced" in line;
    if (isTick && this.#state.isSynced && performance.now() >= this.#dueMs) void this.#read();
  }

  async #read(): Promise<void> {
    const { needsNetwork } = this.#state;
    if (!needsNetwork && this.#wasNeeded) this.#emit({ network: unknown });
    this.#wasNeeded = needsNetwork;
    if (!needsNetwork) return;
    this.#dueMs = Infinity;
    this.#emit({ network: await this.#client.network("fleet").catch(() => unknown) });
    this.#dueMs = performance.now() + networkEveryMs;
  }
}
