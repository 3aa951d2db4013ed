/** A fake link: one TCP connection from a primary to a secondary's server. */
import type { Rng } from "../../core/rng.ts";
import type { Clock } from "../../ports/clock.ts";
import type { LinkTarget } from "../../ports/replicated-disks.ts";
import type { MemoryImage } from "./memory-image.ts";

/** A machine, as its links see it. */
export interface LinkEnd {
  readonly name: string;
  readonly isPowered: boolean;
  /** The machine's storage daemons do not run. */
  readonly isPaused: boolean;
  /** The machine's disk completes no request. */
  readonly isDiskHung: boolean;
  readonly freeBytes: number;
  /** The extra time that each flush of a copy takes. */
  readonly flushMs: number;
}

export interface MemoryServer {
  readonly host: LinkEnd;
  readonly target: LinkTarget;
  readonly image: MemoryImage;
  /** A `failing` server exits at its next request. Nothing notifies the peer of a `vanished` server. */
  state: "serving" | "failing" | "exited" | "vanished";
}

/** The state that all fake machines share. */
export class MemoryLinkNetwork {
  readonly clock: Clock;
  readonly rng: Rng;
  /** Every server that has ever started. */
  readonly servers: MemoryServer[] = [];
  /** The machines whose links are cut, while their other traffic passes. */
  readonly blocked = new Set<string>();
  readonly #isCut: (from: string, to: string) => boolean;

  constructor(
    ports: { readonly clock: Clock; readonly rng: Rng },
    isCut: (from: string, to: string) => boolean = () => false,
  ) {
    this.clock = ports.clock;
    this.rng = ports.rng;
    this.#isCut = isCut;
  }

  passes(from: LinkEnd, to: LinkEnd): boolean {
    const isUp = (end: LinkEnd): boolean => end.isPowered && !end.isPaused && !this.blocked.has(end.name);
    return isUp(from) && isUp(to) && !this.#isCut(from.name, to.name);
  }

  /** Calls `act` after a random time of at most `delayMsMax`. */
  after(delayMsMax: number, act: () => void): void {
    this.clock.at(this.clock.now() + delayMsMax * (0.1 + 0.9 * this.rng.next()), act);
  }
}

export type LinkOutcome = "done" | "unlinked";

interface LinkRequest {
  readonly apply: (image: MemoryImage) => void;
  readonly resolve: (outcome: LinkOutcome) => void;
  readonly isFlush: boolean;
  response?: LinkOutcome;
}

const latencyMsMax = 3;
const retransmitMsMax = 400;

export class MemoryLink {
  readonly #network: MemoryLinkNetwork;
  readonly #host: LinkEnd;
  readonly #server: MemoryServer;
  readonly #requests: LinkRequest[] = [];
  #isReset = false;
  #isClosed = false;

  constructor(network: MemoryLinkNetwork, host: LinkEnd, server: MemoryServer) {
    this.#network = network;
    this.#host = host;
    this.#server = server;
  }

  get isBroken(): boolean {
    this.#isReset ||= this.#server.state === "exited" && this.#network.passes(this.#server.host, this.#host);
    return this.#isReset;
  }

  /** Applies a request to the secondary's image. Waits while the link is silent or broken. */
  send(apply: (image: MemoryImage) => void, isFlush = false): Promise<LinkOutcome> {
    if (this.#isClosed) return Promise.resolve("unlinked");
    return new Promise((resolve) => {
      if (this.#requests.push({ apply, resolve, isFlush }) === 1) this.#transmitAfter(latencyMsMax);
    });
  }

  /** Breaks the connection. Requests keep waiting. */
  reset(): void {
    this.#isReset = true;
  }

  /** Stops waiting for responses. As with a closed socket, the requests can still reach the server later. */
  close(): void {
    this.#isClosed = true;
    for (const { resolve } of this.#requests) resolve("unlinked");
  }

  #transmitAfter(delayMsMax: number): void {
    this.#network.after(delayMsMax, () => this.#transmit());
  }

  /** Delivers the oldest request, or its response. */
  #transmit(): void {
    const [request] = this.#requests;
    if (request === undefined || this.#isReset || !this.#host.isPowered) return;
    const { host, image, state, target } = this.#server;
    const [from, to] = request.response === undefined ? [this.#host, host] : [host, this.#host];
    if (!this.#network.passes(from, to)) return this.#transmitAfter(retransmitMsMax);
    if (state === "vanished") return this.reset();
    if (request.response !== undefined) this.#requests.shift()?.resolve(request.response);
    else if (state === "exited") return this.reset();
    else if (host.isDiskHung) return this.#transmitAfter(retransmitMsMax);
    else if (state === "failing" || (image.resyncLog !== undefined && host.freeBytes <= 0))
      this.#server.state = "exited";
    else {
      request.apply(image);
      if (target.writeThrough === true) image.flush();
      request.response = "done";
      if ((request.isFlush || target.writeThrough === true) && host.flushMs > 0) {
        const { clock } = this.#network;
        return void clock.at(clock.now() + host.flushMs, () => this.#transmit());
      }
    }
    if (this.#requests.length > 0) this.#transmitAfter(latencyMsMax);
  }
}
