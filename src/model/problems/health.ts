/**
 * Rates deployments by whether they serve, and traces their problems to a cause. `ps`, the dashboards, the
 * metrics and the notify add-on share these rules. docs/reference/statuses.md is the manual.
 */
import { findCause } from "../causes/parse.ts";
import { deploymentName } from "../deployment/spec.ts";
import { requiredServices } from "../deployment/start-order.ts";
import type { DeploymentName } from "../ids.ts";
import { ingressProgram } from "../ingress/site.ts";
import { namespaceOf } from "../ingress/owners.ts";
import { verifiersOf } from "../ingress/verifiers.ts";
import { omitUndefined } from "../omit-undefined.ts";
import { holderNameOf } from "../storage/guest-volume.ts";
import type { NodeView } from "../views.ts";
import type { WatchedDeployment } from "../watch/stream.ts";
import type { DeploymentProblem } from "./deployment-problem.ts";
import type { DiagnosedDeployment } from "./diagnosis.ts";
import { outlineOf } from "./template-outline.ts";
import { allPortsOf } from "../network/published-aliases.ts";
import { crashLoopRestarts } from "../deployment/crash-loop.ts";

/** Least severe first. */
export const severities = ["ok", "in-progress", "at-risk", "unknown", "down"] as const;
export type Severity = (typeof severities)[number];

/** A node that is down, a node whose disk is nearly full, or the deployment in which a problem starts. */
export interface RootCause {
  readonly kind: "node" | "disk" | "deployment";
  readonly name: string;
}

export interface Health {
  readonly severity: Severity;
  /** `idle`: the deployment is not meant to serve, because it is stopped, has finished or is a job. */
  readonly serving: "yes" | "no" | "unknown" | "idle";
  /** Set if the severity is `at-risk` or worse. */
  readonly cause?: RootCause;
  /** The dependency without which the deployment's ready replicas cannot serve. */
  readonly blockedBy?: DeploymentName;
  /** Set if a user has to bring that dependency back. */
  readonly blocker?: "missing" | "stopped";
}

export interface HealthInput {
  readonly name: DeploymentName;
  /** Undefined if no member of the cohort responds. */
  readonly view: Omit<WatchedDeployment, "images"> | undefined;
  readonly problems: readonly DeploymentProblem[];
}

export interface RatedDeployment extends HealthInput {
  readonly health: Health;
}

/** After `crashLoopRestarts`, a replica must run for `crashLoopMs` to count as serving, so a crash loop stays down. */
const crashLoopMs = 10_000;

type Nodes = readonly Pick<NodeView, "id" | "name" | "status">[];

export function healthInputOf(view: DiagnosedDeployment): HealthInput {
  const { template, application, after, programs } = view.spec;
  const fromSpec = {
    outline: outlineOf(template),
    labels: template.labels,
    ports: allPortsOf(view.spec),
    ...omitUndefined({ application, after, programs }),
  };
  return {
    name: deploymentName(view),
    view: view.freshness.source === "charter" ? undefined : { ...view, ...fromSpec },
    problems: view.troubles,
  };
}

export function causeKey(cause: RootCause | undefined): string | undefined {
  return cause && `${cause.kind}:${cause.name}`;
}

export function worstOf(all: readonly Severity[]): Severity {
  return severities.findLast((one) => all.includes(one)) ?? "ok";
}

export function needsAttention(severity: Severity): boolean {
  return severity !== "ok" && severity !== "in-progress";
}

/**
 * Rates each deployment. A dependency that is not among `inputs` is missing if `isListed` says that they would
 * include it, and is otherwise assumed to serve. By default, they cover the namespaces that occur in them.
 */
export function rateDeployments(
  inputs: readonly HealthInput[],
  nodes: Nodes,
  isListed?: (name: DeploymentName) => boolean,
): ReadonlyMap<DeploymentName, RatedDeployment> {
  const conditions = inputs.flatMap(({ view }) =>
    Object.entries({ ...view?.after, ...view?.awaits, ...view?.heldUpdate?.awaits }),
  );
  const awaitedAs = (wanted: string) =>
    new Set(conditions.flatMap(([name, one]) => (one === wanted ? name : [])));
  const [tasks, services] = [awaitedAs("ended"), awaitedAs("ready")];
  const down = nodes.filter(({ status }) => status === "dead" || status === "left");
  const up = new Set(nodes.flatMap(({ name, status }) => (status === "alive" ? name : [])));
  const own = new Map(
    inputs.map((one) => {
      const serving = tasks.has(one.name) ? "idle" : servingOf(one, services.has(one.name), { down, up });
      return [one.name, { ...one, health: ownHealth(one, serving, { down, up }) }];
    }),
  );
  const namespaces = new Set(inputs.map(({ name }) => namespaceOf(name)));
  // A minority may not know all deployments.
  const isComplete = nodes.filter(({ status }) => status === "dead").length < Math.max(up.size, 1);
  const isMissing = (name: DeploymentName): boolean =>
    isComplete && !own.has(name) && (isListed?.(name) ?? namespaces.has(namespaceOf(name)));
  return new Map(
    own
      .values()
      .map((one) => [one.name, withFailingRequests(one, withDependencies(one, own, down, isMissing))]),
  );
}

