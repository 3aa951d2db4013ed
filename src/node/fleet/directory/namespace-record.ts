/**
 * This node's copy of the directory record that has an entry for each namespace. The copy is also on disk.
 *
 * An entry that a directory node lacks is not treated as removed, because that directory node may just be
 * partitioned from the others. The namespace record is not a `FleetRecord`, because its RPC and stored format
 * predate that class and must stay compatible.
 */
import { isFreed, withoutFreed, type NamespaceEntry } from "../../../core/directory/kinds/namespaces.ts";
import { kinds } from "../../../core/directory/kinds/table.ts";
import { recordOf } from "../../../core/directory/record.ts";
import type { NodeId } from "../../../model/ids.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import { knownNamespacesSchema, type KnownNamespaces } from "../../../wire/cohort/directory.ts";
import type { Peers } from "../../peers/peers.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";
import type { Directory } from "./directory.ts";
import { namespacesRef } from "./cohort-records.ts";
import { KnownEntries, type RemovalRules } from "./known-entries.ts";
import { StoredHorizon } from "./stored-horizon.ts";
import type { Membership } from "../membership/membership.ts";
import { FleetRecord, type Confirmations, type FleetRecordPorts } from "./fleet-record.ts";

/** Maximum time until all nodes have a change: one poll interval plus the response time. */
export const propagationMs = 10_000;
const pollIntervalMs = 8_000;
/** Poll interval until the first response. */
const initialPollIntervalMs = 500;
const requestTimeoutMs = 1_000;

export interface NamespaceRecordPorts extends PersistedRecordPorts {
  readonly peers: Pick<Peers, "self" | "handle" | "call">;
  readonly directory: Pick<
    Directory,
    "get" | "put" | "putAll" | "heldEntries" | "listen" | "directoryNodesOf"
  >;
  readonly membership: Pick<Membership, "isSettled">;
}

interface Listener {
  changed(entries: readonly NamespaceEntry[]): void;
  /** Called after each comparison with the directory. The next poll waits for the result. */
  polled(): Promise<void>;
}

const subject = "the fleet's namespaces";

/** A removed entry that returns is closed, but not freed at once, because the namespace may have cohorts. */
const removal: RemovalRules<NamespaceEntry> = {
  counter: ({ reopenings }) => reopenings,
  isTombstone: isFreed,
  supersede: (entry) => ({ ...entry, isOpen: false, stage: "unused" }),
};

/** With a partial view, a `FleetRecord` spreads and stores the entries, so that no node polls the directory. */
export function namespaceFleetRecord(ports: FleetRecordPorts): FleetRecord<"namespaces"> | undefined {
  return ports.discovery.isPartial
    ? new FleetRecord(ports, { kind: "namespaces", subject, removal })
    : undefined;
}

export class NamespaceRecord {
  readonly known: KnownEntries<NamespaceEntry>;
  /** The end of the last `read`. */
  readAt = -Infinity;
  readonly #ports: NamespaceRecordPorts;
  readonly #fleetRecord: FleetRecord<"namespaces"> | undefined;
  readonly #listener: Listener;
  readonly #record: PersistedRecord<KnownNamespaces>;
  readonly #horizon: StoredHorizon<NamespaceEntry>;
  /** The entries that the listener has. Undefined until this or an earlier agent run has received the record. */
  #entries: readonly NamespaceEntry[] | undefined;
  #reading: Promise<void> | undefined;
  #cancel = (): void => {};
  #isClosed = false;

