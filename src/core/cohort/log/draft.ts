/** A mutable copy of the cohort state, used while one command is applied. */
import type { Cause } from "../../../model/causes/cause.ts";
import { numberInHash } from "../../../model/deployment/spec-version.ts";
import { helpsField, type Advice } from "../../../model/problems/advice.ts";
import { byField, type HistoryEvent, type HistoryKind } from "../../../model/cohort/event.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { awardedHash } from "../../../model/deployment/spec-version.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { isWantedSlot } from "../slots.ts";
import {
  brokenMax,
  type CohortState,
  hasUnknownEnd,
  historyMax,
  isAvailable,
  isOccupying,
  longestLeaseMs,
  type PromiseRecord,
  type RequestOutcome,
  requestsMax,
} from "../state.ts";
import { withoutDocument } from "../../../model/deployment/template-document.ts";
import { activeRuns, activeTasks } from "../../../model/jobs/job-state.ts";
import { startedSlotsAfter } from "../scheduling/ordered-slots.ts";
import { partitionHashAfter } from "../versions/kept-versions.ts";

/** Maximum length of a history event's `cause`, in characters. This also bounds text that nodes report. */
const causeMax = 1_000;

export interface Draft {
  readonly base: CohortState;
  readonly index: number;
  readonly atMs: number;
  readonly actor: NodeId | "user";
  readonly by: string | undefined;
  /**
   * Whether the entry has the `checksEnds` flag: a replica that ended without an exit code counts as failed.
   */
  readonly checksEnds: boolean;
  /** Whether the entry has the `isUntried` flag. */
  readonly isUntried: boolean;
  epoch: number;
  status: CohortState["status"];
  spec: DeploymentSpec;
  templateHash: string;
  isOverloaded: boolean;
  specVersion: number;
  charterVersion: number;
  voters: readonly NodeId[];
  steward: NodeId | undefined;
  stewardTerm: number;
  nextOrdinal: number;
  emptyOtherwise: number;
  unplaced: CohortState["unplaced"];
  awaits: CohortState["awaits"];
  awaitedVersions: CohortState["awaitedVersions"];
  heldUpdate: CohortState["heldUpdate"];
  homes: CohortState["homes"];
  unnamedData: CohortState["unnamedData"];
  openPorts: CohortState["openPorts"];
  copies: CohortState["copies"];
  closed: CohortState["closed"];
  startedSlots: CohortState["startedSlots"];
  replacements: CohortState["replacements"];
  rollout: CohortState["rollout"];
  pins: CohortState["pins"];
  relations: CohortState["relations"];
  conflicts: CohortState["conflicts"];
  unconfirmedIndex: CohortState["unconfirmedIndex"];
  job: CohortState["job"];
  store: CohortState["store"];
  readonly promises: Map<PromiseId, PromiseRecord>;
  readonly requests: Map<string, RequestOutcome>;
  history: HistoryEvent[];
  locks: CohortState["locks"];
}

export function openDraft(
  base: CohortState,
  index: number,
  stamp: {
    readonly atMs: number;
    readonly actor: NodeId | "user";
    readonly by?: string;
    readonly checksEnds?: true;
    readonly isUntried?: true;
    readonly skipsUsedNumbers?: true;
  },
): Draft {
  return {
    base,
    index,
    atMs: stamp.atMs,
    actor: stamp.actor,
    by: stamp.by,
    checksEnds: stamp.checksEnds === true,
    isUntried: stamp.isUntried === true,
    epoch: base.epoch,
    status: base.status,
    spec: base.spec,
    templateHash: base.templateHash,
    isOverloaded: base.isOverloaded === true,
    specVersion: Math.max(
      base.specVersion,
      stamp.skipsUsedNumbers === true ? numberInHash(base.templateHash) : 0,
    ),
    charterVersion: base.charterVersion,
    voters: base.voters,
    steward: base.steward,
    stewardTerm: base.stewardTerm,
    nextOrdinal: base.nextOrdinal,
    emptyOtherwise: base.emptyOtherwise,
    unplaced: base.unplaced,
    awaits: base.awaits,
    awaitedVersions: base.awaitedVersions,
    heldUpdate: base.heldUpdate,
    homes: base.homes,
    unnamedData: base.unnamedData,
    openPorts: base.openPorts,
    copies: base.copies,
    closed: base.closed,
    startedSlots: base.startedSlots,
    replacements: base.replacements,
    rollout: base.rollout,
    pins: base.pins,
    relations: base.relations,
    conflicts: base.conflicts,
    unconfirmedIndex: base.unconfirmedIndex,
    job: base.job,
    store: base.store,
    promises: new Map(base.promises),
    requests: new Map(base.requests),
    history: [],
    locks: base.locks,
  };
}

