/** The registry that creates, loads, finds and drops this node's cohort members. */
import type { CohortState } from "../../core/cohort/state.ts";
import * as v from "valibot";
import { assert, defined } from "../../model/assert.ts";
import { compareCohortRecords, type CohortRecord } from "../../model/cohort/cohort-record.ts";
import { bootstrapTerm } from "../../core/cohort/bootstrap.ts";
import { isUntouched } from "../../core/bootstrap/standing.ts";
import { acceptsRollback } from "../../core/bootstrap/voter.ts";
import { joiningState } from "../../core/consensus/bootstrap.ts";
import type { StoredState } from "../../core/consensus/entry-log.ts";
import type { Snapshot } from "../../core/consensus/entry.ts";
import type { DeploymentId, GroupId, NodeId } from "../../model/ids.ts";
import type { Entropy } from "../../ports/entropy.ts";
import type { Store, StoreWrite } from "../../ports/store.ts";
import { decodeAs, encode } from "../../wire/encoding/codec.ts";
import { entrySchema, hardStateSchema, snapshotSchema } from "../../wire/cohort/consensus.ts";
import { cohortRecordSchema } from "../../wire/schemas/domain.ts";
import { ByDeployment } from "./by-deployment.ts";
import { FleetUpdates } from "./fleet-updates.ts";
import { CohortMember, type CohortMemberPorts, type ResetReason } from "./cohort-member.ts";
import { Joining } from "./joining.ts";
import type { LogOptions } from "../log-options.ts";
import { RunAges } from "./run-ages.ts";

export interface CohortMembersPorts extends Omit<
  CohortMemberPorts,
  "resetMember" | "retire" | "stepped" | keyof MemberHandlers
> {
  readonly store: Store;
  readonly entropy: Entropy;
}

/** The functions that cohort members need from the modules that are built on them. */
export interface MemberHandlers extends Pick<
  CohortMemberPorts,
  "send" | "sendWake" | "pendingCall" | "confirm" | "discarded"
> {
  /** Called when a majority of the cohort's voters have lost state that this node had. */
  readonly overruled: (known: CohortState) => void;
  /** Called when this node has lost the state of a cohort whose only voter it is. */
  readonly forgotten: (record: CohortRecord) => void;
}

const storedCohortRecordSchema = v.object({ charter: cohortRecordSchema });
/** A learner has no snapshot yet, only the cohort record of the group that it is joining. */
const storedSnapshotSchema = v.object({ snapshot: v.optional(snapshotSchema) });

export class CohortMembers {
  readonly news: FleetUpdates;
  readonly #ports: CohortMembersPorts;
  readonly #options: { readonly self: NodeId; readonly log: LogOptions };
  readonly #members = new ByDeployment<CohortMember>();
  /** Groups that are being created. */
  readonly #joining = new Map<GroupId, Joining>();
  /**
   * Members whose data on disk cannot be decoded. Recreating such a member would lose acknowledged log entries.
   */
  readonly #unreadable = new Set<GroupId>();
  #isLoaded = false;
  readonly #stepListeners: ((member: CohortMember) => void)[] = [];
  readonly #runAges: RunAges;
  #handlers: MemberHandlers | undefined;
  #createdCount = 0;
  #isClosed = false;

  constructor(ports: CohortMembersPorts, options: { readonly self: NodeId; readonly log: LogOptions }) {
    this.#ports = ports;
    this.#options = options;
    this.news = new FleetUpdates({ clock: ports.clock, cohortMembers: () => this.#members.values() });
    this.#runAges = new RunAges({ ...ports, cohorts: () => this.all() });
  }

  /** Must be called before the first member is loaded or created. */
  register(handlers: MemberHandlers): void {
    this.#handlers = handlers;
  }

  /** Calls `listener` whenever a member's state or role may have changed, in the order of registration. */
  onStep(listener: (member: CohortMember) => void): void {
    this.#stepListeners.push(listener);
  }

  /** Opens every member that is on disk. */
  async load(): Promise<void> {
    this.#runAges.start();
    for (const { key, value } of await this.#ports.store.scan("snapshots")) {
      let record: CohortRecord | undefined;
      try {
        ({ charter: record } = decodeAs(storedCohortRecordSchema, value));
        this.#open(record, await this.#read(key, value), false);
      } catch (error) {
        if (record !== undefined) this.#create(record, joiningState(), false).setAside(error);
        else {
          this.#unreadable.add(key);
          this.#ports.logger.error(
            "cannot read the Raft state of a deployment or store from disk; this node does not rejoin that Raft group",
            {
              group: key,
              error: String(error),
            },
          );
        }
      }
    }
    this.#isLoaded = true;
  }

  /** Until this is true, a missing member does not mean that the node has lost the group. */
  get isLoaded(): boolean {
    return this.#isLoaded;
  }

  async #read(group: GroupId, value: Uint8Array): Promise<StoredState> {
    const { snapshot } = decodeAs(storedSnapshotSchema, value);
    const hardState = await this.#ports.store.get("hard-states", group);
    const log = await this.#ports.store.readLog(group);
    const entries = log.map((record) => decodeAs(entrySchema, record.value));
    return {
      hardState:
        hardState === undefined
          ? joiningState().hardState
          : { vote: undefined, ...decodeAs(hardStateSchema, hardState) },
      snapshot,
      entries: entries.filter(({ index }) => snapshot === undefined || index > snapshot.index),
      applied: snapshot?.index ?? 0,
    };
  }