  constructor(
    ports: NamespaceRecordPorts,
    fleetRecord: FleetRecord<"namespaces"> | undefined,
    listener: Listener,
  ) {
    this.#ports = ports;
    this.#listener = listener;
    this.#fleetRecord = fleetRecord;
    this.known = fleetRecord?.known ?? new KnownEntries(kinds.namespaces, removal);
    this.#horizon = new StoredHorizon(ports, this.known, { kind: "namespaces", subject });
    fleetRecord?.listen(() => this.#refresh());
    this.#record = new PersistedRecord(ports, {
      key: "known-namespaces",
      schema: knownNamespacesSchema,
      subject,
    });
    const { peers, directory } = ports;
    peers.handle(methods.namespaces, (from, { digest }) => {
      // The directory's copy has many more tombstones.
      const versions = [...(this.#entries ?? directory.heldEntries(namespacesRef))];
      return digestOfNamespaces(versions) === digest ? {} : { versions };
    });
  }

  async start(): Promise<void> {
    const { directory } = this.#ports;
    const remembered = await this.#record.read();
    if (remembered !== undefined) this.#learn(remembered);
    await (this.#fleetRecord?.start() ?? this.#horizon.load());
    directory.listen(namespacesRef.key, () => {
      if (this.#entries !== undefined) this.#learn(directory.heldEntries(namespacesRef));
    });
    this.#schedulePoll(this.#ports.clock.now());
  }

  close(): void {
    this.#isClosed = true;
    this.#record.close();
    this.#fleetRecord?.close();
    this.#cancel();
  }

  async change(entry: NamespaceEntry): Promise<Confirmations | undefined> {
    return (await Promise.all([this.publish(entry), this.#fleetRecord?.broadcast([entry])]))[1];
  }

  async changeAll(entries: readonly NamespaceEntry[]): Promise<void> {
    if (entries.length === 0) return;
    const entered = this.#ports.directory.putAll(recordOf(namespacesRef, entries));
    this.#learn(entries);
    await Promise.all([entered, this.#fleetRecord?.broadcast(entries)]);
  }

  async publish(entry: NamespaceEntry): Promise<void> {
    const entered = this.#ports.directory.put(namespacesRef, entry);
    this.#learn([entry]);
    this.#learn(await entered);
  }

  /** Reads the record from all directory nodes. */
  read(): Promise<void> {
    this.#reading ??= this.#ports.directory
      .get(namespacesRef)
      .then(({ entries, isComplete }) => {
        if (entries.length > 0 || isComplete) this.#learn(entries);
      })
      .finally(() => {
        this.readAt = this.#ports.clock.now();
        this.#reading = undefined;
      });
    return this.#reading;
  }

  #learn(found: readonly NamespaceEntry[]): void {
    if (this.#fleetRecord === undefined) this.known.mergeAll(found);
    else this.#fleetRecord.merge(found);
    this.#refresh();
  }

  /** Applies a change of the known entries. */
  #refresh(): void {
    if (this.#entries === this.known.all) return;
    this.#entries = this.known.all;
    if (this.#fleetRecord === undefined) this.#record.saveInBackground(() => [...this.known.all]);
    this.#listener.changed(this.#entries);
  }

  #schedulePoll(when: number): void {
    const { clock, logger } = this.#ports;
    if (this.#isClosed) return;
    this.#cancel = clock.at(when, () => {
      void this.#poll()
        .catch((error: unknown) => {
          logger.debug("failed to poll namespaces", { error: String(error) });
          return pollIntervalMs;
        })
        .then((pauseMs) => this.#schedulePoll(clock.now() + pauseMs));
    });
  }

  /**
   * Polls once, and resolves with the delay until the next poll. To scale to a thousand nodes, each node
   * queries a single directory node, and keeps to that one while it is alive. The response is a few bytes if
   * nothing has changed.
   */
  async #poll(): Promise<number> {
    if (!this.#ports.membership.isSettled) return initialPollIntervalMs;
    if (this.#entries === undefined) {
      await this.read();
      return initialPollIntervalMs;
    }
    await this.#synchronize();
    await this.#listener.polled();
    const save = (): Promise<void> => this.#record.save([...this.known.all]);
    if (this.#fleetRecord === undefined && (await this.#horizon.polled(save))) this.#refresh();
    return pollIntervalMs;
  }

  async #synchronize(): Promise<void> {
    const { directory, peers } = this.#ports;
    const held = directory.heldEntries(namespacesRef);
    const directoryNodes = directory.directoryNodesOf(namespacesRef.key);
    if ((held.length > 0 || this.#fleetRecord !== undefined) && directoryNodes.includes(peers.self))
      return this.#compare(held);
    if (this.#fleetRecord !== undefined) return;
    const directoryNode = directoryNodes[Number.parseInt(peers.self.slice(0, 8), 16) % directoryNodes.length];
    const news = await this.#fetchChanges(directoryNode);
    if (news === undefined) await this.read();
    else if (news !== "none") await this.#compare(news);
  }

  /**
   * Merges a directory node's entries (`held`), and publishes the local entries that `held` lacks. The node
   * that first wrote such an entry may have reached no directory node, or may have died before it could.
   */
  async #compare(held: readonly NamespaceEntry[]): Promise<void> {
    this.#learn(held);
    const names = new Set(held.map(({ name }) => name));
    // The other copy may have evicted a tombstone.
    const missing = this.known.missingFrom(held).filter((entry) => !isFreed(entry) || names.has(entry.name));
    for (const entry of missing) await this.publish(entry);
  }

  /**
   * Fetches a directory node's entries if they differ from the known ones. Returns undefined if it does not respond.
   */
  async #fetchChanges(
    directoryNode: NodeId | undefined,
  ): Promise<readonly NamespaceEntry[] | "none" | undefined> {
    if (directoryNode === undefined) return undefined;
    const { peers } = this.#ports;
    const request = { digest: digestOfNamespaces(this.#entries ?? []) };
    return peers.call(directoryNode, methods.namespaces, request, requestTimeoutMs).then(
      ({ versions }) => versions ?? "none",
      () => undefined,
    );
  }
}

/** Returns a digest that is equal on two nodes with the same namespaces, whichever tombstones they keep. */
function digestOfNamespaces(entries: readonly NamespaceEntry[]): string {
  return sha256Hex(withoutFreed(entries).map(kinds.namespaces.text).toSorted().join("\n")).slice(0, 32);
}
