/** The driver of `PrimaryMachine` for one mount. Nothing here uses the node's database, so it needs no turns. */
import { PrimaryMachine, type PrimaryOptions } from "../../core/replication/primary.ts";
import type { PrimaryEffect, PrimaryInput, Task } from "../../core/replication/protocol.ts";
import { defined } from "../../model/assert.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { errorMessage } from "../../model/error-message.ts";
import { growthProblemPrefix, isSameGeneration, type Generation } from "../../model/storage/replication.ts";
import type { Logger } from "../../ports/logger.ts";
import type { CopyId } from "../../ports/replicated-disks.ts";
import { Link } from "./link.ts";
import { copyIdOf, type LocalCopies } from "./local-copies.ts";
import { PeriodicSync } from "./periodic-sync.ts";
import type { ReplicationPorts } from "./replication-ports.ts";
import { errorLengthMax } from "./secondary.ts";

export interface PrimaryPorts extends ReplicationPorts {
  readonly diskFailed: (cause: string) => void;
}

export class Primary {
  readonly terms: PromiseTerms;
  readonly #ports: PrimaryPorts;
  readonly #copies: LocalCopies;
  readonly #id: CopyId;
  readonly #logger: Logger;
  readonly #machine: PrimaryMachine;
  readonly #periodicSync: PeriodicSync;
  readonly #ready = Promise.withResolvers<void>();
  /** Unlinks and aborts, which must end before the copy is mounted again. */
  #interruptions: Promise<unknown> = Promise.resolve();
  #link: Link | undefined;
  #cancelTimer: (() => void) | undefined;
  #grownBytes = 0;
  #failure: string | undefined;
  #isClosing = false;
  #isStopped = false;

  constructor(
    ports: PrimaryPorts,
    copies: LocalCopies,
    terms: PromiseTerms,
    options: Omit<PrimaryOptions, "self"> & { readonly sizeBytes: number },
  ) {
    this.terms = terms;
    this.#ports = ports;
    this.#copies = copies;
    this.#id = copyIdOf(terms);
    this.#logger = ports.logger.child({ deployment: deploymentName(terms), replica: terms.replica });
    this.#machine = new PrimaryMachine({ ...options, self: ports.peers.self }, ports.clock.now());
    this.#periodicSync = new PeriodicSync({ ...ports, logger: this.#logger }, this.#id);
    this.#grownBytes = options.sizeBytes;
    const { generation, adopted } = options;
    if (adopted?.peer !== undefined) this.#linkTo(adopted.peer, generation);
    this.#feed({ kind: "timeout" });
  }

  get isUsable(): boolean {
    return !this.#isStopped && !this.#isClosing;
  }

