/** The primary's operations for one resync attempt, and for the link that results from it. */
import { ancestryOf, splitOf, withHolders } from "../../core/replication/ancestry.ts";
import type { HeartbeatResult } from "../../core/replication/protocol.ts";
import { isInDoubt } from "../../core/replication/secondary.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { errorMessage } from "../../model/error-message.ts";
import { isAwayForRestart } from "../../model/fleet/member.ts";
import type { NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Outcome } from "../../model/outcome.ts";
import type { CopyMetadata, Generation } from "../../model/storage/replication.ts";
import type { CopiesDifference } from "../../model/storage/verification.ts";
import type { CopyId, LinkTarget } from "../../ports/replicated-disks.ts";
import { defined } from "../../model/assert.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { copyIdOf, trusted, type LocalCopies, type MetadataChange, type Slot } from "./local-copies.ts";
import { volumeNamesOf } from "./plain-volumes.ts";
import type { ReplicationPorts } from "./replication-ports.ts";
import type { ResyncProgress } from "../../model/views.ts";

export const queryTimeoutMs = 2_000;
const closeTimeoutMs = 5_000;
/** For calls that sync or read much of an image. The heartbeat detects a dead node sooner. */
const diskTimeoutMs = 60_000;

export function newCheckpoint({ entropy }: Pick<ReplicationPorts, "entropy">): string {
  return entropy.bytes(12).toHex();
}

/**
 * Asks the other nodes to turn their superseded or rejected copies into old copies. Returns whether all of them have
 * responded. Never rejects.
 */
async function discardCopies(
  { peers, dataPlaces, keyring }: ReplicationPorts,
  { deployment, replica, generation, chosenOver }: Slot & Pick<CopyMetadata, "generation" | "chosenOver">,
  isSpared: (node: NodeId) => Promise<boolean>,
): Promise<boolean> {
  const locations = await dataPlaces.ofReplica(deployment, replica).catch(() => undefined);
  const call = { deployment, replica, generation, ...omitUndefined({ chosenOver }) };
  const results = await Promise.allSettled(
    (locations ?? []).map(async ({ node, isGone }) => {
      if (!isGone && node !== peers.self && !keyring.isForgotten(node) && !(await isSpared(node)))
        await peers.call(node, methods.discardCopy, call, queryTimeoutMs);
    }),
  );
  return locations !== undefined && results.every(({ status }) => status === "fulfilled");
}

/**
 * Discards the other copies of an exported one. A copy with writes that the export lacks stays, and its node warns of
 * it, because no record is left for a difference. Returns false while a node has yet to be checked.
 */
export function discardAfterExport(ports: ReplicationPorts, exported: CopyMetadata): Promise<boolean> {
  const { deployment, namespace, replica } = exported;
  return discardCopies(ports, exported, async (node) => {
    const call = { deployment, namespace, replica, volumes: [] };
    const report = await ports.peers.call(node, methods.inspectCopy, call, queryTimeoutMs);
    if (!report.ok) throw new Error(report.error);
    const { copy } = report.value;
    if (copy === undefined || splitOf(exported, copy) === undefined) return false;
    const marked = { deployment, replica, generation: copy.generation };
    await ports.peers.call(node, methods.markDiverged, marked, queryTimeoutMs);
    return true;
  });
}

export interface LinkOptions {
  readonly terms: PromiseTerms;
  readonly node: NodeId;
  readonly generation: Generation;
  /** Returns whether the log has no result of any comparison, and so may have lost a difference. */
  readonly isLogNew: () => boolean;
  /** Sends a difference to the log, and returns whether the log has it. */
  readonly report: (difference: CopiesDifference) => Promise<boolean>;
}

export class Link {
  readonly node: NodeId;
  readonly #ports: ReplicationPorts;
  readonly #copies: LocalCopies;
  readonly #terms: PromiseTerms;
  readonly #id: CopyId;
  #call: Slot & { readonly generation: Generation };
  readonly #cancelled = new AbortController();
  readonly #isLogNew: () => boolean;
  readonly #report: LinkOptions["report"];
  readonly #begunAt: number;
  #isPending = false;
  #token = "";
  /** The branch of the secondary's last consistent state. */
  #peerBranch: string | undefined;
  #session = "";
  #prepared: { readonly target: LinkTarget; readonly checkpoint: string } | undefined;
  #connecting: Promise<void> | undefined;
  /** The checkpoint that the secondary has yet to confirm. */
  #unconfirmed: string | undefined;
  #peerRevision: number | undefined;
  #kind: "full" | "incremental" = "incremental";
  #sentBytes = 0;
  #comparedBytes = 0;
  #reservedBytes = 0;

