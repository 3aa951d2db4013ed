/** Translates the extra DNS names that Docker gives a service into deployment aliases. */
import { parseAlias } from "../../values/alias-and-allow.ts";
import type { DraftValue } from "../services/draft.ts";
import { expectKeys, expectTexts } from "../files/expect.ts";
import type { Project } from "../files/project.ts";
import type { Report } from "../files/report.ts";
import { memberOf, textOf, type TextTree, type Tree } from "../files/tree.ts";

interface OtherName {
  readonly service: string;
  /** The DNS name, in lower case. */
  readonly name: string;
  readonly from: TextTree;
  /**
   * Where the name comes from:
   * - `alias`: the `aliases` of a network.
   * - `link`: an alias in `links`, which Docker resolves only for the linking service.
   * - `aside`: the service name, `container_name` or `hostname`, which Docker also resolves.
   */
  readonly kind: "alias" | "link" | "aside";
}

/** Returns the aliases of each service. `names` maps services to deployment names. */
export function aliasesOf(
  { services }: Project,
  names: ReadonlyMap<string, string>,
  report: Report,
): ReadonlyMap<string, readonly DraftValue[]> {
  const all = [...services].flatMap(([service, { key, value }]) => [
    ...implicitNamesOf(service, { ...value, at: key }),
    ...networkAliasesOf(service, value, report),
    ...linksOf(value, report),
  ]);
  const others = all.filter(({ service, name }) => name !== names.get(service));
  const owners = new Map([...names].map(([service, name]) => [name, service]));
  const aliases = new Map<string, DraftValue[]>();
  for (const other of others) {
    const { service, name, from, kind } = other;
    const owner = owners.get(name) ?? conflictingService(other, others);
    if (owner !== undefined) {
      const why = names.get(owner) === name ? "another service" : `already an alias of ${owner}`;
      const message = `${name} is ${why}: reach ${names.get(service) ?? service} by its own name`;
      if (kind === "aside") report.note(from.at, message);
      else report.refuse(from.at, message);
      continue;
    }
    const existing = aliases.get(service) ?? [];
    if (!existing.some(({ value }) => value === name))
      aliases.set(service, [...existing, { value: name, from }]);
  }
  return aliases;
}

/**
 * For an alias from `links`, returns another service that has the same alias. Docker allows that, but in
 * Muster it is a conflict, because all services see every alias.
 */
function conflictingService(
  { service, name, kind }: OtherName,
  others: readonly OtherName[],
): string | undefined {
  if (kind !== "link") return undefined;
  return others.find((other) => other.name === name && other.service !== service)?.service;
}

function implicitNamesOf(service: string, tree: Tree): readonly OtherName[] {
  const written = [memberOf(tree, "container_name"), memberOf(tree, "hostname")];
  const own: TextTree = { kind: "text", value: service, at: tree.at };
  return [own, ...written].flatMap((from) => {
    const alias = parseAlias(textOf(from) ?? "");
    // Skip names that are not valid in DNS.
    return from?.kind === "text" && alias.ok
      ? [{ service, name: alias.value, from, kind: "aside" as const }]
      : [];
  });
}

function networkAliasesOf(service: string, tree: Tree, report: Report): readonly OtherName[] {
  return [...expectKeys(memberOf(tree, "networks"), "networks", report).values()].flatMap(({ value }) =>
    expectTexts(memberOf(value, "aliases"), "names", report).map((from): OtherName => ({
      service,
      name: from.value.toLowerCase(),
      from,
      kind: "alias",
    })),
  );
}

/** Returns the aliases that this service's `links` give to other services. */
function linksOf(tree: Tree, report: Report): readonly OtherName[] {
  return expectTexts(memberOf(tree, "links"), "services", report).flatMap((from): readonly OtherName[] => {
    const [service = "", alias] = from.value.split(":");
    return alias === undefined ? [] : [{ service, name: alias.toLowerCase(), from, kind: "link" }];
  });
}
