/** Merges Compose files into one tree, with variables interpolated and `extends` and `include` resolved. */
import { dirname, resolve } from "node:path";
import { checkReferencedFile } from "../secrets/listed-variables.ts";
import { envOfFiles } from "./env-files.ts";
import { noteUnknownKeys } from "./expect.ts";
import { interpolateTree } from "./interpolate-tree.ts";
import { merged, mergedMaps } from "./merge.ts";
import type { Budget } from "../../yaml/tree-reader.ts";
import { readTrees } from "./read-tree.ts";
import type { Report } from "./report.ts";
import { shownPath } from "./shown-path.ts";
import type { ComposeHost } from "./compose-host.ts";
import {
  formatKind,
  mapOf,
  memberOf,
  textOf,
  withMember,
  writtenText,
  type Entry,
  type MapTree,
  type Origin,
  type SourceFile,
  type TextTree,
  type Tree,
} from "./tree.ts";
import { noteIgnoredExtensions } from "./extension-keys.ts";

/** Maximum number of files in a project, including referenced ones. */
const filesMax = 200;

/** Maximum length of an `extends` chain. */
const basesMax = 32;

/** The sections that are imported from an included file. */
const includedSections: ReadonlySet<string> = new Set([
  "services",
  "networks",
  "volumes",
  "configs",
  "secrets",
  "models",
]);

interface Chain {
  /** The current `include` chain, outermost first. */
  readonly including: readonly string[];
}

export class Loader {
  readonly #composeHost: ComposeHost;
  readonly #budget: Budget;
  readonly #report: Report;
  #files = 0;

  constructor(composeHost: ComposeHost, budget: Budget, report: Report) {
    this.#composeHost = composeHost;
    this.#budget = budget;
    this.#report = report;
  }

