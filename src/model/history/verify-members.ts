/**
 * Verification of the histories that a cohort's members store. The chain reveals a changed snapshot.
 * A changed log entry gets fresh hashes when it is replayed, so only another member or a checkpoint reveals it.
 */
import type { HistoryEvent } from "../cohort/event.ts";
import type { DeploymentName, GroupId, NodeId } from "../ids.ts";
import {
  contentOf,
  hashOf,
  isChained,
  zeroHash,
  type Checkpoint,
  type HistoryOrigin,
  type Sha256,
  forkAtElectionText,
  isForkAtElection,
} from "./chain.ts";
import { verificationOf, type Finding, type Verification } from "./verification.ts";

export interface StoredHistory {
  readonly group: GroupId;
  /** The lineages from which this one was recovered. */
  readonly ancestors: readonly GroupId[];
  /** The lineages that continued separately, and were then merged into this one. */
  readonly merged: readonly GroupId[];
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly origin?: HistoryOrigin;
  /** The number of the newest event. */
  readonly count: number;
  /** The number of events that the member must have retained. */
  readonly retained: number;
  readonly events: readonly HistoryEvent[];
}

export interface MemberHistory extends StoredHistory {
  readonly nodeName: string;
}

export interface GatheredHistories {
  readonly deployment: DeploymentName;
  /** The current lineage. */
  readonly group: GroupId;
  readonly histories: readonly MemberHistory[];
  /** A finding for each voter that has provided no history. */
  readonly absences: readonly Finding[];
}

export function verifyMemberHistories(
  { deployment, group, histories, absences }: GatheredHistories,
  against: Checkpoint | undefined,
  sha256: Sha256,
): Verification {
  const breaks = histories.map((history) => firstBreak(history, sha256));
  const sound = histories
    .filter((_history, at) => breaks[at] === undefined)
    .toSorted((a, b) => Number(b.group === group) - Number(a.group === group) || b.count - a.count);
  const findings = [
    ...breaks.flatMap((finding) => finding ?? []),
    ...sound.flatMap((history) => firstDifference(history, sound) ?? []),
    ...absences,
  ];
  const agreeing = sound.filter((history) => !findings.some(({ nodeName }) => nodeName === history.nodeName));
  const newest = agreeing.find(({ events }) => events.some(isChained));
  if (newest !== undefined)
    findings.push(
      ...notesOn(newest, agreeing),
      ...(against === undefined ? [] : checkAgainst(against, newest, agreeing)),
    );
  else if (findings.length === 0)
    findings.push({
      kind: "unverified",
      message: "the history has no hashes yet: the chain starts once the deployment has a leader",
    });
  const nodes = histories.map(({ nodeName }) => nodeName).toSorted();
  const events = Math.max(0, ...histories.map((history) => history.events.length));
  return verificationOf({ deployment, events, nodes }, newest?.events.findLast(isChained), findings);
}

function firstNumber({ count, events }: StoredHistory): number {
  return count - events.length + 1;
}

function eventAt(history: StoredHistory, number: number): HistoryEvent | undefined {
  return history.events[number - firstNumber(history)];
}

function damage({ nodeName }: MemberHistory, number: number, text: string): Finding {
  return { kind: "damaged", nodeName, number, message: `event ${number} on ${nodeName} ${text}` };
}

/** Recomputes one member's chain. Events without hashes may precede the chain, because old stored events have none. */
function firstBreak(history: MemberHistory, sha256: Sha256): Finding | undefined {
  let head: Checkpoint | undefined;
  for (const [at, event] of history.events.entries()) {
    if (head === undefined && (event.hash ?? event.previousHash ?? event.number) === undefined) continue;
    const number = head === undefined ? Math.max(1, firstNumber(history) + at) : head.number + 1;
    if (!isChained(event) || hashOf(event, sha256) !== event.hash)
      return damage(history, number, "does not match its hash");
    if (head !== undefined && event.number !== number)
      return damage(history, number, "is missing or out of order");
    if (head !== undefined && event.previousHash !== head.hash)
      return damage(history, head.number, "does not have the hash that the next event names");
    head = event;
  }
  if (head !== undefined && head.number !== history.count)
    return damage(
      history,
      Math.min(head.number, history.count) + 1,
      head.number < history.count ? "is missing" : "is beyond the history's end",
    );
  return history.events.length < history.retained
    ? damage(history, Math.max(1, firstNumber(history) - 1), "is missing")
    : undefined;
}