  get(group: GroupId): CohortMember | undefined {
    return this.#members.get(group);
  }

  isQuarantined(group: GroupId): boolean {
    return this.#unreadable.has(group) || this.#members.get(group)?.standing.kind === "set-aside";
  }

  isCreating(group: GroupId): boolean {
    return this.#joining.has(group);
  }

  /** Returns the member. If it is still being created, expedites the creation and waits for it. */
  async joined(group: GroupId): Promise<CohortMember | undefined> {
    const joining = this.#joining.get(group);
    joining?.feed({ kind: "needed" });
    return joining?.created ?? this.#members.get(group);
  }

  /**
   * Makes the local member the first leader, once a majority has persisted the initial state. `isUrgent` is
   * true if replicas remain to be scheduled, so the member must start without delay.
   */
  lead(group: GroupId, isUrgent: boolean): void {
    const member = this.#members.get(group);
    if (member === undefined) this.#joining.get(group)?.feed({ kind: "founded", isUrgent });
    else void member.lead();
  }

  all(): readonly CohortMember[] {
    return [...this.#members.values()];
  }

  /** Returns all members after pending creations have finished. */
  async allCreated(): Promise<readonly CohortMember[]> {
    await Promise.allSettled([...this.#joining.keys()].map((id) => this.joined(id)));
    return this.all();
  }

  /**
   * Returns this node's member of the deployment. If the node has members of several lineages, returns the one
   * that takes precedence.
   */
  of(deployment: DeploymentId): CohortMember | undefined {
    let newest: CohortMember | undefined;
    for (const member of this.#members.of(deployment))
      if (newest === undefined || compareCohortRecords(member.record, newest.record) > 0) newest = member;
    return newest;
  }

  /** Returns this node's members of all lineages of the deployment. */
  allOf(deployment: DeploymentId): readonly CohortMember[] {
    return this.#members.of(deployment);
  }

  /** Like `of`, but waits for pending creations first. */
  async createdOf(deployment: DeploymentId): Promise<CohortMember | undefined> {
    for (const id of this.#joining.keys())
      if (id.startsWith(`${deployment}.`)) await this.joined(id).catch(() => undefined);
    return this.of(deployment);
  }

  /** Creates this node's voter of a new cohort, and resolves once it is on disk. Idempotent. */
  async bootstrap(record: CohortRecord, snapshot: Snapshot, lead: NodeId): Promise<void> {
    const hardState = { term: snapshot.term, vote: lead, commit: snapshot.index };
    const writes: StoreWrite[] = [
      { kind: "put", table: "snapshots", key: record.group, value: encode({ charter: record, snapshot }) },
      { kind: "put", table: "hard-states", key: record.group, value: encode(hardState) },
    ];
    const stored = { hardState, snapshot, entries: [], applied: snapshot.index };
    await this.#join(record, writes, stored, true)?.acknowledged;
  }

  /** Creates a learner, which stays empty until the leader sends it the log. */
  async addLearner(record: CohortRecord): Promise<CohortMember> {
    const value = encode({ charter: record });
    const writes: StoreWrite[] = [{ kind: "put", table: "snapshots", key: record.group, value }];
    const joining = this.#join(record, writes, joiningState(), false);
    return joining?.created ?? defined(this.#members.get(record.group), "the created member");
  }

  /**
   * Deletes the member from memory and disk. Call this only if the group has ended permanently or has removed
   * this node: a voter that forgets its vote can vote twice, and others rely on the entries that it
   * acknowledged.
   */
  async drop(id: GroupId): Promise<void> {
    const member = this.#members.get(id);
    if (member === undefined) return;
    member.close();
    this.#members.delete(id);
    this.#ports.logger.debug("group dropped", { group: id });
    await this.#forget(id);
  }

  /**
   * Discards the local state of a member that has lost acknowledged log entries, and rejoins as a learner. The
   * old state is deleted and the learner is written in one commit, because a crash between the two could make
   * the node look like a voter again.
   */
  #resetMember({ id, record, state }: CohortMember, reason: ResetReason): void {
    const member = this.#members.get(id);
    if (member === undefined) return;
    if (reason === "overruled" && state !== undefined) this.#handlers?.overruled(state);
    if (reason !== "forgot" && state !== undefined) this.#handlers?.discarded(state);
    member.close();
    this.#members.delete(id);
    const value = encode({ charter: record });
    const writes = [...deletionWrites(id), { kind: "put", table: "snapshots", key: id, value } as const];
    this.#join(record, writes, joiningState(), false)?.created.catch((error: unknown) =>
      this.#ports.logger.debug("failed to reset the local group member", { group: id, error: String(error) }),
    );
    if (reason === "sole-voter") this.#handlers?.forgotten(record);
  }

  /**
   * Cancels a failed bootstrap, even if its first writes are not durable yet. A member that has voted in an
   * election ignores the bootstrap node's cancellation, because the winner of that election may rely on this
   * voter.
   */
  async abandon(id: GroupId, by: NodeId): Promise<void> {
    const member = this.#members.get(id);
    if (member === undefined) return this.#joining.get(id)?.feed({ kind: "taken-back" });
    const { standing, leader } = member;
    const hasVoted = member.status().term > bootstrapTerm;
    if (acceptsRollback({ isUntouched: isUntouched(standing), hasVoted, leader }, by)) await this.drop(id);
  }

  /** True once the agent is shutting down. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  close(): void {
    this.#isClosed = true;
    this.#runAges.close();
    this.news.close();
    for (const member of this.#members.values()) member.close();
  }

  /**
   * Starts creating a member. Concurrent callers share one creation, so the running member matches the disk.
   * Returns undefined if the member already exists.
   */
  #join(
    record: CohortRecord,
    writes: readonly StoreWrite[],
    stored: StoredState,
    isBootstrapping: boolean,
  ): Joining | undefined {
    const { group } = record;
    assert(!this.#unreadable.has(group), "an unreadable group must not be recreated");
    if (this.#members.has(group)) return undefined;
    const existing = this.#joining.get(group);
    if (existing !== undefined) return existing;
    const create = async (isToLead: boolean): Promise<CohortMember> => {
      if (this.#isClosed) throw new Error("the agent is shutting down");
      const opened = this.#open(record, stored, isBootstrapping);
      if (isToLead) await opened.lead();
      return opened;
    };
    const { clock } = this.#ports;
    const joining = new Joining(
      { clock, make: create, forget: async () => this.#forget(group) },
      { group, isBootstrapping },
    );
    this.#joining.set(group, joining);
    const end = (): void => void this.#joining.delete(group);
    joining.created.then(end, end);
    void this.#write(writes).then(() => joining.feed({ kind: "durable" }));
    return joining;
  }

  async #forget(id: GroupId): Promise<void> {
    await this.#write(deletionWrites(id));
  }

  /** Writes in turn order, so that a dropped member's pending writes cannot land after its deletion. */
  async #write(writes: readonly StoreWrite[]): Promise<void> {
    const { turn } = this.#ports;
    await new Promise<void>((done) => {
      turn.enqueue(() => turn.runEffects(this, [{ kind: "write", writes, done }]));
    });
  }

  #open(record: CohortRecord, stored: StoredState, isBootstrapping: boolean): CohortMember {
    const member = this.#create(record, stored, isBootstrapping);
    member.start();
    return member;
  }

  #create(record: CohortRecord, stored: StoredState, isBootstrapping: boolean): CohortMember {
    assert(!this.#members.has(record.group), "a group is opened once");
    const seed = new DataView(this.#ports.entropy.bytes(4).slice().buffer).getUint32(0);
    const member = new CohortMember(
      {
        ...this.#ports,
        ...defined(this.#handlers, "the registered handlers"),
        resetMember: (...of) => this.#resetMember(...of),
        retire: ({ id }) => void this.drop(id),
        stepped: (stepped) => {
          for (const listener of this.#stepListeners) listener(stepped);
        },
      },
      {
        ...this.#options,
        seed,
        serial: ++this.#createdCount,
        record,
        fleet: this.#ports.fleet(),
        isBootstrapping,
      },
      stored,
    );
    this.#members.set(record.group, member);
    return member;
  }
}

function deletionWrites(id: GroupId): readonly StoreWrite[] {
  return [
    { kind: "delete", table: "snapshots", key: id },
    { kind: "delete", table: "hard-states", key: id },
    { kind: "drop-log", group: id },
  ];
}
