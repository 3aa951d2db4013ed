/** The replicated state as plain data, without Maps or undefined values, for snapshots. */
import type { JobState } from "../../model/jobs/job-state.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Dependencies } from "../../model/deployment/start-order.ts";
import type { Pin } from "../../model/images/pin.ts";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import { dataNodesBySlot } from "./scheduling/data-nodes.ts";
import type { Relations } from "../../model/cohort/ancestry.ts";
import type { Rollout } from "./versions/versions.ts";
import type { CohortState, PromiseRecord, RequestOutcome, HeldUpdate } from "./state.ts";
import type { AwaitedVersions } from "../../model/deployment/update-order.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { SlotCopies } from "../../model/storage/replication.ts";

export interface EncodedState extends Omit<
  CohortState,
  | "promises"
  | "templates"
  | "requests"
  | "steward"
  | "homes"
  | "copies"
  | "closed"
  | "replacements"
  | "rollout"
  | "pins"
  | "relations"
  | "job"
  | "awaits"
  | "awaitedVersions"
  | "heldUpdate"
  | "declaredMs"
> {
  /** Version of this encoding. */
  readonly format: 1;
  readonly steward: NodeId | null;
  readonly promises: readonly PromiseRecord[];
  readonly templates: readonly (readonly [string, ReplicaTemplate])[];
  readonly requests: readonly (readonly [string, RequestOutcome])[];
  /** Absent in snapshots from releases that did not record which node has each slot's data. */
  readonly homes?: readonly (readonly [number, NodeId])[];
  /** Absent in snapshots from releases that did not store the creation time. */
  readonly declaredMs?: number;
  /** Omitted if empty. */
  readonly closed?: readonly number[];
  /** Omitted if empty. */
  readonly copies?: readonly (readonly [number, SlotCopies])[];
  /** Omitted if empty. */
  readonly replacements?: readonly (readonly [number, number])[];
  /** Omitted if the deployment has had only one version. */
  readonly rollout?: Rollout;
  /** Omitted if empty. */
  readonly pins?: readonly (readonly [string, readonly Pin[]])[];
  /** Omitted if the cohort was never recovered or merged with another lineage. */
  readonly relations?: Relations;
  /** Omitted for a service. */
  readonly job?: JobState;
  /** Omitted if the deployment waits for no dependency. */
  readonly awaits?: Dependencies;
  readonly awaitedVersions?: AwaitedVersions;
  readonly heldUpdate?: HeldUpdate;
}

export function encodeState({
  closed,
  copies,
  replacements,
  rollout,
  pins,
  relations,
  job,
  awaits,
  awaitedVersions,
  heldUpdate,
  ...state
}: CohortState): EncodedState {
  return {
    ...state,
    ...(closed.size === 0 ? {} : { closed: [...closed] }),
    ...(copies.size === 0 ? {} : { copies: [...copies] }),
    ...(replacements.size === 0 ? {} : { replacements: [...replacements] }),
    ...omitUndefined({ rollout }),
    ...(pins.size === 0 ? {} : { pins: [...pins] }),
    ...omitUndefined({ relations, job }),
    ...(Object.keys(awaits).length === 0 ? {} : { awaits }),
    ...(Object.keys(awaitedVersions).length === 0 ? {} : { awaitedVersions }),
    ...omitUndefined({ heldUpdate }),
    format: 1,
    steward: state.steward ?? null,
    promises: [...state.promises.values()],
    templates: [...state.templates],
    requests: [...state.requests],
    homes: [...state.homes],
  };
}

export function decodeState(encoded: EncodedState): CohortState {
  const {
    format: _format,
    steward: leader,
    homes: dataNodes,
    closed,
    replacements,
    awaits = {},
    declaredMs,
    ...rest
  } = encoded;
  const templates = new Map(encoded.templates);
  return {
    ...rest,
    steward: leader ?? undefined,
    // Fall back to the time of the oldest history event that is kept, which may be later than the real
    // creation.
    declaredMs: declaredMs ?? encoded.history[0]?.atMs ?? 0,
    promises: new Map(encoded.promises.map((promise) => [promise.id, promise] as const)),
    templates,
    homes: dataNodes === undefined ? dataNodesBySlot(encoded.promises, templates) : new Map(dataNodes),
    closed: new Set(closed),
    copies: new Map(encoded.copies),
    replacements: new Map(replacements),
    rollout: encoded.rollout,
    pins: new Map(encoded.pins),
    relations: encoded.relations,
    job: encoded.job,
    awaits,
    awaitedVersions: encoded.awaitedVersions ?? {},
    heldUpdate: encoded.heldUpdate,
    requests: new Map(encoded.requests),
  };
}
