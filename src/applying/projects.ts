/**
 * Reads several paths of a checkout as one set of declarations. Each Compose project is read separately, with
 * its own variables and files.
 */
import { lstatSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { deploymentsIn } from "../model/deployment/declaration.ts";
import type { DeploymentName } from "../model/ids.ts";
import { deploymentName, type DeploymentSpec } from "../model/deployment/spec.ts";
import { sharedVolumesOf } from "../model/deployment/template.ts";
import { isComposeText } from "../manifest/compose/files/detect.ts";
import { composeNames, findFiles, overrideNames } from "../manifest/compose/files/find.ts";
import type { ComposeHost } from "../manifest/compose/files/compose-host.ts";
import { formatPlace } from "../manifest/manifest.ts";
import type { Declared, Key, Coverage } from "./declared.ts";
import { usageFailure } from "./failures.ts";
import { observedComposeHost, readDeclarations } from "./files.ts";
import type { ReadOptions } from "./formats/format.ts";

export interface Projects {
  readonly specs: readonly DeploymentSpec[];
  readonly kubernetes: Declared["kubernetes"];
  /** Services disabled by their profiles. */
  readonly off: readonly Key[];
  /** Services whose hosts, if any, come from labels for Traefik. */
  readonly routed: readonly DeploymentName[];
  /** The deployments that come from Compose files. */
  readonly services: readonly DeploymentName[];
  readonly composeVolumes: NonNullable<Declared["composeVolumes"]>;
  readonly blocked: NonNullable<Declared["blocked"]>;
  readonly notes: readonly string[];
  readonly coverage: Coverage;
}

type CheckoutOptions = ReadOptions & { readonly folder: string };

/** Reads all projects, and throws their errors together. */
export async function readProjects(paths: readonly string[], options: CheckoutOptions): Promise<Projects> {
  const groups = groupsOf(paths, options);
  const results = await Promise.allSettled(groups.map((sources) => readDeclarations(sources, options)));
  const errors = results.flatMap((result): unknown[] =>
    result.status === "rejected" ? [result.reason] : [],
  );
  if (errors.length > 0) throw errors.length === 1 ? errors[0] : new AggregateError(errors);
  const all = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  refuseOverlap(all, groups);
  const { folder, within, isCheckout } = options;
  return {
    specs: all.flatMap(({ declarations }) => deploymentsIn(declarations)),
    kubernetes: all.find(({ kubernetes }) => kubernetes !== undefined)?.kubernetes,
    off: all.flatMap(({ composed }) => composed?.off ?? []),
    routed: all.flatMap(({ composed }) => composed?.routed ?? []),
    services: all.flatMap(({ composed }) => composed?.specs.map(deploymentName) ?? []),
    composeVolumes: all.flatMap(({ composed }) => composed?.volumes ?? []),
    blocked: new Map(all.flatMap(({ composed }) => [...(composed?.blocked ?? [])])),
    notes: all
      .flatMap(({ composed }) => composed?.notes ?? [])
      .map(({ message, ...place }) => `${formatPlace(place)}: ${message}`),
    coverage: {
      folder,
      within,
      isCheckout,
      roots: paths.map((path) => resolve(folder, path)),
      read: all.flatMap(({ coverage }) => coverage?.read ?? []),
    },
  };
}

/** Returns the sources of each Compose project, and all manifests as one more group. */
function groupsOf(paths: readonly string[], options: CheckoutOptions): readonly (readonly string[])[] {
  const composeHost = observedComposeHost(options);
  const projects: string[][] = [];
  const manifests: string[] = [];
  for (const path of paths) {
    const at = resolve(options.folder, path);
    const text = composeHost.read(at);
    const found = text.ok ? [] : findFiles({ ...composeHost, folder: at }, { searchesParents: false });
    if (found.length > 0) refuseBrokenLinks(path, at, composeHost);
    const last = projects.at(-1);
    if (found.length > 0) projects.push(found.map((name) => join(path, name)));
    else if (!text.ok || !isComposeText(text.value, last !== undefined)) manifests.push(path);
    else if (last === undefined || beginsProject(path, last[0] ?? "")) projects.push([path]);
    else last.push(path);
  }
  return [manifests, ...projects].filter((sources) => sources.length > 0);
}

/**
 * Throws if a default Compose file name in `folder` is a broken symlink. Compose would treat the link as a
 * missing file, and apply the project without that file.
 */
function refuseBrokenLinks(path: string, folder: string, composeHost: ComposeHost): void {
  for (const name of [...composeNames, ...overrideNames]) {
    const file = join(folder, name);
    if (composeHost.stat(file) === undefined && lstatSync(file, { throwIfNoEntry: false }) !== undefined)
      throw usageFailure(
        `${join(path, name)} is a link that does not point to a file in the repository`,
        "correct or remove the link",
      );
  }
}

/**
 * Returns whether `path` starts a new project. `compose.yaml,prod/override.yaml` is one project, and
 * `blog/compose.yaml,wiki/compose.yaml` are two.
 */
function beginsProject(path: string, first: string): boolean {
  const isMainFile = composeNames.includes(basename(path)) || basename(path) === basename(first);
  return isMainFile && resolve(dirname(path)) !== resolve(dirname(first));
}

/**
 * Throws if two groups of sources (Compose projects, or the manifests) declare the same deployment or Compose
 * volume. The groups share a namespace, so the names would collide.
 */
function refuseOverlap(all: readonly Declared[], groups: readonly (readonly string[])[]): void {
  const [first, second] = groups.filter((_, at) => all[at]?.followsNamespace);
  if (first !== undefined && second !== undefined)
    throw usageFailure(
      `${first.join()} and ${second.join()} both use COMPOSE_PROJECT_NAME, which is the name of their common namespace`,
      "write each project's name in place of the variable",
    );
  const owners = new Map<string, string>();
  for (const [at, { declarations, composed }] of all.entries()) {
    const source = groups[at]?.join(",") ?? "";
    const names = new Set([
      ...deploymentsIn(declarations).flatMap((spec) =>
        spec.holder ? [] : `the deployment ${deploymentName(spec)}`,
      ),
      ...(composed?.specs ?? []).flatMap(sharedVolumesOf).map((volume) => `the volume ${volume}`),
    ]);
    for (const name of names) {
      const owner = owners.get(name);
      if (owner !== undefined)
        throw usageFailure(
          `${owner} and ${source} both declare ${name}`,
          "rename one of the two, or make them one Compose project with include",
        );
      owners.set(name, source);
    }
  }
}
