/** Replaces existing data with a draft (B4 in docs/internals/protocols/snapshots.md). */
import { defined } from "../../../model/assert.ts";
import type { Advice } from "../../../model/problems/advice.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { formatData, formatSnapshot, type SnapshotRecord } from "../../../model/storage/snapshot.ts";
import { unlessAborted } from "../../../model/unless-aborted.ts";
import type { ReplicatedDisks } from "../../../ports/replicated-disks.ts";
import type { VolumeStore } from "../../../ports/volume-store.ts";
import type { SwapSite } from "../../../ports/volume-swaps.ts";
import { unfinished } from "../../moving/fence.ts";
import type { MountedImage } from "../../replication/replication-ports.ts";
import type { Replication } from "../../replication/replication.ts";
import type { Data, Work } from "../steps.ts";
import { Holds, type HoldsPorts } from "./holds.ts";
import { checkRoom, stageInImage, type ImageCopiesPorts } from "./image-copies.ts";
import type { RestoreRecovery } from "./recovery.ts";
import { imageTargets, plainTargets, type Targets } from "./targets.ts";
import { Cancellation } from "../operations.ts";

export interface RestoresPorts extends HoldsPorts, ImageCopiesPorts {
  readonly volumes: VolumeStore;
  readonly disks?: ReplicatedDisks;
  readonly replication: Pick<Replication, "mountedImage"> | undefined;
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
    const usage = await this.#imageOf(data)?.usage();
    if (usage !== undefined) checkRoom(data.ref, usage, { bytes });
  }

  /** Resolves when the new data is durable. Rejects with a ProblemError that says which data the volumes have. */
  async replace(data: Data, record: SnapshotRecord, work: Work): Promise<void> {
    const { restoreRecovery: recovery } = this.#ports;
    const { id } = record;
    const image = this.#imageOf(data);
    const site = image ?? recovery.plainSite;
    const signal = AbortSignal.any([work.signal, site.signal]);
    using atEnd = new DisposableStack();
    let replaced;
    try {
      const targets = await unlessAborted(site.signal, this.#stage(data, image, record, { ...work, signal }));
      // The instance keeps its image mounted until the replaced data is saved.
      if (data.newInstance === true) atEnd.defer(this.holds.retire(data.ref));
      replaced = await this.#stopAndSwap(site, targets, record, { ...work, signal });
    } catch (error) {
      if (error instanceof InterruptedSwap) throw error;
      const problem = unchanged(data, signal.aborted ? signal.reason : error);
      await unlessAborted(site.signal, recovery.finish(site, { id })).catch((cause: unknown) =>
        recovery.finishLater(site, { id }, cause),
      );
      throw problem;
    }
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
  ): Promise<Targets> {
    const { disks, volumes, swaps } = this.#ports;
    work.enter(image === undefined ? "syncing" : "staging");
    // The targets come first, so that the sync also covers a new one.
    const targets = await (data.slot === undefined
      ? plainTargets(volumes, data, record)
      : imageTargets(defined(disks, "the disks"), data.slot, data));
    if (image === undefined) await swaps.stage({ signal: work.signal }, work.id);
    else await stageInImage(this.#ports, image, data.ref, work);
    return targets;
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
      if (site.image === undefined) this.#refuseImport(targets);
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

  /** An import that began before the hold reads the old directories, and would discard the new ones. */
  #refuseImport({ isUser }: Targets): void {
    const importer = unfinished(this.#ports.promiseTable).find(
      (terms) => terms.template.copies !== undefined && isUser(terms),
    );
    if (importer !== undefined)
      throw new ProblemError({
        code: "conflict",
        message: "the volumes are getting copies",
        next: "try again when that update has finished",
      });
  }

  /** Returns undefined for plain volumes. */
  #imageOf({ slot, users, ref }: Data): MountedImage | undefined {
    if (slot === undefined) return undefined;
    const image = this.#ports.replication?.mountedImage(slot);
    if (image !== undefined) return image;
    const owner = defined(
      users.find(({ id }) => id === slot.deployment),
      "the owner of the image",
    );
    const deployment = deploymentName(owner);
    const hasEnded = owner.replicas.some(
      ({ replica, phase }) => replica === slot.replica && phase === "completed",
    );
    const replicas = slot.replica + 1;
    const isStopped = owner.spec.replicas < replicas;
    const start: Advice = isStopped
      ? { kind: "scale", deployment, replicas }
      : { kind: "restart", deployment };
    throw new ProblemError({
      code: "conflict",
      message: `${formatData(ref)} has copies, which a restore can change only while they are mounted; the data is unchanged`,
      ...(!(isStopped || hasEnded) || ref.name === undefined
        ? advise`try again when they are mounted; ${{ kind: "list-volumes" }} shows their state`
        : advise`run ${start}, and then the restore, which stops and starts the containers by itself`),
    });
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
