/**
 * Plain English for the causes in a deployment's history. Causes are replicated state that every release must
 * compute identically, so the stored text never changes and is reworded only for display. JSON output keeps
 * the stored text.
 */
import type { HistoryEvent, HistoryKind } from "../model/cohort/event.ts";
import { hostAccess } from "./refusal.ts";
import { createRewording, lookUp, type Table } from "./rewording.ts";

/** Why a replica, a run or a version started, stopped or failed. */
const cause: Table = {
  // Awards and admissions.
  "offered when the deployment was founded": "scheduled when the deployment was created",
  "best of 1 offers, 1 nodes asked": "the only offer, from the only candidate node",
  "best of 1 offers, {nodes} nodes asked": "the only offer from {nodes} queried nodes",
  "best of {offers} offers, {nodes} nodes asked": "best of {offers} offers from {nodes} queried nodes",
  "it was ready before the old one went": "it replaces an old replica",
  "less important replicas make room": "preempts lower-priority replicas",
  "its data is there": "the node has its data",
  "its node is back, and it goes on in place": "its node is back, and the replica stays on it",
  "it ran already, and goes on": "adopted while running",
  "its containers are well": "all containers are ready",
  "its probes have not answered yet": "waiting for its probes",
  // Released and broken promises.
  "1 replica is wanted": "scaled to 1 replica",
  "{count} replicas are wanted": "scaled to {count} replicas",
  "no longer wanted": "no longer needed",
  "nothing of it is left on the node": "removed from the node",
  "not in this node's book": "the node has no such replica",
  "{node} has nothing of it": "{node} has no such replica",
  "{node} no longer has it": "{node} no longer has the replica",
  "its node no longer has it": "its node no longer has the replica",
  "the node never promised it": "the node never admitted the replica",
  "{node} does not answer to the award": "{node} did not respond to the award",
  "another replica has its place": "replaced by another replica",
  "another replica serves in its place": "its replacement is ready",
  "another replica has run in its place for longer": "an older replica has the same slot",
  "its cohort does not want it any more": "no longer part of the deployment",
  "there is no room for another one beside it": "no capacity for an extra replica",
  "it may stay": "replacement cancelled",
  "it is tried anew": "retrying the failed version",
  "its try is over": "the attempt has ended",
  "{node} has less to do": "{node} has fewer replicas",
  "{node} gives its replicas away": "{node} is being drained",
  "{node} is without {label}": "{node} does not have {label}",
  "{node} is with {label}": "{node} has {label}",
  "{node} has as many others as may be on a machine": "{node} is at the limit of replicas per node",
  "made room for {*name}, which is more important": "preempted by {*name}, which has a higher priority",
  "its {image} is {digest}, that of its version {pin}":
    "runs {image} at {digest}, but its version uses {pin}",
  "the node leaves the fleet": "the node is leaving the fleet",
  "its node leaves the fleet": "its node is leaving the fleet",
  // Container exits. Keep "exited" or "ended" as the first word, because the timeline relies on that word to
  // form a sentence after the replica's name.
  "ended with {code}": "exited with {code}",
  "ended, and nobody saw how (the machine or its monitor stopped)":
    "exited with an unknown status (the machine or its monitor stopped)",
  "ended when its machine left the fleet, and nobody saw how":
    "exited with an unknown status when its machine left the fleet",
  "stopped because the other containers have ended": "stopped because the other containers exited",
  "a restart was asked for": "a restart was requested",
  "the machine has another build": "the machine runs a different Muster build",
  "its lease ended: no majority of its deployment's voters could be asked whether it may run on":
    "its lease expired: a quorum of the deployment's voters was unreachable",
  "waits for its lease: no majority of its deployment's voters has answered":
    "waits for its lease: a quorum of the deployment's voters is unreachable",
  "restart {count}: {exit}": "restart {count}: {exit}",
  // Failed steps and probes.
  "its lease is over": "its lease has expired",
  "no answer in {timeout} ms": "no response within {timeout} ms",
  "the hook before the stop failed: {cause}": "the preStop hook failed: {cause}",
  "{*path} was sealed by another fleet: declare its content anew":
    "{*path} was encrypted by another fleet: apply its content again",
  "the {kind} {name} was sealed by another fleet: set it anew":
    "the {kind} {name} was encrypted by another fleet: set it again",
  "its deployment has no copy of {name}: declare it anew":
    "its deployment has no copy of {name}: apply the deployment again",
  "the registry no longer has the {image} of this version ({digest}); {*command} takes what the tag means now":
    "the registry no longer has the {image} of this version ({digest}); {*command} uses the tag's current image",
  "{purpose} probe failed: no answer in {timeout} ms":
    "{purpose} probe failed: no response within {timeout} ms",
  "{purpose} probe failed: no answer in time": "{purpose} probe failed: timed out",
  "cannot run the hook before the stop: {cause}": "cannot run the preStop hook: {cause}",
  "cannot get the image: there is no image {image}": "image {image} not found",
  "cannot get the image: there is no image {image}: {*detail}": "image {image} not found: {*detail}",
  "cannot get the image: {cause}": "image pull failed: {cause}",
  "cannot {*step}: {cause}": "cannot {*step}: {cause}",
  "this machine cannot run it: {cause}": "the node cannot run the replica: {cause}",
  // Jobs.
  "the job is deleted": "the job was deleted",
  "it is no job any more": "the deployment is no longer a job",
  "run {run} took its place": "replaced by run {run}",
  "run {run} was at work": "run {run} was still active",
  "the run before it was at work for too long": "the previous run took too long",
  "no steward could begin it in time": "no leader was available to start it in time",
  "it found no place in time": "not scheduled in time",
  "it found no place in time: {reasons}": "not scheduled in time: {reasons}",
  "the cohort was founded anew, and the one before may have run it":
    "it may already have run before the deployment lost its quorum",
  "may have run halfway": "may have partly run",
  "may have run halfway: {cause}": "may have partly run: {cause}",
  "its cohort was founded anew": "the deployment was recovered after quorum loss",
  "its side of a cut has yielded": "it ran on the other side of a network partition",
  "run {run} begins": "run {run} started",
  "run {run} {result}: {cause}": "run {run} {result}: {cause}",
  // Failed and dropped versions.
  "{replica} has ended for good: ended with {code}": "{replica} exited with {code} and will not restart",
  "{replica} exited and will not restart: exited with {code}":
    "{replica} exited with {code} and will not restart",
  "{replica} has ended for good: {cause}": "{replica} exited and will not restart: {cause}",
  "{replica} exited and will not restart: {cause}": "{replica} exited and will not restart: {cause}",
  "{replica} has ended {count} times": "{replica} exited {count} times",
  "{replica} has ended {count} times, the last time: ended with {code}":
    "{replica} exited {count} times, most recently with code {code}",
  "{replica} has ended {count} times, the last time: exited with {code}":
    "{replica} exited {count} times, most recently with code {code}",
  "{replica} exited {count} times, most recently: exited with {code}":
    "{replica} exited {count} times, most recently with code {code}",
  "{replica} has ended {count} times, the last time: {cause}":
    "{replica} exited {count} times (last exit: {cause})",
  "{replica} exited {count} times, most recently: {cause}":
    "{replica} exited {count} times (last exit: {cause})",
  "{replica} cannot start: its program is not there": "{replica} cannot start: its program was not found",
  "has failed: {cause}": "failed: {cause}",
  "{name} has failed": "{name} failed",
  "{name} has failed: ended with {code}": "{name} failed with exit code {code}",
  "{name} has failed: exited with {code}": "{name} failed with exit code {code}",
  "{name} has failed: run {run} failed: {cause}": "run {run} of the job {name} failed: {cause}",
  "{name} has failed: {cause}": "{name} failed: {cause}",
  "{name} was taken back": "{name} was rolled back",
  "{name} was taken back: {cause}": "{name} was rolled back: {cause}",
  "{name} was declared otherwise meanwhile": "{name} was changed in the meantime",
  "{name} was not declared": "{name} was not created",
  "it waits for {name} to {reasons}": "it waits for {name} to {reasons}",
  "it is undone": "it was undone",
  "the version that runs is declared again": "the running version was applied again",
  "it was declared otherwise {where}": "the spec was changed {where}",
  "declared where this cohort was not heard": "applied on the other side of a network partition",
  "a machine that is lost may still run {name}, which was begun as {old}":
    "a lost machine may still run {name} with the guarantee {old}",
  "what runs of {name} was begun as {old}, and cannot become {new}":
    "the running replicas of {name} cannot change their guarantee from {old} to {new}",
  // Causes with a suffix or a container's name.
  "{cause}; not started again: restartLimit is {limit}":
    "{cause}; not started again: restartLimit is {limit}",
  "{container}: {cause}": "{container}: {cause}",
};

