/**
 * Wraps a transport to reject nodes that were removed with `muster node forget`. The real transport does the
 * same by checking node certificates.
 */
import { opensUntilMs, sealsAfterMs } from "../../src/adapters/transports/tls/datagram-keys.ts";
import { exclusionOf, type KeyChain } from "../../src/model/fleet/key-chain.ts";
import type { NodeId } from "../../src/model/ids.ts";
import type { Keyring } from "../../src/node/identity/keyring.ts";
import type { Transport } from "../../src/ports/transport.ts";

interface KeyHolder {
  readonly id: NodeId;
  readonly address: string;
  readonly keys: KeyChain;
  readonly keysChangedAt?: number;
}

interface Fleet {
  readonly self: KeyHolder;
  readonly nodes: readonly KeyHolder[];
  readonly clock: { now(): number };
}

/** A node with earlier keys must be on the allowlist, and its datagrams soon get lost. */
export function guardedTransport(transport: Transport, keyring: Keyring, fleet: Fleet): Transport {
  const changesMissedBy = (isPeer: (node: KeyHolder) => boolean): number => {
    const { length } = keyring.chain.changes;
    return length === 0 ? 0 : Math.max(0, length - (fleet.nodes.find(isPeer)?.keys.changes.length ?? length));
  };
  const isRefused = (peer: NodeId): boolean =>
    exclusionOf(
      keyring.chain,
      peer,
      changesMissedBy(({ id }) => id === peer),
    ) !== undefined;
  const isUnreadable = (at: string, overlapMs: number): boolean =>
    changesMissedBy(({ address }) => address === at) > 0 &&
    fleet.clock.now() >= (fleet.self.keysChangedAt ?? 0) + overlapMs;
  const check = (peer: NodeId): void => {
    if (isRefused(peer)) throw new Error("the fleet has forgotten this machine");
  };
  return {
    addresses: () => transport.addresses(),
    datagram: (to, payload) => {
      if (!isUnreadable(to, sealsAfterMs)) transport.datagram(to, payload);
    },
    post: (to, channel, payload) => {
      if (!isRefused(to.id)) transport.post(to, channel, payload);
    },
    call: async (to, method, payload, options) => {
      check(to.id);
      return transport.call(to, method, payload, options);
    },
    open: async (to, method, header, options) => {
      check(to.id);
      return transport.open(to, method, header, options);
    },
    probe: async (to, options) => (isRefused(to.id) ? "timeout" : transport.probe(to, options)),
    whoIsAt: async (address, options) => transport.whoIsAt(address, options),
    listenThrough: async (relay, options) => {
      check(relay.id);
      return transport.listenThrough(relay, options);
    },
    close: async () => transport.close(),
    start: async (handlers) =>
      transport.start({
        ...handlers,
        datagram: (from, payload) => {
          if (!isUnreadable(from, opensUntilMs)) handlers.datagram(from, payload);
        },
        post: (from, channel, payload) => {
          if (!isRefused(from)) handlers.post(from, channel, payload);
        },
        call: async (from, method, payload) => {
          check(from);
          return handlers.call(from, method, payload);
        },
        open: (from, method, header, stream) => {
          if (isRefused(from)) stream.abort();
          else handlers.open(from, method, header, stream);
        },
      }),
  };
}
