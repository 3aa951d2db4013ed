/** Freezes every container that can write to some plain volumes (B1), for a limited time (B2). */
import type { RoleOf } from "../../core/supervisor/protocol.ts";
import type { VolumeUser } from "../../core/supervisor/containers/freeze.ts";
import { localVolumeMountsOf } from "../../model/deployment/template.ts";
import { type Problem, ProblemError } from "../../model/problems/problem.ts";
import { runtimeOf } from "../../model/runtimes/runtime-table.ts";
import { pauseLimitMaxMs } from "../../model/storage/snapshot.ts";
import { type Clock, pause } from "../../ports/clock.ts";
import { type ContainerRuntime, reasonOf, type TimedFreeze } from "../../ports/container-runtime.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { placeOfVolume, type VolumePlace } from "../promises/spec/volume-locations.ts";
import type { Data, Work } from "./steps.ts";

export interface FrozenWritersPorts {
  readonly clock: Clock;
  readonly runtime: Pick<ContainerRuntime, "freezeFor">;
  readonly promiseTable: Pick<PromiseTableDriver, "freezes">;
}

export interface PauseLimit {
  readonly withinMs: number;
  /** Returns the problem for a freeze that has reached its limit. */
  readonly exceeded: (limitMs: number) => Problem;
}

const pollMs = 20;
/** How long a snapshot waits for a stop, a file copy or another snapshot. Nothing is paused meanwhile. */
const busyWaitMs = 60_000;
/** After this time, a snapshot delays new starts, so that a stream of short jobs cannot starve it. */
const startWaitMs = 5_000;

export class FrozenWriters {
  readonly #ports: FrozenWritersPorts;
  readonly #roleOf: RoleOf;

