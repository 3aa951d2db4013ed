/** Refusals of requests, which a cohort stores as its responses. A refusal needs a row only if it has a shown text. */

export const requestRows = {
  "already-exists": { stored: "{name} exists already", shown: "{name} already exists" },
  "already-deleted": { stored: "{name} is deleted", shown: "{name} has been deleted" },
  "changed-meanwhile": {
    stored: "{name} was declared otherwise in the meantime",
    shown: "{name} was changed in the meantime",
  },
  "wrong-cohort": {
    stored: "a declaration of {other} came to the cohort of {name}",
    shown: "the spec of {other} was sent to the cohort of {name}",
  },
  "no-earlier-version": {
    stored: "{name} has no earlier version that ran",
    shown: "{name} has no earlier version that ran successfully",
  },
  "guarantee-on-lost-node": {
    stored: "a machine that is lost may still run {name}, which was begun as {from}",
    shown: "a lost machine may still run {name} with the guarantee {from}",
  },
  "guarantee-in-use": {
    stored: "what runs of {name} was begun as {from}, and cannot become {to}",
    shown: "the running replicas of {name} cannot change their guarantee from {from} to {to}",
  },
  "invalid-count": {
    stored: "{count:number} is not a number of replicas",
    shown: "{count} is not a valid replica count",
  },
  "is-job": {
    stored: "{name} is a job: it is on with 1 replica, and stopped with 0",
    shown: "{name} is a job: scale it to 1 to enable it, or to 0 to stop it",
  },
  // A spec stores `min: 0` as a minimum of 1 with a sleep policy, so the special case must be true for both.
  "is-autoscaled": {
    stored: "{name} follows its load, by the field scale: {scale:text}",
    shown: "{name} is autoscaled by its field scale: {scale}",
    special: {
      "{name} follows its load, by the field scale: 1 to {rest:text}":
        "{name} is autoscaled by its field scale: up to {rest}",
    },
  },
  "is-everywhere": {
    stored: "{name} has one replica on each machine for it, however many there are",
    shown: "{name} runs one replica on every matching machine, so its replica count cannot be set",
  },
  "not-a-job": {
    stored: "{name} is no job, and has no runs",
    shown: "{name} is not a job, so it has no runs",
  },
  "job-idle": {
    stored: "{name} begins no run: {cause:cause}",
    shown: "cannot start a run of {name}: {cause}",
  },
  "no-active-run": { stored: "no run of {name} is at work", shown: "{name} has no active run" },
  "run-active": {
    stored: "run {run:number} of {name} is at work",
    shown: "run {run} of {name} is still active",
  },
  "run-not-active": {
    stored: "run {run:number} of {name} is not at work",
    shown: "run {run} of {name} is not active",
  },
  "lock-not-held": {
    stored: "the lock {name} is not held with the fence {fence:number}; nothing was changed",
    shown: "the lock {name} is not held with the fencing token {fence}; nothing was changed",
  },
  // `subject` is a deployment, or one of its versions.
  "has-host-access": {
    stored:
      "{subject:text} reaches the machine ({access:hostAccess}), and only an operator may declare, change or enter such a deployment",
    shown: "{subject} has host access ({access}), so only an operator may deploy, change or enter it",
  },
  "has-unknown-access": {
    stored:
      "{subject:text} reaches the machine ({access:text}), and only an operator may declare, change or enter such a deployment",
    shown: "{subject} has host access ({access}), so only an operator may deploy, change or enter it",
  },
  "has-api-access": {
    stored:
      "{subject:text} has rights at the API (the field api), and only an operator may declare, change or enter such a deployment",
    shown: "{subject} has API access (the field api), so only an operator may deploy, change or enter it",
  },
  "adds-privilege": {
    stored: "{subject:text} asks for {privilege:error}, and only an operator may add that to a deployment",
    shown: "{subject} requests {privilege}, which only an operator may add to a deployment",
  },
  "host-port": { stored: "the machines' port {port}", shown: "the host port {port}" },
  // A refusal and a note of the node that receives the request. No cohort stores them.
  "in-minority": {
    stored:
      "this node reaches fewer than half of the fleet's {size:text} machines, and the others ({nodes:text}) may still be running; nothing was changed",
  },
  "may-conflict": {
    stored: "this change may conflict with changes on {nodes:text}, which this node cannot reach",
  },
  // Next steps.
  "retry-after-deletion": {
    stored: "try again when it is gone",
    shown: "try again when the deletion has finished",
  },
  "check-spec": {
    stored: "look at it again, and repeat what is still wanted",
    shown: "check its current spec, and retry if the change is still needed",
  },
  "check-value": {
    stored: "read it again, and repeat what is still wanted",
    shown: "read the value again, and retry if the change is still needed",
  },
  "list-versions": {
    stored: "{command:text} lists those that are kept",
    shown: "{command} lists the available versions",
  },
  "start-lost-node": {
    stored: "start that machine again, or declare it under another name",
    shown: "start that machine again, or deploy under another name",
  },
  "stop-first": {
    stored: "end it first ({command:text}), then declare it anew",
    shown: "stop it first ({command}), then apply it again",
  },
  "use-valid-count": {
    stored: "ask for a whole number from 0 to {max:number}",
    shown: "use a whole number from 0 to {max}",
  },
  "set-parallel": {
    stored: "say by job.parallel how many work at a time",
    shown: "set job.parallel to run several tasks at a time",
  },
  "set-scale": {
    stored:
      "apply it with another scale.min or scale.max, or without scale; or end all replicas by {command:text}",
    shown:
      "apply it with another scale.min or scale.max, or without scale; or stop all replicas with {command}",
  },
  "set-place": {
    stored: "say by place which machines these are, or end all replicas by {command:text}",
    shown: "select the machines with the field place, or stop all replicas with {command}",
  },
  "set-job": { stored: "declare it with the field job", shown: "add the field job to its spec" },
  "wait-for-run": {
    stored: "wait for its end, or end it first",
    shown: "wait for the run to finish, or stop it first",
  },
  "lock-again": {
    stored: "stop the work, and take the lock again",
    shown: "stop the work, and acquire the lock again",
  },
} as const;