/** A deployment that fails half of its requests is down. A dependency that does not serve explains the failures. */
function withFailingRequests(input: HealthInput, health: Health): RatedDeployment {
  const failing = input.problems.find((one) => one.kind === "requests-failing");
  if (health.blockedBy !== undefined && health.severity === "down")
    return { ...input, health, problems: input.problems.filter((one) => one !== failing) };
  const isDown = (failing?.percent ?? 0) >= 50;
  return { ...input, health: isDown ? { ...health, severity: "down", serving: "no" } : health };
}

interface NodeStates {
  readonly down: Nodes;
  /** Node names. */
  readonly up: ReadonlySet<string>;
}

function ownHealth(input: HealthInput, serving: Health["serving"], nodes: NodeStates): Health {
  const { name, problems } = input;
  const serious = problems.filter(({ needs }) => needs !== "time");
  if (serious.length === 0)
    return { severity: problems.length > 0 || serving === "no" ? "in-progress" : "ok", serving };
  const severity = serving === "no" ? "down" : serving === "unknown" ? "unknown" : "at-risk";
  // A lost second copy or a cancelled update does not explain why a replica keeps crashing.
  const isCrashing = serious.some(({ kind }) => ["backoff", "failed", "cannot-start"].includes(kind));
  const causal = serious.filter(
    ({ kind }) => !isCrashing || (kind !== "one-copy" && kind !== "version-failed"),
  );
  const causes = causal.flatMap((one) => causeOf(one, input, nodes) ?? []);
  // The node of a lost replica comes after that of a missing voter, and is the more direct cause.
  const isLeaderless = serious[0]?.kind === "no-steward";
  const cause =
    (isLeaderless ? causes.toReversed() : causes).find(({ kind }) => kind === "node") ?? causes[0];
  return { severity, serving, cause: cause ?? { kind: "deployment", name } };
}

function servingOf(input: HealthInput, isService: boolean, { down, up }: NodeStates): Health["serving"] {
  const { view, problems } = input;
  if (view === undefined) return "unknown";
  const { replicas, desired } = view;
  const has = (kind: DeploymentProblem["kind"]): boolean => problems.some((one) => one.kind === kind);
  if (view.status !== "active" || view.job !== undefined || view.outline.isOneOff === true) return "idle";
  if (desired === 0) return has("missing") ? "no" : "idle";
  if (replicas.length > 0 && replicas.every(({ phase }) => phase === "completed"))
    return has("failed") && (isService || view.ports.length > 0 || hasHosts(input)) ? "no" : "idle";
  if (!hasWorkingReplica(input, down)) return "no";
  if (has("no-steward")) return "unknown";
  return isUnreachable(input, up) ? "no" : "yes";
}

function hasWorkingReplica({ view, problems }: HealthInput, down: Nodes = []): boolean {
  const crashing = problems.flatMap((one) =>
    one.kind === "restarted" && one.restarts >= crashLoopRestarts && one.agoMs < crashLoopMs
      ? one.replica
      : [],
  );
  return (view?.replicas ?? []).some(
    ({ ready, replica, node }) => ready && !crashing.includes(replica) && !down.some(({ id }) => id === node),
  );
}

/** Returns whether the deployment has only published ports for its clients, and no node serves any of them. */
function isUnreachable(input: HealthInput, up: NodeStates["up"]): boolean {
  const { view, problems } = input;
  const isClosed = (port: number, nodeName: string): boolean =>
    problems.some((one) => {
      if (one.kind === "firewall") return one.stopsIn && one.nodeName === nodeName;
      if (one.kind === "port-taken") return one.port === port && one.nodeName === nodeName;
      return one.kind === "port-nowhere" && one.port === port;
    });
  const ports = view?.ports.flatMap(({ published }) => published ?? []) ?? [];
  if (ports.length === 0 || up.size === 0 || hasHosts(input)) return false;
  return ports.every((port) => up.values().every((nodeName) => isClosed(port, nodeName)));
}

/** Returns the problem's cause, if that lies outside the deployment. */
function causeOf(
  problem: DeploymentProblem,
  { view }: HealthInput,
  nodes: NodeStates,
): RootCause | undefined {
  const node = (name?: string): RootCause | undefined =>
    name === undefined || nodes.up.has(name) ? undefined : { kind: "node", name };
  const deployment = (name?: string): RootCause | undefined =>
    name === undefined ? undefined : { kind: "deployment", name };
  if (problem.kind === "lost" || problem.kind === "data-away") return node(problem.nodeName);
  if (problem.kind === "no-steward")
    return node(nodes.down.find(({ id }) => view?.voters?.includes(id))?.name);
  if (problem.kind === "one-copy") {
    const slot = view?.copies?.find(({ replica }) => replica === problem.replica);
    return node(slot?.copies.find(({ isNodeUp }) => !isNodeUp)?.nodeName);
  }
  if (problem.kind === "volume-nearly-full" && problem.isNodeDisk)
    return { kind: "disk", name: problem.nodeName };
  if (problem.kind !== "version-failed") return undefined;
  return deployment(findCause(problem.cause, "dependency-failed", "dependency-rolled-back")?.fields.name);
}

