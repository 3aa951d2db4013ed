/**
 * The checks that keep a forgotten machine out of relayed traffic. A relay authenticates both ends for each
 * other, but a relay that missed a key change still accepts the retired keys. A node therefore relies only on
 * relays that have its newest keys.
 */
import { staysConnected, type KeyChain } from "../../model/fleet/key-chain.ts";
import type { NodeId } from "../../model/ids.ts";
import { TransportError, type Duplex } from "../../ports/transport.ts";
import { proposalOf } from "../../wire/membership/key-chain.ts";
import { relayKeysMax } from "../../wire/rpc/relay.ts";
import type { Keyring } from "../identity/keyring.ts";

export const lateRelayMessage = "the relay or the destination has not received the fleet's newest keys yet";

export class RelayGuard {
  readonly #keyring: Pick<Keyring, "chain" | "isForgotten">;
  #cached: { readonly chain: KeyChain; readonly digests: readonly string[] } | undefined;

  constructor(keyring: Pick<Keyring, "chain" | "isForgotten">) {
    this.#keyring = keyring;
  }

  /** The field with which a sender requires its newest keys of the relay. */
  get required(): { readonly requiredKeys?: string } {
    const requiredKeys = this.#digests.at(-1);
    return requiredKeys === undefined ? {} : { requiredKeys };
  }

  /** The keys that a relay names to the receiver, which may itself be a few changes behind. */
  get relayKeys(): readonly string[] {
    return this.#digests.slice(-relayKeysMax);
  }

  mayRelay(requiredKeys: string | undefined): boolean {
    return requiredKeys === undefined || this.#digests.includes(requiredKeys);
  }

  /** Returns why the receiver refuses a relayed message, if it does. */
  refusalOf(message: { readonly from: NodeId; readonly relayKeys: readonly string[] }): string | undefined {
    if (this.#keyring.isForgotten(message.from)) return "the caller has been removed from the fleet";
    const newest = this.#digests.at(-1);
    return newest !== undefined && !message.relayKeys.includes(newest) ? lateRelayMessage : undefined;
  }

  /** Returns a relayed stream that breaks after a key change if a direct connection to `peer` would. */
  guarded(peer: NodeId, stream: Duplex): Duplex {
    const before = this.#keyring.chain;
    const checked = (chunk: Uint8Array): Uint8Array => {
      if (staysConnected(before, this.#keyring.chain, peer)) return chunk;
      stream.abort();
      throw new TransportError("the fleet's keys have changed", { code: "unreachable", peer });
    };
    return {
      incoming: {
        async *[Symbol.asyncIterator]() {
          for await (const chunk of stream.incoming) yield checked(chunk);
        },
      },
      write: async (chunk) => stream.write(checked(chunk)),
      finish: () => stream.finish(),
      abort: () => stream.abort(),
    };
  }

  /** A count of changes would not do, because a forgotten machine can extend a late relay's chain. */
  get #digests(): readonly string[] {
    const { chain } = this.#keyring;
    if (this.#cached?.chain !== chain)
      this.#cached = { chain, digests: chain.changes.map((change) => proposalOf(change).slice(0, 24)) };
    return this.#cached.digests;
  }
}
