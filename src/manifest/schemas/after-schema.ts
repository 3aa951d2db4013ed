/**
 * Parses and validates the manifest field `after`, which lists a deployment's startup dependencies. Also
 * detects dependencies that can never be satisfied.
 */
import type { DeploymentName } from "../../model/ids.ts";
import { deletesItself } from "../../model/jobs/job.ts";
import {
  cycleThrough,
  formatCycle,
  dependencyConditions,
  type DependencyCondition,
  type Dependencies,
} from "../../model/deployment/start-order.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { FilePlace } from "../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { describe } from "../validation/check.ts";
import { namePattern } from "../values/fields.ts";
import type { Fault } from "../yaml/source.ts";
import type { NamedTexts } from "./text-schemas.ts";

const label = namePattern.source.slice(1, -1);
export const fullNamePattern = new RegExp(`^${label}/${label}$`);

export const dependencyNames: NamedTexts = {
  what: "deployment",
  pattern: new RegExp(`^(?:${label}/)?${label}$`),
  choices: dependencyConditions,
  parse: (_name, value) => parseDependencyCondition(value),
};

function parseDependencyCondition(text: string): Outcome<DependencyCondition, string> {
  const known = dependencyConditions.find((one) => one === text);
  return known === undefined
    ? refused(`expected running, ready or ended, found ${describe(text)}`)
    : ok(known);
}

/** Parses `db=ready` or `shop/db=ready`. */
export function parseDependency(text: string): Outcome<readonly [string, DependencyCondition], string> {
  const [name = "", word = "", ...more] = text.split("=");
  const condition = parseDependencyCondition(word);
  return more.length === 0 && dependencyNames.pattern.test(name) && condition.ok
    ? ok([name, condition.value])
    : refused("is not of the form NAME=running, NAME=ready or NAME=ended, such as db=ready");
}

/** Converts `after` to its spec form. Unqualified names get the deployment's namespace. */
export function dependenciesOf(
  written: Readonly<Record<string, string>>,
  namespace: string,
): Pick<DeploymentSpec, "after"> {
  const pairs = Object.entries(written).flatMap(([name, word]): [DeploymentName, DependencyCondition][] => {
    const condition = parseDependencyCondition(word);
    return condition.ok ? [[fullNameOf(name, namespace), condition.value]] : [];
  });
  return canonicalDependencies(Object.fromEntries(pairs));
}

function canonicalDependencies(after: Dependencies): Pick<DeploymentSpec, "after"> {
  const pairs = Object.entries(after).sort(([a], [b]) => (a < b ? -1 : 1));
  return pairs.length === 0 ? {} : { after: Object.fromEntries(pairs) };
}

/** Converts `after` to its manifest form, omitting the deployment's own namespace from names. */
export function writtenDependencies({ namespace, after }: DeploymentSpec): Dependencies | undefined {
  if (after === undefined) return undefined;
  const own = `${namespace}/`;
  return Object.fromEntries(
    Object.entries(after).map(([name, condition]) => [
      name.startsWith(own) ? name.slice(own.length) : name,
      condition,
    ]),
  );
}

/** Returns errors for self-references and duplicates in `after`. */
export function orderConflicts(
  written: Readonly<Record<string, string>>,
  own: { readonly namespace: string; readonly name: string },
): readonly { readonly name: string; readonly message: string }[] {
  const seen = new Set<DeploymentName>();
  return Object.keys(written).flatMap((name) => {
    const full = fullNameOf(name, own.namespace);
    if (full === deploymentName(own)) return [{ name, message: "a deployment cannot wait for itself" }];
    if (seen.has(full)) return [{ name, message: `${full} is listed twice` }];
    seen.add(full);
    return [];
  });
}

function fullNameOf(name: string, namespace: string): DeploymentName {
  return name.includes("/") ? name : `${namespace}/${name}`;
}

/**
 * Returns errors for unsatisfiable dependencies among deployments applied together. Each cycle is reported
 * once.
 */
export function orderFaults(
  specs: readonly DeploymentSpec[],
  placeOf: (waiting: DeploymentName, awaited: DeploymentName) => FilePlace,
): readonly Fault[] {
  const known = new Map(specs.map((spec) => [deploymentName(spec), spec]));
  const awaitedBy = (name: DeploymentName): readonly DeploymentName[] =>
    Object.keys(known.get(name)?.after ?? {});
  const acyclic = acyclicNames([...known.keys()], awaitedBy);
  const faults: Fault[] = [];
  const reported = new Set<DeploymentName>();
  for (const [name, { after = {} }] of known) {
    for (const [other, condition] of Object.entries(after))
      if (condition === "ended" && known.get(other)?.template.restart === "always")
        faults.push({
          ...placeOf(name, other),
          message: `${other} never ends, because it has restart: always; set its restart to on-failure or never`,
        });
      else if (condition !== "ended" && deletesItself(known.get(other)?.job))
        faults.push({
          ...placeOf(name, other),
          message: `${other} is deleted when it expires, so it cannot stay ${condition}; wait for its end instead`,
        });
    const cycle = reported.has(name) || acyclic.has(name) ? undefined : cycleThrough(name, awaitedBy);
    if (cycle === undefined) continue;
    for (const member of cycle) reported.add(member);
    faults.push({
      ...placeOf(name, cycle[1] ?? name),
      message: `dependency cycle: ${formatCycle(cycle)}`,
    });
  }
  return faults;
}

/**
 * Returns the deployments that neither are in a cycle nor depend on one. One topological sort finds them,
 * which spares a cycle search for each.
 */
function acyclicNames(
  names: readonly DeploymentName[],
  awaitedBy: (name: DeploymentName) => readonly DeploymentName[],
): ReadonlySet<DeploymentName> {
  const waitingFor = new Map<DeploymentName, DeploymentName[]>();
  const known = new Set(names);
  const open = new Map<DeploymentName, number>();
  for (const name of names) {
    const awaited = awaitedBy(name).filter((other) => known.has(other));
    open.set(name, awaited.length);
    for (const other of awaited) {
      const others = waitingFor.get(other);
      if (others === undefined) waitingFor.set(other, [name]);
      else others.push(name);
    }
  }
  const acyclic = new Set(names.filter((name) => open.get(name) === 0));
  for (const name of acyclic)
    for (const waiting of waitingFor.get(name) ?? []) {
      const left = (open.get(waiting) ?? 0) - 1;
      open.set(waiting, left);
      if (left === 0) acyclic.add(waiting);
    }
  return acyclic;
}
