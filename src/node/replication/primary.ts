/** The driver of `PrimaryMachine` for one mount. Nothing here uses the node's database, so it needs no turns. */
import { causeText, type Cause } from "../../model/causes/cause.ts";
import { PrimaryMachine, type PrimaryOptions } from "../../core/replication/primary.ts";
import {
  timing,
  type OwnFault,
  type PrimaryEffect,
  type PrimaryInput,
  type Task,
} from "../../core/replication/protocol.ts";
import { defined } from "../../model/assert.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { NodeId } from "../../model/ids.ts";
import { isSameGeneration, type CopiesRequest, type Generation } from "../../model/storage/replication.ts";
import { pause } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { CopyId, VolumeUsage } from "../../ports/replicated-disks.ts";
import { checkPeer } from "./handover.ts";
import { Link } from "./link.ts";
import { copyIdOf, type LocalCopies } from "./local-copies.ts";
import { PeriodicSync } from "./periodic-sync.ts";
import { volumeNamesOf } from "./plain-volumes.ts";
import type { MountedImage, ReplicationPorts } from "./replication-ports.ts";
import { errorLengthMax } from "./secondary.ts";
import { Verifier } from "./verifier.ts";
import { warningsOf } from "./warnings.ts";
import type { ResyncProgress } from "../../model/views.ts";
import { commandOf } from "../../model/problems/advice-text.ts";
import { unlessAborted } from "../../model/unless-aborted.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";

const unmounted = "the volume is no longer mounted on this node";
const usageIntervalMs = 10_000;

export interface PrimaryPorts extends ReplicationPorts {
  /** `fault` is set if the cause is known to be this node's disk or image. */
  readonly failed: (cause: string, fault: OwnFault | undefined) => void;
}

export interface MountOptions extends Omit<PrimaryOptions, "self"> {
  readonly wasRepaired?: boolean;
}

export class Primary {
  readonly terms: PromiseTerms;
  readonly #ports: PrimaryPorts;
  readonly #copies: LocalCopies;
  readonly #id: CopyId;
  readonly #logger: Logger;
  readonly #machine: PrimaryMachine;
  readonly #periodicSync: PeriodicSync;
  readonly #verifier: Verifier;
  readonly #wasRepaired: boolean;
  readonly #ready = Promise.withResolvers<void>();
  /** Unlinks and aborts, which must end before the copy is mounted again. */
  #interruptions: Promise<unknown> = Promise.resolve();
  #singleUnlink: Promise<void> | undefined;
  /** The link of the last copy that became current, and the link of a resync. */
  #current: Link | undefined;
  #attempt: Link | undefined;
  /** Set if the copy is larger than `storage`. */
  #imageBytes: number | undefined;
  #usage: VolumeUsage | undefined;
  /** When the usage was last read, and the number of completed requests by then. */
  #usageRead = { at: -Infinity, completed: -1 };
  #cancelTimer: (() => void) | undefined;
  /** Undefined until the mount has confirmed its size. */
  #grownBytes: number | undefined;
  #failure: Cause | undefined;
  #lacksWriteThrough = false;
  readonly #ended = new AbortController();
  /** Set once the replica may start. */
  #image: MountedImage | undefined;
  #isClosing = false;
  #isStopped = false;

  constructor(ports: PrimaryPorts, copies: LocalCopies, terms: PromiseTerms, options: MountOptions) {
    this.terms = terms;
    this.#ports = ports;
    this.#copies = copies;
    this.#id = copyIdOf(terms);
    this.#logger = ports.logger.child({ deployment: deploymentName(terms), replica: terms.replica });
    this.#machine = new PrimaryMachine({ ...options, self: ports.peers.self }, ports.clock.now());
    this.#periodicSync = new PeriodicSync({ ...ports, logger: this.#logger }, this.#id);
    this.#wasRepaired = options.wasRepaired === true;
    this.#verifier = new Verifier(ports, copies, terms);
    const { generation, adopted } = options;
    if (adopted?.peer !== undefined) this.#linkTo(adopted.peer, generation);
    this.#feed({ kind: "timeout" });
  }

  get isUsable(): boolean {
    return this.image !== undefined;
  }

  get image(): MountedImage | undefined {
    return this.#ended.signal.aborted ? undefined : this.#image;
  }

  get resyncProgress(): ResyncProgress | undefined {
    return this.#attempt?.progress;
  }

