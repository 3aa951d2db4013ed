/**
 * Chooses the value of `${COMPOSE_PROJECT_NAME}` for a project in a namespace of another name. The variable follows the
 * namespace, as it follows `-p` in Compose. Muster 0.4.0 used the project's own name, which a deployed project keeps.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import { readAll } from "../../client/queries/known-views.ts";
import type { Composed } from "../../manifest/compose/compose.ts";
import { differences, type Difference } from "../../manifest/differences.ts";
import type { Fault } from "../../manifest/yaml/source.ts";
import { hasSecrets } from "../../model/container/secret-file.ts";
import { allKnown, isKnown } from "../../model/deployment/listed-deployment.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { boundPathsOf } from "../../model/deployment/template.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";

type Reading = Outcome<Composed, readonly Fault[]>;

export interface Names {
  readonly own: string;
  readonly namespace: string;
}

const variable = "COMPOSE_PROJECT_NAME";

/** `followed` was read with the namespace as the variable's value, and `own` with the project's own name. */
export async function chooseReading(
  client: MusterClient,
  { followed, own }: { readonly followed: Reading; readonly own: Composed },
  names: Names,
): Promise<Reading> {
  if (followed.ok && Bun.deepEquals(followed.value.specs, own.specs)) return followed;
  const listed = (await readAll(() => client.deployments(names.namespace))).filter(
    (one) => one.status === "active" && (isKnown(one) || own.specs.some(({ name }) => name === one.name)),
  );
  const deployed = allKnown(listed, `its value of ${variable} is not known`).map(({ spec }) => spec);
  const sealed = async (spec: DeploymentSpec) => (hasSecrets(spec.template) ? client.sealed(spec) : spec);
  const namesakeOf = (spec: DeploymentSpec) => deployed.find(({ name }) => name === spec.name);
  if (!followed.ok) {
    // If the files are valid only with the project's own name, all deployed services must agree with that reading.
    const changes = [];
    for (const spec of own.specs) {
      const current = namesakeOf(spec);
      if (current !== undefined) changes.push(differences(current, await sealed(spec)));
    }
    if (changes.length > 0 && changes.flat().every(({ path }) => path.startsWith("update.")))
      return ok(withNote(own, keptWarning(names)));
    const message = `is ${names.namespace}, and the files are valid with ${names.own}: if the project was deployed with that value, write it in place of the variable`;
    return refused([...followed.error, { file: variable, message }]);
  }
  const services = new Set([...own.specs, ...own.off].map(({ name }) => name));
  const others = deployed.filter(({ name }) => !services.has(name));
  const uses: Use[] = [];
  for (const spec of own.specs) {
    const next = followed.value.specs.find(({ name }) => name === spec.name);
    const current = namesakeOf(spec);
    // A new service may be a renamed one.
    const earlier = current ? [current] : others.filter((one) => one.application === spec.application);
    if (next === undefined || earlier.length === 0) continue;
    const readings = { own: await sealed(spec), followed: await sealed(next) };
    uses.push(...earlier.flatMap((one) => usesIn(one, readings, names)));
  }
  const [withOwn, withNamespace] = (["own", "namespace"] as const).map((value) =>
    uses.find((use) => use.value === value),
  );
  if (withOwn !== undefined && withNamespace !== undefined)
    return refuse(
      `is deployed as ${names.own} in ${withOwn.field} and as ${names.namespace} in ${withNamespace.field}: write one of the values in place of the variable, or apply once with ${variable}=${names.namespace} set to use that value everywhere`,
    );
  if (withNamespace !== undefined) return followed;
  const ownPaths = pathsOnlyIn(own, followed.value);
  if (uses.length > 0 || deployed.some((spec) => ownPaths.some((path) => mounts(spec, path))))
    return ok(withNote(own, keptWarning(names)));
  return others.length < deployed.length
    ? followed
    : firstReading(client, { followed: followed.value, own }, names);
}

/** A field that depends on the variable, and the value that is deployed there. */
interface Use {
  readonly field: string;
  /** `probably-own` is a guess about a field that has been edited or renamed since. */
  readonly value: keyof Names | "probably-own";
}

