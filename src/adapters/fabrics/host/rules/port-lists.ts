/**
 * The lists of allowed ports, as nftables set elements. Changing an interval set is slow, so each distinct list
 * is stored once under an ID, however many replicas use it.
 */
import { formatPortRange, type PortRange } from "../../../../model/network/reach.ts";
import { portBytes } from "../nft-table.ts";
import { portSets } from "./rule-table.ts";

const idDigits = 8;

export class PortLists {
  readonly elements: { readonly set: string; readonly key: string }[] = [];
  /** The text of each list, by ID. */
  readonly #texts = new Map<string, string>();

  /** Returns the list's ID, which depends on its content and so survives an agent restart. */
  add(ranges: readonly PortRange[]): string {
    const text = ranges.map(formatPortRange).join();
    for (let attempt = 0; ; attempt += 1) {
      const id = Bun.SHA256.hash(`${attempt} ${text}`, "hex").slice(0, idDigits);
      if (this.#texts.get(id) === text) return id;
      if (this.#texts.has(id)) continue;
      // The ID is looked up as a packet mark. Both byte orders are stored, so that the lookup works whether or
      // not nft converts the mark to network byte order.
      for (const form of [id, Buffer.from(id, "hex").swap32().toString("hex")]) {
        this.#texts.set(form, text);
        for (const { first, last, protocol } of ranges)
          this.elements.push({
            set: portSets[protocol],
            key: `${form}${portBytes(first)}-${form}${portBytes(last)}`,
          });
      }
      return id;
    }
  }
}

/** Returns the ID of the list to which an element belongs. */
export function listIdOf(key: string): string {
  return key.slice(0, idDigits);
}
