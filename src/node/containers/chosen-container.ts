/**
 * Which container a request is about: its replica is chosen where the request came in,
 * its newest run found where it is.
 */
import type { ContainerChoice } from "../../api/containers.ts";
import { advise } from "../../model/advice-words.ts";
import { machineProblem, viewProblem, unknownReachProblem } from "../../model/rights/confinement.ts";
import { hashAlone } from "../../model/spec-version.ts";
import type { PromiseId } from "../../model/ids.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { ProblemError, type Problem } from "../../model/problem.ts";
import { deploymentName } from "../../model/spec.ts";
import { mainContainer } from "../../model/template.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import type { Book } from "../promises/book.ts";

export interface ChosenContainer {
  readonly replica: ReplicaView;
  /** Its name in the template. */
  readonly container: string;
}

/** The first replica that is chosen and fit; without a name the first container of the spec. */
export function chosenContainer(
  view: DeploymentView,
  choice: ContainerChoice,
  isFit: (chosen: ChosenContainer, view: DeploymentView) => boolean,
): Outcome<ChosenContainer, Problem> {
  const unknown = unknownContainer(view, choice.container);
  if (unknown !== undefined) return refused(unknown);
  const container = choice.container ?? mainContainer(view.spec.template).name;
  const candidates = view.replicas.map((replica) => ({ replica, container }));
  const found = candidates.find(
    (chosen) =>
      isFit(chosen, view) && (choice.replica === undefined || chosen.replica.replica === choice.replica),
  );
  return found === undefined ? refused(noReplica(view, choice.replica)) : ok(found);
}

/**
 * Why only an operator may enter the replica. The holder is then asked for this very promise, whose template never changes: a later
 * declaration cannot come between.
 */
export function entryProblem(view: DeploymentView, replica: ReplicaView): Problem | undefined {
  const isItsVersion = ({ templateHash }: { readonly templateHash: string }): boolean =>
    hashAlone(templateHash) === hashAlone(replica.templateHash);
  const problem = viewProblem(view);
  if (problem !== undefined || isItsVersion(view)) return problem;
  const name = `${deploymentName(view)}/${replica.replica}`;
  const former = view.rollout?.former.find(isItsVersion);
  return former === undefined ? unknownReachProblem(name) : machineProblem(name, former.machineAccess ?? []);
}

/** Why only an operator may have a one-off from this deployment: the one-off writes to its volumes, and is let in as it is. */
export function sourceProblem(view: DeploymentView): Problem | undefined {
  return (
    viewProblem(view) ?? view.replicas.map((one) => entryProblem(view, one)).find((one) => one !== undefined)
  );
}

/** The refusal of a name that no container of the deployment has; undefined when it has one, or none was asked for. */
export function unknownContainer(view: DeploymentView, container: string | undefined): Problem | undefined {
  const { containers, initContainers } = view.spec.template;
  const names = [...containers, ...initContainers].map((one) => one.name);
  if (container === undefined || names.includes(container)) return undefined;
  const message = `${deploymentName(view)} has no container ${container}; its containers: ${names.join(", ")}`;
  return { code: "not-found", message };
}

/** One that is there and does not run is in conflict with what was asked for; one that is not there is not found. */
export function noReplica(view: DeploymentView, replica: number | undefined): Problem {
  const { replicas } = view;
  const isThere = replicas.some((one) => replica === undefined || one.replica === replica);
  const known = replicas.map((one) => `${one.replica} (${one.phase})`).join(", ");
  const wanted = replica === undefined ? "no replica that runs" : `no running replica ${replica}`;
  return {
    code: isThere ? "conflict" : "not-found",
    message: `${deploymentName(view)} has ${wanted}; its replicas: ${known === "" ? "none" : known}`,
    ...advise`${{ kind: "inspect", deployment: deploymentName(view) }} shows what becomes of them`,
  };
}

/** Others of the replica may be down meanwhile. */
export function isRunning({ replica, container }: ChosenContainer): boolean {
  const { phase, containers } = replica;
  return phase === "running" || containers.some((one) => one.name === container && one.phase === "running");
}

/** A one-off waits in this phase for somebody to attach. */
export function isAttachable(chosen: ChosenContainer, { spec }: DeploymentView): boolean {
  return isRunning(chosen) || (spec.template.oneOff !== undefined && chosen.replica.phase === "starting");
}

/** Its files are there before it runs and after. */
export function hasFiles({ replica: { phase } }: ChosenContainer): boolean {
  return phase !== "awarded" && phase !== "admitted" && phase !== "broken" && phase !== "stopped";
}

/** The id of a container's newest run on this node; without a name, of the first that is no init container. */
export function runOf(
  book: Pick<Book, "get">,
  promise: PromiseId,
  container: string | undefined,
): string | undefined {
  const containers = book.get(promise)?.containers;
  return containers?.find((one) => (container === undefined ? !one.isInit : one.name === container))?.id;
}

/** The same; throws when the replica has left since it was looked for. */
export function heldRunOf(
  book: Pick<Book, "get">,
  promise: PromiseId,
  container: string | undefined,
): string {
  const id = runOf(book, promise, container);
  if (id !== undefined) return id;
  throw new ProblemError(movedAway("the node that was asked"));
}

export function movedAway(nodeName: string): Problem {
  const message = `${nodeName} does not hold that replica any more`;
  return { code: "conflict", message, next: "try again in a moment" };
}