/** Omits the fields in which `current` shows neither value. */
function usesIn(
  current: DeploymentSpec,
  readings: { readonly own: DeploymentSpec; readonly followed: DeploymentSpec },
  { own, namespace }: Names,
): readonly Use[] {
  const fromOwn = new Map(differences(current, readings.own).map((one) => [one.path, one]));
  const fromFollowed = new Set(differences(current, readings.followed).map(({ path }) => path));
  const removed = [...fromOwn.values()].flatMap(({ before, after }) => (after === undefined ? before : []));
  const count = (text: string | undefined, name: string): number => (text ?? "").split(name).length - 1;
  const valueOf = ({ path, before, after }: Difference): Use["value"] | undefined => {
    // A field that only one of the readings has proves nothing by being absent.
    if (!fromFollowed.has(path)) return after === undefined ? undefined : "namespace";
    if (before === undefined) return undefined;
    if (!fromOwn.has(path)) return current.name === readings.own.name ? "own" : "probably-own";
    const deployed = fromOwn.get(path)?.before;
    // Count the longer name, because it may contain the shorter one, as `shop-staging` contains `shop`.
    const name = namespace.length >= own.length ? namespace : own;
    const isLike = (text: string | undefined): boolean => count(deployed, name) === count(text, name);
    const isEdited = count(deployed, own) > 0 && isLike(before) && !isLike(after);
    return isEdited || (count(before, own) > 0 && removed.includes(before)) ? "probably-own" : undefined;
  };
  return differences(readings.own, readings.followed).flatMap((one) => {
    const value = valueOf(one);
    return value === undefined ? [] : { field: `${current.name} (${one.path})`, value };
  });
}

/** Refuses a project without deployments that would share a directory, or leave its earlier data behind. */
async function firstReading(
  client: MusterClient,
  { followed, own }: { readonly followed: Composed; readonly own: Composed },
  { own: name, namespace }: Names,
): Promise<Reading> {
  const paths = pathsOnlyIn(followed, own);
  if (paths.length === 0) return ok(followed);
  const deployed = (await client.deployments(undefined)).filter(isKnown).map(({ spec }) => spec);
  const sharer = deployed.find(
    (spec) =>
      spec.namespace === namespace &&
      `${namespace}/${spec.application}` !== own.project &&
      paths.some((path) => mounts(spec, path)),
  );
  if (sharer !== undefined)
    return refuse(
      `is ${namespace} for all projects of this namespace, so this project would share a directory with ${sharer.name}: write the project's name in place of the variable`,
    );
  const isMissing = ({ missing }: Composed, path: string): boolean =>
    missing.some((one) => one.path === path);
  const created = paths.find((path) => isMissing(followed, path));
  const unused = pathsOnlyIn(own, followed).find(
    (path) => !isMissing(own, path) && !deployed.some((spec) => mounts(spec, path)),
  );
  if (created === undefined || unused === undefined) return ok(followed);
  return refuse(
    `is ${namespace}, so the project would start without the data in ${unused}, which no deployment mounts: to use that data, write ${name} in place of the variable; to start empty, create ${created}`,
  );
}

function refuse(message: string): Reading {
  return refused([{ file: variable, message }]);
}

function keptWarning({ own, namespace }: Names): string {
  return `stays ${own} in the namespace ${namespace}, because the project was deployed with that value, and may therefore share paths and names with the project ${own}; to keep the value, write it in place of the variable; to switch, move the data and apply once with ${variable}=${namespace} set`;
}

function withNote(composed: Composed, message: string): Composed {
  return { ...composed, notes: [{ file: variable, message }, ...composed.notes] };
}

function mounts({ template }: DeploymentSpec, path: string): boolean {
  return boundPathsOf(template).includes(path);
}

function pathsOnlyIn(one: Composed, other: Composed): readonly string[] {
  return one.specs
    .flatMap(({ template }) => boundPathsOf(template))
    .filter((path) => !other.specs.some((spec) => mounts(spec, path)));
}