  /** Resolves when the replica may start. */
  async ready(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    signal.addEventListener("abort", () => this.#ready.resolve(), { once: true });
    await this.#ready.promise;
    if (this.#failure !== undefined) throw new Error(this.#failure);
  }

  /** Unmounts. The machine keeps running meanwhile, because the unmount may wait for a lost secondary. */
  async close(beforeUnmount: () => Promise<void>): Promise<void> {
    this.#isClosing = true;
    await beforeUnmount();
    this.#periodicSync.stop();
    this.#feed({ kind: "closing" });
    await this.#interruptions;
    const isClean = await this.#ports.disks.unmount(this.#id);
    const areEqual = isClean && !this.#isStopped && this.#machine.mayCloseCopies;
    this.stop();
    await this.#interruptions;
    const isClosed = areEqual && (await this.#link?.close()) === true;
    this.#keepInView([]);
    await this.#copies
      .locked(this.#id, () => this.#copies.update(this.#id, isClosed ? { state: "closed" } : {}))
      .catch((error: unknown) => this.#logger.warn("failed to close a copy", { error: errorMessage(error) }));
  }

  /** Stops making decisions. The mount and its link stay. */
  stop(): void {
    this.#isStopped = true;
    this.#periodicSync.stop();
    this.#cancelTimer?.();
    this.#interruptions = Promise.all([this.#interruptions, this.#link?.cancel()]);
    this.#ready.resolve();
  }

  #feed(input: PrimaryInput): void {
    if (this.#isStopped) return;
    if (input.kind === "response") this.#periodicSync.update(input.response);
    const { clock } = this.#ports;
    const effects = this.#machine.step(input, clock.now());
    const deadline = this.#machine.deadline();
    this.#cancelTimer?.();
    if (deadline !== undefined) this.#cancelTimer = clock.at(deadline, () => this.#feed({ kind: "timeout" }));
    for (const effect of effects) void this.#execute(effect);
  }

  async #execute(effect: PrimaryEffect): Promise<void> {
    const { disks, request } = this.#ports;
    switch (effect.kind) {
      case "observe": {
        const pending = this.#link?.isPending === true ? ({ link: "none" } as const) : {};
        return disks.status(this.#id).then(
          (status) => this.#feed({ kind: "observed", status: status && { ...status, ...pending } }),
          (error: unknown) => this.#fail(errorMessage(error), false),
        );
      }
      case "request":
        return this.#feed({ kind: "response", response: await request(this.terms.id, effect.request) });
      case "heartbeat":
        return this.#feed({ kind: "heartbeat", result: await defined(this.#link, "the link").heartbeat() });
      case "task":
        return this.#feed({
          kind: "task-ended",
          id: effect.id,
          ...(await failureOf(this.#run(effect.task))),
        });
      case "upkeep": {
        const link = effect.isSynced ? this.#link : undefined;
        void link?.discardOthers();
        return this.#feed({ kind: "upkeep-ended", ...(await failureOf(this.#grow(effect.sizeBytes, link))) });
      }
      case "ready":
        return this.#ready.resolve();
      case "link-lost":
        return this.#logger.warn("the second copy is not current; retrying", { cause: effect.cause });
      case "fail":
        return this.#fail(effect.cause, effect.isDiskFault);
    }
  }

  async #run(task: Task): Promise<void> {
    if (task.kind === "unlink") return this.#unlink(task.generation);
    if (task.kind === "inspect") this.#linkTo(task.node, task.generation);
    const link = defined(this.#link, "the link");
    if (task.kind === "prepare") return link.prepare(task.prefersOverlay);
    return task.kind === "link" ? link.connect() : link[task.kind]();
  }

  #linkTo(node: string, generation: Generation): void {
    this.#link = new Link(this.#ports, this.#copies, { terms: this.terms, node, generation });
    this.#keepInView([node]);
  }

  /** The link may use the overlay, which reaches only the members in the view. */
  #keepInView(nodes: readonly string[]): void {
    this.#ports.discovery.subscribe(`link/${this.terms.deployment}/${this.terms.replica}`, nodes);
  }

  /** Stores the generation first, so that the disk shows which copy went on alone even if the log is lost. */
  #unlink(generation: Generation): Promise<void> {
    const { disks } = this.#ports;
    const id = this.#id;
    const connecting = this.#link?.cancel();
    const done = this.#copies.locked(id, async () => {
      if (!isSameGeneration((await this.#copies.get(id)).metadata.generation, generation))
        await this.#copies.update(id, { generation });
      await disks.unlink(id);
      // The first unlink may have overtaken the connection attempt.
      await connecting?.then(() => disks.unlink(id));
    });
    this.#interruptions = Promise.allSettled([this.#interruptions, done]).then(() => {});
    return done;
  }

  /** Reserves the space on the secondary first, so that the file system never outgrows a current copy. */
  async #grow(sizeBytes: number, link: Link | undefined): Promise<void> {
    const { disks } = this.#ports;
    try {
      await link?.reserve(sizeBytes);
      if (sizeBytes <= this.#grownBytes) return;
      await disks.reserve(this.#id, sizeBytes);
      if (!this.isUsable) return;
      if (!(await disks.grow(this.#id)))
        throw new Error("this machine cannot resize a mounted file system; restart the deployment");
      this.#logger.info("grew a replicated volume", { sizeBytes });
      this.#grownBytes = sizeBytes;
    } catch (error) {
      throw new Error(`${growthProblemPrefix}${errorMessage(error)}`, { cause: error });
    }
  }

  #fail(cause: string, isDiskFault: boolean): void {
    if (this.#isStopped) return;
    const { disks, mountFailed, diskFailed } = this.#ports;
    this.#failure = `its replicated volume failed: ${cause}`;
    this.#logger.warn("a replicated volume failed; stopping the replica", { cause });
    this.stop();
    this.#keepInView([]);
    // The supervisor repeats the abort if this one fails.
    this.#interruptions = Promise.allSettled([this.#interruptions, disks.abort(this.#id)]);
    if (isDiskFault) diskFailed(cause);
    mountFailed(this.terms.id, this.#failure);
  }
}

function failureOf(operation: Promise<void>): Promise<{ readonly error?: string }> {
  return operation.then(
    () => ({}),
    (error: unknown) => ({ error: errorMessage(error).slice(0, errorLengthMax) }),
  );
}
