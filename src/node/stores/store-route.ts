/**
 * Routing of store requests from any node to the store's leader, or to any cohort member for stale reads. A
 * store is created on its first write.
 */
import type { WriteOptions } from "../../api/writes.ts";
import { recordWithDeclaration } from "../../core/cohort/cohort-record.ts";
import type { StoreChange, StoreState } from "../../core/cohort/store/state.ts";
import { isRepeatAfterDeletion, refusalOfRepeat } from "../../core/cohort/lineages/inherited-requests.ts";
import { changeStore } from "../../core/cohort/store/change.ts";
import { emptyStore } from "../../core/cohort/store/state.ts";
import { compareCohortRecords, type CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import {
  cohortKeyOf,
  isStore,
  storeKeyOf,
  storeName,
  storePrefix,
  storesMax,
  type StoreFreshness,
  type StoreKey,
  type ValueWritten,
} from "../../model/storage/store.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { deploymentIdOf, templateHashOf } from "../../wire/encoding/digest.ts";
import { appliedOnLeader, type AppliedRequest } from "../cohorts/routing/applied-requests.ts";
import { failedCall, failedWrite, redirected } from "../cohorts/routing/change-request.ts";
import { callLeader, callLeaderForUser, type LeaderResponse } from "../cohorts/routing/leader-route.ts";
import { mayRespond, nodeNameOf, type FleetView } from "../cohorts/views/deployment-views.ts";
import type { LookedUp } from "../fleet/directory/directory.ts";
import { bootstrapCohort, type BootstrapPorts } from "../bootstrap/bootstrap-node.ts";
import { missingDirectoryNodes, lookUp } from "../requests/deployments/look-up.ts";
import { successionOfRestore } from "../../core/bootstrap/succession.ts";
import { successionOf } from "../bootstrap/succession.ts";
import { newNodeProblem, unknownToNewNode } from "../requests/new-node.ts";
import { KeyedMutex } from "../../model/keyed-mutex.ts";
import type { Read } from "./store-members.ts";
import {
  hasMajority,
  movedStore,
  noStore,
  tooManyStores,
  noResponseProblem,
  unknownStore,
} from "./store-messages.ts";
import { silentVotersOfReserved } from "../bootstrap/witnesses.ts";
import { locatedView } from "../cohorts/views/located-view.ts";
import { inBatches } from "../fleet/directory/forwarder.ts";
import type { PendingWrites, WithDeadline, WriteDeadline } from "../cohorts/routing/write-deadline.ts";
import { writeToCohort, writeToLeader } from "../cohorts/routing/cohort-write.ts";
import { callLeaderPatiently } from "../cohorts/routing/patient-read.ts";

export interface StoreRoutePorts extends BootstrapPorts {
  readonly writes: PendingWrites;
  readonly view: FleetView;
}

export type Selection = Pick<Read, "key" | "prefix" | "withContents" | "unlessVersion">;

export interface Found {
  /** Contains only the selected values. */
  readonly state: StoreState;
  readonly freshness: StoreFreshness;
}

/** Timeout of each of the two steps of a stale read: first the leader, then all cohort members. */
const staleMs = 500;
/**
 * For a cohort with one voter, the number of machines that a stale read also queries, in case they are
 * learners.
 */
const followersMax = 4;

/** A restore skips this many epochs, because the store may have issued fences and versions in them since its backup. */
const epochsSinceBackupMax = 1_000;

export class StoreRoute {
  /** Serializes the creation of each store. Two concurrent requests would otherwise create two cohorts. */
  readonly creations = new KeyedMutex();
  readonly #ports: StoreRoutePorts;

  constructor(ports: StoreRoutePorts) {
    this.#ports = ports;
  }

  /**
   * Returns the cohort records of the stores in a namespace, or in all namespaces, sorted by name. With `name`,
   * no other store is looked up.
   */
  async records(namespace: string | undefined, name?: string): Promise<readonly CohortRecord[]> {
    const { directory, cohortMembers } = this.#ports;
    const isWanted = (cohort: { readonly name: string }): boolean =>
      name === undefined || cohort.name === storePrefix + name;
    const ids = new Set(await directory.storesOf(namespace, (entry) => entry.name === (name ?? entry.name)));
    for (const { record } of await cohortMembers.allCreated())
      if (isStore(record) && isWanted(record) && (namespace ?? record.namespace) === record.namespace)
        ids.add(record.deployment);
    const lookups = await inBatches(this.#ports.discovery, [...ids], async (id) => this.#lookUp(id));
    return lookups
      .flatMap(({ record }) => (record === undefined || record.deleted ? [] : [record]))
      .sort((a, b) => (`${a.namespace}/${a.name}` < `${b.namespace}/${b.name}` ? -1 : 1));
  }

  /**
   * Looks up a store's cohort record. If this node is a follower, its copy of the record dates from when
   * it joined the cohort. The record is therefore rebuilt from the cohort's state, if that state is newer.
   */
  async #lookUp(id: DeploymentId): Promise<LookedUp> {
    const { record, ...read } = await lookUp(this.#ports, id);
    const state = record?.deleted === false ? this.#ports.cohortMembers.get(record.group)?.state : undefined;
    const own = state?.status === "active" ? recordWithDeclaration(state) : undefined;
    return { record: own && record && own.version > record.version ? own : record, ...read };
  }

  /**
   * Returns the store's cohort record. Fails with `not-found` only if the store certainly does not exist,
   * because a client that finds no store assumes that it is running for the first time. With `mayCreate`,
   * the creation that follows makes the last check.
   */
  async cohortRecordOf(store: StoreKey, mayCreate = false): Promise<Outcome<CohortRecord, Problem>> {
    const id = storeIdOf(store);
    // Wait for pending creations: just after a recovery, this node has its member of the old cohort and may
    // still be creating its member of the new cohort.
    const own = (await this.#ports.cohortMembers.createdOf(id))?.record;
    const { record: published, ...read } = await this.#lookUp(id);
    // The directory nodes may not have the new cohort's record yet.
    const isNewer =
      own !== undefined &&
      published !== undefined &&
      own.epoch > published.epoch &&
      compareCohortRecords(own, published) > 0;
    const record = isNewer ? own : published;
    if (record !== undefined) return record.deleted ? refused(noStore(store)) : ok(record);
    const subject = `the store ${storeName(store)}`;
    if (this.#ports.membership.newcomer.isCutOff) return refused(unknownToNewNode(subject));
    const silent = missingDirectoryNodes(this.#ports.discovery, id, read);
    if (silent.length > 0) return refused(unknownStore(store, silent));
    if (mayCreate) return refused(noStore(store));
    const voters = await silentVotersOfReserved(this.#ports, id, read.respondents);
    if (voters.length > 0) return refused(unknownStore(store, voters));
    return refused((await newNodeProblem(this.#ports, id, subject)) ?? noStore(store));
  }

  /**
   * Writes to a store, and creates it if necessary. A change that has no effect on an empty store does not
   * create one.
   */
  write(
    store: StoreKey,
    change: StoreChange,
    options: WriteOptions,
  ): Promise<Outcome<ValueWritten, Problem>> {
    const withoutStore = (): Outcome<ValueWritten, Problem> | undefined => {
      const first = changeStore(emptyStore, change, { store, epoch: 1 });
      if (!first.ok) return first;
      return first.value.changed ? undefined : ok({ version: 0, changed: false });
    };
    return this.#ports.writes.run(`the store ${storeName(store)}`, options, (timed) =>
      this.#withStore(store, timed, (record) => this.#sendWrite(record, change, timed), withoutStore),
    );
  }

  /** Returns the store's applied writes whose request IDs start with `prefix`. */
  async applied(store: StoreKey, prefix: string): Promise<Outcome<readonly AppliedRequest[], Problem>> {
    const record = await this.cohortRecordOf(store);
    if (!record.ok) return record;
    const found = await appliedOnLeader(this.#ports, record.value, prefix);
    if (found.ok) return found;
    const view = await locatedView(this.#ports, record.value.voters);
    return refused(noResponseProblem(record.value, view, found.error));
  }

  /** Returns the store's cohort record, after creating the store if it does not exist. */
  getOrCreate(store: StoreKey): Promise<Outcome<CohortRecord, Problem>> {
    return this.#ports.writes.run(`the store ${storeName(store)}`, {}, ({ deadline }) =>
      this.#withStore(store, { deadline }, async (record) => ok(record)),
    );
  }

  /** Calls `use` with the store's record. Creates a missing store first, unless `withoutStore` has a result. */
  #withStore<T>(
    store: StoreKey,
    request: { readonly deadline: WriteDeadline; readonly requestId?: string },
    use: (record: CohortRecord) => Promise<Outcome<T, Problem>>,
    withoutStore?: () => Outcome<T, Problem> | undefined,
  ): Promise<Outcome<T, Problem>> {
    const createAndUse = async (): Promise<Outcome<T, Problem>> => {
      const created = await this.create(store, request);
      if (!created.ok && isRepeatAfterDeletion(created.error)) return created;
      const found = created.ok ? await this.cohortRecordOf(store, true) : created;
      if (found.ok) return use(found.value);
      return found.error.code === "not-found" ? refused(movedStore(store)) : found;
    };
    return writeToCohort(this.#ports.clock, request.deadline, {
      lookUp: async () => {
        const found = await this.cohortRecordOf(store, withoutStore?.() === undefined);
        if (!found.ok && found.error.code !== "not-found") return found;
        return ok({ record: found.ok ? found.value : undefined });
      },
      ifAbsent: async () => withoutStore?.() ?? createAndUse(),
      ifPresent: use,
    });
  }

  /**
   * Creates a store, or returns false if it exists. `saved` is the store's state from a backup. The new epoch
   * is higher than the saved one, so that the new lineage takes precedence if machines with the old cohort
   * come back.
   */
  async create(
    store: StoreKey,
    {
      saved,
      deadline,
      requestId,
    }: {
      readonly saved?: { readonly epoch: number; readonly state: StoreState };
      readonly deadline?: WriteDeadline;
      /** The ID of the write that needs the store. */
      readonly requestId?: string;
    },
  ): Promise<Outcome<boolean, Problem>> {
    const deployment = storeIdOf(store);
    return this.creations.run(deployment, async () => {
      deadline?.throwIfCancelled();
      const lookedUp = await lookUp(this.#ports, deployment);
      const { record } = lookedUp;
      const exists = saved === undefined ? record?.deleted === false : (record?.epoch ?? 0) > saved.epoch;
      if (exists) return ok(false);
      const repeat = refusalOfRepeat(record, requestId);
      if (repeat !== undefined) return repeat;
      if (saved === undefined && (await this.#ports.directory.storesOf(store.namespace)).length >= storesMax)
        return refused(tooManyStores(store));
      const spec = specOf(store);
      const created = await bootstrapCohort(this.#ports, {
        deployment,
        spec,
        templateHash: templateHashOf(spec.template),
        requestId: "first write",
        offerResults: undefined,
        deadline,
        ...(saved === undefined
          ? await successionOf(this.#ports, spec, lookedUp)
          : { ...successionOfRestore(deployment, saved.epoch + epochsSinceBackupMax), store: saved.state }),
      });
      return created.ok ? ok(true) : created;
    });
  }

  async #sendWrite(
    record: CohortRecord,
    change: StoreChange,
    { requestId, deadline }: WithDeadline,
  ): Promise<Outcome<ValueWritten, Problem>> {
    const { peers } = this.#ports;
    const sendWrite = async (
      node: NodeId,
      timeoutMs: number,
    ): Promise<LeaderResponse<Outcome<ValueWritten, Problem>>> => {
      const response = await peers
        .call(node, methods.writeStore, { group: record.group, requestId, change }, timeoutMs)
        .catch(failedWrite);
      if (response.kind === "written")
        return { kind: "done", value: ok({ version: response.version, changed: response.changed }) };
      if (response.kind === "problem") return { kind: "done", value: refused(response.problem) };
      if (response.kind === "uncopied")
        return {
          kind: "failed",
          reason: "the write has not been replicated to a second machine",
          mayBeDone: true,
        };
      return response.kind === "failed" ? response : redirected(response);
    };
    const response = await writeToLeader(this.#ports, record, deadline, sendWrite);
    if (response.ok) return response.value;
    const { mayBeDone } = response.error;
    // Do not retry if the write may have been applied: a recovered cohort may have the write but not its
    // request ID, and would apply it twice.
    if (response.error.isStale && !mayBeDone) return refused(movedStore(storeKeyOf(record)));
    return refused(noResponseProblem(record, await locatedView(this.#ports, record.voters), response.error));
  }

  /** With `isStale`, falls back to a member's copy: soon, or with `isPatient` only if no leader is likely. */
  async read(
    record: CohortRecord,
    selection: Selection,
    isStale: boolean,
    isPatient = false,
  ): Promise<Outcome<Found, Problem>> {
    const { peers, clock } = this.#ports;
    const view = await locatedView(this.#ports, record.voters);
    const sendRead = async (node: NodeId, timeoutMs: number, ofMember = false) => {
      const request = { group: record.group, ...selection, isStale: ofMember };
      const response = await peers.call(node, methods.readStore, request, timeoutMs).catch(failedCall);
      if (response.kind !== "read") return response;
      const freshness = { source: ofMember ? "member" : "steward", node: nodeNameOf(view, node) } as const;
      return { kind: "done", value: { ...response, freshness } } as const;
    };
    const toOutcome = ({ isDeleted, state, freshness }: Found & { readonly isDeleted: boolean }) =>
      isDeleted ? refused(noStore(storeKeyOf(record))) : ok({ state, freshness });
    const fromLeader = () => {
      if (!isStale) return callLeaderForUser(this.#ports, record, sendRead);
      if (isPatient) return callLeaderPatiently({ ...this.#ports, view }, record, sendRead);
      return hasMajority(record, view)
        ? callLeader(this.#ports, record, clock.now() + staleMs, sendRead)
        : undefined;
    };
    const current = await fromLeader();
    if (current?.ok === true) return toOutcome(current.value);
    const pending = isStale
      ? this.#members(record, view).map(async (node) => sendRead(node, staleMs + peers.leewayMs, true))
      : [];
    const [newest] = (await Promise.all(pending))
      .flatMap((response) => (response.kind === "done" ? [response.value] : []))
      .sort((a, b) => Number(b.isDeleted) - Number(a.isDeleted) || b.state.version - a.state.version);
    return newest === undefined
      ? refused(noResponseProblem(record, view, current?.error))
      : toOutcome(newest);
  }

  /**
   * Returns the nodes that may have the store's Raft log and are not known to be dead. The cohort record
   * does not list learners, so a few other nodes are included if there is only one voter.
   */
  #members({ voters }: CohortRecord, view: FleetView): readonly NodeId[] {
    const { alive, suspect } = this.#ports.fleet();
    const up = [...alive, ...suspect].map(({ id }) => id);
    const others = voters.length === 1 ? up.slice(0, followersMax) : [];
    return [...new Set([this.#ports.peers.self, ...voters.filter((id) => mayRespond(view, id)), ...others])];
  }
}

export function storeIdOf(store: StoreKey): DeploymentId {
  const { namespace, name } = cohortKeyOf(store);
  return deploymentIdOf(namespace, name);
}

/**
 * Returns the placeholder spec of a store's cohort. The spec is exclusive, so that a store never exists twice
 * (invariant V1 in docs/internals/protocols/stores.md). No replica is ever created from the template.
 */
function specOf(store: StoreKey): DeploymentSpec {
  const template = singleContainer({ image: "store" });
  return { ...cohortKeyOf(store), replicas: 0, guarantee: "exclusive", template };
}
