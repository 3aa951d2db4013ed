/** Reads and validates files and directories in any of the formats. */
import { readdir, realpath, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { ProblemError, type Problem } from "../model/problems/problem.ts";
import { readAtMost } from "../client/bounded-input.ts";
import { isBelow, outsideMessage, diskHost } from "../manifest/compose/files/disk.ts";
import { composeNames, findFiles, overrideNames } from "../manifest/compose/files/find.ts";
import { shownPath } from "../manifest/compose/files/shown-path.ts";
import type { ComposeHost } from "../manifest/compose/files/compose-host.ts";
import { manifestProblem } from "../manifest/manifest.ts";
import { errorCode } from "../model/error-message.ts";
import type { Declared } from "./declared.ts";
import { OpenQuestion, usageFailure } from "./failures.ts";
import { isLfsPointer, isListedSubmodule } from "./prune-guard.ts";
import type { InputFile, ReadOptions } from "./formats/format.ts";
import { groupByFormat } from "./formats/formats.ts";

/**
 * Limits on the number of files in a directory and on each file's size. Both are far above what valid
 * manifests need.
 */
const filesMax = 1_000;
const fileBytesMax = 8 * 1024 * 1024;
const depthMax = 16;
/** Maximum number of files suggested when a file is not found. */
const suggestedFilesMax = 5;

const manifestEnding = /\.(ya?ml|json)$/i;

/** The path of a file or a directory of manifests, or in-memory content. */
export type Source = string | Content;

export interface Content {
  /** The file name shown before the line and column of an error. */
  readonly file: string;
  /** The name for this content within a sentence of an error message. Defaults to `file`. */
  readonly called?: string;
  open(): AsyncIterable<Uint8Array>;
}

/** Returns the default Compose files, which may be none. */
export function defaultComposeFiles(options: ReadOptions): readonly string[] {
  return findFiles(observedComposeHost(options));
}

/**
 * Returns the file system and environment for the Compose parser. Each file that the parser reads is appended
 * to `read`.
 */
export function observedComposeHost(options: ReadOptions, read: string[] = []): ComposeHost {
  const { env = {}, folder, within, onAccess } = options;
  const disk = diskHost(env, folder, within);
  const accessed = (path: string): string => {
    onAccess?.(path);
    return path;
  };
  return {
    ...disk,
    stat: (path) => disk.stat(accessed(path)),
    filesBelow: (path) => disk.filesBelow(accessed(path)),
    // A checkout does not have the files of a submodule.
    isEmpty: (path) => disk.isEmpty(accessed(path)) && !isListedSubmodule(path),
    read(path) {
      const content = disk.read(accessed(path));
      if (!content.ok) return content;
      refuseLfsPointer(content.value, shownPath(path, disk.folder), options);
      read.push(path);
      return content;
    },
  };
}

function refuseLfsPointer(content: Uint8Array, name: string, { isCheckout }: ReadOptions): void {
  if (isCheckout === true && isLfsPointer(new TextDecoder().decode(content.subarray(0, 64))))
    throw usageFailure(`${name} is stored in Git LFS, which is not fetched`, "commit it as an ordinary file");
}

/** Returns the declarations of all sources. Throws if any is invalid. */
export async function readDeclarations(sources: readonly Source[], options: ReadOptions): Promise<Declared> {
  const { folder = ".", within, isCheckout, envFiles = [], profiles = [] } = options;
  const named: InputFile[] = [];
  const found: InputFile[] = [];
  const read: string[] = [];
  const coverage = {
    roots: rootsOf(sources, options),
    read,
    folder: resolve(folder),
    within,
    isCheckout,
    isRemote: options.farArchitecture !== undefined,
  };
  for (const source of sources) {
    if (typeof source === "string") {
      for (const file of await readPath(source, options)) {
        const path = resolve(folder, file.file);
        const real = await realpath(path).catch(() => path);
        if (file.isNamed) named.push(file);
        // Symlinks may lead to the same file twice.
        else if (!read.includes(real)) found.push(file);
        read.push(real);
      }
    } else {
      const { file, called = file } = source;
      named.push({ file, isNamed: true, text: await readBounded(source.open(), called, options) });
    }
  }
  const host = observedComposeHost(options, read);
  const problems: Problem[] = [];
  let declared: Declared = { declarations: [], coverage };
  for (const [format, files] of groupByFormat([...named, ...found])) {
    const part = await format.read(files, options, host);
    if (!part.ok) problems.push(part.error);
    else
      declared = {
        ...declared,
        ...part.value,
        declarations: [...part.value.declarations, ...declared.declarations],
      };
  }
  const [first, second] = problems;
  if (first !== undefined) {
    const faults = problems.flatMap(({ places = [] }) => places);
    throw new ProblemError(second === undefined ? first : manifestProblem(faults, first.next));
  }
  if (declared.composed === undefined && envFiles.length + profiles.length > 0)
    throw new OpenQuestion({ kind: "which-compose-file" });
  return declared;
}

function rootsOf(
  sources: readonly Source[],
  { folder = ".", areSourcesFound }: ReadOptions,
): readonly string[] {
  const paths = sources.flatMap((source) => (typeof source === "string" ? resolve(folder, source) : []));
  const others = areSourcesFound === true ? [...composeNames, ...overrideNames] : [];
  return paths.flatMap((path) => [path, ...others.map((name) => join(dirname(path), name))]);
}

/** Resolves a path for file system calls. Messages keep the path as the user gave it. */
function onDisk(path: string, { folder, within, onAccess }: ReadOptions): string {
  onAccess?.(resolve(folder ?? ".", path));
  if (within !== undefined && !isBelow(resolve(folder ?? ".", path), within))
    throw usageFailure(`${path} ${outsideMessage}`);
  return folder === undefined ? path : resolve(folder, path);
}

async function readPath(path: string, options: ReadOptions): Promise<readonly InputFile[]> {
  let current = path;
  try {
    const isFolder = (await Bun.file(onDisk(path, options)).stat()).isDirectory();
    const names = isFolder ? await manifestsIn(path, [], options) : [path];
    if (names.length === 0) throw usageFailure(`${path} contains no .yaml, .yml or .json file`);
    if (names.length > filesMax) throw usageFailure(`${path} contains more than ${filesMax} manifests`);
    const files: InputFile[] = [];
    for (current of names) {
      const text = await readBounded(onDisk(current, options), current, options);
      refuseLfsPointer(text, current, options);
      files.push({ file: current, text, isNamed: !isFolder });
    }
    return files;
  } catch (error) {
    if (errorCode(error) === "ENOENT")
      throw usageFailure(`there is no file ${current}`, await nearbyFilesHint(current, options));
    if (error instanceof Error && "code" in error && typeof error.code === "string")
      throw usageFailure(`cannot read ${current}: ${error.message}`);
    throw error;
  }
}

/**
 * Returns a hint that lists nearby manifests, because names such as `compose.yml` and `docker-compose.yaml`
 * are easily confused.
 */
async function nearbyFilesHint(path: string, options: ReadOptions): Promise<string> {
  const folder = dirname(path);
  const names = await readdir(onDisk(folder, options)).catch(() => undefined);
  if (names === undefined) return `there is no folder ${folder} either`;
  const found = names.filter((name) => !name.startsWith(".") && manifestEnding.test(name)).toSorted();
  const [first] = found;
  if (first === undefined) return `${resolve(onDisk(folder, options))} has no .yaml, .yml or .json file`;
  return `files in that directory: ${found
    .slice(0, suggestedFilesMax)
    .map((name) => join(folder, name))
    .join(", ")}`;
}

/**
 * Reads a source up to the size limit. The source is read as a stream, because it may be a pipe such as
 * `<(command)`.
 */
async function readBounded(
  source: string | AsyncIterable<Uint8Array>,
  name: string,
  { signal }: ReadOptions,
): Promise<Uint8Array> {
  const bytes = await readAtMost(source, fileBytesMax, signal);
  if (bytes === undefined) throw usageFailure(`${name} is larger than 8 MiB`);
  return bytes;
}

/**
 * Returns the manifests below a directory, sorted by path. Names that begin with a dot are skipped. `parents`
 * holds the real paths of the directories that the recursion came through.
 */
async function manifestsIn(
  directory: string,
  parents: readonly string[],
  options: ReadOptions,
  visited = new Set<string>(),
): Promise<readonly string[]> {
  if (parents.length > depthMax) throw usageFailure(`${directory} is more than ${depthMax} directories deep`);
  const real = await realpath(onDisk(directory, options));
  // Skip a directory that was already visited. Also skip a symlink to an ancestor directory, which would pull
  // in everything below that ancestor.
  if (visited.has(real) || parents.some((parent) => isBelow(parent, real))) return [];
  visited.add(real);
  const entries = await readdir(real, { withFileTypes: true });
  const paths: string[] = [];
  for (const entry of entries.toSorted((a, b) => (a.name < b.name ? -1 : 1))) {
    if (entry.name.startsWith(".")) continue;
    const path = join(directory, entry.name);
    const isFolder = entry.isSymbolicLink()
      ? await isLinkToFolder(join(real, entry.name), options)
      : entry.isDirectory();
    if (isFolder) paths.push(...(await manifestsIn(path, [...parents, real], options, visited)));
    else if (manifestEnding.test(entry.name)) paths.push(path);
  }
  return paths;
}

async function isLinkToFolder(link: string, { within }: ReadOptions): Promise<boolean> {
  if (within !== undefined && !isBelow(link, within)) return false;
  return (await stat(link).catch(() => undefined))?.isDirectory() === true;
}
