/** The in-memory fake of `RemoteVolumes`, for one machine. */
import type { RemoteMountId, RemoteVolumes } from "../../ports/remote-volumes.ts";
import type { RemoteSource } from "../../model/storage/sources.ts";

export class MemoryRemoteVolumes implements RemoteVolumes {
  readonly mounted = new Map<RemoteMountId, RemoteSource>();
  /** The devices whose server rejects this machine. */
  readonly refused = new Set<string>();

  async mount(id: RemoteMountId, source: RemoteSource, signal: AbortSignal): Promise<void> {
    if (this.mounted.has(id)) return;
    signal.throwIfAborted();
    if (this.refused.has(source.device)) throw new Error("the server denied access");
    this.mounted.set(id, source);
  }

  async directory(id: RemoteMountId): Promise<string | undefined> {
    return this.mounted.has(id) ? `/remote/${id}` : undefined;
  }

  async list(): Promise<readonly RemoteMountId[]> {
    return [...this.mounted.keys()];
  }

  async abort(): Promise<void> {}

  async unmount(id: RemoteMountId): Promise<void> {
    this.mounted.delete(id);
  }
}
