/** Reads a Compose project: its merged files, its name and its enabled services. */
import { basename, dirname, resolve } from "node:path";
import { labelOf } from "../../../model/deployment/dns-label.ts";
import { describe } from "../../validation/check.ts";
import { checkReferences, listedVariables, type ListedVariables } from "../secrets/listed-variables.ts";
import { referenceTo } from "../secrets/references.ts";
import { envOfFiles, requiredEnvFile, type EnvSource } from "./env-files.ts";
import { expectTexts } from "./expect.ts";
import { withShortKeys } from "./extension-keys.ts";
import { Loader } from "./load.ts";
import { withoutResets } from "./merge.ts";
import { budgetOfProject, readTrees } from "./read-tree.ts";
import { shellSource, formatUnset, Report } from "./report.ts";
import { checkKeys } from "./section-keys.ts";
import type { ComposeHost } from "./compose-host.ts";
import { memberOf, textOf, type Entry, type Lookup, type MapTree, type Tree } from "./tree.ts";
import { interpolate } from "./variables.ts";

export interface ComposeFile {
  /** The name as the user gave it. `-` is standard input. */
  readonly name: string;
  readonly text: string | Uint8Array;
}

export interface ProjectOptions {
  /** Env files to use instead of `.env`. Later files override earlier ones. */
  readonly envFiles?: readonly EnvSource[];
  readonly profiles?: readonly string[];
  /** Returns the value of `${COMPOSE_PROJECT_NAME}`, which is the project's name by default. Called at each use. */
  readonly nameVariable?: (name: string) => string;
  /** The services that the command names. As in Compose, that enables their profiles. */
  readonly names?: readonly string[];
}

export interface Project {
  readonly name: string;
  /** The absolute folder of the first file. */
  readonly folder: string;
  readonly tree: MapTree;
  /** The enabled services. */
  readonly services: ReadonlyMap<string, Entry>;
  /** The names of all services, including disabled ones. */
  readonly known: ReadonlySet<string>;
  readonly secretVariables: ListedVariables;
}

/**
 * Maximum number of services in a project. The limit exists because some checks compare all pairs of
 * services.
 */
const servicesMax = 1_000;

/** Reads the project. Later files override earlier ones. Returns undefined if nothing could be read. */
export function readProject(
  files: readonly ComposeFile[],
  options: ProjectOptions,
  host: ComposeHost,
  report: Report,
): Project | undefined {
  const folder = projectFolder(files, host);
  const budget = budgetOfProject();
  let name = "";
  // The files may use `${COMPOSE_PROJECT_NAME}`, but the name is known only after they are parsed. This
  // lookup therefore reads `name` at the time of interpolation.
  const withName: Lookup = (variable) =>
    variable === "COMPOSE_PROJECT_NAME" ? (options.nameVariable?.(name) ?? name) : lookup(variable);
  const documents = files.flatMap((file) => readTrees({ ...file, folder, lookup: withName }, budget, report));
  const secretVariables = listedVariables(documents, report);
  const lookup = variablesOf(folder, { ...options, secretVariables }, host, report);
  name = projectName(documents, folder, lookup, report) ?? "project";
  const merged = new Loader(host, budget, report).load(documents);
  if (merged === undefined) return undefined;
  const tree = withoutResets(merged);
  if (tree.kind !== "map") return undefined;
  checkKeys(tree, report);
  const services = memberOf(tree, "services");
  if (services?.kind !== "map" || services.entries.size === 0) {
    report.refuse(
      services?.at ?? tree.at,
      "there is no service in this file: services must be a non-empty map",
    );
    return undefined;
  }
  if (services.entries.size > servicesMax) {
    report.refuse(
      services.at,
      `a project has ${servicesMax} services at most, and this one has ${services.entries.size}`,
    );
    return undefined;
  }
  const profiles = new Set([
    ...(options.profiles ?? []),
    ...(lookup("COMPOSE_PROFILES") ?? "").split(",").map((profile) => profile.trim()),
    ...[...services.entries]
      .filter(([service]) => options.names?.some((one) => labelOf(one) === labelOf(service)))
      .flatMap(([, { value }]) => profilesOf(value, report)),
  ]);
  const on = [...services.entries]
    .filter(([, { value }]) => isEnabled(value, profiles, report))
    .map(([service, { key, value }]): [string, Entry] => [
      service,
      { key, value: withShortKeys(value, report) },
    ]);
  if (on.length === 0)
    report.refuse(services.at, "all services are disabled by their profiles: enable some with --profile");
  const enabled = new Map(on);
  if (!checkReferences(tree, enabled, report)) return undefined;
  return { name, folder, tree, services: enabled, known: new Set(services.entries.keys()), secretVariables };
}

