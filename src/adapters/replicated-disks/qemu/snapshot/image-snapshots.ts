/**
 * Takes the snapshots of one copy. Their run directory is beside the copy's, so that the copy can be unmounted or
 * removed at any time. That directory is removed last, and thus shows the next agent that there are leftovers.
 */
import { basename, dirname, join } from "node:path";
import { errorMessage } from "../../../../model/error-message.ts";
import type { SnapshotControl, VolumeDirectories } from "../../../../ports/replicated-disks.ts";
import type { CopyDirectory } from "../image/copy-directory.ts";
import { type CacheMode, isDirect, spanOf } from "../image/image-file.ts";
import type { PrimaryMount } from "../primary/primary-mount.ts";
import { waitForRelease } from "../tools.ts";
import { SnapshotFilter } from "./snapshot-filter.ts";
import { SnapshotMount } from "./snapshot-mount.ts";

/** No ID starts like this. */
export const snapshotPrefix = ".snapshot-";

const pollMs = 100;
const hungMs = 20_000;
/** While the primary's daemon drains, all writes wait for the scratch disk, and QEMU has no timeout. */
const hungWhileDrainingMs = 1_500;

export class InterruptedError extends Error {}

export class ImageSnapshots {
  readonly #files: CopyDirectory;
  readonly #primary: PrimaryMount;
  readonly #mode: CacheMode;
  readonly #filter: SnapshotFilter;
  readonly #mount: SnapshotMount;
  #active: AbortController | undefined;
  #removal: Promise<void> | undefined;

  constructor(files: CopyDirectory, primary: PrimaryMount, mode: CacheMode) {
    this.#files = files;
    this.#primary = primary;
    this.#mode = mode;
    this.#filter = new SnapshotFilter(primary);
    this.#mount = new SnapshotMount(join(dirname(files.path), `${snapshotPrefix}${basename(files.path)}`));
  }

  async take(sizeBytes: number, into: VolumeDirectories, control: SnapshotControl): Promise<void> {
    if (this.#active !== undefined) throw new Error("another snapshot of the copy is in progress");
    const active = (this.#active = new AbortController());
    const signal = AbortSignal.any([active.signal, control.signal]);
    const isMounted = this.#primary.run.exists;
    const steps = [
      this.#copy({ isMounted, sizeBytes }, into, { ...control, signal }),
      this.#watch({ ...control, signal }),
    ];
    try {
      // The cause of a failed read explains more than the error of cp or e2fsck.
      await Promise.race(steps).finally(() => this.#checkSource(isMounted, signal));
      control.progress(this.#mount.copiedBytes);
    } finally {
      active.abort();
      // After a failure, `removeLeftovers` tries again.
      await this.#detach().catch(() => undefined);
      await Promise.allSettled(steps);
      await this.#remove().catch(() => undefined);
      this.#active = undefined;
    }
  }

  /** Makes a running snapshot fail, so the caller can change the image at once. */
  interrupt(reason: string): void {
    this.#active?.abort(new InterruptedError(reason));
  }

  /** Waits briefly for the cleanup, because no agent may follow. */
  async close(): Promise<void> {
    this.interrupt("the agent is stopping");
    await waitForRelease(() => this.#active === undefined);
  }

  async removeLeftovers(): Promise<void> {
    if (this.#active === undefined) await this.#remove();
  }

  async #copy(
    { isMounted, sizeBytes }: { readonly isMounted: boolean; readonly sizeBytes: number },
    into: VolumeDirectories,
    { scratch, signal, captured }: SnapshotControl,
  ): Promise<void> {
    const { image } = this.#files;
    await this.#remove();
    await this.#mount.start(scratch, spanOf(sizeBytes));
    if (isMounted) {
      const socket = await this.#mount.serveSavedBlocks();
      this.#checkSource(isMounted, signal);
      await this.#primary.sync.runAlways();
      await this.#filter.attach(socket, signal);
      captured();
      await this.#mount.mountExport(this.#primary.run.at("top"));
    } else {
      signal.throwIfAborted();
      captured();
      await this.#mount.mountImage(image, await isDirect(image, this.#mode));
    }
    await this.#mount.copy(into, signal);
    // QEMU reads zeros from an image that was truncated meanwhile.
    await this.#files.checkedRecord();
  }

  /** Reports the progress, and rejects when the snapshot must end. */
  async #watch({ signal, progress }: SnapshotControl): Promise<never> {
    for (let waitedMs = 0; ; await Bun.sleep(pollMs)) {
      signal.throwIfAborted();
      progress(this.#mount.copiedBytes);
      waitedMs = (await this.#mount.isWaitingForDisk()) ? waitedMs + pollMs : 0;
      const limitMs = this.#primary.daemon.mayBeDraining ? hungWhileDrainingMs : hungMs;
      if (waitedMs > limitMs)
        throw new Error(`the disk for snapshots did not respond within ${limitMs / 1_000} seconds`);
    }
  }

  #checkSource(isMounted: boolean, signal: AbortSignal): void {
    signal.throwIfAborted();
    try {
      if (isMounted) this.#primary.checkUsable();
    } catch (cause) {
      throw new InterruptedError(errorMessage(cause), { cause });
    }
    const { failure } = this.#mount;
    if (failure !== undefined) throw new Error(failure);
  }

  async #detach(): Promise<void> {
    await this.#mount.disconnect();
    await this.#filter.detach();
  }

  #remove(): Promise<void> {
    return (this.#removal ??= this.#detach()
      .then(() => this.#mount.remove())
      .finally(() => (this.#removal = undefined)));
  }
}
