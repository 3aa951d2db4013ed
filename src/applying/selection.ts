/** Selects declarations by name. */
import { deploymentName, type DeploymentSpec } from "../model/deployment/spec.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import { shortList } from "../model/short-list.ts";
import type { Declared } from "./declared.ts";
import { usageFailure } from "./failures.ts";
import { holdersOf } from "../model/storage/held-mounts.ts";
import { heldVolumeOf } from "../model/storage/volume-holder.ts";
import { deploymentsIn } from "../model/deployment/declaration.ts";

/** Maximum number of names listed in an error. */
const namedMax = 12;

interface Candidate {
  readonly spec: Pick<DeploymentSpec, "namespace" | "name" | "after" | "aliases" | "holder">;
}

/**
 * Returns the named declarations and, unless `only` is set, their dependencies and volumes. The result is only part
 * of an application, so it cannot be used for pruning. Throws CommandFailure for an unknown or ambiguous name.
 */
export function selectDeclarations(
  { declarations, composed, kubernetes, places }: Declared,
  names: readonly string[],
  { only = false }: { readonly only?: boolean } = {},
): Declared {
  const objects = (kubernetes?.objects ?? []).map((one) => {
    const { namespace = "", name } = one.object.metadata;
    return { ...one, spec: { namespace, name } };
  });
  const candidates: readonly Candidate[] = [
    ...declarations,
    ...objects.filter(({ isWorkload }) => isWorkload),
  ];
  const byName = new Map(candidates.map((one) => [deploymentName(one.spec), one]));
  const taken = new Set(names.map((name) => findDeclaration(candidates, name)));
  // Iterating over a Set also visits the entries added during the loop.
  for (const { spec } of only ? [] : taken)
    for (const other of Object.keys(spec.after ?? {}).flatMap((name) => byName.get(name) ?? []))
      taken.add(other);
  const users = only ? [] : deploymentsIn(declarations.filter((one) => taken.has(one)));
  for (const volume of users.flatMap(holdersOf).flatMap((key) => byName.get(deploymentName(key)) ?? []))
    taken.add(volume);
  // Any other Kubernetes object may affect a workload, and so counts as its dependency.
  const takesOthers = !only && objects.some((one) => taken.has(one));
  const chosen = objects.filter((one) => (one.isWorkload ? taken.has(one) : takesOthers));
  return {
    kubernetes: kubernetes && { ...kubernetes, objects: chosen },
    declarations: declarations.filter((one) => taken.has(one)),
    ...omitUndefined({ composed, places }),
  };
}

/**
 * Finds a declaration by name or alias. Aliases count because a Compose service whose name is not a valid
 * deployment name is renamed, and keeps its original name as an alias.
 */
function findDeclaration(declarations: readonly Candidate[], name: string): Candidate {
  const own = declarations.filter(({ spec }) => spec.name === name || deploymentName(spec) === name);
  const found =
    own.length > 0
      ? own
      : declarations.filter(({ spec }) => spec.aliases?.includes(name) === true || isVolumeNamed(spec, name));
  const [first, second] = found;
  if (first !== undefined && second === undefined) return first;
  if (first !== undefined)
    throw usageFailure(`${name} is ambiguous: it matches ${namesOf(found)}`, "name one of these");
  throw usageFailure(`the files declare no ${JSON.stringify(name)}`, `name one of ${namesOf(declarations)}`);
}

function isVolumeNamed(spec: Candidate["spec"], name: string): boolean {
  const volume = heldVolumeOf(spec);
  return volume !== undefined && [volume, `${spec.namespace}/${volume}`].includes(name);
}

function namesOf(declarations: readonly Candidate[]): string {
  return shortList(
    declarations.map(({ spec }) => deploymentName(spec)),
    namedMax,
  );
}
