/**
 * Verification of one deployment's exported events. Exports overlap and are joined in any order, so events are
 * linked by their hashes, and not by their positions in the file.
 */
import { isRedacted } from "../causes/redact.ts";
import type { HistoryEvent } from "../cohort/event.ts";
import type { DeploymentName } from "../ids.ts";
import {
  contentOf,
  hashOf,
  isChained,
  zeroHash,
  type ChainedEvent,
  type Checkpoint,
  type Sha256,
  forkAtElectionText,
  isForkAtElection,
} from "./chain.ts";
import { verificationOf, type Finding, type Verification } from "./verification.ts";

/** An event, with the line of the file at which it starts. */
export type ExportedEvent = HistoryEvent & { readonly line: number };
type Link = ChainedEvent & ExportedEvent;

const clockSkewMs = 60_000;

export function verifyExport(
  deployment: DeploymentName,
  events: readonly ExportedEvent[],
  against: Checkpoint | undefined,
  sha256: Sha256,
): Verification {
  const chained = events.filter((event): event is Link => isChained(event));
  const byHash = new Map(chained.map((event) => [event.hash, event]));
  const links = [...byHash.values()];
  const children = Map.groupBy(links, ({ previousHash }) => previousHash);
  const findings = [
    ...chained.filter((event) => hashOf(event, sha256) !== event.hash).map(mismatchOf),
    ...withoutHashes(events),
    ...gapsAt(links.filter((one) => byHash.get(one.previousHash)?.number !== one.number - 1)),
    ...forksIn(children),
    ...(against === undefined ? [] : checkAgainst(against, links)),
  ];
  const head = links
    .filter(({ hash }) => !children.has(hash))
    .toSorted((a, b) => a.atMs - b.atMs)
    .at(-1);
  return verificationOf({ deployment, events: links.length, nodes: [] }, head, findings);
}

function findingAt(kind: Finding["kind"], { number, line }: Link, text: string): Finding {
  return { kind, number, message: `event ${number} at line ${line} ${text}` };
}

function mismatchOf(event: Link): Finding {
  return isRedacted(event.cause)
    ? findingAt("unverified", event, "is redacted; export the events as an operator")
    : findingAt("damaged", event, "does not match its hash");
}

/** An event without a hash is accepted only if a later export has the same event with a hash. */
function withoutHashes(events: readonly ExportedEvent[]): readonly Finding[] {
  if (events.every(isChained)) return [];
  const hashed = new Set(events.filter(isChained).map(contentOf));
  const [first, ...more] = events.filter((event) => !hashed.has(contentOf(event)));
  if (first === undefined) return [];
  const rest = more.length === 0 ? "has" : `and ${more.length} more have`;
  return [
    {
      kind: "unverified",
      message: `the event at line ${first.line} ${rest} no hash; a viewer's export has none`,
    },
  ];
}

/** Classifies the events whose predecessor is absent. Only the oldest may be in the middle of a chain. */
function gapsAt(starts: readonly Link[]): readonly Finding[] {
  // Leaders' clocks differ, so a small step back in time must not make the end of a gap look like the oldest event.
  const timeOf = ({ atMs, previousHash }: Link): number =>
    atMs - (previousHash === zeroHash ? clockSkewMs : 0);
  const [oldest, ...later] = starts.toSorted((a, b) => timeOf(a) - timeOf(b) || a.number - b.number);
  const isPartial = oldest !== undefined && oldest.previousHash !== zeroHash;
  return [
    ...(isPartial
      ? [findingAt("note", oldest, "is the oldest in the file; earlier events are not checked")]
      : []),
    ...later.map((start) =>
      start.previousHash === zeroHash
        ? findingAt(
            "new-chain",
            start,
            "starts a new chain, as after a deletion, a restore or a recovery from the cohort record",
          )
        : findingAt("damaged", start, "follows an event that is missing or was changed"),
    ),
  ];
}

/**
 * Returns whether the events name the first leaders of cohorts that were created in the same millisecond. Such
 * cohorts have event 1 in common, because it names no machine.
 */
function areCreatedAtOnce(branches: readonly Link[]): boolean {
  return (
    new Set(branches.map(({ actor }) => actor)).size === branches.length &&
    branches.every(
      ({ kind, number, atMs }) => kind === "steward" && number === 2 && atMs === branches[0]?.atMs,
    )
  );
}

/** Reports events with several successors. A fork is genuine if all branches but one record a recovery. */
function* forksIn(children: ReadonlyMap<string, readonly Link[]>): Generator<Finding> {
  // Maps each event to the nearest event at or after it that records a recovery.
  const recoveries = new Map<Link, Link | undefined>();
  for (const link of [...children.values()].flat().toSorted((a, b) => b.number - a.number)) {
    const later = children
      .get(link.hash)
      ?.map((one) => recoveries.get(one))
      .find(Boolean);
    recoveries.set(link, link.kind === "founded" || link.kind === "met" ? link : later);
  }
  for (const [previousHash, branches] of children) {
    const [first, second] = branches;
    if (previousHash === zeroHash || first === undefined || second === undefined) continue;
    if (areCreatedAtOnce(branches)) {
      yield findingAt(
        "new-chain",
        second,
        "starts a new chain, because several machines created the deployment at the same time",
      );
      continue;
    }
    const [a, b] = [first, second].map((one) => (recoveries.get(one) ?? one).epoch);
    const [one, other] = branches.filter((branch) => recoveries.get(branch) === undefined);
    if (one === undefined || other === undefined)
      yield findingAt(
        "fork",
        second,
        `and the event at line ${first.line} continue in different lineages, of epochs ${b} and ${a}`,
      );
    else if (isForkAtElection(one, other))
      yield findingAt(
        "unverified",
        other,
        `differs from the event at line ${one.line}: ${forkAtElectionText}`,
      );
    else
      yield findingAt(
        "damaged",
        other,
        `differs from the event at line ${one.line}, and no recovery explains that`,
      );
  }
}

/** A match of `previousHash` alone is not enough, because it would vouch for no event in the file. */
function checkAgainst({ number, hash }: Checkpoint, links: readonly Link[]): readonly Finding[] {
  const candidates = links.filter((one) => one.number === number);
  const [first] = candidates;
  if (first === undefined)
    return [{ kind: "unverified", number, message: `the file has no event ${number}` }];
  return candidates.some((one) => one.hash === hash)
    ? []
    : [findingAt("damaged", first, "does not have the given hash")];
}
