/**
 * The fleet's keys as this node has them now. They change when a machine is forgotten (docs/internals/protocols/trust.md): a longer chain takes the
 * place of this one when it says all that this one says. It is on disk before it is in force.
 */
import type { NodeId } from "../../model/ids.ts";
import {
  forgottenIn,
  isExtension,
  type Authority,
  type ForgottenNode,
  type KeyChain,
} from "../../model/key-chain.ts";
import { markOf } from "../../wire/key-chain.ts";

export interface KeyringPorts {
  /** New keys, which nobody else has. */
  readonly createAuthority: () => Promise<Authority>;
  /** Resolves when the next agent of this node would have them. */
  readonly save: (chain: KeyChain) => Promise<void>;
}

export class Keyring {
  readonly #ports: KeyringPorts;
  readonly #listeners: ((chain: KeyChain) => void)[] = [];
  #chain: KeyChain;
  /** One after the other. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(ports: KeyringPorts, chain: KeyChain) {
    this.#ports = ports;
    this.#chain = chain;
  }

  get chain(): KeyChain {
    return this.#chain;
  }

  /** As others are told of it; undefined while the fleet has the keys that it was founded with. */
  get mark(): string | undefined {
    return markOf(this.#chain);
  }

  get forgotten(): readonly ForgottenNode[] {
    return this.#chain.changes.map((change) => change.forgotten);
  }

  isForgotten(id: NodeId): boolean {
    return forgottenIn(this.#chain, id) !== undefined;
  }

  /** Told after each change, in force or about to be: in the order of listening. */
  listen(listener: (chain: KeyChain) => void): void {
    this.#listeners.push(listener);
  }

  /** This chain with one machine less. It is in force nowhere yet. */
  async without(forgotten: ForgottenNode, members: readonly NodeId[]): Promise<KeyChain> {
    const authority = await this.#ports.createAuthority();
    const { founding, changes } = this.#chain;
    return { founding, changes: [...changes, { ...authority, forgotten, members }] };
  }

  /** False, and nothing changes, unless it goes on from what this node has. */
  adopt(chain: KeyChain): Promise<boolean> {
    const adopted = this.#last.then(() => this.#adopt(chain));
    this.#last = adopted.catch(() => undefined);
    return adopted;
  }

  async #adopt(chain: KeyChain): Promise<boolean> {
    if (!isExtension(chain, this.#chain)) return false;
    await this.#ports.save(chain);
    this.#chain = chain;
    for (const listener of this.#listeners) listener(chain);
    return true;
  }
}
