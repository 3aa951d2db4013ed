/** Applies the requests of a replicated volume's primary. See docs/internals/protocols/replication.md. */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { unreachable } from "../../../model/assert.ts";
import type { NodeId } from "../../../model/ids.ts";
import {
  isSameGeneration,
  type CopiesRequest,
  type Generation,
  type SlotCopies,
} from "../../../model/storage/replication.ts";
import { applyRelease } from "../log/release.ts";
import { note, type Draft } from "../log/draft.ts";
import { isServing, type PromiseRecord } from "../state.ts";
import { applyVerified } from "./apply-verification.ts";
import { deleteCopies, setCopies, withCurrent } from "./records.ts";

type Request<Kind> = Extract<CopiesRequest, { kind: Kind }>;

/** Returns whether anything changed. */
export function applyCopiesRequest(draft: Draft, holder: PromiseRecord, request: CopiesRequest): boolean {
  const record = draft.copies.get(holder.replica);
  if (record === undefined) {
    if (request.kind === "redirect") return redirect(draft, holder, request.node);
    return request.kind === "begin" && request.basis === undefined && create(draft, holder, request.stored);
  }
  if (request.kind === "redirect" || !record.current.includes(holder.node)) return false;
  if (request.kind === "status") {
    const { problem, warnings, imageBytes = record.imageBytes } = request;
    if (
      problem === record.problem &&
      imageBytes === record.imageBytes &&
      JSON.stringify(warnings) === JSON.stringify(record.warnings)
    )
      return false;
    setCopies(draft, holder.replica, { ...record, problem, warnings, imageBytes });
    return true;
  }
  if (!isSameGeneration(request.basis, record.generation)) return false;
  switch (request.kind) {
    case "begin":
      return begin(draft, holder, record, request);
    case "synced":
      return synced(draft, holder, record, request.node);
    case "unusable":
      return unusable(draft, holder, record, request);
    case "verified":
      return applyVerified(draft, holder, record, request);
    case "exported":
      return drop(draft, holder, causeText("replication-ended"));
    case "stale":
      return drop(draft, holder, causeText("copy-newer"));
    default:
      return unreachable(request);
  }
}

function drop(draft: Draft, holder: PromiseRecord, cause: Cause): boolean {
  deleteCopies(draft, holder.replica);
  draft.homes = new Map(draft.homes).set(holder.replica, holder.node);
  note(draft, { kind: "copies", cause }, holder);
  return true;
}

function redirect(draft: Draft, holder: PromiseRecord, node: NodeId): boolean {
  if (node === holder.node || !isServing(holder)) return false;
  draft.homes = new Map(draft.homes).set(holder.replica, node);
  applyRelease(draft, { promises: [holder.id], reason: causeText("later-copy") });
  return true;
}

function create(draft: Draft, holder: PromiseRecord, stored: Generation): boolean {
  if (!isServing(holder)) return false;
  const { node, replica } = holder;
  const generation = { lineage: stored.lineage, number: stored.number + 1 };
  setCopies(draft, replica, { generation, stored, primary: node, current: [node], outdated: [] });
  const cause = stored.number === 0 ? causeText("first-copy") : causeText("existing-copy");
  note(draft, { kind: "copies", cause }, holder);
  return true;
}

function begin(draft: Draft, holder: PromiseRecord, record: SlotCopies, request: Request<"begin">): boolean {
  const { stored } = request;
  const { node, replica } = holder;
  const { generation, primary, secondary, moveTo, isForced = false } = record;
  const isExpected = isSameGeneration(stored, generation) || isSameGeneration(stored, record.stored);
  if (!isExpected && !isForced) return false;
  const kept = keptCopy(record, node, request);
  setCopies(draft, replica, {
    ...withCurrent(record, kept === undefined ? [node] : [node, kept], draft.atMs),
    generation: {
      lineage: isForced ? newLineage(draft) : generation.lineage,
      number: Math.max(generation.number, stored.number) + 1,
    },
    stored,
    primary: node,
    secondary: [secondary, primary].find((other) => other !== undefined && other !== node),
    moveTo: moveTo === node ? undefined : moveTo,
    isForced: undefined,
    imageBytes: isForced ? undefined : record.imageBytes,
    ...(primary === node ? {} : { problem: undefined, placementProblem: undefined, refusal: undefined }),
    failure: undefined,
    failedOn: undefined,
    isPending: kept === undefined ? undefined : true,
  });
  if (primary !== node) note(draft, { kind: "copies", cause: causeText("copy-promoted") }, holder);
  for (const other of record.current)
    if (other !== node && other !== kept)
      note(draft, { kind: "copies", node: other, cause: causeText("copy-outdated", { replica }) });
  return true;
}

/** Returns the node of the second current copy after a `begin`. A pending copy would be two generations behind. */
function keptCopy(record: SlotCopies, holder: NodeId, request: Request<"begin">): NodeId | undefined {
  if (request.keepsCurrent !== true || record.isPending === true || record.isForced === true)
    return undefined;
  const { replacement } = request;
  return replacement !== undefined && replacement === record.secondary
    ? replacement
    : record.current.find((node) => node !== holder);
}

/** The time distinguishes the entries of a fleet that was restored from a backup. */
function newLineage({ base, index, atMs }: Draft): string {
  return `${base.group.slice(-8)}-${index}-${atMs}`;
}

function synced(draft: Draft, holder: PromiseRecord, record: SlotCopies, node: NodeId): boolean {
  const { primary, secondary, current, isPending, isForced } = record;
  const isAwaited = current.length === 1 ? node === secondary : isPending === true && current.includes(node);
  if (primary !== holder.node || !isAwaited || isForced === true) return false;
  setCopies(draft, holder.replica, {
    ...withCurrent(record, [holder.node, node], draft.atMs),
    stored: record.generation,
    isPending: undefined,
    problem: undefined,
  });
  note(draft, { kind: "copies", node, cause: causeText("copy-current", { replica: holder.replica }) });
  return true;
}

function unusable(
  draft: Draft,
  holder: PromiseRecord,
  record: SlotCopies,
  { cause, staysCurrent }: Request<"unusable">,
): boolean {
  const others = record.current.filter((node) => node !== holder.node);
  if (others.length === 0 && record.failure === cause) return false;
  if (staysCurrent === true && !isServing(holder)) return false;
  note(draft, { kind: "copies", cause: causeText("copy-unusable", { error: cause }) }, holder);
  if (others.length === 0) setCopies(draft, holder.replica, { ...record, failure: cause });
  else {
    const after =
      staysCurrent === true ? { ...record, failedOn: holder.node } : withCurrent(record, others, draft.atMs);
    setCopies(draft, holder.replica, { ...after, moveTo: undefined });
    applyRelease(draft, { promises: [holder.id], reason: causeText("failover") });
  }
  return true;
}