/** Adds a history event. `about` is the promise that the event concerns. */
export function note(
  draft: Draft,
  line: {
    readonly kind: HistoryKind;
    readonly cause: Cause;
    readonly node?: NodeId;
    readonly heardMs?: number | undefined;
    readonly helps?: readonly Advice[] | undefined;
  },
  about?: PromiseRecord,
): void {
  const node = about?.node ?? line.node;
  draft.history.push({
    deployment: deploymentName(draft.spec),
    index: draft.index,
    epoch: draft.epoch,
    atMs: draft.atMs,
    kind: line.kind,
    actor: draft.actor,
    ...byField(draft.by),
    ...omitUndefined({ node }),
    ...(about === undefined ? {} : { replica: about.replica, promise: about.id }),
    cause: line.cause.slice(0, causeMax),
    ...omitUndefined({ heardMs: line.heardMs }),
    ...helpsField(line.helps),
  });
}

/** Returns the finished state, with every bounded collection trimmed to its limit. */
export function closeDraft(draft: Draft): CohortState {
  dropOldest(draft.requests, draft.requests.size - requestsMax);
  const broken = [...draft.promises.values()].filter((promise) => !isOccupying(promise));
  for (const promise of broken.slice(0, Math.max(0, broken.length - brokenMax)))
    draft.promises.delete(promise.id);
  if (draft.status === "deleting" && !hasOccupied(draft)) draft.status = "deleted";
  const { base, history } = draft;
  const partitionHash = partitionHashAfter(base, draft);
  const templates = neededTemplates(draft, partitionHash);
  // The tombstone has the longest lease, for which a new deployment of this name must wait.
  if (base.status === "deleting" && longestLeaseMs({ promises: base.promises }) !== longestLeaseMs(draft))
    draft.charterVersion += 1;
  return {
    group: base.group,
    deployment: base.deployment,
    epoch: draft.epoch,
    founder: base.founder,
    declaredMs: base.declaredMs,
    index: draft.index,
    status: draft.status,
    spec: draft.spec,
    templateHash: draft.templateHash,
    ...(draft.isOverloaded && draft.spec.replicas === draft.spec.scale?.max ? { isOverloaded: true } : {}),
    specVersion: draft.specVersion,
    charterVersion: draft.charterVersion,
    voters: draft.voters,
    steward: draft.steward,
    stewardTerm: draft.stewardTerm,
    nextOrdinal: draft.nextOrdinal,
    emptyOtherwise: draft.emptyOtherwise,
    promises: draft.promises,
    templates,
    pins: neededPins(draft, templates),
    requests: draft.requests,
    unplaced: draft.unplaced,
    awaits: draft.awaits,
    awaitedVersions: draft.awaitedVersions,
    heldUpdate: draft.heldUpdate,
    ...omitUndefined({ locks: draft.locks, unnamedData: draft.unnamedData, openPorts: draft.openPorts }),
    homes: draft.homes,
    copies: draft.copies,
    ...(base.hadCopies === true || base.spec.template.copies !== undefined ? { hadCopies: true } : {}),
    ...(base.priorLeaseMs === undefined || hasGrantedLease(draft) ? {} : { priorLeaseMs: base.priorLeaseMs }),
    closed: draft.closed,
    ...omitUndefined({ partitionHash, startedSlots: startedSlotsAfter(draft.startedSlots, draft) }),
    replacements: draft.replacements,
    rollout: draft.rollout,
    relations: draft.relations,
    ...omitUndefined({ conflicts: draft.conflicts, unconfirmedIndex: draft.unconfirmedIndex }),
    job: draft.job,
    ...(draft.store === undefined || draft.status !== "active" ? {} : { store: draft.store }),
    history: history.length === 0 ? base.history : [...base.history, ...history].slice(-historyMax),
    historyCount: base.historyCount + history.length,
    ...omitUndefined({ historyOrigin: base.historyOrigin, series: base.series, priorLine: base.priorLine }),
  };
}

