/** Keeps each loaded image on `imageHolderCount` nodes, and replaces a holder that drains, leaves or dies. */
import type { Members } from "../../../core/cohort/messages.ts";
import type { CohortState } from "../../../core/cohort/state.ts";
import { imagesOfVersions } from "../../../core/cohort/versions/pins.ts";
import { compareText } from "../../../core/directory/kinds/kind.ts";
import type { LoadEntry } from "../../../core/directory/kinds/loaded-images.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { policyRefusal, type NodePolicy } from "../../../model/fleet/node-policy.ts";
import type { NodeId } from "../../../model/ids.ts";
import { pulledName, splitVersion } from "../../../model/images/image-name.ts";
import { imageHolderCount } from "../../../model/images/loaded-image.ts";
import { pinnedReference } from "../../../model/images/pin.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { digestReference, isDeleted, runsOn } from "./load-index.ts";
import type { LoadResolver, LoadResolverPorts } from "./load-resolver.ts";

export interface ImageHoldersPorts extends LoadResolverPorts {
  readonly resolver: LoadResolver;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the states of the active deployments whose cohorts this node is in. */
  readonly cohortStates: () => readonly CohortState[];
  readonly assignNamespaces: () => Promise<void>;
}

export interface CopyOptions {
  /** Leaves slow copies running in the background. */
  readonly build?: boolean;
  /** Receives the names of the nodes whose copies are running. */
  readonly onCopying?: (nodes: readonly string[]) => void;
}

export interface CopyResult {
  /** The nodes that have confirmed a copy, including this one. */
  readonly nodes: readonly NodeId[];
  /** The reasons why there are too few holders. */
  readonly failures: readonly string[];
}

interface Node {
  readonly id: NodeId;
  readonly name: string;
}

const checkIntervalMs = 10_000;
/** The delay before a failed repair is repeated with the same nodes. */
const retryMs = 5 * 60_000;
/** A node responds to a copy request after this time, even if the copy is still running. */
const copyWaitMs = 2_000;
const copyTimeoutMs = 10_000;
/** The longest time for which a build waits for its copies: in total, and once a second node has one. */
const buildWaitMs = 5_000;
const lastCopyWaitMs = 1_000;
const handOverMaxMs = 20_000;

export class ImageHolders {
  readonly #ports: ImageHoldersPorts;
  readonly #policy: NodePolicy | undefined;
  readonly #closing = new AbortController();
  /** The copies that other nodes have requested, by slot. Each resolves with its failure, if any. */
  readonly #incoming = new Map<string, Promise<{ readonly failure?: string }>>();
  /** The slots whose images this node is copying to others. */
  readonly #outgoing = new Set<string>();
  /** The last failed repair of each slot. */
  readonly #failed = new Map<string, { readonly nodes: string; readonly retryAt: number }>();
  #cancel: (() => void) | undefined;