  /** Merges the documents. Later ones override earlier ones. */
  load(documents: readonly Tree[], chain: Chain = { including: [] }): MapTree | undefined {
    let merged: MapTree | undefined;
    for (const document of documents) {
      const filled = interpolateTree(document, this.#report);
      if (filled.kind !== "map") {
        this.#report.refuse(filled.at, `expected a map with services, found ${formatKind(filled)}`);
        continue;
      }
      noteIgnoredExtensions(document, this.#report);
      const own = this.#withIncluded(this.#withBases(filled), chain);
      merged = merged === undefined ? own : mergedMaps(merged, own, [], this.#report);
    }
    return merged;
  }

  /**
   * Reads a file that `include` or `extends` refers to. `home` has the base directory and the variables to
   * use for that file.
   */
  documentsOf(path: string, home: Pick<SourceFile, "folder" | "lookup">, at: Origin): readonly Tree[] {
    this.#files += 1;
    if (this.#files === filesMax)
      this.#report.refuse(
        at,
        `this project has more than ${filesMax} files, including those from include and extends`,
      );
    if (this.#files >= filesMax) return [];
    const text = this.#composeHost.read(path);
    // Show the path as the user would type it.
    const name = shownPath(path, this.#composeHost.folder);
    if (text.ok) {
      const documents = readTrees({ ...home, name, text: text.value }, this.#budget, this.#report);
      checkReferencedFile(documents, this.#report);
      return documents;
    }
    this.#report.refuse(at, `${name} ${text.error.message}; paths are relative to ${at.source.folder}`);
    return [];
  }

  /** Merges each service on top of the service that it extends. */
  #withBases(file: MapTree): MapTree {
    const services = file.entries.get("services");
    if (services?.value.kind !== "map") return file;
    const bases = new Bases(this, this.#report);
    const all = services.value;
    const entries = [...all.entries].map(([name, entry]): [string, Entry] => [
      name,
      { ...entry, value: bases.extended(name, entry.value, all, []) },
    ]);
    return withMember(file, "services", { ...services, value: { ...all, entries: new Map(entries) } });
  }

  #withIncluded(file: MapTree, chain: Chain): MapTree {
    const include = memberOf(file, "include");
    if (include === undefined || include.kind === "nothing") return file;
    if (include.kind !== "list") {
      this.#report.refuse(include.at, `include must be a list of files, found ${formatKind(include)}`);
      return file;
    }
    let merged = withMember(file, "include", undefined);
    for (const item of include.items) {
      const included = this.#included(item, chain);
      if (included === undefined) continue;
      const sections = [...included.entries].filter(([name]) => includedSections.has(name));
      merged = mergedMaps(mapOf(included.at, sections), merged, [], this.#report);
    }
    return merged;
  }

  #included(item: Tree, chain: Chain): MapTree | undefined {
    const { folder, lookup } = item.at.source;
    noteUnknownKeys(item, ["path", "project_directory", "env_file"], this.#report);
    const paths = textsIn(item.kind === "map" ? memberOf(item, "path") : item);
    const [first] = paths;
    if (first === undefined) {
      this.#report.refuse(item.at, "an include entry must be a path, or a map with path");
      return undefined;
    }
    const remote = paths.find(({ value }) => isRemote(value));
    if (remote !== undefined) {
      this.#report.refuse(
        remote.at,
        "remote files are not supported: download the file, and use its local path",
      );
      return undefined;
    }
    const main = resolve(folder, first.value);
    if (chain.including.includes(main)) {
      this.#report.refuse(first.at, "this file includes itself, directly or indirectly");
      return undefined;
    }
    const directory = textOf(memberOf(item, "project_directory"));
    const home = directory === undefined ? dirname(main) : resolve(folder, directory);
    const named = textsIn(memberOf(item, "env_file"));
    const own = envOfFiles(
      named.length === 0
        ? [{ path: resolve(home, ".env"), isRequired: false, at: item.at }]
        : named.map((text) => ({ path: resolve(folder, text.value), isRequired: true, at: text.at })),
      { lookup, host: this.#composeHost, report: this.#report },
    );
    const source = { folder: home, lookup: (name: string) => lookup(name) ?? own.get(name) };
    const documents = paths.flatMap((text) => this.documentsOf(resolve(folder, text.value), source, text.at));
    return this.load(documents, { including: [...chain.including, main] });
  }
}

/** Resolves `extends`, within a file and across files. Each file is read once. */
class Bases {
  readonly #loader: Loader;
  readonly #report: Report;
  readonly #files = new Map<string, MapTree>();
  /** Cache of resolved services, keyed by the `services` map of their file. */
  readonly #merged = new WeakMap<MapTree, Map<string, Tree>>();

  constructor(loader: Loader, report: Report) {
    this.#loader = loader;
    this.#report = report;
  }

  /**
   * Returns the service with `extends` resolved. `chainSoFar` lists the services that are being resolved, to
   * detect cycles.
   */
  extended(name: string, service: Tree, services: MapTree, chainSoFar: readonly string[]): Tree {
    const done = this.#merged.get(services) ?? new Map<string, Tree>();
    this.#merged.set(services, done);
    const merged = done.get(name) ?? this.#joined(name, service, services, chainSoFar);
    done.set(name, merged);
    return merged;
  }

  #joined(name: string, service: Tree, services: MapTree, chainSoFar: readonly string[]): Tree {
    const extended = memberOf(service, "extends");
    if (service.kind !== "map" || extended === undefined) return service;
    const own = withMember(service, "extends", undefined);
    noteUnknownKeys(extended, ["service", "file"], this.#report);
    const file = memberOf(extended, "file");
    const target = extended.kind === "map" ? memberOf(extended, "service") : extended;
    if (target?.kind !== "text") {
      this.#report.refuse(extended.at, "extends takes the name of a service, or a map with service and file");
      return own;
    }
    const here = `${service.at.source.name} ${name}`;
    if (chainSoFar.includes(here) || chainSoFar.length > basesMax) {
      this.#report.refuse(
        extended.at,
        chainSoFar.includes(here)
          ? "this service extends itself, directly or indirectly"
          : `the chain of extends is longer than ${basesMax} services`,
      );
      return own;
    }
    const others = file?.kind === "text" ? this.#servicesOf(file) : services;
    const base = others?.entries.get(target.value)?.value;
    if (base === undefined) {
      if (others !== undefined)
        this.#report.refuse(
          target.at,
          `there is no service ${writtenText(target)} ${file === undefined ? "in this file" : "there"}`,
        );
      return own;
    }
    const combined = this.extended(target.value, base, others ?? services, [...chainSoFar, here]);
    return combined.kind === "nothing" ? own : merged(combined, own, ["services", name], this.#report);
  }

  #servicesOf(file: TextTree): MapTree | undefined {
    if (isRemote(file.value)) {
      this.#report.refuse(
        file.at,
        "remote files are not supported: download the file, and use its local path",
      );
      return undefined;
    }
    const path = resolve(file.at.source.folder, file.value);
    const known = this.#files.get(path);
    if (known !== undefined) return known;
    const source = { folder: dirname(path), lookup: file.at.source.lookup };
    const documents = this.#loader.documentsOf(path, source, file.at);
    if (documents.length === 0) return undefined;
    const services = mapOf(
      file.at,
      documents.flatMap((document) => {
        noteIgnoredExtensions(document, this.#report);
        const filled = memberOf(interpolateTree(document, this.#report), "services");
        return filled?.kind === "map" ? [...filled.entries] : [];
      }),
    );
    this.#files.set(path, services);
    return services;
  }
}

function textsIn(tree: Tree | undefined): readonly TextTree[] {
  if (tree?.kind === "text") return [tree];
  return tree?.kind === "list" ? tree.items.filter((item) => item.kind === "text") : [];
}

function isRemote(path: string): boolean {
  return /^(https?|git|oci|ssh):\/\/|^git@|\.git(#|$)/.test(path);
}
