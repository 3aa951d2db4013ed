/**
 * API requests for stores. The node that receives the request encrypts and decrypts secret values, so Raft
 * logs and RPCs never contain them in plain text.
 */
import type { ReadOptions } from "../../api/reads.ts";
import type { Patience, StoreReadOptions, StoresApi } from "../../api/stores.ts";
import { awaitFleet } from "../cohorts/routing/patient-read.ts";
import { LockRequests } from "./lock-requests.ts";
import { bytesIn, type StoredValue } from "../../core/cohort/store/state.ts";
import { countMissingVoters } from "../../core/cohort/voters.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { ok, refused } from "../../model/outcome.ts";
import {
  lineageKey,
  storeKeyOf,
  storeName,
  valueBytesMax,
  valueTooLarge,
  type SavedStore,
  type StoreKey,
  type StoreView,
  type ValueView,
} from "../../model/storage/store.ts";
import { requestChange } from "../cohorts/routing/change-request.ts";
import { mayRespond, nodeNameOf } from "../cohorts/views/deployment-views.ts";
import type { Recovery } from "../bootstrap/recovery.ts";
import { sealedBytes, sealedText, type FileSeal } from "../identity/file-seal.ts";
import { StoreMembers, type StoreMembersPorts } from "./store-members.ts";
import { StoreRoute, type Selection, type StoreRoutePorts } from "./store-route.ts";
import { noCopy, noValue, noResponseProblem, unsealable } from "./store-messages.ts";
import { csiKeyPrefix, csiStoreName } from "../../model/storage/csi.ts";
import { advise } from "../../model/problems/advice-text.ts";
import { locatedView } from "../cohorts/views/located-view.ts";
import type { WithDeadline } from "../cohorts/routing/write-deadline.ts";
import { writeToLeader } from "../cohorts/routing/cohort-write.ts";
import type { SecretKeys } from "../fleet/trust/secret-keys.ts";
import { checkClient } from "../peers/deadlines.ts";
import { afterUnknownAttempt } from "../../model/problems/problem.ts";

export type StoresPorts = StoreRoutePorts &
  StoreMembersPorts & {
    readonly seal: FileSeal;
    readonly secretKeys: SecretKeys;
    readonly recovery: Pick<Recovery, "recoverManually">;
  };

export class Stores implements StoresApi {
  readonly route: StoreRoute;
  readonly members: StoreMembers;
  readonly #ports: StoresPorts;
  readonly #locks: LockRequests;

  constructor(ports: StoresPorts) {
    this.#ports = ports;
    this.route = new StoreRoute(ports);
    this.members = new StoreMembers(ports);
    this.#locks = new LockRequests({ ...ports, route: this.route });
  }

  readonly lock: StoresApi["lock"] = async (store, request) => this.#locks.lock(store, request);

  readonly confirmLock: StoresApi["confirmLock"] = async (...args) => this.#locks.confirm(...args);

  readonly unlock: StoresApi["unlock"] = async (store, holding) => this.#locks.unlock(store, holding);