/** Nodes that lack CPU or memory. */
const shortages: Table = {
  "1 node: not enough disk space {*amounts}": "not enough disk space on 1 node {*amounts}",
  "{count} nodes: not enough disk space {*amounts}": "not enough disk space on {count} nodes {*amounts}",
  "1 node: not enough {resource} {*amounts}": "not enough {resource} on 1 node {*amounts}",
  "{count} nodes: not enough {resource} {*amounts}": "not enough {resource} on {count} nodes {*amounts}",
};

/** One item in a list of reasons why replicas are not scheduled. */
const reasons: Table = {
  "all replicas have a place": "all replicas are scheduled",
  "no node could be asked": "no node is available",
  "no answer to the call": "did not respond to the request for offers",
  "tainted no-overlay": "has the taint no-overlay (muster net shows why)",
  "leaves the fleet": "is leaving the fleet",
  "takes nothing new until {*command}": "is cordoned until {*command}",
  "takes nothing of the namespace {name}": "does not accept the namespace {name}",
  "takes no image {image}": "does not accept the image {image}",
  "takes no {access}": "does not accept {access}",
  "this machine cannot run it: {cause}": "cannot run the replica: {cause}",
  "still has to stop what was replaced while it was lost":
    "must first stop replicas that were replaced while it was down",
  "runs an earlier release, which does not know all of the spec":
    "runs an older release that does not support this spec",
  "less important replicas can make room": "lower-priority replicas can be preempted",
  "made room for {*name}": "preempted by {*name}",
  "with as many of its replicas as may be on a machine": "at the limit of replicas per node",
  "with {*other}, which is to be apart from {*name}":
    "runs {*other}, which must not share a node with {*name}",
  "port {port} serves one replica a node": "port {port} allows only one replica per node",
  "its network is the machine's, which has one replica of it at most":
    "host networking allows only one replica per node",
  "has {count} promises, the most it makes": "has reached the limit of {count} replicas",
  "promise {id} was released here already": "promise {id} was already released on this node",
  "the update waits, and what runs goes on": "the update is blocked, and the old replicas keep running",
  "start {node} again, or give the data up: {*command}":
    "start {node} again, or abandon the data: {*command}",
  "change {node} or the declaration so that they fit, or give the data up: {*list} names it, and {*remove} removes it":
    "change {node} or the spec so that they match, or abandon the data: {*list} lists it, and {*remove} removes it",
  "{*who} data on {node}, which refuses: {reasons}": "{*who} data on {node}, which refuses: {reasons}",
  ...shortages,
  "{count} node: {reasons}": "{count} node: {reasons}",
  "{count} nodes: {reasons}": "{count} nodes: {reasons}",
  "promise {id} was released here or is another one, or the node leaves":
    "promise {id} was already released or conflicts with another, or the node is leaving",
  "where its data is could not be found out: {*error}": "cannot determine where its data is: {*error}",
  // Dependencies.
  "waits for {name} to {reasons}": "waits for {name} to {reasons}",
  "end well": "complete",
  "end well: {reasons}": "complete: {reasons}",
  "be ready: {reasons}": "be ready: {reasons}",
  "be started: {reasons}": "be started: {reasons}",
  "{name} has ended well": "{name} has completed",
  "it has ended": "it has exited",
  "it is not declared yet": "it has not been created yet",
  "its steward runs an earlier release": "its leader runs an older release",
  "{node}: {reasons}": "{node}: {reasons}",
  "{*other} has ports of the machine for itself already": "{*other} already uses this node's host ports",
};

