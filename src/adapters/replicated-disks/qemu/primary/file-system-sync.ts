/**
 * Syncs a mounted copy, unless it is idle. Even on a clean ext4, syncfs(2) sends a flush to both disks.
 *
 * Linux reports a device's dirty pages only in debugfs, so two counters of ext4 show the changes. New data raises
 * `delayed_allocation_blocks` at once. Any other change, such as an overwrite or a rename, updates an inode, and
 * raises `session_write_kbytes` when the journal commits, about five seconds later.
 */
import { runTool } from "../tools.ts";
import { readSysfs, type BlockDevice } from "./block-device.ts";

export class FileSystemSync {
  readonly #device: BlockDevice;
  readonly #root: string;
  /** Read before the last sync, because a later value could hide a change that was made during that sync. */
  #writtenKiB: string | undefined;
  #running: Promise<void> | undefined;

  constructor(device: BlockDevice, root: string) {
    this.#device = device;
    this.#root = root;
  }

  /** Calls during a sync share its result, so a hung mount holds only one process. */
  runIfChanged(): Promise<void> {
    return (this.#running ??= this.#run().finally(() => (this.#running = undefined)));
  }

  /** Syncs every earlier write, including an overwrite that the counters do not show yet. */
  async runAlways(): Promise<void> {
    while (this.#running !== undefined) await this.settled();
    this.#writtenKiB = undefined;
    await this.runIfChanged();
  }

  /** Resolves when no sync keeps the file system open. */
  async settled(): Promise<void> {
    await this.#running?.catch(() => undefined);
  }

  async #run(): Promise<void> {
    const counters = `fs/ext4/${this.#device.name}`;
    const hasNewData = readSysfs(`${counters}/delayed_allocation_blocks`) !== "0";
    const writtenKiB = readSysfs(`${counters}/session_write_kbytes`);
    if (!hasNewData && writtenKiB === this.#writtenKiB) return;
    await runTool("sync", "--file-system", this.#root);
    this.#writtenKiB = writtenKiB;
  }
}
