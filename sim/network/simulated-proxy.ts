/** A stand-in for the ingress controller and its proxy on one simulated machine. */
import { assert, defined } from "../../src/model/assert.ts";
import type { Json } from "../../src/model/deployment/programs.ts";
import { ingressName } from "../../src/model/ingress/status.ts";
import { pause } from "../../src/ports/clock.ts";
import type { SimulatedNode, World } from "../world/world.ts";

export class SimulatedProxy {
  /** The hosts that the proxy serves for each deployment. They stay when the stream ends. */
  readonly hosts = new Map<string, Json>();
  /** A stuck controller receives routes, and neither applies nor acks them. */
  isStuck = false;
  readonly #world: World;
  readonly #node: SimulatedNode;
  readonly #have: Record<string, string> = {};
  #stream = new AbortController();

  constructor(world: World, node: SimulatedNode) {
    [this.#world, this.#node] = [world, node];
    this.connect();
  }

  /** Opens a stream that resumes after the routes received so far. */
  connect(): void {
    this.disconnect();
    this.#stream = new AbortController();
    // The stream fails when its agent stops.
    this.#read(this.#stream.signal).catch(() => {});
  }

  disconnect(): void {
    this.#stream.abort();
  }

  async #read(signal: AbortSignal): Promise<void> {
    const { watch } = defined(this.#node.agent, "an agent");
    const opened = watch.routes({ program: ingressName, have: this.#have, signal });
    assert(opened.ok, "a stream");
    for await (const lines of opened.value)
      for (const line of lines) {
        if (!("route" in line && "is" in line)) continue;
        this.#have[line.route] = line.version;
        if (this.isStuck) continue;
        await pause(this.#world.clock, 100);
        this.hosts.set(line.route, line.is.settings);
        watch.ack(line.n, ingressName);
      }
  }
}
