/**
 * The port for mounts of NFS exports and SMB shares. A mount outlives the agent, but not a reboot. Every method
 * is idempotent, and ends in bounded time even if the server is dead. No error quotes the options.
 */
import type { RemoteSource } from "../model/storage/sources.ts";

/** Lowercase letters and digits. */
export type RemoteMountId = string;

export interface RemoteVolumes {
  /** Takes plain options. An existing mount is kept, without a request to its server. */
  mount(id: RemoteMountId, source: RemoteSource, signal: AbortSignal): Promise<void>;
  /** Returns the mount point, or undefined if nothing is mounted. Any access to it may wait without limit. */
  directory(id: RemoteMountId): Promise<string | undefined>;
  /** Returns the mounts, and possibly failed ones that `unmount` has yet to clean up. */
  list(): Promise<readonly RemoteMountId[]>;
  /** Fails the requests that wait for the server. Other mounts of the same source are not affected. */
  abort(id: RemoteMountId): Promise<void>;
  /** Never deletes a file on the server. */
  unmount(id: RemoteMountId): Promise<void>;
}
