/**
 * The safety checks of replicated volumes:
 * - R1: every start finds files that a crash could have left.
 * - R2: every start finds all acknowledged transactions, and these form one history.
 * - R3: no commit that starts after another node has begun a later generation is acknowledged.
 * - R4: `recover` and `volume forget` lose only transactions from after the chosen copy was last current, and
 *   the abandoned copy keeps those.
 * - R7: a transaction is acknowledged only when it is durable on every current copy.
 * - R8: the durable part of a copy is corrupt only while its metadata says `inconsistent`.
 * - R9: some intact copy always has every acknowledged transaction. Old copies and undo logs count.
 * - R14: a copy with writes that a replica has lost in a restore is reported, unless it is an old copy.
 */
import type { MemoryCopy } from "../../src/adapters/replicated-disks/memory-disk-host.ts";
import {
  fileSystemErrors,
  superblock,
  type MemoryImage,
} from "../../src/adapters/replicated-disks/memory-image.ts";
import type { MemoryMount } from "../../src/adapters/replicated-disks/memory-mount.ts";
import type { NodeId } from "../../src/model/ids.ts";
import {
  isDiverged,
  isSameGeneration,
  type Generation,
  type SlotCopies,
} from "../../src/model/storage/replication.ts";
import type { CopyId } from "../../src/ports/replicated-disks.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import { emptyDatabase, includes, Transactions, type ReadFile, type Transaction } from "./transactions.ts";
import { isExempt } from "../checkers/exemptions.ts";

interface Writer {
  readonly node: SimulatedNode;
  readonly replica: number;
  /** Undefined for plain volumes. */
  readonly copy: CopyId | undefined;
}

interface Session {
  readonly head: Transaction;
  /** Called before the transaction's head is written. Returns the function that acknowledges it. */
  committing(transaction: Transaction): () => void;
}

interface History {
  lineage: string | undefined;
  acknowledged: Transaction;
  acknowledgedAt: number;
}

interface Slot {
  history: History;
  readonly abandoned: History[];
  /** By node, the last transaction that was acknowledged while its copy was current. */
  readonly lastCurrent: Map<NodeId, Transaction>;
  /** The node whose copy a user has given up, until a new lineage starts. */
  givenUp?: SimulatedNode;
}

interface DamagedImage {
  /** The mount that used the image at the time of the damage. */
  readonly mount: MemoryMount | undefined;
}

/** The time from a node's last attempt to reach its peer until the replica's process runs. */
const startMsMax = 15_000;
/** These replace the lineage of a history that a replica has left because of a restore. */
const [beforeRestore, afterRestore] = ["before the restore", "after the restore"];

export class DataChecker {
  readonly transactions = new Transactions();
  readonly violations: string[] = [];
  /** The images that a fault has changed. R7 and R8 do not apply to them. */
  readonly damaged = new Map<MemoryImage, DamagedImage>();
  /** The slots whose copy or log may have returned to a snapshot, until they have two intact copies again. */
  readonly restored = new Set<number>();
  acknowledged = 0;
  /** The end of the faults that can stop an agent or cost a quorum. */
  disruptedUntil = 0;
  /** By node, the last time at which it may have been unable to respond about its copies. */
  readonly silentAt = new Map<SimulatedNode, number>();
  #isAbandoned = false;
  readonly #world: World;
  readonly #slots = new Map<number, Slot>();

  constructor(world: World) {
    this.#world = world;
  }

  /** True once the storm has failed, or can no longer be judged. */
  get isOver(): boolean {
    return this.violations.length > 0 || this.#isAbandoned;
  }

