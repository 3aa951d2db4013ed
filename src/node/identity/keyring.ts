/**
 * This node's copy of the fleet's key chain. Keys are rotated when a machine is forgotten, which removes the
 * machine from the fleet permanently and revokes its credentials (docs/internals/protocols/trust.md). A new
 * chain is adopted only if it extends the current chain, and is saved to disk before it takes effect.
 */
import type { NodeId } from "../../model/ids.ts";
import {
  secretKeysOf,
  withSecretKeys,
  type SecretKeySet,
  forgottenIn,
  isExtension,
  type Authority,
  type ForgottenNode,
  type KeyChain,
} from "../../model/fleet/key-chain.ts";
import { keyChainIdOf } from "../../wire/membership/key-chain.ts";

export interface KeyringPorts {
  /** Generates new keys. */
  readonly createAuthority: () => Promise<Authority>;
  /** Resolves when the chain is durable. */
  readonly save: (chain: KeyChain) => Promise<void>;
}

export class Keyring {
  readonly #ports: KeyringPorts;
  readonly #listeners: ((chain: KeyChain) => void)[] = [];
  #chain: KeyChain;
  /** Cached, because it is a digest of the whole chain. */
  #mark: string | undefined;
  /** Serializes changes of the chain. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(ports: KeyringPorts, chain: KeyChain) {
    this.#ports = ports;
    this.#chain = chain;
    this.#mark = keyChainIdOf(chain);
  }

  get chain(): KeyChain {
    return this.#chain;
  }

  /**
   * A short fingerprint of the chain, which nodes gossip to detect a missed rotation. Undefined if the keys
   * have never been rotated.
   */
  get mark(): string | undefined {
    return this.#mark;
  }

  get forgotten(): readonly ForgottenNode[] {
    return this.#chain.changes.map((change) => change.forgotten);
  }

  isForgotten(id: NodeId): boolean {
    return forgottenIn(this.#chain, id) !== undefined;
  }

  /**
   * Registers a listener for key changes. Listeners are called in registration order. The transport registers
   * first, so it has the new keys before other listeners run.
   */
  listen(listener: (chain: KeyChain) => void): void {
    this.#listeners.push(listener);
  }

  createAuthority(): Promise<Authority> {
    return this.#ports.createAuthority();
  }

  /**
   * Returns the chain extended by a rotation that excludes the machine `forgotten`. Does not adopt the new
   * chain. Generates new keys unless `keys` has them.
   */
  async without(forgotten: ForgottenNode, members: readonly NodeId[], keys?: Authority): Promise<KeyChain> {
    const authority = keys ?? (await this.createAuthority());
    const { founding, changes } = this.#chain;
    return { founding, changes: [...changes, { ...authority, forgotten, members }] };
  }

  /** Adopts `chain` if it extends the current one. Otherwise returns false and changes nothing. */
  adopt(chain: KeyChain): Promise<boolean> {
    return this.#serialized(() => this.#adopt(chain));
  }

  /** Stores further keys for secrets. The chain keeps its identity, so no listener is called. */
  addSecretKeys(added: SecretKeySet): Promise<void> {
    return this.#serialized(async () => {
      const chain = withSecretKeys(this.#chain, added);
      if (chain !== this.#chain) await this.#ports.save(chain);
      this.#chain = chain;
    });
  }

  #serialized<T>(change: () => Promise<T>): Promise<T> {
    const result = this.#last.then(change);
    this.#last = result.catch(() => undefined);
    return result;
  }

  async #adopt(offered: KeyChain): Promise<boolean> {
    if (!isExtension(offered, this.#chain)) return false;
    const chain = withSecretKeys(offered, secretKeysOf(this.#chain));
    await this.#ports.save(chain);
    this.#chain = chain;
    this.#mark = keyChainIdOf(chain);
    for (const listener of this.#listeners) listener(chain);
    return true;
  }
}
