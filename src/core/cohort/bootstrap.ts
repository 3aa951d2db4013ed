/** Builds the initial state of a cohort, which becomes the bootstrap snapshot of its Raft group. */
import { bootstrapIndex } from "../../model/cohort/cohort-record.ts";
import { causeText } from "../../model/causes/cause.ts";
import type { Run } from "../../model/jobs/job.ts";
import { assert } from "../../model/assert.ts";
import { byField } from "../../model/cohort/event.ts";
import type { DeploymentId, GroupId, NodeId } from "../../model/ids.ts";
import { formatDependencies } from "../../model/deployment/start-order.ts";
import { ok } from "../../model/outcome.ts";
import type { Pin } from "../../model/images/pin.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { applyCommand, leaderEvent } from "./log/apply.ts";
import { closeDraft, openDraft } from "./log/draft.ts";
import { settleJob } from "./jobs/apply-job.ts";
import { jobRestored } from "./jobs/recovery.ts";
import { termsOf } from "./leader/pending-calls.ts";
import type { DataNodes } from "./scheduling/data-nodes.ts";
import { versionsOfDependencies, waitingFor } from "./dependencies.ts";
import type { CohortState } from "./state.ts";
import { formatImages } from "../../model/deployment/template.ts";
import type { AwaitedVersions } from "../../model/deployment/update-order.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import type { StoreState } from "./store/state.ts";
import { withoutDocument } from "../../model/deployment/template-document.ts";
import { closedForData, hasFreeSlots } from "./slots.ts";

export interface BootstrapParams {
  readonly group: GroupId;
  readonly deployment: DeploymentId;
  readonly epoch: number;
  readonly founder: NodeId;
  readonly spec: DeploymentSpec;
  readonly templateHash: string;
  readonly pins?: readonly Pin[];
  readonly voters: readonly NodeId[];
  /**
   * Leader of the first term. That node has the complete initial state, so it may act before it has written a
   * log entry.
   */
  readonly lead?: NodeId;
  /**
   * Nodes that offered to run the first replicas, in slot order. The leader starts with these awards and
   * schedules the rest.
   */
  readonly places?: readonly NodeId[];
  /** Nodes that have data from an earlier deployment of this name, by slot. */
  readonly homes?: DataNodes;
  /**
   * The deployment had already started before its previous cohort was lost, so it does not wait for its
   * dependencies.
   */
  readonly hasBegun?: true;
  /** A job's last run, when restoring from a backup. */
  readonly lastRun?: Run;
  /** A store's contents, when restoring from a backup. */
  readonly store?: StoreState;
  /** Versions of the dependencies that the deployment waits for. */
  readonly afterVersions?: AwaitedVersions;
  readonly isUnconfirmed?: true;
  /**
   * ID of the create request. The state stores the response under this ID, so that a retry gets the same
   * response.
   */
  readonly requestId: string;
  /** The caller's name, for the history. */
  readonly by?: string;
  /** Wall clock, milliseconds since 1970. */
  readonly atMs: number;
}

/** Raft term of the bootstrap snapshot. */
export const bootstrapTerm = 1;

/** Returns the state as if the create request and the first awards had been applied at `bootstrapIndex`. */
export function initialCohortState(params: BootstrapParams): CohortState {
  const state = declaredState(params);
  const { places = [], templateHash, atMs, founder: actor } = params;
  if (workloadOf(state.spec).kind === "job") {
    // A job gets no initial awards, because it may have no run yet. The leader schedules replicas when a run
    // starts.
    const draft = openDraft(state, bootstrapIndex, { atMs, actor });
    settleJob(draft);
    return closeDraft(draft);
  }
  if (places.length === 0) return state;
  const awards = places
    .slice(0, state.spec.ordinals === "ordered" ? 1 : undefined)
    .map((node, replica) => ({ replica, node }));
  const reason = causeText("first-offer");
  const command = { kind: "award", templateHash, awards, reason, atMs, actor, proposal: 0 } as const;
  return applyCommand({ ...state, index: bootstrapIndex - 1 }, command, bootstrapIndex).state;
}

/** Returns each node's initial awards. */
export function firstAwards(state: CohortState): ReadonlyMap<NodeId, readonly PromiseTerms[]> {
  const awards = new Map<NodeId, PromiseTerms[]>();
  for (const promise of state.promises.values()) {
    const terms = awards.get(promise.node) ?? [];
    terms.push({ ...termsOf(state, promise), ...(awards.size > 0 && { isRedundant: true as const }) });
    awards.set(promise.node, terms);
  }
  return awards;
}

function declaredState(params: BootstrapParams): CohortState {
  const { spec, templateHash, voters, lead, pins = [], homes = new Map<number, NodeId>() } = params;
  const awaits = params.hasBegun === true ? {} : (spec.after ?? {});
  assert(voters.length > 0, "a new cohort has at least one voter");
  const dependencies = spec.after && formatDependencies(spec.after);
  const stamp = {
    deployment: deploymentName(spec),
    index: bootstrapIndex,
    epoch: params.epoch,
    atMs: params.atMs,
  } as const;
  return {
    group: params.group,
    deployment: params.deployment,
    epoch: params.epoch,
    founder: params.founder,
    declaredMs: params.atMs,
    index: bootstrapIndex,
    status: "active",
    spec,
    templateHash,
    specVersion: 1,
    charterVersion: 1,
    voters: [...voters],
    steward: lead,
    stewardTerm: lead === undefined ? 0 : bootstrapTerm,
    nextOrdinal: 1,
    emptyOtherwise: 0,
    promises: new Map(),
    templates: new Map([[templateHash, withoutDocument(spec.template)]]),
    pins: new Map(pins.length === 0 ? [] : [[templateHash, pins]]),
    requests: new Map([
      [
        params.requestId,
        ok({
          deployment: params.deployment,
          templateHash,
          desired: spec.replicas,
          changed: true,
          epoch: params.epoch,
          index: bootstrapIndex,
          notes: [],
          ...omitUndefined({ isUnconfirmed: params.isUnconfirmed }),
        }),
      ],
    ]),
    unplaced: waitingFor(awaits),
    awaits,
    awaitedVersions: versionsOfDependencies(params.afterVersions, awaits),
    heldUpdate: undefined,
    homes,
    copies: new Map(),
    closed: hasFreeSlots(spec) ? closedForData({ spec, homes }) : new Set(),
    replacements: new Map(),
    rollout: undefined,
    relations: undefined,
    job: params.lastRun && jobRestored(params.lastRun, templateHash, params.atMs),
    ...omitUndefined({ store: params.store, unconfirmedIndex: params.isUnconfirmed && bootstrapIndex }),
    history: [
      {
        ...stamp,
        kind: "declared",
        actor: "user",
        ...byField(params.by),
        cause: causeText("created", {
          count: spec.replicas,
          images: formatImages(spec.template),
          dependencies,
        }),
      },
      ...(lead === undefined
        ? []
        : [{ ...stamp, ...leaderEvent(lead, bootstrapTerm), actor: params.founder }]),
    ],
    historyCount: lead === undefined ? 1 : 2,
  };
}
