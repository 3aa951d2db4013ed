/**
 * Guards the data of a project that uses `${COMPOSE_PROJECT_NAME}` in a namespace of another name. The variable is the
 * namespace, as it is the value of `-p` in Compose, but the project may be deployed with its own name in those places.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import { readAll } from "../../client/queries/known-views.ts";
import type { Composed } from "../../manifest/compose/compose.ts";
import { differences, secretPlaceholder } from "../../manifest/differences.ts";
import type { Fault } from "../../manifest/yaml/source.ts";
import { comparable } from "../deployments/moved-tags.ts";
import { allKnown, isKnown } from "../../model/deployment/listed-deployment.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { boundPathsOf } from "../../model/deployment/template.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";

type Reading = Outcome<Composed, readonly Fault[]>;

export interface Names {
  readonly own: string;
  readonly namespace: string;
  /** The GitOps add-on that applies the files. */
  readonly manager?: string | undefined;
}

const variable = "COMPOSE_PROJECT_NAME";

/**
 * Returns `followed`, or refuses it if the apply would replace the project's own name with the namespace.
 * `followed` was read with the namespace as the variable's value, and `own` with the project's own name.
 */
export async function checkProjectName(
  client: MusterClient,
  { followed, own }: { readonly followed: Reading; readonly own: Composed },
  names: Names,
): Promise<Reading> {
  if (!followed.ok) {
    const message = `is ${names.namespace}, and the files are valid with ${names.own}: if the project was deployed with that value, write it in place of the variable`;
    return refused([...followed.error, { file: variable, message }]);
  }
  if (Bun.deepEquals(followed.value.specs, own.specs)) return followed;
  const services = new Set([...own.specs, ...own.off].map(({ name }) => name));
  const listed = (await readAll(() => client.deployments(names.namespace))).filter(
    (one) => one.status === "active" && (isKnown(one) || own.specs.some(({ name }) => name === one.name)),
  );
  const deployed = allKnown(listed, `its value of ${variable} is not known`).map(({ spec }) => spec);
  const uses: Use[] = [];
  for (const spec of own.specs) {
    const next = followed.value.specs.find(({ name }) => name === spec.name);
    const namesake = deployed.filter(({ name }) => name === spec.name);
    // A new service may be a renamed one.
    const removed = deployed.filter(
      ({ name, application }) => !services.has(name) && application === (names.manager ?? spec.application),
    );
    for (const current of namesake.length > 0 ? namesake : removed)
      if (next !== undefined)
        uses.push(
          ...usesIn(
            current,
            await comparable(client, spec, current),
            await comparable(client, next, current),
            names,
          ),
        );
  }
  for (const path of pathsOnlyIn(own, followed.value))
    if (deployed.some((spec) => mounts(spec, path))) uses.push({ field: path, value: "unclear" });
  const find = (value: Use["value"]) => uses.find((use) => use.value === value);
  const conflict = find("own") ?? (find("namespace") ? undefined : (find("unclear") ?? find("sealed")));
  // A checkout has no environment.
  const once = names.manager
    ? `${names.namespace} in place of the variable`
    : `${variable}=${names.namespace} set`;
  const keeping = `to keep its data, write ${names.own} in place of the variable`;
  if (conflict?.value === "sealed")
    return refuse(
      `is ${names.namespace}, but the edited ${conflict.field} is encrypted, and may be deployed with ${names.own}: in that case, ${keeping}; otherwise apply once with ${once}`,
    );
  if (conflict !== undefined)
    return refuse(
      `is ${names.namespace}, but the project is deployed with ${names.own} in ${conflict.field}: ${keeping}; to switch, move the data, and apply once with ${once}`,
    );
  return deployed.some(({ name }) => services.has(name))
    ? followed
    : firstReading(client, { followed: followed.value, own }, names);
}

/** A deployed field, and the value of the variable that it has. */
interface Use {
  readonly field: string;
  /**
   * An `unclear` field contains the project's own name, but the name need not come from the variable. A `sealed`
   * field is encrypted, and equals neither reading.
   */
  readonly value: "own" | "namespace" | "unclear" | "sealed";
}

function usesIn(current: DeploymentSpec, own: DeploymentSpec, followed: DeploymentSpec, names: Names): Use[] {
  const dependent = differences(own, followed);
  if (dependent.length === 0) return [];
  const [fromOwn, changes] = [differences(current, own), differences(current, followed)];
  const use = (path: string, value: Use["value"]): Use => ({ field: `${current.name} (${path})`, value });
  // The namespace may contain the project's name, as `shop-staging` contains `shop`.
  const count = (text = ""): number =>
    (names.namespace.includes(names.own) ? text.replaceAll(names.namespace, " ") : text).split(names.own)
      .length;
  const isInSecret = dependent.some(({ after }) => after === secretPlaceholder);
  return [
    ...changes.flatMap(({ path, before }) =>
      isInSecret && before === secretPlaceholder ? use(path, "sealed") : [],
    ),
    ...dependent.flatMap(({ path, before, after }) => {
      // A field that only one of the readings has proves nothing by being absent.
      if (after !== undefined && !changes.some((one) => one.path === path)) return use(path, "namespace");
      return before !== undefined && !fromOwn.some((one) => one.path === path) ? use(path, "own") : [];
    }),
    // The field with the variable may have been edited or renamed.
    ...changes.flatMap(({ path, before, after }) =>
      path !== "application" && count(before) > count(after) ? use(path, "unclear") : [],
    ),
  ];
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

function mounts({ template }: DeploymentSpec, path: string): boolean {
  return boundPathsOf(template).includes(path);
}

function pathsOnlyIn(one: Composed, other: Composed): readonly string[] {
  return one.specs
    .flatMap(({ template }) => boundPathsOf(template))
    .filter((path) => !other.specs.some((spec) => mounts(spec, path)));
}