export function hasHosts({ view }: HealthInput): boolean {
  return view?.programs?.[ingressProgram] !== undefined;
}

/** Returns the services in `after`, the shared replicated volumes, and the tasks that the start still awaits. */
export function dependencyNames({ view }: HealthInput): readonly DeploymentName[] {
  if (view === undefined) return [];
  const { awaits = {}, namespace, outline } = view;
  return [
    ...requiredServices(view),
    ...Object.keys(awaits),
    ...(outline.heldVolumes ?? []).map((volume) => `${namespace}/${holderNameOf(volume)}`),
  ];
}

export function isStoppedService({ view }: HealthInput): boolean {
  return view?.desired === 0 && view.job === undefined;
}

/** Returns the verifiers without which the ready replicas get no requests. */
function neededVerifiers({ name, view, health }: RatedDeployment): readonly DeploymentName[] {
  return view && health.serving === "yes" ? verifiersOf(view).filter((one) => one !== name) : [];
}

/** Omits the dependencies that the first start still awaits, because an apply may be about to create them. */
function startedAfter({ view }: HealthInput): readonly DeploymentName[] {
  return view ? requiredServices(view).filter((name) => view.awaits?.[name] === undefined) : [];
}

export function blockedHealth(name: DeploymentName, blocker?: Health["blocker"]): Health {
  const cause = { kind: "deployment", name } as const;
  return { severity: "down", serving: "no", cause, blockedBy: name, ...omitUndefined({ blocker }) };
}

/** `all` has the health that each deployment has without regard to its dependencies. */
function withDependencies(
  rated: RatedDeployment,
  all: ReadonlyMap<DeploymentName, RatedDeployment>,
  down: Nodes,
  isMissing: (name: DeploymentName) => boolean,
): Health {
  const { name, view, health } = rated;
  const needed = new Set([rated]);
  const required = [...neededVerifiers(rated)];
  // Iterating over a Set also visits the entries added during the loop.
  for (const one of needed)
    if (one === rated || one.health.serving !== "idle") {
      required.push(...startedAfter(one));
      for (const other of dependencyNames(one).flatMap((key) => all.get(key) ?? [])) needed.add(other);
    }
  // Services reach each other without the ingress, so only a deployment's own hosts count.
  const ingress = hasHosts(rated) && health.serving === "yes" ? all.get(ingressProgram) : undefined;
  const verifiers = neededVerifiers(rated).flatMap((key) => all.get(key) ?? []);
  const effects = [
    ...(ingress === undefined ? [] : [ingress]),
    ...verifiers,
    ...[...needed].slice(1),
  ].flatMap((other): Health | [] => {
    const { name: blockedBy, health: theirs } = other;
    const cause = theirs.cause ?? { kind: "deployment", name: blockedBy };
    const isAwaited = view?.awaitsInVain === true && view.awaits?.[blockedBy] !== undefined;
    if (isStoppedService(other) && theirs.serving === "idle" && required.includes(blockedBy))
      return blockedHealth(blockedBy, other.view?.status === "active" ? "stopped" : "missing");
    const isUnrouted = verifiers.includes(other) && other.view !== undefined && !hasHosts(other);
    const isInVain = isAwaited && theirs.serving === "idle" && theirs.cause !== undefined;
    if (isStoppedService(other) || isUnrouted || isInVain) return { ...blockedHealth(blockedBy), cause };
    // Services also reach each other without published ports.
    const isReachable = other !== ingress && theirs.serving === "no" && hasWorkingReplica(other, down);
    return theirs.serving === "yes" || theirs.serving === "idle" || isReachable
      ? []
      : { ...theirs, blockedBy };
  });
  effects.push(...required.filter(isMissing).map((one) => blockedHealth(one, "missing")));
  const worst = worstOf(effects.map(({ severity }) => severity));
  // The last dependency is the most distant one, and so the closest to the cause.
  const effect = effects.findLast(({ severity }) => severity === worst);
  if (effect === undefined) return health;
  const severity = worstOf([health.severity, worst]);
  if (health.serving === "yes") return { ...health, ...effect, severity };
  const isExplained = health.cause !== undefined && health.cause.name !== name;
  if (worst !== "down" || isExplained) return health;
  const cause = omitUndefined({ cause: effect.cause });
  // A task may have failed long before its dependency went down.
  const hasFailed = rated.problems.some(({ kind }) => kind === "failed" || kind === "run-failed");
  if (health.serving === "idle")
    return health.cause === undefined || hasFailed ? health : { ...health, ...cause };
  return health.serving === "no" && effect.blocker === undefined ? { ...health, ...cause, severity } : effect;
}