  /** Resolves when the replica may start. */
  async ready(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    signal.addEventListener("abort", () => this.#ready.resolve(), { once: true });
    await this.#ready.promise;
    if (this.#failure !== undefined) throw new Error(this.#failure);
    const ended = AbortSignal.any([signal, this.#ended.signal]);
    if (!ended.aborted) this.#image ??= await unlessAborted(ended, this.#completeRestores());
  }

  /** B4: neither the replica nor a guest gets a directory of a half-restored image. */
  async #completeRestores(): Promise<MountedImage> {
    const { disks, restoreRecovery } = this.#ports;
    const path = (await disks.status(this.#id))?.path;
    if (path === undefined) throw new Error(unmounted);
    const image = { image: path, signal: this.#ended.signal, usage: () => disks.usage(this.#id) };
    await restoreRecovery.complete(image);
    // A full image must not keep its replica from starting.
    await this.#identify(image).catch((error: unknown) =>
      this.#logger.warn("failed to give replicated volumes their identities", { error: errorMessage(error) }),
    );
    return image;
  }

  /** A new volume must get its identity while it is empty. */
  async #identify(image: MountedImage): Promise<void> {
    const volumes = volumeNamesOf(this.terms);
    for (const volume of volumes) await this.#ports.disks.directory(this.#id, volume);
    await this.#ports.identities.checkImage(image, this.terms.deployment, volumes);
  }

  /** Unmounts. The machine keeps running meanwhile, because the unmount may wait for a lost secondary. */
  async close(beforeUnmount: () => Promise<void>): Promise<void> {
    this.#isClosing = true;
    this.#ended.abort(new Error(unmounted));
    await beforeUnmount();
    this.#periodicSync.stop();
    // The unmount cannot close a pending copy, and the next start would then outdate that copy.
    const { clock } = this.#ports;
    const end = clock.now() + timing.closeWaitMs;
    while (this.#machine.isCopyPending && !this.#isStopped && clock.now() < end)
      await pause(clock, timing.requestRetryMs);
    this.#feed({ kind: "closing" });
    await this.#interruptions;
    const isClean = await this.#ports.disks.unmount(this.#id);
    const link = isClean && !this.#isStopped ? this.#linkOf(this.#machine.closablePeer) : undefined;
    this.stop();
    await this.#interruptions;
    this.#keepInView([]);
    await this.#copies
      .locked<unknown>(this.#id, () => link?.close() ?? this.#copies.update(this.#id, {}))
      .catch((error: unknown) => this.#logger.warn("failed to close a copy", { error: errorMessage(error) }));
  }

  /** Stops making decisions. The mount and its link stay. */
  stop(): void {
    this.#isStopped = true;
    this.#ended.abort(new Error(this.#failure ?? unmounted));
    this.#periodicSync.stop();
    this.#cancelTimer?.();
    this.#verifier.update(undefined);
    this.#interruptions = Promise.all([
      this.#interruptions,
      this.#current?.cancel(),
      this.#attempt?.cancel(),
    ]);
    this.#ready.resolve();
  }

  #feed(input: PrimaryInput): void {
    if (this.#isStopped) return;
    if (input.kind === "response") this.#periodicSync.update(input.response);
    const { clock } = this.#ports;
    const effects = this.#machine.step(input, clock.now());
    const synced = this.#linkOf(this.#machine.syncedPeer);
    if (synced !== undefined) [this.#current, this.#attempt] = [synced, undefined];
    this.#verifier.update(synced, input.kind === "response" ? input.response : undefined);
    const deadline = this.#machine.deadline();
    this.#cancelTimer?.();
    if (deadline !== undefined) this.#cancelTimer = clock.at(deadline, () => this.#feed({ kind: "timeout" }));
    for (const effect of effects) void this.#execute(effect);
  }

  async #execute(effect: PrimaryEffect): Promise<void> {
    switch (effect.kind) {
      case "observe":
        return this.#observe();
      case "request":
        return this.#request(effect.request);
      case "heartbeat": {
        const { node } = effect;
        // A secondary ends a server whose primary makes no calls.
        if (this.#attempt?.node !== node) void this.#attempt?.heartbeat();
        return this.#feed({
          kind: "heartbeat",
          node,
          result: (await this.#linkOf(node)?.heartbeat()) ?? "silent",
        });
      }
      case "check":
        return this.#feed({
          kind: "checked",
          fault: await this.#copies.checks.check(this.#id, effect.probes),
        });
      case "check-peer": {
        const { health } = await checkPeer(this.#ports, this.terms, { node: effect.node, probes: true });
        return this.#feed({ kind: "peer-checked", health });
      }
      case "checkpoint": {
        const done = defined(this.#current, "the link").checkpoint(() => this.#attempt === undefined);
        return this.#feed({ kind: "checkpoint-ended", ...(await failureOf(done)) });
      }
      case "task":
        return this.#feed({
          kind: "task-ended",
          id: effect.id,
          ...(await failureOf(this.#run(effect.task))),
        });
      case "upkeep": {
        const link = this.#linkOf(effect.node);
        if (effect.discards) void link?.discardOthers();
        return this.#feed({ kind: "upkeep-ended", ...(await failureOf(this.#grow(effect.sizeBytes, link))) });
      }
      case "ready":
        return this.#ready.resolve();
      case "link-lost":
        return this.#logger.warn("the second copy is not current; retrying", { cause: effect.cause });
      case "fail":
        return this.#fail(effect.cause, effect.fault);
    }
  }

  async #observe(): Promise<void> {
    const { disks, clock } = this.#ports;
    const isConnecting = this.#attempt?.isPending === true;
    const status = await disks.status(this.#id).catch((error: unknown) => this.#fail(errorMessage(error)));
    if (status === undefined) return this.#feed({ kind: "observed", status: undefined });
    this.#lacksWriteThrough = this.terms.template.writeThrough === true && status.isWriteThrough !== true;
    // A link looks broken while it connects.
    const { nextLink: _nextLink, ...older } = status;
    const settled = this.#current === undefined ? { ...older, link: "none" as const } : older;
    this.#feed({ kind: "observed", status: isConnecting ? settled : status });
    const { at, completed } = this.#usageRead;
    if (!this.isUsable || status.completed === completed || clock.now() < at + usageIntervalMs) return;
    this.#usageRead = { at: clock.now(), completed: status.completed };
    this.#usage = (await disks.usage(this.#id).catch(() => undefined)) ?? this.#usage;
  }

  async #request(request: CopiesRequest): Promise<void> {
    // A probe also ends when a hung daemon dies, which is no proof that the copy works (V9).
    if (request.kind === "begin") {
      const status = await this.#ports.disks.status(this.#id).catch(() => undefined);
      if (status?.failure !== undefined) this.#feed({ kind: "observed", status });
      if (this.#isStopped) return;
    }
    const { ownFault, slowNode, secondaries } = this.#machine;
    const warnings = warningsOf(this.#ports, {
      ownFault,
      slowNode,
      secondaries,
      usage: this.#usage,
      wasRepaired: this.#wasRepaired,
      lacksWriteThrough: this.#lacksWriteThrough,
    });
    const facts = {
      ...(warnings.length > 0 && { warnings }),
      ...omitUndefined({ imageBytes: this.#imageBytes }),
    };
    const sent = request.kind === "status" ? { ...request, ...facts } : request;
    const response = await this.#ports.request(this.terms.id, sent);
    const awaitsVerification = response !== undefined && this.#verifier.awaitsVerification(response);
    this.#feed({ kind: "response", response, awaitsVerification });
  }

  async #run(task: Task): Promise<void> {
    const attempt = (): Link => defined(this.#attempt, "the link");
    switch (task.kind) {
      case "inspect":
        return this.#inspect(this.#linkTo(task.node, task.generation));
      case "prepare":
        return attempt().prepare({ ...task, hasDifference: this.#verifier.hasDifference(attempt()) });
      case "link":
        return attempt().connect(this.#current === undefined ? "peer" : "nextPeer");
      case "finish":
        return attempt().finish();
      case "store": {
        const change = { generation: task.generation, peer: task.node };
        return this.#interrupt(async () => void (await this.#copies.update(this.#id, change)));
      }
      case "advance":
        return this.#advance(defined(this.#linkOf(task.node), "the link"), task.generation);
      case "unlink":
        return task.except === undefined ? this.#unlink(task.generation) : this.#endAttempt();
    }
  }

  async #inspect(link: Link): Promise<void> {
    const difference = await link.inspect();
    if (difference === undefined) return;
    if (difference.kind === "blocks") throw new Error("the copies are known to differ");
    throw new Error(
      `the copy on ${this.#ports.nameOf(link.node)} has writes that the primary's copy lacks; both copies are kept`,
    );
  }

  #linkOf(node: NodeId | undefined): Link | undefined {
    return [this.#current, this.#attempt].find((link) => link?.node === node);
  }

  #linkTo(node: NodeId, generation: Generation): Link {
    const link: Link = new Link(this.#ports, this.#copies, {
      terms: this.terms,
      node,
      generation,
      isLogNew: () => this.#verifier.isLogNew,
      report: (difference) => this.#verifier.reportDifference(link, difference),
    });
    this.#attempt = link;
    this.#keepInView([node, this.#current?.node ?? node]);
    return link;
  }

  /** The link may use the overlay, which reaches only the members in the view. */
  #keepInView(nodes: readonly string[]): void {
    this.#ports.discovery.subscribe(`link/${this.terms.deployment}/${this.terms.replica}`, nodes);
  }

  /** Stores the generation first, so that the disk shows which copy went on alone even if the log is lost. */
  #unlink(generation: Generation): Promise<void> {
    const { disks } = this.#ports;
    const id = this.#id;
    const connecting = this.#attempt?.cancel();
    void this.#current?.cancel();
    this.#current = undefined;
    return this.#interrupt(async () => {
      const stored = (await this.#copies.get(id)).metadata.generation;
      // Only `volume verify --keep` gives a running primary a new lineage.
      if (!isSameGeneration(stored, generation))
        await this.#copies.startBranch(id, { generation }, { rejected: [stored.lineage] });
      await disks.unlink(id);
      // The first unlink may have overtaken the connection attempt.
      await connecting?.then(() => disks.unlink(id));
      await this.#singleUnlink;
    });
  }

  /** Ends the link of a resync beside the link of the current copy. */
  #endAttempt(): Promise<void> {
    return this.#unlinkOne("newer", this.#attempt?.cancel());
  }

  async #advance(kept: Link, generation: Generation): Promise<void> {
    const isReplaced = kept === this.#attempt;
    void (isReplaced ? this.#current : this.#attempt)?.cancel();
    [this.#current, this.#attempt] = [kept, undefined];
    await this.#unlinkOne(isReplaced ? "older" : "newer");
    await kept.advance(generation);
  }

  /** Takes no lock, because it waits for the other link, which `#unlink` must be able to end meanwhile. */
  #unlinkOne(only: "older" | "newer", connecting?: Promise<void>): Promise<void> {
    const unlink = (): Promise<void> => this.#ports.disks.unlink(this.#id, only);
    const done = unlink().then(() => connecting?.then(unlink));
    this.#singleUnlink = done.catch(() => {});
    this.#interruptions = Promise.all([this.#interruptions, this.#singleUnlink]).then(() => {});
    return done;
  }

  #interrupt(operation: () => Promise<void>): Promise<void> {
    const done = this.#copies.locked(this.#id, operation);
    this.#interruptions = Promise.allSettled([this.#interruptions, done]).then(() => {});
    return done;
  }

  /** Reserves the space on the secondary first, so that the file system never outgrows a current copy. */
  async #grow(sizeBytes: number, link: Link | undefined): Promise<void> {
    const { disks } = this.#ports;
    try {
      const own = await this.#copies.get(this.#id);
      this.#imageBytes = own.sizeBytes > sizeBytes ? own.sizeBytes : undefined;
      await link?.reserve(sizeBytes);
      if (sizeBytes <= (this.#grownBytes ?? 0)) return;
      await disks.reserve(this.#id, sizeBytes);
      if (this.#isStopped || this.#isClosing) return;
      if (!(await disks.grow(this.#id)))
        throw new Error(
          `this machine cannot resize a mounted file system; run ${commandOf({ kind: "restart", deployment: deploymentName(this.terms) })}`,
        );
      if (this.#grownBytes !== undefined) this.#logger.info("grew a replicated volume", { sizeBytes });
      this.#grownBytes = sizeBytes;
    } catch (error) {
      throw new Error(causeText("cannot-grow", { error: errorMessage(error) }), { cause: error });
    }
  }

  #fail(cause: string, fault?: OwnFault): undefined {
    if (this.#isStopped) return;
    const { disks, mountFailed, failed } = this.#ports;
    this.#failure = causeText("volume-failed", { error: cause });
    this.#logger.warn("a replicated volume failed; stopping the replica", { cause });
    this.stop();
    this.#keepInView([]);
    // The supervisor repeats the abort if this one fails.
    this.#interruptions = Promise.allSettled([this.#interruptions, disks.abort(this.#id)]);
    failed(cause, fault);
    mountFailed(this.terms.id, this.#failure);
  }
}

function failureOf(operation: Promise<void>): Promise<{ readonly error?: string }> {
  return operation.then(
    () => ({}),
    (error: unknown) => ({ error: errorMessage(error).slice(0, errorLengthMax) }),
  );
}