/** Returns the first event in which a history is not part of a majority of the histories of its lineage. */
function firstDifference(history: MemberHistory, all: readonly MemberHistory[]): Finding | undefined {
  for (const [at, event] of history.events.entries()) {
    const [number, content] = [firstNumber(history) + at, contentOf(event)];
    const holders = all.filter((one) => one.group === history.group && eventAt(one, number) !== undefined);
    const others = holders.filter((one) => contentOf(eventAt(one, number) ?? event) !== content);
    if (2 * others.length < holders.length) continue;
    const names = others.map(({ nodeName }) => nodeName).toSorted();
    const finding = damage(history, number, `differs from the event on ${names.join(", ")}`);
    return others.every((other) => haveForked(history, other))
      ? { ...finding, kind: "unverified", message: `${finding.message}: ${forkAtElectionText}` }
      : finding;
  }
  return undefined;
}

function haveForked(a: MemberHistory, b: MemberHistory): boolean {
  for (const [at, event] of a.events.entries()) {
    const other = eventAt(b, firstNumber(a) + at) ?? event;
    if (contentOf(other) !== contentOf(event)) return isForkAtElection(event, other);
  }
  return false;
}

/** Returns a lineage's name: its group ID without the deployment's ID. */
function lineageName(group: GroupId): string {
  return group.slice(group.indexOf(".") + 1);
}

const originTexts: Readonly<Record<HistoryOrigin, string>> = {
  "directory-record": "recovered from its cohort record",
  backup: "restored from a backup",
};

function* notesOn(newest: MemberHistory, all: readonly MemberHistory[]): Generator<Finding> {
  const own = lineageName(newest.group);
  const first = newest.events.find(isChained);
  if (newest.origin !== undefined)
    yield {
      kind: "new-chain",
      message: `a new chain started when the deployment was ${originTexts[newest.origin]}; earlier events are lost`,
    };
  if (first?.previousHash === zeroHash && first.number > 1)
    yield {
      kind: "new-chain",
      number: first.number,
      message: `the chain starts at event ${first.number}; earlier events had expired before the upgrade`,
    };
  for (const other of newest.merged)
    yield {
      kind: "fork",
      message: `the lineages ${own} and ${lineageName(other)} continued separately and were merged; the history is that of ${own}`,
    };
  for (const { nodeName, group, count, events } of all) {
    const shared = eventAt(newest, count);
    if (group !== newest.group)
      yield {
        kind: "fork",
        nodeName,
        message: `${nodeName} has the lineage ${lineageName(group)}, and ${newest.nodeName} has ${own}`,
      };
    else if (count < newest.count)
      yield {
        kind: "note",
        nodeName,
        message: `${nodeName} has applied only ${count} of ${newest.count} events so far`,
      };
    else if (shared !== undefined && shared.hash !== events.at(-1)?.hash)
      yield {
        kind: "note",
        nodeName,
        message: `${nodeName} has the same events as ${newest.nodeName} with other hashes: a member stored some events without hashes, or an expired event differed`,
      };
  }
}

function checkAgainst(
  { number, hash }: Checkpoint,
  newest: MemberHistory,
  all: readonly MemberHistory[],
): readonly Finding[] {
  const hashAt = (history: MemberHistory): string | undefined =>
    eventAt(history, number)?.hash ?? eventAt(history, number + 1)?.previousHash;
  const lineage = all.filter(({ group }) => group === newest.group);
  if (lineage.some((history) => hashAt(history) === hash)) return [];
  if (number <= newest.count && lineage.every((history) => hashAt(history) === undefined))
    return [
      {
        kind: "unverified",
        number,
        message: `the hash of event ${number} is no longer retained; check it against exported events`,
      },
    ];
  const fact =
    number > newest.count
      ? `the history ends at event ${newest.count}, before event ${number}`
      : `event ${number} does not have the given hash`;
  const doubt = otherSourceOf(newest);
  if (doubt !== undefined)
    return [{ kind: "unverified", number, message: `${fact}; the hash may come from ${doubt}` }];
  return [
    {
      kind: "damaged",
      number,
      message: `${fact}: the history was rewritten, or the hash belongs to another deployment or an earlier one of this name`,
    },
  ];
}

/** Returns where else a user may have seen a different hash, without any tampering. */
function otherSourceOf(history: MemberHistory): string | undefined {
  if (history.origin !== undefined) return "the earlier chain";
  // A recovery adds events before `founded`, and the surviving log may have lacked the newest events.
  const others = [...new Set([...history.ancestors, ...history.merged])].map(lineageName);
  if (others.length > 0)
    return `a fork between the lineage ${lineageName(history.group)} and ${others.join(" or ")}`;
  return history.events.some(({ kind }) => kind === "met") ? "events that most voters have lost" : undefined;
}