  readonly list: StoresApi["list"] = async (namespace) =>
    Promise.all((await this.route.records(namespace)).map(async (record) => this.#viewOf(record)));

  readonly values: StoresApi["values"] = async (store, { prefix = "", ...options }) => {
    const found = await this.#read(store, { prefix, withContents: false }, options);
    return found.ok
      ? ok({ values: found.value.state.values.map(viewOf), freshness: found.value.freshness })
      : found;
  };

  readonly get: StoresApi["get"] = async (store, key, options) => {
    const found = await this.#read(store, { key, withContents: true }, options);
    if (!found.ok) return found;
    const [value] = found.value.state.values;
    if (value === undefined) return refused(noValue(store, key));
    const { content, version, secret } = value;
    const subject = `the secret value ${storeName(store)}/${key}`;
    const missing = secret && (await this.#ports.secretKeys.fetchKeyOf(sealedText(content), subject));
    if (missing) return refused(missing);
    const bytes = secret ? this.#ports.seal.openBytes(content) : content;
    const isStale = found.value.freshness.source === "member";
    return bytes === undefined ? refused(unsealable(store, key)) : ok({ bytes, version, secret, isStale });
  };

  readonly put: StoresApi["put"] = async (store, { key, bytes, secret }, conditions, options) => {
    if (bytes.length > valueBytesMax) return refused(valueTooLarge());
    const stale = secret && (await this.#ports.secretKeys.refresh());
    if (stale) return refused(stale);
    const content = secret ? await this.#sealed(store, key, bytes) : bytes;
    return this.route.write(
      store,
      { kind: "put", key, content, bytes: bytes.length, secret, ...conditions },
      options,
    );
  };

  async #sealed(store: StoreKey, key: string, bytes: Uint8Array): Promise<Uint8Array> {
    const { seal } = this.#ports;
    const before = seal.isRotated
      ? await this.#read(store, { key, withContents: true }, { stale: true })
      : undefined;
    const stored =
      before?.ok === true ? before.value.state.values.map(({ content }) => sealedText(content)) : [];
    return sealedBytes(seal.reusing(stored).seal(bytes, `store ${storeName(store)} ${key}`));
  }

  readonly remove: StoresApi["remove"] = async (store, key, conditions, options) =>
    this.route.write(store, { kind: "remove", key, ...conditions }, options);

  readonly delete: StoresApi["delete"] = (store, options) =>
    this.#ports.writes.run(`the store ${storeName(store)}`, options, (timed) => this.#delete(store, timed));

  async #delete(store: StoreKey, { requestId, deadline }: WithDeadline): ReturnType<StoresApi["delete"]> {
    const { peers } = this.#ports;
    const record = await this.route.cohortRecordOf(store);
    if (!record.ok) return record;
    if (store.name === csiStoreName) {
      const records = await this.values(store, { prefix: csiKeyPrefix });
      if (!records.ok) return records;
      if (records.value.values.length > 0)
        return refused({
          code: "conflict",
          message: `the store ${storeName(store)} records CSI volumes; without it, a replica could start on an empty volume`,
          ...advise`remove the volumes first; ${{ kind: "list-volumes" }} lists them`,
        });
    }
    const request = { group: record.value.group, requestId, change: { kind: "delete" } } as const;
    const response = await writeToLeader(this.#ports, record.value, deadline, (node, timeoutMs) =>
      requestChange(peers, node, request, timeoutMs),
    );
    if (!response.ok)
      return refused(
        noResponseProblem(record.value, await locatedView(this.#ports, record.value.voters), response.error),
      );
    return response.value.ok ? ok({ changed: response.value.value.changed }) : response.value;
  }

  readonly recover: StoresApi["recover"] = async (
    store,
    { lostAreOff = false, evenEmpty = false, isGivenUp },
  ) => {
    const lost = await this.route.cohortRecordOf(store);
    if (!lost.ok) return lost;
    // Require a node that still has the store's values, because the cohort record alone would recreate an
    // empty store (invariant V8 in docs/internals/protocols/stores.md).
    if (!evenEmpty && !(await this.route.read(lost.value, { withContents: false }, true)).ok)
      return refused(noCopy(lost.value, await locatedView(this.#ports, lost.value.voters)));
    const created = await this.route.creations.run(lost.value.deployment, async () => {
      await checkClient({ isGivenUp });
      return this.#ports.recovery.recoverManually(lost.value, lostAreOff);
    });
    if (!created.ok) return created;
    const record = await this.route.cohortRecordOf(store);
    return record.ok
      ? ok(await this.#viewOf(record.value))
      : refused(afterUnknownAttempt(record.error, "the recovery"));
  };

  readonly saved: StoresApi["saved"] = async (store, { stale = false }) => {
    const record = await this.route.cohortRecordOf(store);
    if (!record.ok) return record;
    const found = await this.route.read(record.value, { withContents: true }, stale);
    if (!found.ok) return found;
    const { state, freshness } = found.value;
    const values = state.values.map((one) => ({
      ...viewOf(one),
      content: Buffer.from(one.content).toString("base64"),
    }));
    const saved = {
      ...storeKeyOf(record.value),
      epoch: record.value.epoch,
      version: state.version,
      values,
    };
    return ok({ store: saved, isStale: freshness.source === "member" });
  };

  /**
   * Recreates a store from a backup in a later epoch than its saved one, with its values in the first snapshot.
   */
  restore({ epoch, version, values: saved, ...store }: SavedStore) {
    const values = saved
      .filter(({ key }) => key !== lineageKey)
      .map((one) => ({ ...one, content: Buffer.from(one.content, "base64") }));
    return this.route.create(store, { saved: { epoch, state: { version, values } } });
  }

  async #read(store: StoreKey, selection: Selection, options: StoreReadOptions & ReadOptions & Patience) {
    const { stale = false, isPatient = false, onStale } = options;
    if (isPatient) await awaitFleet(this.#ports);
    const record = await this.route.cohortRecordOf(store);
    if (!record.ok) return record;
    const found = await this.route.read(record.value, selection, stale, isPatient);
    if (found.ok && found.value.freshness.source !== "steward") onStale?.();
    return found;
  }

  async #viewOf(record: CohortRecord): Promise<StoreView> {
    const view = await locatedView(this.#ports, record.voters);
    const voters = record.voters.map((id) => nodeNameOf(view, id)).toSorted();
    const missingVoters = countMissingVoters(
      record.voters,
      (node) => view.failed.includes(node) || mayRespond(view, node),
      this.#ports.fleet().alive.length,
    );
    const store = { ...storeKeyOf(record), voters, ...(missingVoters > 0 && { missingVoters }) };
    const found = await this.route.read(record, { withContents: false }, true);
    if (!found.ok) return store;
    const { state, freshness } = found.value;
    return { ...store, keys: state.values.length, bytes: bytesIn(state), freshness };
  }
}

function viewOf({ key, version, bytes, secret }: StoredValue): ValueView {
  return { key, version, bytes, secret };
}