const partitioned = "where this cohort was not heard";
const forgotten = "last, as its guardians know";

/**
 * Events about a spec change made in another lineage. The cohort learns of such a change after a network
 * partition heals, or from the directory record.
 */
const merges: Table = Object.fromEntries(
  [
    [partitioned, "on the other side of a network partition"],
    [forgotten, "according to the directory record"],
  ].flatMap(([stored, shown]) => [
    [
      `it was {change} ${stored}, and {conflict}: what was declared here holds. To have the other: {*commands}`,
      `the deployment was {change} ${shown}, but {conflict}, so this side's spec stays. To use the other: {*commands}`,
    ],
    [`it was {change} ${stored}`, `the deployment was {change} ${shown}`],
  ]),
);

const nested = {
  access: hostAccess,
  cause,
  reasons,
  exit: { ...cause, "{container} {cause}": "{container} {cause}" },
  where: {
    [partitioned]: "on the other side of a network partition",
    [forgotten]: "in the directory record",
  },
  change: { "declared as {*spec}": "changed to {*spec}" },
  conflict: {
    "changed here as well": "it was changed here too",
    "its replicas here have another guarantee": "the replicas here have a different guarantee",
  },
  losses: {
    "{*nodes} has forgotten it, {*count}": "{*nodes} has no copy of the state ({*count})",
    "{*nodes} have forgotten it, {*count}": "{*nodes} have no copy of the state ({*count})",
    "{*nodes} is lost, {*count}": "{*nodes} is lost ({*count})",
    "{*nodes} are lost, {*count}": "{*nodes} are lost ({*count})",
  },
  source: {
    "its guardians knew what was declared": "restored from the directory record",
    "{node} knew it up to entry {index}": "restored from {node} at log index {index}",
  },
} satisfies Readonly<Record<string, Table>>;

