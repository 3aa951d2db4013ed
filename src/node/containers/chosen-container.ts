/**
 * Resolves the container that a request such as exec or copy refers to. The node that receives the request
 * selects the replica, and the replica's node finds the container's latest run.
 */
import type { ContainerChoice } from "../../api/containers.ts";
import { advise } from "../../model/problems/advice-text.ts";
import { machineProblem, viewProblem, unknownReachProblem } from "../../model/permissions/confinement.ts";
import { baseHash } from "../../model/deployment/spec-version.ts";
import type { PromiseId } from "../../model/ids.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { mainContainer } from "../../model/deployment/template.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";

export interface ChosenContainer {
  readonly replica: ReplicaView;
  /** The container's name in the template. */
  readonly container: string;
}

/**
 * Returns the first replica that matches `choice` and satisfies `isFit`. The container defaults to the first
 * one in the spec.
 */
export function chosenContainer(
  view: DeploymentView,
  choice: ContainerChoice,
  isFit: (chosen: ChosenContainer, view: DeploymentView) => boolean,
): Outcome<ChosenContainer, Problem> {
  const unknown = unknownContainer(view, choice.container);
  if (unknown !== undefined) return refused(unknown);
  const container = choice.container ?? mainContainer(view.spec.template).name;
  const candidates = view.replicas
    .filter(({ replica }) => choice.replica === undefined || replica === choice.replica)
    .map((replica) => ({ replica, container }));
  const found =
    candidates.find((chosen) => isFit(chosen, view)) ??
    candidates.find(({ replica }) => mayHaveStarted(view, replica));
  return found === undefined ? refused(noReplica(view, choice.replica)) : ok(found);
}

/**
 * Returns whether only the replica's node can tell if the replica runs. Until a leader is elected, a restarted
 * member does not apply its newest log entries.
 */
export function mayHaveStarted({ freshness }: DeploymentView, { phase }: ReplicaView): boolean {
  return freshness.source === "member" && ["awarded", "admitted", "starting"].includes(phase);
}

/**
 * Returns a problem if only an operator may access the replica, because the replica's template grants access
 * to the host. The check cannot be bypassed by a later spec change: the caller addresses the replica by its
 * promise, and a promise's template is immutable.
 */
export function accessProblem(view: DeploymentView, replica: ReplicaView): Problem | undefined {
  const isItsVersion = ({ templateHash }: { readonly templateHash: string }): boolean =>
    baseHash(templateHash) === baseHash(replica.templateHash);
  const problem = viewProblem(view);
  if (problem !== undefined || isItsVersion(view)) return problem;
  const name = `${deploymentName(view)}/${replica.replica}`;
  const former = view.rollout?.former.find(isItsVersion);
  return former === undefined ? unknownReachProblem(name) : machineProblem(name, former.machineAccess ?? []);
}

/**
 * Returns a problem if only an operator may start a one-off run from this deployment. The check is needed
 * because a one-off run writes to the deployment's volumes and has the deployment's privileges.
 */
export function sourceProblem(view: DeploymentView): Problem | undefined {
  return (
    viewProblem(view) ?? view.replicas.map((one) => accessProblem(view, one)).find((one) => one !== undefined)
  );
}

/** Returns a not-found problem if `container` is given and the deployment has no container with that name. */
export function unknownContainer(view: DeploymentView, container: string | undefined): Problem | undefined {
  const { containers, initContainers } = view.spec.template;
  const names = [...containers, ...initContainers].map((one) => one.name);
  if (container === undefined || names.includes(container)) return undefined;
  const message = `${deploymentName(view)} has no container ${container}; its containers: ${names.join(", ")}`;
  return { code: "not-found", message };
}

/**
 * Returns the problem for a request that matched no replica: a conflict if the replica exists but is not
 * running, and not-found otherwise.
 */
export function noReplica(view: DeploymentView, replica: number | undefined): Problem {
  const { replicas } = view;
  const exists = replicas.some((one) => replica === undefined || one.replica === replica);
  const known = replicas.map((one) => `${one.replica} (${one.phase})`).join(", ");
  const wanted = replica === undefined ? "no running replica" : `no running replica ${replica}`;
  return {
    code: exists ? "conflict" : "not-found",
    message: `${deploymentName(view)} has ${wanted}; its replicas: ${known === "" ? "none" : known}`,
    ...advise`${{ kind: "inspect", deployment: deploymentName(view) }} shows their status`,
  };
}

/** Returns whether the container is running. Other containers of the replica may be down. */
export function isRunning({ replica, container }: ChosenContainer): boolean {
  const { phase, containers } = replica;
  return phase === "running" || containers.some((one) => one.name === container && one.phase === "running");
}

/**
 * Returns whether a client can attach: the container is running, or it belongs to a one-off run that is
 * waiting for its client in the `starting` phase.
 */
export function isAttachable(chosen: ChosenContainer, { spec }: DeploymentView): boolean {
  return isRunning(chosen) || (workloadOf(spec).kind === "one-off" && chosen.replica.phase === "starting");
}

/** Returns whether the container has a file system, which also exists before it starts and after it exits. */
export function hasFiles({ replica: { phase } }: ChosenContainer): boolean {
  return phase !== "awarded" && phase !== "admitted" && phase !== "broken" && phase !== "stopped";
}

/**
 * Returns the ID of a container's latest run on this node. Defaults to the first container that is not an
 * init container.
 */
export function runOf(
  promiseTable: Pick<PromiseTableDriver, "get">,
  promise: PromiseId,
  container: string | undefined,
): string | undefined {
  const containers = promiseTable.get(promise)?.containers;
  return containers?.find((one) => (container === undefined ? !one.isInit : one.name === container))?.id;
}

/** Like `runOf`, but throws if the replica has left this node since the caller looked up the deployment. */
export function requireRunOf(
  promiseTable: Pick<PromiseTableDriver, "get">,
  promise: PromiseId,
  container: string | undefined,
): string {
  const id = runOf(promiseTable, promise, container);
  if (id !== undefined) return id;
  throw new ProblemError(replicaMovedProblem("the node"));
}

export function replicaMovedProblem(nodeName: string): Problem {
  const message = `the replica is no longer on ${nodeName}`;
  return { code: "conflict", message, next: "try again in a moment" };
}
