/** Replaces existing data with a draft (B4 in docs/internals/protocols/snapshots.md). */
import { defined } from "../../../model/assert.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { formatData, formatSnapshot, type SnapshotRecord } from "../../../model/storage/snapshot.ts";
import { unlessAborted } from "../../../model/unless-aborted.ts";
import type { ReplicatedDisks } from "../../../ports/replicated-disks.ts";
import type { VolumeStore } from "../../../ports/volume-store.ts";
import type { SwapSite } from "../../../ports/volume-swaps.ts";
import type { IdleMount } from "../../replication/idle-mounts.ts";
import type { MountedImage } from "../../replication/replication-ports.ts";
import type { Data, Work } from "../steps.ts";
import { Holds, type HoldsPorts } from "./holds.ts";
import { checkRoom, stageInImage, type ImageCopiesPorts } from "./image-copies.ts";
import type { RestoreRecovery } from "./recovery.ts";
import { awaitImage, outdateOthers, type StoppedCopiesPorts } from "./stopped-copies.ts";
import { imageTargets, plainTargets, refuseImport, type Targets } from "./targets.ts";
import { Cancellation } from "../operations.ts";
import { confirmRestored, labelDraft, type IdentitiesPorts } from "../identities.ts";

export interface RestoresPorts extends IdentitiesPorts, HoldsPorts, ImageCopiesPorts, StoppedCopiesPorts {
  readonly volumes: VolumeStore;
  readonly disks?: ReplicatedDisks;
  readonly restoreRecovery: RestoreRecovery;
}

/** The marker may exist, and the swaps may be incomplete. */
class InterruptedSwap extends ProblemError {}

export class Restores {
  readonly holds: Holds;
  readonly #ports: RestoresPorts;

  constructor(ports: RestoresPorts) {
    this.#ports = ports;
    this.holds = new Holds(ports);
  }

