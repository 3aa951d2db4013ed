/** The links of a mount. The file `newest-link` has the index of the one that was connected last. */
import type { LinkTarget, MountStatus } from "../../../../ports/replicated-disks.ts";
import type { RunDirectory } from "../run-directory.ts";
import { attachLinks, Link, suffixes } from "./link.ts";
import type { StorageDaemon } from "./storage-daemon.ts";

export class Links {
  readonly #run: RunDirectory;
  readonly #daemon: StorageDaemon;
  readonly #all: readonly Link[];

  constructor(run: RunDirectory, daemon: StorageDaemon) {
    this.#run = run;
    this.#daemon = daemon;
    this.#all = suffixes.map((suffix) => new Link(run, daemon, suffix));
  }

  get status(): Pick<MountStatus, "link" | "nextLink"> {
    const [link = "none", nextLink = "none"] = this.#existing.map(({ state }) => state);
    return nextLink === "none" ? { link } : { link, nextLink };
  }

  /** Oldest first. */
  get #existing(): readonly Link[] {
    const links = this.#all.filter(({ exists }) => exists);
    return links.length === 2 && this.#run.read("newest-link") === "0" ? links.toReversed() : links;
  }

  async connect(target: LinkTarget): Promise<void> {
    const free = this.#all.find(({ exists }) => !exists);
    if (free === undefined) throw new Error("the mount already has two links");
    if (this.status.link === "broken") throw new Error("the mount has a broken link");
    this.#run.write("newest-link", String(this.#all.indexOf(free)));
    await free.connect(target);
  }

  async resync(checkpoint: string): Promise<number> {
    const newest = this.#existing.at(-1);
    if (newest === undefined) throw new Error("the mount has no connected link");
    return newest.resync(checkpoint);
  }

  drain(): Promise<void> {
    return this.#daemon.monitorLinks((qmp) => attachLinks(qmp, this.#daemon.spanBytes));
  }

  /** Both links end in parallel, because the removal of one waits for the requests on the other. */
  async end(only?: "older" | "newer"): Promise<void> {
    const [older, newer] = this.#existing;
    if (only === undefined) await Promise.all(this.#all.map((link) => link.end()));
    else if (newer !== undefined) await { older, newer }[only]?.end();
  }

  interrupt(): void {
    for (const link of this.#all) link.interrupt();
  }

  /** The daemon must be dead. */
  async kill(): Promise<void> {
    for (const link of this.#all) await link.kill();
  }
}
