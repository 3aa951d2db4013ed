import type { ScratchRequest, ScratchStore, AtomicDirectory } from "../../ports/scratch-store.ts";
import { checkedName } from "./scratch-name.ts";

/** Fake scratch store for a simulated machine. */
export class MemoryScratch implements ScratchStore {
  readonly #instances = new Set<string>();
  /** By path. */
  readonly published = new Map<string, AtomicDirectory>();

  async directory(instance: string, { name }: ScratchRequest): Promise<string> {
    const path = `/scratch/${checkedName(instance)}/${checkedName(name)}`;
    this.#instances.add(instance);
    return path;
  }

  async publish(instance: string, directory: AtomicDirectory): ReturnType<ScratchStore["publish"]> {
    this.published.set(`/scratch/${instance}/${directory.name}`, directory);
    const path = await this.directory(instance, directory);
    return { path, current: path };
  }

  async refresh(instance: string, directories: readonly AtomicDirectory[]): Promise<void> {
    const existing = directories.filter(({ name }) => this.published.has(`/scratch/${instance}/${name}`));
    await Promise.all(existing.map((directory) => this.publish(instance, directory)));
  }

  async list(): Promise<readonly string[]> {
    return [...this.#instances];
  }

  async remove(instance: string): Promise<void> {
    this.#instances.delete(checkedName(instance));
    for (const path of this.published.keys())
      if (path.startsWith(`/scratch/${instance}/`)) this.published.delete(path);
  }
}