  /** Rejects with ProblemError if this much new data cannot replace the data. */
  async check(data: Data, bytes: number): Promise<void> {
    const usage = data.slot && (await this.#ports.replication?.mountedImage(data.slot)?.usage());
    if (usage !== undefined) checkRoom(data.ref, usage, { bytes });
  }

  /** Resolves when the new data is durable. Rejects with a ProblemError that says which data the volumes have. */
  async replace(data: Data, record: SnapshotRecord, work: Work): Promise<void> {
    if (data.slot === undefined) return this.#replaceIn(undefined, data, record, work);
    const refuse = (error: unknown): never => {
      throw unchanged(data, error);
    };
    const image = await awaitImage(this.#ports, data, work).catch(refuse);
    if (!("supersede" in image)) return this.#replaceIn(image, data, record, work);
    await using mount = image;
    await this.#prepareIdle(mount, data, work).catch(refuse);
    await this.#replaceIn(mount, data, record, work);
  }

  async #prepareIdle(mount: IdleMount, data: Data, work: Work): Promise<void> {
    const { swaps, restoreRecovery } = this.#ports;
    const usage = await mount.usage();
    const hasLeftovers = (await swaps.recover(mount)).length > 0;
    if (usage !== undefined && !hasLeftovers) checkRoom(data.ref, usage, await swaps.measure(work, work.id));
    await outdateOthers(this.#ports, data, mount, work);
    await restoreRecovery.finishAll(mount);
  }

  async #replaceIn(
    image: MountedImage | undefined,
    data: Data,
    record: SnapshotRecord,
    work: Work,
  ): Promise<void> {
    const { restoreRecovery: recovery } = this.#ports;
    const { id } = record;
    const site = image ?? recovery.plainSite;
    const signal = AbortSignal.any([work.signal, site.signal]);
    using atEnd = new DisposableStack();
    let replaced;
    try {
      const targets = await unlessAborted(site.signal, this.#stage(data, image, record, { ...work, signal }));
      // The instance keeps its image mounted until the replaced data is saved.
      if (data.newInstance === true) atEnd.defer(this.holds.retire(data.ref));
      replaced = await this.#stopAndSwap(
        site,
        targets,
        { ...record, ...targets.replaced },
        { ...work, signal },
      );
    } catch (error) {
      if (error instanceof InterruptedSwap) throw error;
      const problem = unchanged(data, signal.aborted ? signal.reason : error);
      await unlessAborted(site.signal, recovery.finish(site, { id })).catch((cause: unknown) =>
        recovery.finishLater(site, { id }, cause),
      );
      throw problem;
    }
    await confirmRestored(this.#ports, data, image);
    work.enter("saving");
    try {
      await unlessAborted(site.signal, recovery.finish(site, { id, replaced }, work));
    } catch (error) {
      recovery.finishLater(site, { id, replaced }, error);
      work.note(
        `the replaced data is kept, but becomes the snapshot ${formatSnapshot(replaced)} only when this problem is over: ${errorMessage(error)}`,
      );
    }
  }

  async #stage(
    data: Data,
    image: MountedImage | undefined,
    record: SnapshotRecord,
    work: Work,
  ): Promise<Targets & { readonly replaced: Pick<SnapshotRecord, "identities"> }> {
    const { disks, swaps } = this.#ports;
    work.enter(image === undefined ? "syncing" : "staging");
    // The targets come first, so that the sync also covers a new one.
    const targets = await (data.slot === undefined
      ? plainTargets(this.#ports, data, record)
      : imageTargets(defined(disks, "the disks"), data.slot, data));
    const replaced = await labelDraft(this.#ports, data, work.id, image);
    if (image === undefined) await swaps.stage({ signal: work.signal }, work.id);
    else await stageInImage(this.#ports, image, data.ref, work);
    return { ...targets, replaced };
  }

  async #stopAndSwap(
    site: SwapSite,
    targets: Targets,
    record: SnapshotRecord,
    work: Work,
  ): Promise<SnapshotRecord> {
    const { clock, restoreRecovery } = this.#ports;
    work.signal.throwIfAborted();
    const releaseRuns = await this.holds.awaitRuns(targets.isUser, work);
    const release = this.holds.add(targets.isUser);
    releaseRuns();
    work.enter("stopping");
    const since = clock.now();
    try {
      await this.holds.awaitStop(targets.isUser, work.signal);
      if (site.image === undefined) refuseImport(this.#ports.promiseTable, targets.isUser);
      work.enter("swapping");
      const replaced = { ...record, atMs: Math.round(clock.wallMs()) };
      await this.#swap(site, replaced, targets);
      work.paused(clock.now() - since);
      release();
      return replaced;
    } catch (error) {
      if (error instanceof InterruptedSwap)
        void unlessAborted(site.signal, restoreRecovery.completeLater(site, error.cause, record.id)).then(
          release,
          release,
        );
      else release();
      throw error;
    }
  }

  /** After any other error than InterruptedSwap, the data is unchanged. */
  async #swap(site: SwapSite, replaced: SnapshotRecord, { directories }: Targets): Promise<void> {
    const { swaps } = this.#ports;
    try {
      await unlessAborted(site.signal, swaps.swap(site, replaced, directories));
    } catch (error) {
      const found = await unlessAborted(site.signal, swaps.recover(site)).catch((cause: unknown) => {
        throw interrupted(replaced, cause);
      });
      if (!found.some((one) => one.replaced?.id === replaced.id)) throw error;
    }
  }
}

function unchanged({ ref }: Data, error: unknown): ProblemError {
  if (error instanceof Cancellation) return error;
  const problem =
    error instanceof ProblemError
      ? error.problem
      : ({
          code: "internal",
          message: `the restore of ${formatData(ref)} failed: ${errorMessage(error).slice(0, 2_000)}`,
          next: "check the node with the data, and try again",
        } as const);
  return new ProblemError(
    { ...problem, message: `${problem.message}; the data is unchanged` },
    { cause: error },
  );
}

function interrupted(replaced: SnapshotRecord, cause: unknown): InterruptedSwap {
  return new InterruptedSwap(
    {
      code: "internal",
      message: `the restore of ${formatData(replaced.of)} was interrupted: ${errorMessage(cause).slice(0, 2_000)}; the replicas will start on all old or all restored data`,
      next: `when they run, look for the snapshot ${formatSnapshot(replaced)}, which appears only if the data was restored`,
    },
    { cause },
  );
}