  report(violation: string): void {
    if (this.#isAbandoned) return;
    this.#world.trace(violation);
    this.violations.push(violation);
  }

  /** Ends the checks, because a fault has destroyed the last current copy. */
  abandon(reason: string): void {
    this.#world.trace(`the storm ends early: ${reason}`);
    this.#isAbandoned = true;
  }

  /** Checks the files that a new process finds. Returns undefined if they are corrupt. */
  started(writer: Writer, read: ReadFile): Session | undefined {
    const head = this.transactions.recover(read);
    this.#world.trace(`db/${writer.replica} starts on ${writer.node.name} at transaction ${head?.id}`);
    const mount = writer.node.disks.mounts.get(writer.copy ?? "");
    const damage = mount && this.damaged.get(mount.image);
    const isComplete = head !== undefined && includes(head, this.#slot(writer.replica).history.acknowledged);
    // No check before a mount can prevent damage after it. The process gets I/O errors.
    if (!isComplete && isExempt("damaged copy", damage !== undefined && damage.mount === mount))
      return undefined;
    if (head === undefined) return void this.#fail("R1", writer, "starts on corrupt files");
    if (!isComplete && this.restored.has(writer.replica) && !this.#returnsToIntact(writer, head))
      this.#forkIfPeerWasSilent(writer, head);
    const history = this.#historyOf(writer);
    if (!includes(head, history.acknowledged))
      this.#fail("R2", writer, `starts at transaction ${head.id}, without ${history.acknowledged.id}`);
    return { head, committing: (transaction) => this.#committing(writer, history, transaction) };
  }

  /** Allows each slot one new lineage on another node, as the user gives up this node's copies. */
  giveUp(node: SimulatedNode): void {
    for (const slot of this.#slots.values()) slot.givenUp = node;
  }

  /** Returns the time of the last acknowledgement in the history that the user expects to continue. */
  acknowledgedAt(replica: number): number {
    return this.#slot(replica).history.acknowledgedAt;
  }

  /** Returns whether a replica has continued without its later writes after a restore. */
  hasForked(replica: number): boolean {
    return this.#slot(replica).abandoned.some(({ lineage }) => lineage === beforeRestore);
  }

  checkConsistentCopies(node: SimulatedNode): void {
    for (const copy of node.disks.copies.values()) {
      const { state, replica } = copy.metadata;
      if (state !== "inconsistent" && this.#headOf(copy) === undefined && !this.#isDamaged(copy))
        this.#fail("R8", { node, replica }, `has a corrupt copy in the state ${state}`);
    }
  }

  /** Returns whether a copy is undamaged and has every acknowledged transaction, if need be after `undoResync`. */
  isIntact(copy: MemoryCopy): boolean {
    const { image, metadata, beforeResync, revision = 0 } = copy;
    if (image.file !== "present" || image.revision < revision) return false;
    if ((beforeResync ?? metadata).state === "inconsistent") return false;
    if (readRestored(image, superblock) === "" || readRestored(image, fileSystemErrors) !== "") return false;
    const head = this.#headOf(copy);
    return head !== undefined && includes(head, this.#slot(metadata.replica).history.acknowledged);
  }

  checkLastIntactCopies(): void {
    const copies = this.#world.nodes.flatMap(({ disks, isGone }) =>
      isGone ? [] : [...disks.copies.values()],
    );
    for (const [replica, { history }] of this.#slots) {
      // Plain volumes have no lineage.
      if (history.lineage === undefined || history.acknowledged === emptyDatabase) continue;
      if (!copies.some((copy) => copy.metadata.replica === replica && this.isIntact(copy)))
        this.report(`R9: no intact copy of db/${replica} has transaction ${history.acknowledged.id}`);
    }
  }

  checkAbandonedCopies(): void {
    for (const { id } of this.#abandonedOutside(this.#world.nodes))
      this.report(`R4: no copy keeps the abandoned transaction ${id}`);
  }

  /** Returns the nodes that violate R14. */
  get unreportedNodes(): readonly SimulatedNode[] {
    const isUnreported = (copy: MemoryCopy): boolean => {
      if (copy.setAsideMs !== undefined || isDiverged(copy.metadata)) return false;
      const { history, abandoned } = this.#slot(copy.metadata.replica);
      const head = this.#headOf(copy) ?? emptyDatabase;
      const lost = abandoned.filter(({ lineage }) => lineage === beforeRestore || lineage === afterRestore);
      const isSameLineage =
        (history.lineage ?? copy.metadata.generation.lineage) === copy.metadata.generation.lineage;
      return isSameLineage && lost.some(({ acknowledged }) => includes(head, acknowledged));
    };
    return this.#world.nodes.filter(
      ({ disks, isGone }) => !isGone && disks.copies.values().some(isUnreported),
    );
  }

  /** Returns whether the other nodes keep all abandoned transactions. */
  canDoWithout(node: SimulatedNode): boolean {
    return this.#abandonedOutside(this.#world.nodes.filter((other) => other !== node)).length === 0;
  }

  /** Returns the last transaction of each abandoned history that none of these nodes keeps. */
  #abandonedOutside(nodes: readonly SimulatedNode[]): readonly Transaction[] {
    const heads = nodes.flatMap(({ disks }) =>
      [...disks.copies.values()]
        .filter(({ expires }) => expires !== true)
        .flatMap((copy) => this.#headOf(copy) ?? []),
    );
    return [...this.#slots.values()]
      .flatMap(({ abandoned }) => abandoned.map(({ acknowledged }) => acknowledged))
      .filter((last) => !heads.some((head) => includes(head, last)));
  }

  /** A recovery from the intact machine's log ends a fork. R4 and R14 then apply to the writes since the restore. */
  #returnsToIntact({ replica }: Writer, head: Transaction): boolean {
    const slot = this.#slot(replica);
    const intact = slot.abandoned.find(
      ({ lineage, acknowledged }) => lineage === beforeRestore && includes(head, acknowledged),
    );
    if (intact === undefined) return false;
    this.#world.trace(`db/${replica} returns to its history from before the restore`);
    slot.abandoned.splice(slot.abandoned.indexOf(intact), 1, slot.history);
    intact.lineage = slot.history.lineage;
    slot.history.lineage = afterRestore;
    slot.history = intact;
    return true;
  }

  /**
   * After a restore, a replica may start without the later writes if no machine that has them responds. R4 then
   * requires that those writes are kept.
   */
  #forkIfPeerWasSilent({ node, replica }: Writer, head: Transaction): void {
    const since = this.#world.clock.now() - startMsMax;
    const responds = (other: SimulatedNode): boolean => (this.silentAt.get(other) ?? 0) <= since;
    const isHolder = ({ disks }: SimulatedNode): boolean =>
      disks.copies
        .values()
        .some(
          (copy) => copy.metadata.replica === replica && copy.setAsideMs === undefined && this.isIntact(copy),
        );
    const hasPeer = this.#world.nodes.some((other) => other !== node && isHolder(other) && responds(other));
    if (!isExempt("copy forked by a restore", !hasPeer)) return;
    this.#world.trace(`db/${replica} continues without its later writes after a restore`);
    const slot = this.#slot(replica);
    const { history } = slot;
    slot.history = { ...history, acknowledged: head };
    history.lineage = beforeRestore;
    slot.abandoned.push(history);
  }

  #historyOf(writer: Writer): History {
    const slot = this.#slot(writer.replica);
    const lineage = generationOf(writer)?.lineage;
    const abandoned = slot.abandoned.find((history) => history.lineage === lineage);
    if (abandoned !== undefined) return abandoned;
    const isGivenUp = slot.givenUp !== undefined && slot.givenUp !== writer.node;
    if (lineage !== slot.history.lineage && isExempt("copy given up by a user", isGivenUp)) {
      this.#world.trace(`db/${writer.replica} continues in a new lineage`);
      delete slot.givenUp;
      slot.abandoned.push(slot.history);
      const acknowledged = slot.lastCurrent.get(writer.node.id) ?? emptyDatabase;
      slot.history = { lineage, acknowledged, acknowledgedAt: 0 };
      slot.lastCurrent.clear();
    }
    slot.history.lineage = lineage;
    return slot.history;
  }

  #committing(writer: Writer, history: History, transaction: Transaction): () => void {
    const slot = this.#slot(writer.replica);
    const own = generationOf(writer);
    const later = this.#records(writer).find(
      ({ generation, primary }) =>
        generation.lineage === own?.lineage && generation.number > own.number && primary !== writer.node.id,
    );
    return () => {
      const { id } = transaction;
      this.acknowledged += 1;
      if (later !== undefined)
        this.#fail(
          "R3",
          writer,
          `acknowledges ${id} after generation ${later.generation.number} began elsewhere`,
        );
      // The secondary's last response may arrive after that node has taken over with the transaction.
      if (includes(history.acknowledged, transaction)) return;
      if (!includes(transaction, history.acknowledged))
        this.#fail("R2", writer, `acknowledges transaction ${id}, without ${history.acknowledged.id}`);
      history.acknowledged = transaction;
      history.acknowledgedAt = this.#world.clock.now();
      if (history === slot.history) this.#checkDurable(writer, transaction);
    };
  }

  #checkDurable(writer: Writer, transaction: Transaction): void {
    const own = generationOf(writer);
    const records = this.#records(writer).filter(({ generation }) => isSameGeneration(generation, own));
    for (const node of this.#world.nodes) {
      if (!records.some(({ current }) => current.includes(node.id))) continue;
      this.#slot(writer.replica).lastCurrent.set(node.id, transaction);
      const copy = node.disks.copies.get(writer.copy ?? "");
      if (copy === undefined || copy.metadata.generation.number > (own?.number ?? 0)) continue;
      if (!includes(this.#headOf(copy) ?? emptyDatabase, transaction) && !this.#isDamaged(copy))
        this.#fail(
          "R7",
          writer,
          `acknowledges ${transaction.id}, which the current copy on ${node.name} lacks`,
        );
    }
  }

  /** Returns the slot's record from every running member. After a restore, only a leader's log still counts. */
  #records({ replica }: Writer): readonly SlotCopies[] {
    const members = this.#world.nodes.flatMap(({ agent }) => agent?.cohorts() ?? []);
    return members
      .filter(({ isLeader }) => isLeader || !isExempt("copy forked by a restore", this.restored.has(replica)))
      .flatMap(({ state }) => state?.copies.get(replica) ?? []);
  }

  #isDamaged({ image }: MemoryCopy): boolean {
    return isExempt("damaged copy", this.damaged.has(image));
  }

  #headOf({ image, metadata }: MemoryCopy): Transaction | undefined {
    return this.transactions.recover((volume, file) =>
      readRestored(image, `${metadata.volumes.find((name) => name.startsWith(volume))}/${file}`),
    );
  }

  #slot(replica: number): Slot {
    const slot: Slot = this.#slots.get(replica) ?? {
      history: { lineage: undefined, acknowledged: emptyDatabase, acknowledgedAt: 0 },
      abandoned: [],
      lastCurrent: new Map(),
    };
    this.#slots.set(replica, slot);
    return slot;
  }

  #fail(check: string, { node, replica }: Omit<Writer, "copy">, text: string): void {
    this.report(`${check}: db/${replica} on ${node.name} ${text}`);
  }
}

/** Reads a block as it would be after a power cut and `undoResync`. */
function readRestored(image: MemoryImage, block: string): string {
  return image.resyncLog?.get(block) ?? image.readDurable(block);
}

function generationOf({ node, copy }: Writer): Generation | undefined {
  return copy === undefined ? undefined : node.disks.copies.get(copy)?.metadata.generation;
}