  constructor(ports: ImageHoldersPorts, policy: NodePolicy | undefined) {
    this.#ports = ports;
    this.#policy = policy;
    ports.peers.handle(methods.copyLoadedImage, async (from, { slot, digest }) => {
      const key = `${slot} ${digest}`;
      const copying = this.#incoming.get(key) ?? this.#receive(from, slot, digest);
      this.#incoming.set(key, copying);
      // Only a failure waits for the next call. A stored success could outlive the image.
      void copying.then(({ failure }) => failure === undefined && this.#incoming.delete(key));
      const result = await Promise.race([copying, pause(ports.clock, copyWaitMs).then(() => undefined)]);
      if (result !== undefined) this.#incoming.delete(key);
      return { isDone: result !== undefined, ...result };
    });
  }

  /** Starts the periodic check, which sends nothing while all holders are healthy. */
  watch(): void {
    const { clock, discovery } = this.#ports;
    discovery.subscribe(
      "loaded images",
      this.held().flatMap(({ holders }) => holders),
    );
    if (this.#cancel !== undefined || this.#closing.signal.aborted) return;
    this.#cancel = clock.at(clock.now() + checkIntervalMs, () => {
      void this.#check().finally(() => {
        this.#cancel = undefined;
        this.watch();
      });
    });
  }

  close(): void {
    this.#closing.abort();
    this.#cancel?.();
  }

  /** Returns the images of which this node is a holder. */
  held(): readonly LoadEntry[] {
    const { record, peers } = this.#ports;
    return record.index.held().filter(({ holders }) => holders.includes(peers.self));
  }

  /** Copies an image that this node has to other nodes until there are enough holders, and records them. */
  async replicate(entry: LoadEntry, { build, onCopying }: CopyOptions = {}): Promise<CopyResult> {
    const { clock, record, peers } = this.#ports;
    const waiting = [...this.#byPreference(entry)];
    const confirmed: NodeId[] = [];
    const failures: string[] = [];
    const running = new Set<string>();
    const secondCopy = Promise.withResolvers<void>();
    const copyOnce = async (): Promise<void> => {
      for (let node = waiting.shift(); node !== undefined; node = waiting.shift()) {
        if (node.id === peers.self) return void confirmed.push(node.id);
        running.add(node.name);
        onCopying?.([...running].toSorted());
        const failure = await this.#send(entry, node.id).catch(errorMessage);
        running.delete(node.name);
        if (running.size > 0) onCopying?.([...running].toSorted());
        if (failure === undefined) {
          confirmed.push(node.id);
          return secondCopy.resolve();
        }
        failures.push(`${node.name} has no copy: ${failure}`);
      }
    };
    const recordHolders = async (): Promise<CopyResult> => {
      this.#closing.signal.throwIfAborted();
      const nodes = [...new Set([...confirmed, peers.self])];
      const late = [...running].map((name) => `${name} has no copy yet; copying continues in the background`);
      const result = { nodes, failures: confirmed.length < imageHolderCount ? [...failures, ...late] : [] };
      // A holder without a replacement stays listed, so that it still keeps its copy if it comes back.
      await record.setHolders(entry, [...new Set([...nodes, ...entry.holders])].slice(0, imageHolderCount));
      return result;
    };
    this.#outgoing.add(entry.slot);
    const finished = Promise.all(Array.from({ length: imageHolderCount }, copyOnce))
      .then(recordHolders)
      .finally(() => this.#outgoing.delete(entry.slot));
    if (build !== true) return finished;
    const { signal } = this.#closing;
    const lastCopyDue = secondCopy.promise.then(() => pause(clock, lastCopyWaitMs, signal));
    // If a copy fails in the background, the periodic check repeats it and logs the reason.
    return (
      (await Promise.race([finished, lastCopyDue, pause(clock, buildWaitMs, signal)])) ?? recordHolders()
    );
  }

  /** Replaces this node as a holder. Call this after the node has announced that it is leaving. */
  async handOver(): Promise<void> {
    const { clock } = this.#ports;
    const copies = this.held().map((entry) => this.#attempt(entry, () => this.#replicateOrThrow(entry)));
    if (copies.length === 0) return;
    const late = Promise.withResolvers<void>();
    const cancel = clock.at(clock.now() + handOverMaxMs, late.resolve);
    await Promise.race([Promise.all(copies), late.promise]);
    cancel();
  }

  async #check(): Promise<void> {
    const { record, resolver, cohortStates, fleet } = this.#ports;
    if (!record.hasCaughtUp) return;
    await this.#ports.assignNamespaces();
    for (const entry of record.takeForgotten()) await this.#deleteUnused(entry);
    const { alive } = fleet();
    for (const entry of record.index.held()) await this.#attempt(entry, () => this.#repair(entry, alive));
    // Holders repair only a tag's newest images. A cohort keeps the older images of its deployment's versions.
    for (const state of cohortStates())
      for (const reference of imagesOfVersions(state)) {
        const [pinned] = record.index.loadsOf(reference);
        const entry = pinned && resolver.ownVariant(pinned);
        if (entry === undefined || record.index.isCurrent(entry) || this.refusal(entry) !== undefined)
          continue;
        if (!isDeleted(entry) || state.pins.get(state.templateHash)?.map(pinnedReference).includes(reference))
          await this.#attempt(entry, () => resolver.ensure(entry, this.#closing.signal));
      }
  }

  async #deleteUnused(entry: LoadEntry): Promise<void> {
    const { images, logger } = this.#ports;
    const reference = digestReference(entry);
    try {
      if ((await images.find(reference)) === undefined) return;
      const { isReplaced, isInUse } = await images.inspect(reference);
      if (isReplaced && !isInUse) await images.remove(reference);
    } catch (error) {
      logger.warn("cannot remove an old loaded image", { image: reference, error: errorMessage(error) });
    }
  }

  /** Runs `work` unless it has recently failed with the same nodes, and logs a failure. */
  async #attempt(entry: LoadEntry, work: () => Promise<unknown>): Promise<void> {
    const { clock, logger } = this.#ports;
    const nodes = (): string =>
      this.#eligible(entry)
        .map(({ id }) => id)
        .join();
    const failed = this.#failed.get(entry.slot);
    if (this.#closing.signal.aborted) return;
    if (failed !== undefined && clock.now() < failed.retryAt && failed.nodes === nodes()) return;
    try {
      await work();
      this.#failed.delete(entry.slot);
    } catch (error) {
      this.#failed.set(entry.slot, { nodes: nodes(), retryAt: clock.now() + retryMs });
      logger.warn("cannot copy a loaded image", { image: entry.reference, error: errorMessage(error) });
    }
  }

  /** The first live holder repairs an image. Without a live holder, every node that has the image does. */
  async #repair(entry: LoadEntry, alive: Members["alive"]): Promise<void> {
    const { images, peers, resolver, discovery } = this.#ports;
    if (entry.holders.includes(peers.self)) await resolver.ensure(entry, this.#closing.signal);
    // With a partial view, only the holders know whether the other holders are alive.
    else if (discovery.isPartial) return;
    const first = entry.holders.find((holder) => alive.some(({ id }) => id === holder)) ?? peers.self;
    if (first !== peers.self || this.#outgoing.has(entry.slot)) return;
    const eligible = this.#eligible(entry, alive);
    const healthy = eligible.filter(({ id }) => entry.holders.includes(id));
    if (healthy.length >= Math.min(imageHolderCount, eligible.length)) return;
    if ((await images.find(digestReference(entry))) !== undefined) await this.#replicateOrThrow(entry);
  }

  async #replicateOrThrow(entry: LoadEntry): Promise<void> {
    const { failures } = await this.replicate(entry);
    if (failures.length > 0) throw new Error(failures.join("; "));
  }

  #eligible(entry: LoadEntry, alive = this.#ports.fleet().alive): Members["alive"] {
    return alive.filter(({ architecture, isLeaving }) => runsOn(entry, architecture) && isLeaving !== true);
  }

  /**
   * Returns the holders first, and then nodes of zones without a holder. All images of a repository prefer
   * the same nodes, which already have most of the layers.
   */
  #byPreference(entry: LoadEntry): readonly Node[] {
    const repository = pulledName(splitVersion(entry.reference).name);
    const isHolder = ({ id }: Node): boolean => entry.holders.includes(id);
    const nodes = this.#eligible(entry)
      .map((node) => ({ ...node, rank: isHolder(node) ? "" : sha256Hex(`${repository} ${node.id}`) }))
      .toSorted((a, b) => compareText(a.rank, b.rank));
    const firstOfZones = [...Map.groupBy(nodes, ({ zone }) => zone).values()].flatMap((all) =>
      all.slice(0, 1),
    );
    return [...new Set([...nodes.filter(isHolder), ...firstOfZones, ...nodes])];
  }

  /** Resolves once `node` has the image, or with the reason why it has not. */
  async #send({ slot, digest }: LoadEntry, node: NodeId): Promise<string | undefined> {
    const { peers } = this.#ports;
    for (;;) {
      const { isDone, failure } = await peers.call(
        node,
        methods.copyLoadedImage,
        { slot, digest },
        copyTimeoutMs,
      );
      if (isDone) return failure;
    }
  }

  async #receive(from: NodeId, slot: string, digest: string): Promise<{ readonly failure?: string }> {
    const { peers, record, resolver } = this.#ports;
    const find = () => record.index.entries.find((one) => one.slot === slot && one.digest === digest);
    if (find() === undefined) await record.read();
    const entry = find();
    if (entry === undefined) return { failure: "the record of the image has not reached it" };
    if (!this.#eligible(entry).some(({ id }) => id === peers.self)) return { failure: "it is draining" };
    const refusal = this.refusal(entry);
    if (refusal !== undefined) return { failure: `its policy ${refusal}` };
    return resolver.fetch(entry, [from], this.#closing.signal).then(
      () => ({}),
      (error: unknown) => ({ failure: errorMessage(error) }),
    );
  }

  /** Returns why this node's policy refuses the image, if it does. */
  refusal({ reference }: Pick<LoadEntry, "reference">): string | undefined {
    const refuseImages = this.#policy?.refuseImages ?? [];
    return policyRefusal(
      { refuseImages, refuseNamespaces: [], refuseAccess: [] },
      { images: [reference], namespace: "" },
    );
  }
}
