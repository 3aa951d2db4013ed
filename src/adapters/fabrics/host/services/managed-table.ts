/**
 * An nftables table that Muster owns. Writes its rules and elements, and restores them after external
 * changes.
 */
import { cString } from "../../../../linux/libc.ts";
import {
  attribute,
  findAttribute,
  netlinkFamily,
  type NetlinkSocket,
} from "../../../../linux/network/netlink.ts";
import { dropTable } from "../nft-table.ts";
import { ManagedElements, type ElementChange } from "./managed-elements.ts";

const getChain = (10 << 8) | 4;
const getRule = (10 << 8) | 7;
const getGeneration = (10 << 8) | 16;
const familyInet = Buffer.from([1, 0, 0, 0]);
const headerBytes = 16 + 4;
/** Maximum number of attempts when another process changes the ruleset concurrently. */
const attemptsMax = 3;

/** Access to nftables in one network namespace. */
export interface NetfilterAccess {
  /** Applies an `nft` script atomically in the namespace. */
  readonly runNft: (script: string) => Promise<void>;
  /** Opens a socket of the given netlink family in the namespace. */
  readonly openNetlink: (family: number) => NetlinkSocket;
}

export class ManagedTable {
  readonly socket: NetlinkSocket;
  readonly #runNft: NetfilterAccess["runNft"];
  readonly #table: string;
  readonly #elements: ManagedElements;
  #texts: readonly string[] = [];
  /** Hash of the table's rules, taken right after writing them. Undefined if the rules must be written. */
  #rules: string | undefined;
  #hasAdopted = false;
  /**
   * The kernel's ruleset generation (a counter of nftables transactions) when this table was last known to be
   * intact. If the kernel still reports this value, no other process has changed anything.
   */
  #generation: number | undefined;

  constructor(side: NetfilterAccess, options: { readonly table: string; readonly sets: readonly string[] }) {
    this.#runNft = side.runNft;
    this.#table = options.table;
    this.socket = side.openNetlink(netlinkFamily.netfilter);
    this.#elements = new ManagedElements(this.socket, options);
  }

  /**
   * Writes the first of the alternative scripts in `texts` that this kernel accepts. Set elements from a
   * previous agent run are kept. Unchanged rules are not rewritten, to avoid spawning `nft`. Returns a
   * description of each change, like `repair`.
   */
  async write(...texts: readonly string[]): Promise<readonly string[]> {
    if (!Bun.deepEquals(texts, this.#texts)) {
      this.#texts = texts;
      this.#rules = undefined;
      this.#generation = undefined;
    }
    return this.repair();
  }

  of(set: string): ReadonlyMap<string, string> {
    return this.#elements.of(set);
  }

  /** Reads a set from the kernel, including external changes. */
  list(set: string): ReadonlyMap<string, string> {
    return this.#elements.list(set);
  }

  /**
   * Applies element changes, and repairs the table if the kernel rejects them. If that repair fails too, a
   * later repair applies the changes.
   */
  async change(what: string, changes: readonly ElementChange[]): Promise<void> {
    try {
      const { transactions } = this.#elements.change(what, changes);
      if (this.#generation !== undefined) this.#generation += transactions;
    } catch (error) {
      if (this.#texts.length === 0) throw error;
      this.#generation = undefined;
    }
    if (this.#generation === undefined) await this.repair();
  }

  /**
   * Undoes external changes, and returns a human-readable description of each. After a failure, the next call
   * checks everything again.
   */
  async repair(): Promise<readonly string[]> {
    if (this.#texts.length === 0 || this.#generationNow() === this.#generation) return [];
    this.#generation = undefined;
    let isRewritten = false;
    for (let attempt = 1; ; attempt += 1) {
      let generation = this.#generationNow();
      if (this.#rules === undefined || this.#readConsistently(() => this.#rulesNow()) !== this.#rules) {
        await this.#writeRules();
        isRewritten = true;
        generation = this.#generationNow();
        this.#rules = this.#readConsistently(() => this.#rulesNow());
      }
      try {
        const elements = this.#restoreElements(generation);
        return [
          ...(isRewritten ? [`rules of table ${this.#table}`] : []),
          ...(elements === 0 ? [] : [`${elements} elements of table ${this.#table}`]),
        ];
      } catch (error) {
        if (attempt === attemptsMax) throw error;
      }
    }
  }

  async remove(): Promise<void> {
    if (this.#texts.length > 0) await this.#runNft(dropTable(this.#table));
    this.#texts = [];
    this.#hasAdopted = false;
    this.#elements.clear();
  }

  close(): void {
    this.socket.close();
  }

  async #writeRules(): Promise<void> {
    // If a script fails, delete the table and retry: a table created by another release or process may have
    // incompatible set types.
    const scripts = this.#texts.flatMap((text) => [text, `${dropTable(this.#table)}\n${text}`]);
    for (const [index, script] of scripts.entries())
      try {
        await this.#runNft(script);
        return;
      } catch (error) {
        if (index + 1 === scripts.length) throw error;
      }
  }

  /**
   * Restores the set elements, and returns how many had changed. `generation` must have been read before the
   * rules were checked, so that any later external change is still detected.
   */
  #restoreElements(generation: number): number {
    if (this.#rules === undefined)
      throw new Error(
        `cannot write the nftables table ${this.#table}: another process keeps deleting the table`,
      );
    if (!this.#hasAdopted) this.#readConsistently(() => this.#elements.adopt());
    this.#hasAdopted = true;
    const { elements, transactions } = this.#elements.restore();
    this.#generation = generation + transactions;
    return elements;
  }

  /**
   * Retries `read` until the generation is stable, because a dump may skip entries if the ruleset changes
   * during it.
   */
  #readConsistently<T>(read: () => T): T {
    for (let attempt = 1; ; attempt += 1) {
      const generation = this.#generationNow();
      const found = read();
      if (attempt === attemptsMax || generation === this.#generationNow()) return found;
    }
  }

  #generationNow(): number {
    const response = this.socket.query("get the nftables generation", getGeneration, Buffer.alloc(4));
    // NFTA_GEN_ID is the first attribute.
    return response?.readUInt32BE(headerBytes + 4) ?? 0;
  }

  /**
   * Returns a hash of the chains and rules, or undefined if there are no rules. The hash covers the rule
   * handles, so a recreated rule counts as a change.
   */
  #rulesNow(): string | undefined {
    const name = cString(this.#table);
    const table = attribute(1, name);
    const chains = this.socket
      .list("list chains", getChain, familyInet)
      .filter((chain) => findAttribute(chain, headerBytes, 1)?.equals(name));
    const rules = this.socket.list("list rules", getRule, familyInet, table);
    if (rules.length === 0) return undefined;
    const hash = new Bun.CryptoHasher("sha256");
    // Skip the header, which contains the request's sequence number.
    for (const part of [...chains, ...rules]) hash.update(part.subarray(headerBytes));
    return hash.digest("hex");
  }
}
