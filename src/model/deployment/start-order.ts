/** Start order: the state that other deployments must reach before a new deployment starts. */
import type { DeploymentName } from "../ids.ts";

/**
 * The states that a prerequisite can be required to reach. `running`: the deployment has been started.
 * `ready`: one of its replicas is ready. `ended`: all replicas have succeeded, which requires a restart
 * policy that does not restart them.
 */
export const milestones = ["running", "ready", "ended"] as const;
export type Milestone = (typeof milestones)[number];

/** The required milestone of each deployment, sorted by name. */
export type Prerequisites = Readonly<Record<DeploymentName, Milestone>>;

/** Maximum number of prerequisites per spec. */
export const prerequisitesMax = 64;

/**
 * The state of a deployment that has no ready replica. `failed` means that a replica exited with an error and
 * is not restarted.
 */
export const progresses = ["started", "ended", "failed"] as const;
export type Progress = (typeof progresses)[number];

/**
 * A prerequisite's state as its leader reports it. `missing`: the deployment does not exist. `idle`: nothing
 * has started yet. `taken-back`: the deployment's new version failed.
 */
export type Standing = Progress | "ready" | "idle" | "missing" | "taken-back";

export function areSamePrerequisites(some: Prerequisites = {}, others: Prerequisites = {}): boolean {
  return formatPrerequisites(some) === formatPrerequisites(others);
}

/** Formats prerequisites in CLI notation: `shop/db=ready`, separated by commas. */
export function formatPrerequisites(after: Prerequisites): string {
  return Object.entries(after)
    .map((pair) => pair.join("="))
    .join();
}

/** The inverse of `formatPrerequisites`. Returns undefined for invalid text. */
export function parsePrerequisites(text: string): Prerequisites | undefined {
  const pairs = text.split(",").flatMap((pair): readonly (readonly [DeploymentName, Milestone])[] => {
    const [name = "", word] = pair.split("=");
    const milestone = milestones.find((known) => known === word);
    return milestone === undefined ? [] : [[name, milestone]];
  });
  return pairs.length === text.split(",").length ? Object.fromEntries(pairs) : undefined;
}

export function isReached(milestone: Milestone, standing: Standing): boolean {
  if (milestone === "running") return !["idle", "missing", "taken-back"].includes(standing);
  return standing === milestone;
}

/** This text is stored in histories, so it must not change. `formatCause` rewords it for display. */
const phrases: Readonly<Record<Milestone, { readonly aim: string; readonly reached: string }>> = {
  running: { aim: "to be started", reached: "has been started" },
  ready: { aim: "to be ready", reached: "is ready" },
  ended: { aim: "to end well", reached: "has ended well" },
};

const hindrances: Readonly<Partial<Record<Standing, string>>> = {
  missing: "there is no such deployment yet",
  failed: "it has failed, and is not started again",
  ended: "it has ended",
  "taken-back": "its new version has failed",
};

/**
 * Returns why the prerequisite will not reach its milestone without intervention, or undefined if no reason
 * is known.
 */
export function hindranceOf(standing: Standing | undefined): string | undefined {
  return standing === undefined ? undefined : hindrances[standing];
}

export function formatWaiting(name: DeploymentName, milestone: Milestone, standing?: Standing): string {
  const hindrance = hindranceOf(standing);
  return `waits for ${name} ${phrases[milestone].aim}${hindrance === undefined ? "" : `: ${hindrance}`}`;
}

/**
 * Formats milestones as `migrate has completed and db is ready`. Deployments in `namespace` are shown without
 * the namespace prefix.
 */
export function formatMilestones(awaited: Prerequisites, namespace: string): string {
  const own = `${namespace}/`;
  return Object.entries(awaited)
    .map(([name, milestone]) => {
      const shown = name.startsWith(own) ? name.slice(own.length) : name;
      return milestone === "ended" ? `${shown} has completed` : formatReached(shown, milestone);
    })
    .join(" and ");
}

export function formatReached(name: DeploymentName, milestone: Milestone): string {
  return `${name} ${phrases[milestone].reached}`;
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