/** Returns the project's name without checking its services, or undefined if the files do not show it. */
export function readProjectName(files: readonly ComposeFile[], host: ComposeHost): string | undefined {
  const [folder, report] = [projectFolder(files, host), new Report()];
  const lookup = variablesOf(folder, {}, host, new Report());
  const budget = budgetOfProject();
  const documents = files.flatMap((file) => readTrees({ ...file, folder, lookup }, budget, report));
  return report.faults.length === 0 ? projectName(documents, folder, lookup, report) : undefined;
}

function projectFolder([first]: readonly ComposeFile[], host: ComposeHost): string {
  // A pipe such as `<(command)` has no project directory.
  const isPipe = first === undefined || first.name === "-" || /^\/(dev|proc)\//.test(first.name);
  return isPipe ? host.folder : dirname(resolve(host.folder, first.name));
}

/** Returns the variable lookup. Secrets take precedence over the shell, and the shell over env files. */
function variablesOf(
  folder: string,
  {
    envFiles = [],
    secretVariables = new Map(),
  }: ProjectOptions & { readonly secretVariables?: ListedVariables },
  host: ComposeHost,
  report: Report,
): Lookup {
  const { env } = host;
  const exported: Lookup = (name) => (Object.hasOwn(env, name) ? env[name] : undefined);
  const shell: Lookup = (name) => (secretVariables.has(name) ? referenceTo(name) : exported(name));
  for (const variable of secretVariables.keys()) {
    const value = exported(variable);
    if (value !== undefined) report.localSecrets.push({ variable, value, source: shellSource });
  }
  const isOff = /^(1|true)$/i.test(shell("COMPOSE_DISABLE_ENV_FILE") ?? "");
  const others = (shell("COMPOSE_ENV_FILES") ?? "").split(",").filter((path) => path !== "");
  const named = (envFiles.length === 0 ? others : envFiles).map((file) => requiredEnvFile(file, host));
  const dotEnv = isOff ? [] : [{ path: resolve(folder, ".env"), isRequired: false }];
  const files = envOfFiles(named.length === 0 ? dotEnv : named, { lookup: shell, host, report });
  return (name) => shell(name) ?? files.get(name);
}

function projectName(
  documents: readonly Tree[],
  folder: string,
  lookup: Lookup,
  report: Report,
): string | undefined {
  const given = lookup("COMPOSE_PROJECT_NAME") ?? "";
  if (given !== "") {
    if (/^[a-z0-9][a-z0-9_-]*$/.test(given)) return given;
    report.refuse(
      { file: "COMPOSE_PROJECT_NAME" },
      "is not a valid project name: use lower-case letters, digits, hyphens and underscores, and start with a letter or digit",
    );
    return undefined;
  }
  const written = documents
    .map((document) => textOf(memberOf(document, "name")) ?? "")
    .findLast((text) => text !== "");
  const filled = interpolate(written ?? basename(folder), written === undefined ? () => undefined : lookup);
  // Interpolation errors are reported later, with those of the whole tree.
  const name = (filled.ok ? filled.value.text : "")
    .toLowerCase()
    .replaceAll(/[^a-z0-9_-]/g, "")
    .replace(/^[_-]+/, "");
  const [unset] = filled.ok ? filled.value.unset : [];
  if (name === "" && filled.ok)
    report.refuse(
      { file: documents[0]?.at.source.name ?? "-" },
      `cannot derive a project name from ${describe(written ?? folder)}: write name: NAME at the top level${unset === undefined ? "" : `; ${formatUnset(unset)}`}`,
    );
  return name === "" ? undefined : name;
}

/** Returns whether one of the service's profiles is active. A service without profiles is always enabled. */
function isEnabled(service: Tree, on: ReadonlySet<string>, report: Report): boolean {
  const profiles = profilesOf(service, report);
  return profiles.length === 0 || on.has("*") || profiles.some((profile) => on.has(profile));
}

function profilesOf(service: Tree, report: Report): readonly string[] {
  return expectTexts(memberOf(service, "profiles"), "profiles", report).map(({ value }) => value);
}