/** Returns the number of desired slots without a promise that satisfies `counts`. */
export function slotsWithout(draft: Draft, counts: (promise: PromiseRecord) => boolean): number {
  const slots = new Set<number>();
  for (const promise of draft.promises.values())
    if (isWantedSlot(draft, promise.replica) && counts(promise)) slots.add(promise.replica);
  const wanted =
    (draft.job?.work && activeTasks(draft.job).length) ?? draft.spec.replicas + draft.replacements.size;
  return wanted - slots.size;
}

/**
 * Variant of `isAvailable` for applying an entry. An entry without `checksEnds` treats an unknown exit code
 * as 0.
 */
export function isAvailableIn({ checksEnds }: Draft, promise: PromiseRecord): boolean {
  return isAvailable(promise) || (!checksEnds && promise.stage === "promised" && hasUnknownEnd(promise));
}

function hasGrantedLease({ spec, promises }: Draft): boolean {
  return (
    spec.guarantee !== undefined &&
    promises.values().some(({ phase }) => phase === "running" || phase === "completed")
  );
}

function hasOccupied(draft: Draft): boolean {
  for (const promise of draft.promises.values()) if (isOccupying(promise)) return true;
  return false;
}

function dropOldest(map: Map<string, unknown>, count: number): void {
  let left = count;
  for (const key of map.keys()) {
    if (left <= 0) return;
    map.delete(key);
    left -= 1;
  }
}

function neededTemplates(draft: Draft, partitionHash: string | undefined): CohortState["templates"] {
  const templates = new Map([[draft.templateHash, withoutDocument(draft.spec.template)]]);
  for (const { templateHash: ofRun } of activeRuns(draft.job))
    if (!templates.has(ofRun)) templates.set(ofRun, draft.base.templates.get(ofRun) ?? draft.spec.template);
  if (partitionHash !== undefined && !templates.has(partitionHash))
    templates.set(partitionHash, draft.base.templates.get(partitionHash) ?? draft.spec.template);
  const former = new Map(draft.rollout?.former.map((one) => [one.templateHash, one.template]));
  for (const promise of draft.promises.values()) {
    const awarded = awardedHash(promise.templateHash);
    const template =
      draft.base.templates.get(promise.templateHash) ??
      draft.base.templates.get(awarded) ??
      former.get(awarded) ??
      templates.get(awarded);
    if (isOccupying(promise) && template !== undefined && !templates.has(promise.templateHash))
      templates.set(promise.templateHash, withoutDocument(template));
  }
  return templates;
}

/** Returns the pins of the desired version, of running versions and of versions kept for rollback. */
function neededPins(draft: Draft, templates: CohortState["templates"]): CohortState["pins"] {
  const former = new Set(draft.rollout?.former.map(({ templateHash }) => templateHash));
  const needed = [...draft.pins].filter(([hash]) => templates.has(hash) || former.has(hash));
  return needed.length === draft.pins.size ? draft.pins : new Map(needed);
}
