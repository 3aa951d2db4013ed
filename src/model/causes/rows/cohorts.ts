/** The decisions of a cohort: about the spec, versions, replicas, runs and its own members. */
import { commandName } from "../../problems/advice-text.ts";

export const cohortRows = {
  // Changes to the spec. `count` is a number, or a change such as `2 -> 3`.
  created: {
    stored: "founded with {count:number} of {images:text}[, after {dependencies:text}]",
    shown: "created with {count} replicas of {images}[, after {dependencies}]",
  },
  "settings-changed": "{count:number} replicas[, {changes:text}]",
  scaled: "{from:number} -> {to:number} replicas[, {changes:text}]",
  "scaled-to-nodes": {
    stored: "{from:number} -> {to:number} replicas, one on each machine for it",
    shown: "{from} -> {to} replicas, one per matching machine",
  },
  autoscaled: {
    stored: "CPU at {load:number}% of the reserved, wanted {target:number}%: {step:text}",
    shown: "CPU at {load}% of the reservation, target {target}%: {step}",
  },
  "new-version": "{count:text} replicas of {spec:text}",
  restart: "restart of {count:text} replicas of {spec:text}",
  "new-image": {
    stored: "another image for {count:text} replicas of {spec:text}",
    shown: "new image for {count} replicas of {spec}",
  },
  rollback: {
    stored: "back to version {version:number}: {count:text} replicas of {spec:text}",
    shown: "rollback to version {version}: {count} replicas of {spec}",
  },
  "new-config": "{configs:text} for {count:text} replicas of {spec:text}",
  "config-unchanged": {
    stored: "{configs:text} has the content that runs",
    shown: "{configs} matches the running content",
  },
  "config-reloaded": "{configs:text} is reloaded",
  "config-for-next-run": "{configs:text} is for the next run",
  "deletion-requested": {
    stored: "deletion asked for, {count:number} replicas to release",
    shown: "deletion requested, {count} replicas to stop",
  },
  // Versions. `version` is a number, followed by the version's images.
  "version-running": { stored: "version {version:text} runs", shown: "version {version} is running" },
  "version-retried": {
    stored: "version {version:text} has failed and is still being tried: {cause:cause}",
    shown: "version {version} failed and is still being tried: {cause}",
  },
  "version-kept": {
    stored: "version {version:text} has failed and is kept for its data: {cause:cause}",
    shown: `version {version} failed and was not rolled back, to protect its data (go back with ${commandName("undo")}, and volume restore if needed): {cause}`,
  },
  "version-paused": {
    stored: "version {version:text} has failed and is paused: {cause:cause}",
    shown: "version {version} failed and is paused: {cause}",
  },
  "version-rolled-back": {
    stored: "version {version:text} has failed, version {former:text} comes back: {cause:cause}",
    shown: "version {version} failed, rolling back to version {former}: {cause}",
  },
  "version-cancelled": {
    stored: "version {version:text} is taken back before it began: {cause:cause}",
    shown: "version {version} was cancelled before it started: {cause}",
  },
  "config-failed": { stored: "has failed: {cause:cause}", shown: "failed: {cause}" },
  "config-undone": "was undone",
  paused: { stored: "no further replica gets another version", shown: "no more replicas are updated" },
  resumed: { stored: "further replicas get the version that is declared", shown: "the update continues" },
  "update-held": {
    stored: "the update to {images:text} {reasons:causes}",
    special: {
      "the update to {image} and {count:number} more {reasons:causes}":
        "the update to {image} and {count} more {reasons}",
    },
  },
  "update-still-held": {
    stored: "the update to {images:text} is held: {reasons:causes}",
    shown: "the update to {images} is still waiting: {reasons}",
  },
  "update-continues": {
    stored: "the update to {images:text} goes on: {reasons:causes}",
    shown: "the update to {images} continues: {reasons}",
  },
  "update-dropped": {
    stored: "the update to {images:text} is dropped: {cause:cause}",
    shown: "the update to {images} was dropped: {cause}",
  },
  undone: { stored: "it is undone", shown: "it was undone" },
  "applied-again": {
    stored: "the version that runs is declared again",
    shown: "the running version was applied again",
  },
  "replica-exited": {
    stored: "{replica} exited and will not restart: {cause:cause}",
    earlier: "{replica} has ended for good: {cause:cause}",
    special: {
      "{replica} exited and will not restart: {how:ended|exited} with {code:number}":
        "{replica} exited with {code} and will not restart",
    },
  },
  "crash-loop": {
    stored: "{replica} exited {count:number} times[, most recently: {cause:cause}]",
    shown: "{replica} exited {count} times[ (last exit: {cause})]",
    earlier: "{replica} has ended {count:number} times[, the last time: {cause:cause}]",
    special: {
      "{replica} exited {count:number} times, most recently: {how:ended|exited} with {code:number}":
        "{replica} exited {count} times, most recently with code {code}",
    },
  },
  "replica-cannot-start": "{replica} cannot start: {cause:cause}",
  "program-missing": { stored: "its program was not found", earlier: "its program is not there" },
  "ready-timeout": "{replica} is not ready after {seconds:number} s[: {cause:cause}]",
  "outage-timeout":
    "{replica} is not ready after {seconds:number} s, and no other replica serves[: {cause:cause}]",
  "requests-failed":
    "{errors:number} of {requests:number} requests failed, against {oldErrors:number} of {oldRequests:number} in the previous version",
  // Awards and reports.
  "first-offer": {
    stored: "offered when the deployment was founded",
    shown: "scheduled when the deployment was created",
  },
  "best-offer": {
    stored: "best of {offers:number} offers, {nodes:number} nodes asked",
    shown: "best of {offers} offers from {nodes} queried nodes",
    special: {
      "best of 1 offers, 1 nodes asked": "the only offer, from the only candidate node",
      "best of 1 offers, {nodes:number} nodes asked": "the only offer from {nodes} queried nodes",
    },
  },
  "next-offer": "next best offer",
  replacement: { stored: "it was ready before the old one went", shown: "it replaces an old replica" },
  preempts: { stored: "less important replicas make room", shown: "preempts lower-priority replicas" },
  "has-data": { stored: "its data is there", shown: "the node has its data" },
  admitted: "admitted by the node",
  "node-returned": {
    stored: "its node is back, and it goes on in place",
    shown: "its node is back, and the replica stays on it",
  },
  adopted: { stored: "it ran already, and goes on", shown: "adopted while running" },
  reported: "reported",
  ready: { stored: "its containers are well", shown: "all containers are ready" },
  "awaiting-probes": { stored: "its probes have not answered yet", shown: "waiting for its probes" },
  idle: "the replica was idle",
  "idle-often": "the replica was idle; further sleeps are recorded once a day",
  awake: "the replica is ready for clients",
  // Replaced, released and lost replicas.
  "scaled-to-one": { stored: "1 replica is wanted", shown: "scaled to 1 replica" },
  "replacement-requested": "a new instance was requested",
  "scaled-down": { stored: "{count:number} replicas are wanted", shown: "scaled to {count} replicas" },
  deleted: "the deployment is deleted",
  "lineage-deleted": "the deployment was deleted",
  "not-needed": { stored: "no longer wanted", shown: "no longer needed" },
  removed: { stored: "nothing of it is left on the node", shown: "removed from the node" },
  "node-dead": "node {node} is dead",
  "node-left": "node {node} has left the fleet",
  "node-shut-down": "node {node} has shut down",
  "node-shutting-down": "node {node} is shutting down",
  "unknown-to-node": { stored: "{node} has nothing of it", shown: "{node} has no such replica" },
  "gone-from-node": { stored: "{node} no longer has it", shown: "{node} no longer has the replica" },
  "replica-gone": { stored: "its node no longer has it", shown: "its node no longer has the replica" },
  "never-admitted": { stored: "the node never promised it", shown: "the node never admitted the replica" },
  "award-timeout": {
    stored: "{node} does not answer to the award",
    shown: "{node} did not respond to the award",
  },
  outdated: "replaced by version {version:number} of the spec",
  "other-digest": {
    stored: "its {image} is {digest}, that of its version {pin}",
    shown: "runs {image} at {digest}, but its version uses {pin}",
  },
  replaced: { stored: "another replica has its place", shown: "replaced by another replica" },
  "replacement-ready": { stored: "another replica serves in its place", shown: "its replacement is ready" },
  "slot-taken": {
    stored: "another replica has run in its place for longer",
    shown: "an older replica has the same slot",
  },
  "original-returned": "the original replica on {node} is back",
  "node-flapping": "node {node} has had repeated outages",
  "no-spare-capacity": {
    stored: "there is no room for another one beside it",
    shown: "no capacity for an extra replica",
  },
  "replacement-cancelled": { stored: "it may stay", shown: "replacement cancelled" },
  retried: { stored: "it is tried anew", shown: "retrying the failed version" },
  rebalanced: { stored: "{node} has less to do", shown: "{node} has fewer replicas" },
  drained: { stored: "{node} gives its replicas away", shown: "{node} is being drained" },
  misplaced: {
    stored: "{node} is {misfit:cause}",
    special: {
      "{node} is tainted {taint}": "{node} is tainted {taint}",
      "{node} is without {label}": "{node} does not have {label}",
      "{node} is with {label}": "{node} has {label}",
    },
  },
  "over-node-limit": {
    stored: "{node} has as many others as may be on a machine",
    shown: "{node} is at the limit of replicas per node",
  },
  // Jobs.
  "run-started": { stored: "run {run:number} begins", shown: "run {run} started" },
  "run-result": "run {run:number} {result}[: {cause:cause}]",
  "run-replaced": { stored: "run {run:number} took its place", shown: "replaced by run {run}" },
  "run-overlaps": { stored: "run {run:number} was at work", shown: "run {run} was still active" },
  "run-stopped": "by {user:text}",
  "previous-run-too-long": {
    stored: "the run before it was at work for too long",
    shown: "the previous run took too long",
  },
  "no-leader-in-time": {
    stored: "no steward could begin it in time",
    shown: "no leader was available to start it in time",
  },
  "not-scheduled-in-time": {
    stored: "it found no place in time[: {reasons:causes}]",
    shown: "not scheduled in time[: {reasons}]",
  },
  "may-have-run": {
    stored: "the cohort was founded anew, and the one before may have run it",
    shown: "it may already have run before the deployment lost its quorum",
  },
  "partly-run": { stored: "may have run halfway[: {cause:cause}]", shown: "may have partly run[: {cause}]" },
  "lost-in-recovery": {
    stored: "its cohort was founded anew",
    shown: "the deployment was recovered after quorum loss",
  },
  "lost-in-restore": "the fleet was restored from a backup",
  "lost-in-partition": {
    stored: "its side of a cut has yielded",
    shown: "it ran on the other side of a network partition",
  },
  "attempt-cannot-start": "it cannot be started",
  "attempt-ended": { stored: "its try is over", shown: "the attempt has ended" },
  "job-deleted": { stored: "the job is deleted", shown: "the job was deleted" },
  "job-removed": { stored: "it is no job any more", shown: "the deployment is no longer a job" },
  "job-stopped": "the job is stopped",
  "job-paused": "the job is paused",
  "job-expired": "the finished job has expired",
  "run-deadline": "the run exceeded its deadline of {seconds:number} s",
  "completions-failed": "{count:number} of the completions failed",
  "job-waiting": "the job waits for other deployments",
  // Members, recoveries and merges.
  elected: { stored: "leads since term {term:number}", shown: "elected in term {term}" },
  "leader-transfer": {
    stored: "{from} {problem:is nearly full|is much smaller}, and {to} has room",
    shown: "{from} {problem}, and {to} has free capacity",
  },
  "voter-added": {
    stored: "{node} votes, {count:number} voters",
    shown: "{node} became a voter, {count} in total",
  },
  "voter-removed": {
    stored: "{node} votes no more, {count:number} voters",
    shown: "{node} is no longer a voter, {count} in total",
  },
  recovered: {
    stored: "founded anew: {losses:cause}; {source:cause}",
    shown: "recovered after quorum loss: {losses}; {source}",
  },
  "voters-lost": {
    stored: "{dead:text} {are:is|are} lost, {count:number} of its {voters:number} voters",
    shown: "{dead} {are} lost ({count} of its {voters} voters)",
  },
  "voters-empty": {
    stored: "{empty:text} {have:has|have} forgotten it, {count:number} of its {voters:number} voters",
    shown: "{empty} {have} no copy of the state ({count} of its {voters} voters)",
  },
  "voters-lost-and-empty": {
    stored:
      "{dead:text} {are:is|are} lost and {empty:text} {have:has|have} forgotten it, {count:number} of its {voters:number} voters",
    shown: "{dead} {are} lost and {empty} {have} no copy of the state ({count} of its {voters} voters)",
  },
  "no-voters-lost": {
    stored: ", 0 of its {voters:number} voters",
    shown: "none of its {voters} voters is lost",
  },
  "from-record": {
    stored: "its guardians knew what was declared",
    shown: "restored from the cohort record",
  },
  "from-member": {
    stored: "{node} knew it up to entry {index:number}",
    shown: "restored from {node} at log index {index}",
  },
  merged: {
    stored: "this cohort holds: other machines knew another one, or more than most of its voters remember",
    shown: "kept this state instead of a different one on other machines",
  },
  "change-adopted": {
    stored: "it was {change:cause} {where:otherLineage}",
    shown: "the deployment was {change} {where}",
  },
  "change-conflicts": {
    stored:
      "it was {change:cause} {where:otherLineage}, and {conflict:conflict}: what was declared here holds. To have the other: {commands:text}",
    shown:
      "the deployment was {change} {where}, but {conflict}, so this side's spec stays. To use the other: {commands}",
  },
  "change-discarded":
    "the deployment was also {change:cause} on other machines, and that change was discarded",
  "changes-discarded":
    "{count:number} acknowledged {changes:change|changes} may be lost, because a machine's disk was restored to an older state; check the latest changes, and repeat the missing ones",
  "other-spec": {
    stored: "declared as {count:number} {replicas:replica|replicas} of {spec:text}",
    shown: "changed to {count} {replicas} of {spec}",
  },
  "other-deletion": "deleted",
  "other-steering": "told to {action:pause|resume} its updates",
  "changed-elsewhere": {
    stored: "it was declared otherwise {where:otherLineage}",
    shown: "the spec was changed {where}",
  },
  "applied-elsewhere": {
    stored: "declared where this cohort was not heard",
    shown: "applied on the other side of a network partition",
  },
} as const;
