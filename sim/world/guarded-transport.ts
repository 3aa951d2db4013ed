/**
 * Wraps a transport to reject nodes that were removed with `muster node forget`. The real transport does the
 * same by checking node certificates.
 */
import type { NodeId } from "../../src/model/ids.ts";
import type { Keyring } from "../../src/node/identity/keyring.ts";
import type { Transport } from "../../src/ports/transport.ts";

export function guardedTransport(transport: Transport, keyring: Keyring): Transport {
  const check = (peer: NodeId): void => {
    if (keyring.isForgotten(peer)) throw new Error("the fleet has forgotten this machine");
  };
  return {
    addresses: () => transport.addresses(),
    datagram: (to, payload) => transport.datagram(to, payload),
    post: (to, channel, payload) => {
      if (!keyring.isForgotten(to.id)) transport.post(to, channel, payload);
    },
    call: async (to, method, payload, options) => {
      check(to.id);
      return transport.call(to, method, payload, options);
    },
    open: async (to, method, header, options) => {
      check(to.id);
      return transport.open(to, method, header, options);
    },
    probe: async (to, options) => (keyring.isForgotten(to.id) ? "timeout" : transport.probe(to, options)),
    whoIsAt: async (address, options) => transport.whoIsAt(address, options),
    listenThrough: async (relay, options) => {
      check(relay.id);
      return transport.listenThrough(relay, options);
    },
    close: async () => transport.close(),
    start: async (handlers) =>
      transport.start({
        ...handlers,
        post: (from, channel, payload) => {
          if (!keyring.isForgotten(from)) handlers.post(from, channel, payload);
        },
        call: async (from, method, payload) => {
          check(from);
          return handlers.call(from, method, payload);
        },
        open: (from, method, header, stream) => {
          if (keyring.isForgotten(from)) stream.abort();
          else handlers.open(from, method, header, stream);
        },
      }),
  };
}
