/**
 * Restrictions on callers who are not operators, which prevent privilege escalation.
 *
 * Only operators may change or enter a deployment with host access, because whoever controls its image or
 * command, or opens a shell in it, gets that access. Other privileges, such as a high priority or a low port,
 * affect other users but allow no escalation. An editor may keep such privileges in a deployment, but may not
 * add any.
 */
import { systemNamespace } from "./caller.ts";
import { causeText } from "../causes/cause.ts";
import type { DeploymentName } from "../ids.ts";
import { machineAccesses, machineAccessOf, type MachineAccess } from "./machine-access.ts";
import { rankOf } from "../scheduling/constraints.ts";
import { placeOf, formatHostPort, type HostPort } from "../network/host-port.ts";
import type { Problem } from "../problems/problem.ts";
import { anyPort, deploymentName, type DeploymentSpec } from "../deployment/spec.ts";
import type { OpenEnum } from "../open-enum.ts";
import type { DeploymentView } from "../views.ts";
import { priorities } from "../scheduling/place.ts";
import { allPortsOf } from "../network/published-aliases.ts";
import { exposureKey, exposuresOf, webPorts } from "../network/exposure.ts";

export interface Confinement {
  /** Set if the caller is not an operator. */
  readonly isConfined?: true;
}

export const confined: Confinement = { isConfined: true };

/**
 * The lowest unprivileged port. On Unix, only root can bind lower ports, and clients trust those ports for
 * that reason. Ports 80 and 443 are exempt, because deployments commonly need them.
 */
const freePortMin = 1_024;
/** These ulimits let a process preempt all others on its node, including the agent. */
const schedulingLimits = ["rtprio", "nice"];

/**
 * Returns the refusal if `subject` has host access, or else undefined. `subject` is a deployment, or a
 * version or replica of it.
 */
export function machineProblem(
  subject: string,
  accesses: readonly OpenEnum<MachineAccess>[],
): Problem | undefined {
  if (accesses.length === 0) return undefined;
  const known = machineAccesses.find((access) => accesses.includes(access));
  if (known === "api") return { code: "forbidden", message: causeText("has-api-access", { subject }) };
  const message =
    known === undefined
      ? causeText("has-unknown-access", { subject, access: accesses.join(", ") })
      : causeText("has-host-access", { subject, access: known });
  return { code: "forbidden", message };
}

export function specProblem(spec: DeploymentSpec): Problem | undefined {
  return machineProblem(deploymentName(spec), machineAccessOf(spec.template));
}

/**
 * Returns an error if only operators may change the deployment. That includes a deployment whose held update
 * has host access, because the update will mount the volumes that the current version writes.
 */
export function viewProblem({
  spec,
  heldUpdate,
}: Pick<DeploymentView, "spec" | "heldUpdate">): Problem | undefined {
  return (
    specProblem(spec) ??
    machineProblem(`the held update of ${deploymentName(spec)}`, heldUpdate?.machineAccess ?? [])
  );
}

/**
 * Returns an error if a restricted caller may not declare `spec`. `held` is the current spec, or undefined
 * for a new deployment.
 */
export function declarationProblem(
  { isConfined }: Confinement,
  spec: DeploymentSpec,
  held: DeploymentSpec | undefined,
): Problem | undefined {
  if (isConfined !== true) return undefined;
  return specProblem(spec) ?? (held && specProblem(held)) ?? privilegeProblem(spec, held);
}

/** Returns the refusal for a deployment or replica whose template is unavailable. */
export function unknownReachProblem(subject: DeploymentName): Problem {
  return {
    code: "forbidden",
    message: `cannot determine whether ${subject} has access to the machine, so this requires an operator`,
  };
}

/**
 * Returns an error if `spec` adds a privilege that only operators may add. `before` is the current spec, or
 * undefined for a new deployment.
 */
export function privilegeProblem(spec: DeploymentSpec, before?: DeploymentSpec): Problem | undefined {
  return addedPrivilegeProblem(deploymentName(spec), addedPrivilegeOf(spec, before));
}

export function addedPrivilegeOf(
  spec: DeploymentSpec,
  before: DeploymentSpec | undefined,
): string | undefined {
  const had = before === undefined ? [] : privilegesOf(before);
  const exposures = exposuresOf(before);
  const opened = allPortsOf(spec)
    .filter((port) => isPrivilegedPort(placeOf(port)))
    .map(exposureKey)
    .filter((key) => spec.exposure?.[key] === "public" && exposures.get(key) === "private")
    .map((key) => `the public host port ${key}`);
  return [...opened, ...privilegesOf(spec)].findLast((privilege) => !had.includes(privilege));
}

export function addedPrivilegeProblem(subject: string, privilege: string | undefined): Problem | undefined {
  if (privilege === undefined) return undefined;
  return { code: "forbidden", message: causeText("adds-privilege", { subject, privilege }) };
}

export function isPrivilegedPort({ port }: HostPort): boolean {
  return port !== anyPort && port < freePortMin && !webPorts.includes(port);
}

/**
 * Returns a spec's privileges as human-readable text. For a priority above `normal`, all lower priorities
 * above `normal` are listed too, so that lowering the priority does not count as adding a privilege.
 */
function privilegesOf(spec: DeploymentSpec): readonly string[] {
  const { place, template, holder } = spec;
  const ranks = priorities.slice(rankOf(undefined) + 1, rankOf(place) + 1);
  const ports = allPortsOf(spec).filter((port) => isPrivilegedPort(placeOf(port)));
  const limits = [...template.initContainers, ...template.containers].flatMap(({ ulimits = {} }) =>
    Object.entries(ulimits).filter(([name]) => schedulingLimits.includes(name)),
  );
  return [
    ...ranks.map((priority) => `the priority ${priority}`),
    ...ports.map((port) => causeText("host-port", { port: formatHostPort(placeOf(port)) })),
    // The status of such a volume reveals whether the path exists.
    ...(holder?.userPaths ?? []).map((path) => `the host path ${path}`),
    ...(holder?.userDevices ?? []).map((name) => `the device ${name}`),
    ...limits.map(([name, value]) => `the ulimit ${name}=${value}`),
  ];
}

/** Returns whether the spec may be an add-on's hook, which receives invites on standard input. */
export function mayPrintInvites({ namespace, template: { oneOff, containers } }: DeploymentSpec): boolean {
  return (
    namespace === systemNamespace &&
    oneOff?.from !== undefined &&
    containers.some(({ stdin }) => stdin === true)
  );
}
