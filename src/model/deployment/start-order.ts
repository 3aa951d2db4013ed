/** Start order: the state that other deployments must reach before a new deployment starts. */
import { causeText, type Cause } from "../causes/cause.ts";
import type { DeploymentName } from "../ids.ts";

/**
 * The states that a dependency can be required to reach. `running`: the deployment has been started.
 * `ready`: one of its replicas is ready. `ended`: all replicas have succeeded, which requires a restart
 * policy that does not restart them.
 */
export const dependencyConditions = ["running", "ready", "ended"] as const;
export type DependencyCondition = (typeof dependencyConditions)[number];

/** The required condition of each deployment, sorted by name. */
export type Dependencies = Readonly<Record<DeploymentName, DependencyCondition>>;

/** Returns the deployments in `after` that must keep running, which excludes awaited tasks. */
export function requiredServices({
  after = {},
}: {
  readonly after?: Dependencies;
}): readonly DeploymentName[] {
  return Object.keys(after).filter((name) => after[name] !== "ended");
}

/** Maximum number of dependencies per spec. */
export const dependenciesMax = 64;

/**
 * The state of a deployment that has no ready replica. `failed` means that a replica exited with an error and
 * is not restarted.
 */
export const progresses = ["started", "ended", "failed"] as const;
export type Progress = (typeof progresses)[number];

/**
 * A dependency's state as its leader reports it. `missing`: the deployment does not exist. `idle`: nothing
 * has started yet. `taken-back`: the deployment's new version failed.
 */
export type DependencyStatus = Progress | "ready" | "idle" | "missing" | "taken-back";

export function areSameDependencies(some: Dependencies = {}, others: Dependencies = {}): boolean {
  return formatDependencies(some) === formatDependencies(others);
}

/** Formats dependencies in CLI notation: `shop/db=ready`, separated by commas. */
export function formatDependencies(after: Dependencies): string {
  return Object.entries(after)
    .map((pair) => pair.join("="))
    .join();
}

/** The inverse of `formatDependencies`. Returns undefined for invalid text. */
export function parseDependencies(text: string): Dependencies | undefined {
  const pairs = text
    .split(",")
    .flatMap((pair): readonly (readonly [DeploymentName, DependencyCondition])[] => {
      const [name = "", word] = pair.split("=");
      const condition = dependencyConditions.find((known) => known === word);
      return condition === undefined ? [] : [[name, condition]];
    });
  return pairs.length === text.split(",").length ? Object.fromEntries(pairs) : undefined;
}

export function isReached(condition: DependencyCondition, status: DependencyStatus): boolean {
  if (condition === "running") return !["idle", "missing", "taken-back"].includes(status);
  return status === condition;
}

const blockedReasons: Readonly<Partial<Record<DependencyStatus, Cause>>> = {
  missing: causeText("is-still-missing"),
  failed: causeText("has-failed"),
  ended: causeText("has-exited"),
  "taken-back": causeText("has-failed-version"),
};

/**
 * Returns why the dependency will not reach its condition without intervention, or undefined if no reason
 * is known.
 */
export function blockedReasonOf(status: DependencyStatus | undefined): Cause | undefined {
  return status === undefined ? undefined : blockedReasons[status];
}

export function formatWaiting(
  name: DeploymentName,
  condition: DependencyCondition,
  status?: DependencyStatus,
): Cause {
  const blockedReason = blockedReasonOf(status);
  return causeText("awaiting-dependency", { name, condition, cause: blockedReason });
}

/**
 * Formats conditions as `migrate has completed and db is ready`. Deployments in `namespace` are shown without
 * the namespace prefix.
 */
export function formatConditions(awaited: Dependencies, namespace: string): string {
  const own = `${namespace}/`;
  return Object.entries(awaited)
    .map(([name, condition]) => {
      const shown = name.startsWith(own) ? name.slice(own.length) : name;
      return condition === "ended" ? `${shown} has completed` : formatReached(shown, condition);
    })
    .join(" and ");
}

export function formatReached(name: DeploymentName, condition: DependencyCondition): Cause {
  return causeText("dependency-reached", { name, condition });
}

/** Returns the shortest dependency cycle through a deployment, or undefined if there is none. */
export function cycleThrough(
  start: DeploymentName,
  awaitedBy: (name: DeploymentName) => readonly DeploymentName[],
): readonly DeploymentName[] | undefined {
  const waiting = new Map<DeploymentName, DeploymentName | undefined>([[start, undefined]]);
  for (const name of waiting.keys())
    for (const awaited of awaitedBy(name)) {
      if (awaited === start) return pathTo(name, waiting);
      if (!waiting.has(awaited)) waiting.set(awaited, name);
    }
  return undefined;
}

/** `waiting` maps each visited deployment to its predecessor in the search. */
function pathTo(
  end: DeploymentName,
  waiting: ReadonlyMap<DeploymentName, DeploymentName | undefined>,
): readonly DeploymentName[] {
  const chain: DeploymentName[] = [];
  for (let name: DeploymentName | undefined = end; name !== undefined; name = waiting.get(name))
    chain.push(name);
  return chain.toReversed();
}

/** Formats a dependency cycle: `a waits for b, b for c, c for a`. */
export function formatCycle(circle: readonly DeploymentName[]): string {
  return circle
    .map(
      (name, at) => `${name} ${at === 0 ? "waits for" : "for"} ${circle[(at + 1) % circle.length] ?? name}`,
    )
    .join(", ");
}
