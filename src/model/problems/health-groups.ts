/** Groups rated deployments by cause and by application. src/format/health.ts formats the groups. */
import { namespaceOf } from "../ingress/owners.ts";
import {
  causeKey,
  dependencyNames,
  hasHosts,
  severities,
  worstOf,
  type Health,
  type RatedDeployment,
  type RootCause,
  type Severity,
} from "./health.ts";

interface Group {
  /** The worst severity of the members. */
  readonly severity: Severity;
  readonly members: readonly RatedDeployment[];
}

export interface CauseGroup extends Group {
  readonly cause: RootCause;
}

export interface ApplicationHealth extends Group {
  readonly namespace: string;
  /** Undefined for the namespace's deployments that belong to no application. */
  readonly application: string | undefined;
  /** Set if the group is an add-on outside any application, such as `backup`. */
  readonly addOn?: string | undefined;
  /** The group has no application, but its namespace has one. */
  readonly isRest: boolean;
  readonly serving: Health["serving"] | "partly";
}

/** Returns the name of the add-on that a deployment claims to run. Any editor can set the label. */
export function addOnOf({ view }: Pick<RatedDeployment, "view">): string | undefined {
  return view?.labels["muster.program"];
}

/** Groups the deployments that need attention. The most severe group comes first. */
export function groupByCause(rated: Iterable<RatedDeployment>): readonly CauseGroup[] {
  return [...Map.groupBy(rated, ({ health }) => causeKey(health.cause)).values()]
    .flatMap((members) => {
      const cause = members[0]?.health.cause;
      return cause === undefined ? [] : { cause, ...groupOf(members) };
    })
    .toSorted(bySeverity);
}

/**
 * Returns the health of each application, most severe first. A shared volume belongs to the applications of its
 * users. A deployment without a known spec may belong to any application of its namespace, so it counts in each.
 * An add-on has a group of its own, because an application serves with or without it.
 */
export function groupByApplication(
  rated: Iterable<RatedDeployment>,
  applicationOf = (one: RatedDeployment): string | undefined => one.view?.application,
): readonly ApplicationHealth[] {
  return [...Map.groupBy(rated, ({ name }) => namespaceOf(name))]
    .flatMap(([namespace, all]) => {
      const used = new Set(all.flatMap(dependencyNames));
      const shared = all.filter((one) =>
        one.view === undefined
          ? applicationOf(one) === undefined
          : one.view.outline.isHolder && used.has(one.name),
      );
      const own = all.filter((one) => !shared.includes(one) && one.view?.outline.isOneOff !== true);
      const addOns = own.filter((one) => applicationOf(one) === undefined && addOnOf(one) !== undefined);
      const groups = Map.groupBy(
        own.filter((one) => !addOns.includes(one)),
        applicationOf,
      );
      if (groups.size === 0 && shared.length > 0) groups.set(undefined, []);
      const applications = [...groups].map(([application, group]): ApplicationHealth => {
        const needed = new Set(group.flatMap(dependencyNames));
        const members = [
          ...group,
          ...shared.filter(({ name, view }) => view === undefined || needed.has(name)),
        ];
        const isRest = application === undefined && groups.size > 1;
        return {
          namespace,
          application,
          isRest,
          serving: servingOf(members, application),
          ...groupOf(members),
        };
      });
      const ofAddOns = [...Map.groupBy(addOns, addOnOf)].map(([addOn, members]) => ({
        ...{ namespace, application: undefined, addOn, isRest: false },
        serving: servingOf(members, undefined),
        ...groupOf(members),
      }));
      return [...applications, ...ofAddOns];
    })
    .toSorted(bySeverity);
}

/** An application is down if none of its entry points serves, even while its database does. */
function servingOf(
  members: readonly RatedDeployment[],
  application: string | undefined,
): ApplicationHealth["serving"] {
  const services = members.filter(({ health, view }) => health.serving !== "idle" && !view?.outline.isHolder);
  const states = new Set(services.map(({ health }) => health.serving));
  const needed = new Set(services.flatMap(dependencyNames));
  // Deployments outside applications may be unrelated, so a host of one says nothing about the others.
  const related = application === undefined ? [] : members;
  const entryPoints = [
    related.filter(hasHosts),
    related.filter(({ view }) => view?.ports.some(({ published }) => published !== undefined)),
    services.filter(({ name }) => !needed.has(name)),
    services,
  ].find((some) => some.length > 0);
  const entryStates = new Set(entryPoints?.map(({ health }) => health.serving));
  if (states.has("no")) return entryStates.has("yes") || entryStates.has("unknown") ? "partly" : "no";
  if (states.has("unknown")) return "unknown";
  return entryStates.has("yes") ? "yes" : "idle";
}

function groupOf(members: readonly RatedDeployment[]): Group {
  return { severity: worstOf(members.map(({ health }) => health.severity)), members };
}

function bySeverity(a: Group, b: Group): number {
  return severities.indexOf(b.severity) - severities.indexOf(a.severity);
}
