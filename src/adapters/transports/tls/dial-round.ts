/** Dials all addresses of a peer with staggered starts. The first one that authenticates as the peer wins. */
import type { Address } from "../../../ports/transport.ts";
import type { Connection } from "./connection.ts";
import type { DialEvents, DialFailure } from "./dial.ts";
import { withoutLocalAddresses } from "./own-addresses.ts";

export interface DialRoundPorts {
  dial(address: Address, events: DialEvents): () => void;
  connected(connection: Connection): void;
  /** Called with the most informative failure if all addresses failed. */
  failed(failure: DialFailure): void;
}

/** Delay before dialling the next address while the previous one is still pending. */
const staggerMs = 300;

export class DialRound {
  readonly #ports: DialRoundPorts;
  readonly #left: Address[];
  readonly #cancels = new Set<() => void>();
  readonly #failures: DialFailure[] = [];
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isOver = false;

  constructor(ports: DialRoundPorts, addresses: readonly Address[]) {
    this.#ports = ports;
    this.#left = [...withoutLocalAddresses(addresses)];
  }

  start(): void {
    if (this.#left.length === 0) {
      queueMicrotask(() => this.#failWhenDone());
      return;
    }
    this.#next();
  }

  /** Cancels all attempts. No callback follows. */
  cancel(): void {
    this.#isOver = true;
    clearTimeout(this.#timer);
    for (const cancel of this.#cancels) cancel();
    this.#cancels.clear();
  }

  #next(): void {
    clearTimeout(this.#timer);
    const address = this.#left.shift();
    if (address === undefined || this.#isOver) return;
    const cancel = this.#ports.dial(address, {
      connected: (connection) => {
        this.#cancels.delete(cancel);
        if (this.#isOver) {
          connection.close("another address was quicker");
          return;
        }
        this.cancel();
        this.#ports.connected(connection);
      },
      failed: (failure) => {
        this.#cancels.delete(cancel);
        this.#failures.push(failure);
        if (this.#left.length > 0) this.#next();
        else this.#failWhenDone();
      },
    });
    this.#cancels.add(cancel);
    if (this.#left.length > 0) this.#timer = setTimeout(() => this.#next(), staggerMs);
  }

  #failWhenDone(): void {
    if (this.#isOver || this.#cancels.size > 0) return;
    this.#isOver = true;
    clearTimeout(this.#timer);
    const priority = { refused: 2, stranger: 1, unreachable: 0 };
    const [first] = this.#failures.toSorted((a, b) => priority[b.kind] - priority[a.kind]);
    this.#ports.failed(first ?? { kind: "unreachable", detail: "no address is known" });
  }
}