  /** `directoryKeys` comes from the VolumeStore. */
  constructor(
    ports: FrozenWritersPorts,
    data: Pick<Data, "volumes">,
    directoryKeys: ReadonlyMap<string, string>,
  ) {
    this.#ports = ports;
    const resolve = ({ key }: VolumePlace): string => directoryKeys.get(key) ?? key;
    const keys = new Set(data.volumes.values().map(resolve));
    this.#roleOf = (terms) => {
      const mounts = localVolumeMountsOf(terms.template).filter((one) =>
        keys.has(resolve(placeOfVolume(terms, one))),
      );
      if (mounts.length === 0) return undefined;
      return mounts.every(({ readOnly }) => readOnly) ? "reader" : "writer";
    };
  }

  /** Whether a pause would affect a replica. A sleeping replica counts, because its wake would wait. */
  get hasWriters(): boolean {
    return this.#writers().length > 0;
  }

  /** Returns why a running writer cannot be frozen. */
  refusal(): Problem | undefined {
    for (const user of this.#writers()) {
      const { template } = user.terms;
      const reason = runtimeOf(template).unsafeFreeze;
      if (reason !== undefined && user.containerIds.length > 0)
        return {
          code: "unsupported",
          message: `${nameOf(user)} writes to the volumes, and its runtime ${template.runtime} cannot be frozen for a snapshot: ${reason}`,
          next: `stop ${nameOf(user)} for the snapshot, or use the runtime runc`,
        };
    }
    return undefined;
  }

  /**
   * Calls `read` while nothing can write, and returns the wall-clock time of that state. Rejects unless the freeze
   * outlasts `read`, which may then still be running.
   */
  async during(work: Work, limit: PauseLimit, read: () => Promise<void>): Promise<number> {
    const { clock, promiseTable } = this.#ports;
    for (const since = clock.now(); ; await pause(clock, pollMs)) {
      work.signal.throwIfAborted();
      const waitedMs = clock.now() - since;
      const activity = this.#longActivity() ?? (waitedMs < startWaitMs ? this.#shortActivity() : undefined);
      if (activity === undefined) break;
      if (waitedMs >= busyWaitMs) throw new ProblemError(busy(activity));
    }
    const { applied, release } = promiseTable.freezes.reserve(this.#roleOf);
    try {
      const withinMs = this.hasWriters ? limit.withinMs : pauseLimitMaxMs;
      return await this.#reserved(work, { ...limit, withinMs }, applied, read);
    } finally {
      release();
    }
  }

  async #reserved(
    work: Work,
    limit: PauseLimit,
    applied: Promise<void>,
    read: () => Promise<void>,
  ): Promise<number> {
    const { clock } = this.#ports;
    const deadline = clock.now() + limit.withinMs;
    const check = (): void => {
      work.signal.throwIfAborted();
      const stopping = this.#writers().find(({ isStopping }) => isStopping);
      if (stopping !== undefined) throw interrupted(`${nameOf(stopping)} had to stop`);
      if (clock.now() < deadline) return;
      const activity = this.#shortActivity();
      throw new ProblemError(activity === undefined ? limit.exceeded(limit.withinMs) : busy(activity));
    };
    await checking(clock, check, applied);
    for (check(); this.#shortActivity() !== undefined; check()) await pause(clock, pollMs);
    const refusal = this.refusal();
    if (refusal !== undefined) throw new ProblemError(refusal);

    const [cancel, frozenAt] = [new AbortController(), clock.now()];
    const freezes = this.#freezeAll(deadline - frozenAt, cancel.signal);
    if (freezes.length > 0) work.enter("frozen");
    let atMs: number;
    let hasLasted: boolean;
    try {
      await checking(clock, check, Promise.all(freezes));
      atMs = Math.round(clock.wallMs());
      await checking(clock, check, read());
    } finally {
      cancel.abort();
      if (freezes.length > 0) work.paused(Math.ceil(clock.now() - frozenAt));
      const ends = await Promise.allSettled(freezes.map(async (freeze) => (await freeze).end()));
      hasLasted = ends.every((end) => end.status === "fulfilled" && end.value);
    }
    if (hasLasted) return atMs;
    check();
    throw interrupted("a container was thawed or killed");
  }

  #freezeAll(limitMs: number, signal: AbortSignal): readonly Promise<TimedFreeze>[] {
    return this.#writers().flatMap((user) =>
      user.containerIds.map((id) =>
        this.#ports.runtime.freezeFor(id, limitMs, signal).catch((cause: unknown) => {
          const message = `cannot freeze ${nameOf(user)} for the snapshot: ${reasonOf(cause)}`;
          const next = `try again, or stop ${nameOf(user)} for the snapshot`;
          throw new ProblemError({ code: "conflict", message, next }, { cause });
        }),
      ),
    );
  }

  #writers(): readonly VolumeUser[] {
    return this.#ports.promiseTable.freezes.users(this.#roleOf).filter(({ role }) => role === "writer");
  }

  /** Describes an activity that must end before the writers are reserved. */
  #longActivity(): string | undefined {
    const { freezes } = this.#ports.promiseTable;
    for (const user of this.#writers()) {
      // A freeze would use up the container's time for a graceful stop.
      if (user.isStopping) return `${nameOf(user)} is stopping`;
      if (freezes.isReserved(user.terms.id)) return `${nameOf(user)} is frozen for another snapshot`;
      if (freezes.accessTo(user.terms.id) === "copy") return `files are being copied into ${nameOf(user)}`;
    }
    return undefined;
  }

  /** Describes an activity that must end before the freeze. */
  #shortActivity(): string | undefined {
    const { freezes } = this.#ports.promiseTable;
    for (const user of freezes.users(this.#roleOf)) {
      if (user.isStarting) return `a container of ${nameOf(user)} is starting`;
      if (user.role === "writer" && freezes.accessTo(user.terms.id) !== undefined)
        return `a command in ${nameOf(user)} is starting`;
    }
    return undefined;
  }
}

/** Waits for `work`, and rejects as soon as `check` throws. */
async function checking(clock: Clock, check: () => void, work: Promise<unknown>): Promise<void> {
  const settled = new AbortController();
  void Promise.allSettled([work]).then(() => settled.abort());
  while (!settled.signal.aborted) {
    await pause(clock, pollMs, settled.signal);
    // This error comes first, because a thaw also makes the last pass fail with a changed file.
    check();
  }
  await work;
}

function nameOf({ terms }: VolumeUser): string {
  return `${terms.namespace}/${terms.name}`;
}

function busy(activity: string): Problem {
  return { code: "conflict", message: `cannot take a snapshot while ${activity}`, next: "try again later" };
}

function interrupted(event: string): ProblemError {
  const message = `the snapshot was discarded, because ${event} before the copy was complete`;
  return new ProblemError({ code: "conflict", message, next: "take the snapshot again" });
}
