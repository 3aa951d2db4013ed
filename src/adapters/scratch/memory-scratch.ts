import type { ScratchRequest, ScratchStore } from "../../ports/scratch-store.ts";
import { checkedName } from "./scratch-name.ts";

/** Fake scratch store for a simulated machine. */
export class MemoryScratch implements ScratchStore {
  readonly #instances = new Set<string>();

  async directory(instance: string, { name }: ScratchRequest): Promise<string> {
    const path = `/scratch/${checkedName(instance)}/${checkedName(name)}`;
    this.#instances.add(instance);
    return path;
  }

  async list(): Promise<readonly string[]> {
    return [...this.#instances];
  }

  async remove(instance: string): Promise<void> {
    this.#instances.delete(checkedName(instance));
  }
}
