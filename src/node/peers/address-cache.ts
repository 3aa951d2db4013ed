/** The addresses of members outside a partial view, and the messages that wait for a lookup. */
import type { NodeId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { PeerAddress } from "../../ports/transport.ts";
import type { Keyring } from "../identity/keyring.ts";

const entriesMax = 4_096;
/** Entries expire, because a post to an old address fails without an error. */
const lifetimeMs = 30_000;
/** After a lookup without a result, posts to that ID are dropped for this long. */
const missLifetimeMs = 500;
const queuedMax = 256;
const queuedBytesMax = 16 * 1024 * 1024;

export interface AddressCachePorts {
  readonly clock: Clock;
  readonly keyring: Pick<Keyring, "isForgotten">;
  /** Looks up a member, and passes the result to `set`. Never rejects. */
  readonly locate: (id: NodeId) => Promise<unknown>;
  readonly callFailed: (id: NodeId) => void;
}

export class AddressCache {
  readonly #ports: AddressCachePorts;
  readonly #entries = new Map<NodeId, { readonly peer: PeerAddress | undefined; readonly until: number }>();
  readonly #queues = new Map<NodeId, ((peer: PeerAddress | undefined) => void)[]>();
  #queuedBytes = 0;

  constructor(ports: AddressCachePorts) {
    this.#ports = ports;
  }

  get(id: NodeId): PeerAddress | undefined {
    return this.#isFresh(id) && !this.#ports.keyring.isForgotten(id)
      ? this.#entries.get(id)?.peer
      : undefined;
  }

  set(id: NodeId, found: PeerAddress | undefined): void {
    const until = this.#ports.clock.now() + (found === undefined ? missLifetimeMs : lifetimeMs);
    this.#entries.delete(id);
    this.#entries.set(id, { peer: found && { id, addresses: found.addresses }, until });
    const [oldest = id] = this.#entries.keys();
    if (this.#entries.size > entriesMax) this.#entries.delete(oldest);
  }

  async locate(id: NodeId): Promise<PeerAddress | undefined> {
    await this.#ports.locate(id);
    if (!this.#isFresh(id)) this.set(id, undefined);
    return this.get(id);
  }

  callFailed(id: NodeId): void {
    this.#entries.delete(id);
    this.#ports.callFailed(id);
  }

  /** Calls `send` once the address is known, in the order of the calls. Drops the post if the queue is full. */
  post(id: NodeId, inView: PeerAddress | undefined, bytes: number, send: (peer: PeerAddress) => void): void {
    const peer = inView ?? this.get(id);
    if (peer !== undefined) {
      this.#flush(id, peer);
      return send(peer);
    }
    const queue = this.#queues.get(id) ?? [];
    if (this.#isFresh(id) || queue.length >= queuedMax || this.#queuedBytes + bytes > queuedBytesMax) return;
    if (queue.length === 0) void this.locate(id).then((found) => this.#flush(id, found));
    this.#queues.set(id, queue);
    this.#queuedBytes += bytes;
    queue.push((found) => {
      this.#queuedBytes -= bytes;
      if (found !== undefined) send(found);
    });
  }

  #flush(id: NodeId, peer: PeerAddress | undefined): void {
    for (const release of this.#queues.get(id) ?? []) release(peer);
    this.#queues.delete(id);
  }

  #isFresh(id: NodeId): boolean {
    return this.#ports.clock.now() < (this.#entries.get(id)?.until ?? -Infinity);
  }
}
