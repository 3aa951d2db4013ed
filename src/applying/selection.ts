/** Selects declarations by name. */
import type { Declaration } from "../model/deployment/declaration.ts";
import { deploymentName } from "../model/deployment/spec.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import type { Declared } from "./declared.ts";
import { usageError } from "./failures.ts";

/** Maximum number of names listed in an error. */
const namedMax = 12;

/**
 * Returns the named declarations and, unless `only` is set, their dependencies. The result is only part of an
 * application, so it cannot be used for pruning. Throws CommandFailure for an unknown or ambiguous name.
 */
export function selectDeclarations(
  { declarations, composed }: Declared,
  names: readonly string[],
  { only = false }: { readonly only?: boolean } = {},
): Declared {
  const byName = new Map(declarations.map((one) => [deploymentName(one.spec), one]));
  const taken = new Set(names.map((name) => findDeclaration(declarations, name)));
  // Iterating over a Set also visits the entries added during the loop.
  for (const { spec } of only ? [] : taken)
    for (const other of Object.keys(spec.after ?? {}).flatMap((name) => byName.get(name) ?? []))
      taken.add(other);
  return {
    declarations: declarations.filter((one) => taken.has(one)),
    ...omitUndefined({ composed }),
  };
}

/**
 * Finds a declaration by name or alias. Aliases count because a Compose service whose name is not a valid
 * deployment name is renamed, and keeps its original name as an alias.
 */
function findDeclaration(declarations: readonly Declaration[], name: string): Declaration {
  const own = declarations.filter(({ spec }) => spec.name === name || deploymentName(spec) === name);
  const found =
    own.length > 0 ? own : declarations.filter(({ spec }) => spec.aliases?.includes(name) === true);
  const [first, second] = found;
  if (first !== undefined && second === undefined) return first;
  if (first !== undefined)
    throw usageError(`${name} is ambiguous: it matches ${namesOf(found)}`, "name one of these");
  throw usageError(`the files declare no ${JSON.stringify(name)}`, `name one of ${namesOf(declarations)}`);
}

function namesOf(declarations: readonly Declaration[]): string {
  const names = declarations.slice(0, namedMax).map(({ spec }) => deploymentName(spec));
  const more = declarations.length - names.length;
  return `${names.join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
}
