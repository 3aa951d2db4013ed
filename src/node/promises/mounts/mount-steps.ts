/** Executes the supervisor's steps `mount` and `unmount` through the registered `VolumeMounter`s. */
import type { Cause } from "../../../model/causes/cause.ts";
import type { MountEffect, MountInput } from "../../../core/supervisor/mounts/protocol.ts";
import type { CohortRef, PromiseTerms } from "../../../model/cohort/promise.ts";
import { allVolumeMountsOf, needsMounter, type VolumeMount } from "../../../model/deployment/template.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { PromiseId } from "../../../model/ids.ts";
import type { Logger } from "../../../ports/logger.ts";
import { MachineMountError, type MounterHost, type VolumeMounter } from "./volume-mounter.ts";
import type { PromiseEntryView } from "../../../core/supervisor/protocol.ts";
import type { ContainerRuntime } from "../../../ports/container-runtime.ts";
import { addedMountsOf, termsWithAddedMounts } from "../spec/image-volumes.ts";

export interface MountStepsPorts {
  readonly runtime: Pick<ContainerRuntime, "releaseVolumes">;
  readonly get: (promise: PromiseId) => PromiseEntryView | undefined;
  readonly logger: Logger;
  readonly feed: (input: MountInput) => void;
}

export class MountSteps implements MounterHost {
  readonly #ports: MountStepsPorts;
  readonly #mounters: VolumeMounter[] = [];
  readonly #retained = new Map<VolumeMounter, Promise<void>>();
  readonly #mounting = new Map<PromiseId, AbortController>();
  /** The latest abort of each promise, until its volumes are unmounted. */
  readonly #aborts = new Map<PromiseId, { readonly done: Promise<void>; isDone: boolean }>();

  constructor(ports: MountStepsPorts) {
    this.#ports = ports;
  }

  /** Adds a mounter, before the promise table starts. Mounters mount in the order of their registration. */
  register(mounter: VolumeMounter): void {
    this.#mounters.push(mounter);
  }

  cohortOf(promise: PromiseId): CohortRef | undefined {
    return this.#ports.get(promise)?.cohort;
  }

  mountFailed(promise: PromiseId, cause: Cause): void {
    this.#ports.feed({ kind: "mount-broken", promise, cause });
  }

  mountCopying(promise: PromiseId): void {
    this.#ports.feed({ kind: "mount-copying", promise });
  }

  resetBackoff(terms: PromiseTerms): void {
    for (const mounter of this.#mounters) mounter.resetBackoff?.(terms);
  }

  /** Removes the mounts that belong to none of these promises, in the background. */
  start(promises: readonly PromiseTerms[], running: readonly PromiseTerms[] = []): void {
    const warn = (error: unknown): void =>
      this.#ports.logger.warn("failed to unmount orphaned volumes", { error: errorMessage(error) });
    for (const mounter of this.#mounters) {
      const retain = (): Promise<void> => mounter.retain(promises);
      this.#retained.set(mounter, (mounter.inherit?.(running).then(retain) ?? retain()).catch(warn));
    }
  }

  close(): void {
    for (const mounting of this.#mounting.values()) mounting.abort();
  }

  /** Returns the host directory of a mounted volume, or undefined for a plain volume. */
  async directory(terms: PromiseTerms, mount: VolumeMount): Promise<string | undefined> {
    for (const mounter of this.#mounters) {
      const directory = await mounter.directory(terms, mount);
      if (directory !== undefined) return directory;
    }
    // A plain directory in its place would start the replica without its data.
    if (needsMounter(terms.template, mount)) throw new Error(`this node cannot mount volume ${mount.volume}`);
    return undefined;
  }

  async run({ action, terms: declared }: MountEffect): Promise<void> {
    const { feed, get } = this.#ports;
    const entry = get(declared.id);
    // An earlier template may have put the files of an added volume into a replicated copy.
    const added = entry === undefined || declared.template.copies !== undefined ? [] : addedMountsOf(entry);
    const terms = added.length === 0 ? declared : termsWithAddedMounts(declared, added);
    const promise = terms.id;
    if (action === "cancel") return this.#mounting.get(promise)?.abort();
    if (action === "abort-io") return this.#abort(terms);
    try {
      await (action === "mount" ? this.#mount(terms) : this.#unmount(terms));
      feed({ kind: "mount-step-done", promise, isPlain: action === "mount" && (await this.#isPlain(terms)) });
    } catch (error) {
      const isMachineFault = error instanceof MachineMountError;
      feed({ kind: "mount-step-failed", promise, message: errorMessage(error), isMachineFault });
    }
  }

  async #mount(terms: PromiseTerms): Promise<void> {
    const mounting = new AbortController();
    this.#mounting.set(terms.id, mounting);
    try {
      // A late abort must not hit the new mount.
      await this.#aborts.get(terms.id)?.done;
      for (const mounter of this.#mounters) {
        await this.#retained.get(mounter);
        mounting.signal.throwIfAborted();
        await mounter.mount(terms, mounting.signal);
      }
    } finally {
      this.#mounting.delete(terms.id);
    }
  }

  async #isPlain(terms: PromiseTerms): Promise<boolean> {
    const mounts = allVolumeMountsOf(terms.template);
    if (mounts.some((mount) => needsMounter(terms.template, mount))) return false;
    for (const mount of mounts) if ((await this.directory(terms, mount)) !== undefined) return false;
    return true;
  }

  async #unmount(terms: PromiseTerms): Promise<void> {
    const { runtime, get } = this.#ports;
    for (const { id } of get(terms.id)?.containers ?? []) await runtime.releaseVolumes?.(id);
    await this.#forAll((mounter) => mounter.unmount(terms));
    await this.#aborts.get(terms.id)?.done;
    this.#aborts.delete(terms.id);
  }

  async #abort(terms: PromiseTerms): Promise<void> {
    const { logger } = this.#ports;
    const promise = terms.id;
    const earlier = this.#aborts.get(promise);
    if (earlier?.isDone === false) return;
    if (earlier === undefined) logger.warn("aborting the waiting I/O of a replica's volumes", { promise });
    const done = this.#forAll((mounter) => mounter.abort(terms)).catch((error: unknown) => {
      if (earlier === undefined) logger.warn("failed to abort I/O", { promise, error: errorMessage(error) });
    });
    const abort = { done, isDone: false };
    this.#aborts.set(promise, abort);
    await done;
    abort.isDone = true;
  }

  /** Calls all mounters at once, so that a failing or hanging one does not keep the others' volumes mounted. */
  async #forAll(call: (mounter: VolumeMounter) => Promise<void>): Promise<void> {
    const calls = this.#mounters.map(async (mounter) => {
      await this.#retained.get(mounter);
      await call(mounter);
    });
    await Promise.allSettled(calls);
    await Promise.all(calls);
  }
}