/** The rewording table for each event kind. Kinds that are not listed use the table `cause`. */
const byKind: Readonly<Partial<Record<HistoryKind, Table>>> = {
  declared: {
    "founded with 1 of {*spec}": "created with 1 replica of {*spec}",
    "founded with {count} of {*spec}": "created with {count} replicas of {*spec}",
    "another image for {*spec}": "new image for {*spec}",
    "back to version {version}: {*spec}": "rollback to version {version}: {*spec}",
    "the data of {*replicas} is given up": "the data of {*replicas} was abandoned",
    "config {*names} has the content that runs": "config {*names} matches the running content",
    "secret {*names} has the content that runs": "secret {*names} matches the running content",
    ...merges,
  },
  founded: {
    "founded anew: {losses}; {source}": "recovered after quorum loss: {losses}; {source}",
  },
  met: {
    "this cohort holds: other machines knew another one, or more than most of its voters remember":
      "this cohort's state wins over a different or newer state on other machines",
  },
  conflict: merges,
  scaled: {
    "{from} -> {to} replicas, one on each machine for it":
      "{from} -> {to} replicas, one per matching machine",
    "CPU at {load} of the reserved, wanted {target}: {*step}":
      "CPU at {load} of the reservation, target {target}: {*step}",
  },
  deleted: {
    "deletion asked for, {count} replicas to release": "deletion requested, {count} replicas to stop",
    ...merges,
  },
  failed: {
    "version {*new} has failed, version {*old} comes back: {cause}":
      "version {*new} failed, rolling back to version {*old}: {cause}",
    "version {*new} has failed and is paused: {cause}": "version {*new} failed and is paused: {cause}",
    "version {*new} is taken back before it began: {cause}":
      "version {*new} was cancelled before it started: {cause}",
  },
  updated: { "version {*version} runs": "version {*version} is running" },
  held: {
    "the update to {*images} is dropped: {cause}": "the update to {*images} was dropped: {cause}",
    "the update to {*images} goes on: {reasons}": "the update to {*images} continues: {reasons}",
    "the update to {*images} is held: {reasons}": "the update to {*images} is still waiting: {reasons}",
    "the update to {*images} waits for {name} to {reasons}":
      "the update to {*images} waits for {name} to {reasons}",
  },
  paused: { "no further replica gets another version": "no more replicas are updated" },
  resumed: { "further replicas get the version that is declared": "the update continues" },
  steward: { "leads since term {term}": "elected in term {term}" },
  "handing-over": { "{*problem}, and {node} has room": "{*problem}, and {node} has free capacity" },
  "voter-added": { "{node} votes, {count} voters": "{node} became a voter, {count} in total" },
  "voter-removed": {
    "{node} votes no more, {count} voters": "{node} is no longer a voter, {count} in total",
  },
  refused: reasons,
  unplaceable: reasons,
  placeable: reasons,
};

const kindLabels: Readonly<Partial<Record<HistoryKind, string>>> = {
  founded: "recovered",
  met: "merged",
  called: "scheduling",
  broken: "lost",
  stayed: "not-moved",
  steward: "leader",
  "handing-over": "handover",
  unplaceable: "unschedulable",
  placeable: "schedulable",
};

/** Event kinds whose stored cause uses the plural "replicas" even for a count of 1. */
const kindsWithCount: ReadonlySet<string> = new Set(["declared", "scaled", "deleted"]);

const reword = createRewording(nested, [reasons]);

/** Returns an event's cause in plain English. Unknown text, such as a newer release's, is returned unchanged. */
export function formatCause(event: Pick<HistoryEvent, "kind" | "cause">): string {
  const shown = reword(event.cause, lookUp(byKind, event.kind) ?? cause);
  return kindsWithCount.has(event.kind) ? shown.replace(/(?<=^| )1 replicas\b/, "1 replica") : shown;
}

/**
 * Like `formatCause`, for a cause that is stored outside the history, such as why a version or a run failed,
 * or why a replica exited.
 */
export function formatReason(text: string): string {
  return reword(text, cause);
}

/** Like `formatReason`, for an exit cause that may begin with the name of a container. */
export function formatExitReason(text: string): string {
  return reword(text, nested.exit);
}

/** Joins and rewords the stored reasons why a deployment or its update is not scheduled. */
export function formatSchedulingReasons(lines: readonly string[]): string {
  return reword(lines.join("; "), reasons);
}

/**
 * Rewords only a shortage of CPU or memory. Use this function for text that the API has yet to redact,
 * because redaction matches the stored wording of all other scheduling reasons.
 */
export function formatShortage(line: string): string {
  return reword(line, shortages);
}

/** Returns the label of an event's kind in text output. */
export function formatKind(kind: HistoryEvent["kind"]): string {
  return lookUp(kindLabels, kind) ?? kind;
}
