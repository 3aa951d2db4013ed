/** A fake mounted image: the primary's block device, with its checkpoints and its link. */
import { shuffled } from "../../core/rng.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { pause } from "../../ports/clock.ts";
import { blockBytes, type CopyId, type MountStatus } from "../../ports/replicated-disks.ts";
import { diskError, superblock, type MemoryImage } from "./memory-image.ts";
import type { LinkEnd, MemoryLink, MemoryLinkNetwork } from "./memory-link.ts";

export class MemoryMount {
  readonly id: CopyId;
  readonly image: MemoryImage;
  /** The blocks that were written since each checkpoint, oldest checkpoint first. */
  readonly checkpoints = new Map<string, Set<string>>();
  /** Oldest first. */
  links: readonly MemoryLink[] = [];
  isUnused = true;
  /** Each write to the image is durable at once. */
  isSynchronous = false;
  /** The file system sends no flushes. */
  isWriteThrough = false;
  /** The daemon completes no request, but can be killed. */
  isHung = false;
  freeInodes = 1_000;
  failure: MountStatus["failure"];
  /** The size of the file system. */
  sizeBytes = 0;
  readonly #network: MemoryLinkNetwork;
  readonly #host: LinkEnd;
  /** Shared by all requests that wait out a pause, so that no later request overtakes them. */
  #resumed: Promise<void> | undefined;
  #inFlight = 0;
  #completed = 0;

  constructor(network: MemoryLinkNetwork, host: LinkEnd, id: CopyId, image: MemoryImage) {
    this.#network = network;
    this.#host = host;
    this.id = id;
    this.image = image;
  }

  get path(): string {
    return `/copies/${this.id}`;
  }

  get link(): MemoryLink | undefined {
    return this.links[0];
  }

  /** True while no request can reach the disk. */
  get isBlocked(): boolean {
    return (this.#host.isPaused || this.#host.isDiskHung || this.isHung) && this.failure === undefined;
  }

  get status(): MountStatus {
    const [link, nextLink] = this.links.map(({ isBroken }) => (isBroken ? "broken" : "connected"));
    return {
      path: this.path,
      link: link ?? "none",
      ...omitUndefined({
        nextLink,
        isUnused: this.isUnused || undefined,
        isWriteThrough: this.isWriteThrough || undefined,
      }),
      inFlight: this.#inFlight,
      completed: this.#completed,
      checkpoints: [...this.checkpoints.keys()],
      ...(this.failure === undefined ? {} : { failure: this.failure }),
    };
  }

  /** Writes a block, which is durable after the next `flush`. Returns false for an I/O error. */
  write(block: string, content: string): Promise<boolean> {
    return this.#request((image) => image.write(block, content), block);
  }

  /** Makes all completed writes durable. Returns false for an I/O error. */
  flush(): Promise<boolean> {
    return this.isWriteThrough ? Promise.resolve(this.failure === undefined) : this.flushDevice();
  }

  /** Sends a flush to all copies, even if the file system sends none. */
  flushDevice(): Promise<boolean> {
    return this.#request((image) => image.flush());
  }

  /** Gives the superblock a content that no other image has. */
  writeSuperblock(): Promise<boolean> {
    return this.write(superblock, `${this.#host.name} ${this.#network.clock.now()}`);
  }

  /** Sends the blocks that were written since a checkpoint, one at a time and in random order. */
  async resync(checkpoint: string): Promise<number> {
    const link = this.links.at(-1);
    const written = this.checkpoints.get(checkpoint);
    if (link === undefined) throw diskError(this.id, "the mount has no link");
    if (written === undefined) throw diskError(this.id, `the mount has no checkpoint ${checkpoint}`);
    const { clock, rng } = this.#network;
    const blocks = shuffled([...written], rng);
    for (const block of blocks) {
      await pause(clock, rng.next() * 30);
      if (this.isBlocked) await this.untilResumed();
      const content = this.image.read(block);
      const outcome = await link.send((image) => image.write(block, content));
      if (outcome !== "done") throw diskError(this.id, `the resync did not finish: ${outcome}`);
    }
    return blocks.length * blockBytes;
  }

  unlink(only?: "older" | "newer"): void {
    if (only !== undefined && this.links.length < 2) return;
    const kept = only && this.links[only === "older" ? 1 : 0];
    for (const link of this.links) if (link !== kept) link.close();
    this.links = kept === undefined ? [] : [kept];
  }

  /** Fails all waiting and later requests. */
  fail(source: "disk" | "other", detail: string): void {
    this.failure ??= { source, detail };
    for (const link of this.links) link.close();
  }

  async untilResumed(): Promise<void> {
    while (this.isBlocked) await pause(this.#network.clock, 200);
  }

  async #request(apply: (image: MemoryImage) => void, block?: string): Promise<boolean> {
    this.#inFlight += 1;
    const { clock, rng } = this.#network;
    await pause(clock, rng.next() + (block === undefined || this.isSynchronous ? this.#host.flushMs : 0));
    if (this.isBlocked) this.#resumed ??= this.untilResumed().finally(() => (this.#resumed = undefined));
    if (this.#resumed !== undefined) await this.#resumed;
    if (this.failure === undefined) {
      apply(this.image);
      if (this.isSynchronous) this.image.flush();
      const { links } = this;
      await Promise.all(links.map((link) => link.send(apply, block === undefined)));
      // QEMU drains its requests before it attaches a link, so none misses both that link and its resync.
      for (const link of this.links) if (!links.includes(link)) await link.send(apply, block === undefined);
      // QEMU, too, marks a block as dirty only when the write completes.
      if (block !== undefined) for (const written of this.checkpoints.values()) written.add(block);
    }
    this.#inFlight -= 1;
    this.#completed += 1;
    return this.failure === undefined;
  }
}
