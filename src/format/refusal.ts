/**
 * Plain English for the refusals that a cohort computes when it applies a request. A refusal is stored in the
 * replicated state as the request's response, so every release must compute the same text. The API rewords
 * the text before returning it to the caller.
 */
import type { Problem } from "../model/problems/problem.ts";
import { createRewording, type Table } from "./rewording.ts";

/** The kinds of host access, as `accessRules` in model/fleet/node-policy.ts stores them. */
export const hostAccess: Table = {
  "program of the machine": "a host process",
  "runtime but runc, crun and runsc": "a custom runtime executable or shim",
  "privileged container": "a privileged container",
  "container with added capabilities": "a container with added capabilities",
  "container with all system calls": "a container without a system call filter",
  "container with devices of the machine": "a container with host devices",
  "replica in the machine's network": "a replica with host networking",
  "replica that sees the machine's processes": "a replica in the host's PID namespace",
  "replica with the machine's IPC": "a replica in the host's IPC namespace",
  "container with paths of the machine": "a container that mounts host paths",
  "container with an NFS or SMB volume": "a container with an NFS or SMB volume",
  "CSI driver or custom CSI volume":
    "a CSI driver, or a CSI volume with its own id, parameters, secret or fsType",
  "replica with api": "a replica with API access",
};

const messages: Table = {
  // Deployments.
  "{name} exists already": "{name} already exists",
  "{name} is deleted": "{name} has been deleted",
  "{name} was declared otherwise in the meantime": "{name} was changed in the meantime",
  "a declaration of {other} came to the cohort of {name}":
    "the spec of {other} was sent to the cohort of {name}",
  "{name} has no earlier version that ran": "{name} has no earlier version that ran successfully",
  "a machine that is lost may still run {name}, which was begun as {old}":
    "a lost machine may still run {name} with the guarantee {old}",
  "what runs of {name} was begun as {old}, and cannot become {new}":
    "the running replicas of {name} cannot change their guarantee from {old} to {new}",
  // Scaling.
  "{count} is not a number of replicas": "{count} is not a valid replica count",
  "{name} is a job: it is on with 1 replica, and stopped with 0":
    "{name} is a job: scale it to 1 to enable it, or to 0 to stop it",
  // A spec stores `min: 0` as a minimum of 1 with a sleep policy, so the wording must be true for both.
  "{name} follows its load, by the field scale: 1 to {*rest}":
    "{name} is autoscaled by its field scale: up to {*rest}",
  "{name} follows its load, by the field scale: {*scale}":
    "{name} is autoscaled by its field scale: {*scale}",
  "{name} has one replica on each machine for it, however many there are":
    "{name} runs one replica on every matching machine, so its replica count cannot be set",
  // Jobs.
  "{name} is no job, and has no runs": "{name} is not a job, so it has no runs",
  "{name} begins no run: {idle}": "cannot start a run of {name}: {idle}",
  "no run of {name} is at work": "{name} has no active run",
  "run {run} of {name} is at work": "run {run} of {name} is still active",
  "run {run} of {name} is not at work": "run {run} of {name} is not active",
  // Stores.
  "the lock {name} is not held with the fence {fence}; nothing was changed":
    "the lock {name} is not held with the fencing token {fence}; nothing was changed",
  // Permissions. `subject` is the deployment's name, preceded by the API's description of the caller.
  "{*subject} reaches the machine ({access}), and only an operator may declare, change or enter such a deployment":
    "{*subject} has host access ({access}), so only an operator may deploy, change or enter it",
  "{*subject} has rights at the API (the field api), and only an operator may declare, change or enter such a deployment":
    "{*subject} has API access (the field api), so only an operator may deploy, change or enter it",
  "{*subject} asks for {privilege}, and only an operator may add that to a deployment":
    "{*subject} requests {privilege}, which only an operator may add to a deployment",
};

const hints: Table = {
  "try again when it is gone": "try again when the deletion has finished",
  "look at it again, and repeat what is still wanted":
    "check its current spec, and retry if the change is still needed",
  "read it again, and repeat what is still wanted":
    "read the value again, and retry if the change is still needed",
  "{*command} lists those that are kept": "{*command} lists the available versions",
  "start that machine again, or declare it under another name":
    "start that machine again, or deploy under another name",
  "end it first ({*command}), then declare it anew": "stop it first ({*command}), then apply it again",
  "ask for a whole number from 0 to {max}": "use a whole number from 0 to {max}",
  "say by job.parallel how many work at a time": "set job.parallel to run several tasks at a time",
  "apply it with another scale.min or scale.max, or without scale; or end all replicas by {*command}":
    "apply it with another scale.min or scale.max, or without scale; or stop all replicas with {*command}",
  "say by place which machines these are, or end all replicas by {*command}":
    "select the machines with the field place, or stop all replicas with {*command}",
  "declare it with the field job": "add the field job to its spec",
  "wait for its end, or end it first": "wait for the run to finish, or stop it first",
  "stop the work, and take the lock again": "stop the work, and acquire the lock again",
};

const reword = createRewording({
  access: hostAccess,
  idle: {
    "the job is deleted": "the job was deleted",
    "it is no job any more": "the deployment is no longer a job",
  },
  privilege: { "the machines' port {*port}": "the host port {*port}" },
});

/** Returns a stored refusal in plain English. The text of any other problem is unchanged. */
export function formatRefusal(problem: Problem): Problem {
  const { message, next } = problem;
  return {
    ...problem,
    message: formatRefusalMessage(message),
    ...(next === undefined ? {} : { next: reword(next, hints) }),
  };
}

/** Like `formatRefusal`, for a message alone. */
export function formatRefusalMessage(message: string): string {
  return reword(message, messages);
}
