/** Completes interrupted restores before any container starts, and keeps the replaced data (B4). */
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { pause } from "../../../ports/clock.ts";
import type { Entropy } from "../../../ports/entropy.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { StagedRestore, SwapSite } from "../../../ports/volume-swaps.ts";
import { placesOf } from "../../moving/fence.ts";
import type { VolumeMounter } from "../../promises/mounts/volume-mounter.ts";
import type { ImageRestores } from "../../replication/replication-ports.ts";
import { refuseDiscarded } from "../live-files.ts";
import type { Work } from "../steps.ts";
import { saveFromImage, type ImageCopiesPorts } from "./image-copies.ts";
import { backoffMs } from "../../../model/backoff.ts";

export interface RecoveryPorts extends ImageCopiesPorts {
  readonly entropy: Entropy;
  readonly logger: Logger;
}

const retryMinMs = 2_000;
const retryMaxMs = 60_000;

/** As the first mounter, keeps replicas from starting on plain volumes that may be half swapped, or are discarded. */
export class RestoreRecovery implements VolumeMounter, ImageRestores {
  readonly #ports: RecoveryPorts;
  readonly #closed = new AbortController();
  readonly plainSite: SwapSite = { signal: this.#closed.signal };
  /** The errors that keep restores of plain volumes from being completed. */
  readonly #failures = new Set<ProblemError>();

  constructor(ports: RecoveryPorts) {
    this.#ports = ports;
  }

  /** Must resolve before the supervisor starts and moves resume. Never rejects. */
  async start(): Promise<void> {
    const site = this.plainSite;
    await this.complete(site).catch((error: unknown) => void this.completeLater(site, error));
  }

  close(): void {
    this.#closed.abort(new Error("the agent is stopping"));
  }

  /** Throws ProblemError while plain volumes may be half swapped. */
  refuseUnfinished(): void {
    const [failure] = this.#failures;
    if (failure !== undefined) throw failure;
  }

  async complete(site: SwapSite, id?: string): Promise<void> {
    for (const restore of await this.#ports.swaps.recover(site))
      if (restore.id === (id ?? restore.id))
        this.finish(site, restore).catch((error: unknown) => this.finishLater(site, restore, error));
  }

  /** Resolves when `complete` has succeeded, or the site is gone. */
  async completeLater(site: SwapSite, error: unknown, id?: string): Promise<void> {
    const failure = new ProblemError({
      code: "conflict",
      message: errorMessage(error),
      next: "check the node's disk",
    });
    if (site.image === undefined) this.#failures.add(failure);
    await this.#retry(site, error, () => this.complete(site, id));
    this.#failures.delete(failure);
  }

  async finishAll(site: SwapSite): Promise<void> {
    for (const restore of await this.#ports.swaps.recover(site)) await this.finish(site, restore);
  }

  /** Saves the replaced data of a restore, if there is any, and then removes the restore's files. */
  async finish(site: SwapSite, { id, replaced }: StagedRestore, work?: Work): Promise<void> {
    const { swaps, snapshots, entropy } = this.#ports;
    // Discarded volumes leave nothing to save.
    const isEmpty = replaced?.volumes.length === 0;
    if (isEmpty) await swaps.clear(site, id).then(() => snapshots.remove(id));
    else if (replaced !== undefined && site.image === undefined) await snapshots.finish(replaced);
    else if (replaced !== undefined)
      // A failed operation removes the snapshot with its own ID.
      await saveFromImage(
        this.#ports,
        site,
        replaced,
        work ?? { id: entropy.bytes(8).toHex(), progress() {} },
      );
    await swaps.clear(site, id);
  }

  finishLater(site: SwapSite, restore: StagedRestore, error: unknown): void {
    void this.#retry(site, error, () => this.finish(site, restore));
  }

  async mount(terms: PromiseTerms): Promise<void> {
    const { namespace, name, replica } = terms;
    for (const place of placesOf(terms)) {
      this.refuseUnfinished();
      const isShared = place.owner.name === undefined;
      const ref = isShared
        ? { namespace, volume: place.volume }
        : { namespace, name: place.owner.name ?? name, replica };
      await refuseDiscarded(this.#ports.snapshots, ref, [place]);
    }
  }

  async directory(): Promise<undefined> {}

  async abort(): Promise<void> {}

  async unmount(): Promise<void> {}

  async retain(): Promise<void> {}

  async #retry({ signal }: SwapSite, first: unknown, attempt: () => Promise<void>): Promise<void> {
    const { clock, logger } = this.#ports;
    for (let count = 0, last = first; !signal.aborted; count++) {
      logger.warn("failed to finish a restore; retrying", { error: errorMessage(last) });
      await pause(clock, backoffMs(retryMinMs, retryMaxMs, count), signal);
      try {
        signal.throwIfAborted();
        return await attempt();
      } catch (error) {
        last = error;
      }
    }
  }
}