  constructor(
    ports: ReplicationPorts,
    copies: LocalCopies,
    { terms, node, generation, isLogNew, report }: LinkOptions,
  ) {
    this.node = node;
    this.#ports = ports;
    this.#copies = copies;
    this.#terms = terms;
    this.#id = copyIdOf(terms);
    this.#call = { deployment: terms.deployment, replica: terms.replica, generation };
    this.#isLogNew = isLogNew;
    this.#report = report;
    this.#begunAt = ports.clock.now();
  }

  get generation(): Generation {
    return this.#call.generation;
  }

  /** True from `inspect` until the connection is made. */
  get isPending(): boolean {
    return this.#isPending;
  }

  /** Undefined unless a full resync is under way. */
  get progress(): ResyncProgress | undefined {
    if (this.#kind !== "full" || this.#cancelled.signal.aborted) return undefined;
    return { comparedBytes: this.#comparedBytes, sizeBytes: this.#reservedBytes, sentBytes: this.#sentBytes };
  }

  /** Stops the operations in flight at their next step. Returns the connection attempt, if one is running. */
  cancel(): Promise<void> | undefined {
    this.#cancelled.abort();
    return this.#connecting?.catch(() => {});
  }

  /** Reports and returns a difference that only the disks know: a split history (V11, V12), or one from a lost log. */
  async inspect(): Promise<CopiesDifference | undefined> {
    const name = this.#ports.nameOf(this.node);
    const { report, difference } = await this.#inspect(this.node);
    if (report.isPrimary) throw new Error(`an earlier replica on ${name} is still stopping`);
    this.#token = report.token;
    this.#peerBranch = report.copy?.ancestry?.branch.id;
    this.#isPending = true;
    return difference;
  }

  async #inspect(node: NodeId) {
    const { peers } = this.#ports;
    const call = { ...this.#call, namespace: this.#terms.namespace, volumes: [] };
    const report = await this.#result(peers.call(node, methods.inspectCopy, call, queryTimeoutMs));
    const { metadata } = await this.#copies.get(this.#id);
    const stored =
      report.copy?.generation.lineage === this.generation.lineage
        ? (metadata.difference ?? report.copy.difference)
        : undefined;
    if (stored?.nodes.includes(node) === true && this.#isLogNew()) {
      await this.#report(stored);
      return { report, difference: stored };
    }
    const split = splitOf(metadata, report.copy);
    if (split === undefined || report.copy === undefined) return { report };
    const { generation, writtenMs: laterMs } = report.copy;
    const difference = {
      kind: "history",
      nodes: [peers.self, node],
      restoredMs: split.atMs ?? 0,
      laterMs,
    } as const;
    // A deposed primary also finds a later copy, but no log accepts its difference.
    if (await this.#report(difference))
      await peers
        .call(node, methods.markDiverged, { ...this.#call, generation }, queryTimeoutMs)
        .catch(() => {});
    return { report, difference };
  }

  async prepare({
    prefersOverlay,
    hasDifference,
  }: {
    prefersOverlay: boolean;
    hasDifference: boolean;
  }): Promise<void> {
    const { peers, disks, addresses, cohortOf } = this.#ports;
    const { id, namespace, name } = this.#terms;
    const { group } = cohortOf(id) ?? this.#terms;
    await this.#checkSource();
    const { metadata, sizeBytes } = await this.#copies.get(this.#id);
    const { checkpoints = [], isWriteThrough } = (await this.#step(disks.status(this.#id))) ?? {};
    const image = { volumes: metadata.volumes, mounted: volumeNamesOf(this.#terms), sizeBytes, checkpoints };
    const doubts = { isRepaired: isInDoubt(metadata), hasDifference };
    const source = { ...image, ...doubts, ...omitUndefined({ ancestry: metadata.ancestry }) };
    const open = { ...this.#call, token: this.#token, group, namespace, name, ...source };
    const opened = await this.#result(peers.call(this.node, methods.openResync, open, diskTimeoutMs));
    this.#session = opened.session;
    this.#reservedBytes = sizeBytes;
    const checkpoint = opened.checkpoint ?? (await this.#compare());
    const hasOverlay = (await this.#step(addresses())).overlay !== undefined;
    const serve = {
      ...this.#inSession(),
      checkpoint,
      prefersOverlay: prefersOverlay && hasOverlay,
      ...omitUndefined({ writeThrough: isWriteThrough }),
    };
    const target = await this.#result(peers.call(this.node, methods.serveCopy, serve, diskTimeoutMs));
    this.#prepared = { target, checkpoint };
  }

  /** Sends the blocks that differ, and returns the checkpoint that records the writes since the start. */
  async #compare(): Promise<string> {
    const { peers, disks } = this.#ports;
    const checkpoint = newCheckpoint(this.#ports);
    this.#kind = "full";
    await this.#step(disks.addCheckpoint(this.#id, checkpoint));
    await this.#step(disks.dropCheckpointsBefore(this.#id, checkpoint));
    for (let offset: number | undefined = 0; offset !== undefined;) {
      const range: { digests: Uint8Array; next?: number } = await this.#result(
        peers.call(this.node, methods.copyDigests, { ...this.#inSession(), offset }, diskTimeoutMs),
      );
      for await (const patch of disks.differences(this.#id, range.digests)) {
        const call = { ...this.#inSession(), patch };
        await this.#result(peers.call(this.node, methods.patchCopy, call, diskTimeoutMs));
        this.#sentBytes += patch.byteLength;
      }
      offset = range.next;
      this.#comparedBytes = offset ?? this.#reservedBytes;
    }
    return checkpoint;
  }

  /** `role` is `nextPeer` while the mount has a link to a former secondary. */
  async connect(role: "peer" | "nextPeer"): Promise<void> {
    const { disks, nameOf } = this.#ports;
    const { target, checkpoint } = defined(this.#prepared, "the secondary's server");
    // A start without the log must ask this node, so store its ID before its copy can become consistent.
    await this.#step(
      this.#copies.locked(this.#id, async () => {
        const { metadata } = await this.#step(this.#copies.get(this.#id));
        if (metadata[role] !== this.node) await this.#copies.update(this.#id, { [role]: this.node });
      }),
    );
    try {
      this.#cancelled.signal.throwIfAborted();
      this.#connecting = disks.link(this.#id, target).finally(() => (this.#connecting = undefined));
      await this.#step(this.#connecting);
      this.#isPending = false;
      this.#sentBytes += await disks.resync(this.#id, checkpoint);
    } catch (error) {
      const where = `${nameOf(this.node)} (${target.address}, TCP port ${target.port})`;
      const detail = errorMessage(error).replaceAll(target.key, "KEY");
      throw new Error(`the link to ${where} failed: ${detail}`, { cause: error });
    }
  }

  async finish(): Promise<void> {
    const { peers, logger, clock, nameOf } = this.#ports;
    const { metadata } = await this.#copies.get(this.#id);
    const { unconfirmedStarts, chosenOver } = metadata;
    const own = ancestryOf(metadata);
    const ancestry =
      own && withHolders(own, { source: peers.self, target: this.node, targetBranch: this.#peerBranch });
    // The secondary is about to drop its earlier state. The write rejects if the image was lost meanwhile.
    const call = {
      ...this.#inSession(),
      ...omitUndefined({ unconfirmedStarts }),
      ...omitUndefined({ ancestry, chosenOver }),
      ...(await this.#nextRevision({ ...trusted, ancestry })),
    };
    this.#peerRevision = (
      await this.#result(peers.call(this.node, methods.finishResync, call, diskTimeoutMs))
    ).revision;
    logger.info("resynced the second copy", {
      logCode: "copy-resynced",
      deployment: deploymentName(this.#terms),
      replica: this.#terms.replica,
      secondary: nameOf(this.node),
      kind: this.#kind,
      sentBytes: this.#sentBytes,
      tookMs: Math.round(clock.now() - this.#begunAt),
    });
  }

  heartbeat(): Promise<HeartbeatResult> {
    const known = (id: NodeId) => this.#ports.discovery.known(id);
    return this.#ports.peers.call(this.node, methods.copyHeartbeat, this.#call, queryTimeoutMs).then(
      ({ ok }) => (ok ? "serving" : "refused"),
      () => (isAwayForRestart(known(this.node), known) ? "restarting" : "silent"),
    );
  }

  /** V6. `cancel` precedes every unlink, so the secondary only gets a checkpoint that began on the link. */
  async checkpoint(isOnlyLink: () => boolean): Promise<void> {
    const { peers, disks } = this.#ports;
    const checkpoint = this.#unconfirmed ?? newCheckpoint(this.#ports);
    if (this.#unconfirmed === undefined) await this.#step(disks.addCheckpoint(this.#id, checkpoint));
    this.#unconfirmed = checkpoint;
    const call = { ...this.#call, checkpoint, ...(await this.#nextRevision()) };
    this.#peerRevision = (
      await this.#result(peers.call(this.node, methods.checkpointCopy, call, diskTimeoutMs))
    ).revision;
    // The resync of another link needs the earlier checkpoints, so none is added or dropped meanwhile.
    if (!isOnlyLink()) return;
    this.#unconfirmed = undefined;
    await disks.dropCheckpointsBefore(this.#id, checkpoint);
  }

  /** Has the secondary store a generation in which its copy stays current. */
  async advance(next: Generation): Promise<void> {
    const call = { ...this.#call, next };
    await this.#result(this.#ports.peers.call(this.node, methods.advanceCopy, call, diskTimeoutMs));
    this.#call = { ...this.#call, generation: next };
  }

  /** Compares one range of the linked copies. A write in flight can look like a mismatch. */
  async mismatches(
    offset: number,
  ): Promise<{ readonly pages: ReadonlyMap<number, string>; readonly next: number | undefined }> {
    const { peers, disks } = this.#ports;
    const call = { ...this.#call, offset };
    const { digests, next } = await this.#result(
      peers.call(this.node, methods.verifyCopy, call, diskTimeoutMs),
    );
    return { pages: await this.#step(disks.mismatches(this.#id, digests)), next };
  }

  async reserve(sizeBytes: number): Promise<void> {
    if (sizeBytes <= this.#reservedBytes) return;
    const call = { ...this.#call, sizeBytes };
    await this.#result(this.#ports.peers.call(this.node, methods.reserveCopy, call, diskTimeoutMs));
    this.#reservedBytes = sizeBytes;
  }

  /** Closes both copies after a clean unmount. This node's copy stays open unless the secondary confirms. */
  async close(): Promise<void> {
    const copies = this.#copies;
    await copies.update(this.#id, {});
    const call = { ...this.#call, ...(await copies.revision(this.#id)) };
    const response = await this.#ports.peers
      .call(this.node, methods.closeCopy, call, closeTimeoutMs)
      .catch(() => undefined);
    if (response?.ok === true)
      await copies.update(this.#id, { state: "closed", peerRevision: response.value.revision });
  }

  /** Sets the copies of earlier secondaries aside. Both ends of this link must be current. Never rejects. */
  async discardOthers(): Promise<void> {
    const { chosenOver } = (await this.#copies.find(this.#id).catch(() => undefined))?.metadata ?? {};
    await discardCopies(this.#ports, { ...this.#call, ...omitUndefined({ chosenOver }) }, async (node) => {
      if (node === this.node) return true;
      const { difference } = await this.#inspect(node);
      return difference !== undefined;
    });
  }

  async #checkSource(): Promise<void> {
    const fault = await this.#step(this.#ports.disks.check(this.#id));
    if (fault !== undefined && fault.kind !== "unlinked") throw new Error(fault.detail);
  }

  /** Stores the secondary's last revision, and returns this copy's new one. */
  #nextRevision(change: MetadataChange = {}): Promise<{ readonly revision?: number }> {
    const copies = this.#copies;
    return copies.locked(this.#id, async () => {
      const { metadata } = await this.#step(copies.get(this.#id));
      const peerRevision = metadata.peer === this.node ? this.#peerRevision : undefined;
      await copies.update(this.#id, { ...change, peerRevision: peerRevision ?? metadata.peerRevision });
      return this.#step(copies.revision(this.#id));
    });
  }

  #inSession(): Slot & { readonly session: string } {
    return { deployment: this.#call.deployment, replica: this.#call.replica, session: this.#session };
  }

  /** Returns the operation's result, unless the link was cancelled meanwhile. */
  async #step<T>(operation: Promise<T>): Promise<T> {
    const result = await operation;
    this.#cancelled.signal.throwIfAborted();
    return result;
  }

  async #result<T>(call: Promise<Outcome<T, string>>): Promise<T> {
    const name = this.#ports.nameOf(this.node);
    const response = await this.#step(call.catch(() => undefined));
    if (response === undefined) throw new Error(`${name} does not respond`);
    if (!response.ok) throw new Error(`${name}: ${response.error}`);
    return response.value;
  }
}
