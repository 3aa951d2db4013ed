/**
 * A check that prevents pruning a deployment or document only because its file was skipped. The check lists all files
 * under the sources and inspects every file that was not read, whatever the reason for skipping it.
 */
import { existsSync, lstatSync, readdirSync, readFileSync, realpathSync, statSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { labelOf } from "../model/deployment/dns-label.ts";
import { deploymentName } from "../model/deployment/spec.ts";
import { isBelow } from "../manifest/compose/files/disk.ts";
import { shownPath } from "../manifest/compose/files/shown-path.ts";
import { readText } from "../manifest/yaml/decoding.ts";
import { readSource } from "../manifest/yaml/source.ts";
import { usageFailure } from "./failures.ts";
import { fieldsOf } from "./formats/format.ts";
import { formats } from "./formats/formats.ts";
import type { Key, Coverage } from "./declared.ts";

/**
 * A file that the apply did not read: either its text, or a phrase (`reason`) that says why the content is
 * unknown.
 */
type Unread = { readonly path: string } & ({ readonly text: string } | { readonly reason: string });

const entriesMax = 100_000;
const fileBytesMax = 8 * 1024 * 1024;
/** Also matches `web.yaml.tpl` and `web.jsonnet`, but not editor swap files. */
const manifestLikeName = /\.(ya?ml|json)(?!\.sw.$)/i;

export function isLfsPointer(text: string): boolean {
  return text.startsWith("version https://git-lfs.github.com/spec/");
}

/**
 * Throws CommandFailure if a file that was not read declares, or might declare, one of the deployments to
 * prune (`left`).
 */
export function refuseUnreadPrune(coverage: Coverage | undefined, left: readonly Key[]): void {
  if (coverage === undefined || left.length === 0) return;
  for (const unread of unreadOf(coverage)) {
    const key = "reason" in unread ? left[0] : firstDeclared(unread, left);
    if (key === undefined) continue;
    const [name, path] = [deploymentName(key), shownPath(unread.path, coverage.folder)];
    const deleteHint = key.name.includes(".")
      ? ""
      : `; if ${name} is no longer wanted, run muster delete ${name}`;
    throw usageFailure(
      "reason" in unread
        ? `${name} would be deleted, but ${path} ${unread.reason} and may declare it`
        : `${name} would be deleted, but ${path} declares it and is not among the files being applied`,
      `include ${path} in the files being applied, or remove it${deleteHint}`,
    );
  }
}

function* unreadOf({ roots, read, within, isCheckout }: Coverage): Generator<Unread> {
  const seen = new Set<string>();
  // Consider only regular files, because a source may be a pipe.
  for (const path of read.filter((one) => existsSync(one) && statSync(one).isFile())) {
    // Treat an empty file as unread: Compose silently skips an empty included file, so the services that the
    // file used to declare would be pruned.
    if (manifestLikeName.test(basename(path)) && readFileSync(path, "utf8").trim() === "")
      yield { path, reason: "is empty" };
    seen.add(realpathSync(path));
  }
  function* visit(path: string): Generator<Unread> {
    if (!existsSync(path)) return yield { path, reason: "is a broken link" };
    const stat = statSync(path);
    if (!stat.isFile() && !stat.isDirectory()) return;
    if (within !== undefined && !isBelow(path, within))
      return yield { path, reason: "is a link out of the repository" };
    const real = realpathSync(path);
    if (seen.has(real)) return;
    if (seen.add(real).size > entriesMax)
      return yield { path, reason: `exceeds the scan limit of ${entriesMax} files` };
    if (stat.isFile()) return yield* unreadFile(path, stat.size);
    const names = readdirSync(path).filter((name) => name !== ".git");
    // Git does not track empty directories, so an empty one in a checkout is a submodule.
    if (names.length === 0 && (isCheckout === true || isListedSubmodule(real)))
      yield { path, reason: "is a submodule that was not fetched" };
    for (const name of names.toSorted()) yield* guarded(join(path, name));
  }
  function* guarded(path: string): Generator<Unread> {
    try {
      if (lstatSync(path, { throwIfNoEntry: false }) !== undefined) yield* visit(path);
    } catch {
      yield { path, reason: "cannot be read" };
    }
  }
  for (const root of roots) yield* guarded(root);
}

/** Yields the text of a file. Binary files are skipped unless they are named like a manifest. */
function* unreadFile(path: string, size: number): Generator<Unread> {
  const read = size > fileBytesMax ? undefined : readText(readFileSync(path));
  const text = read?.unreadable === undefined ? read?.text : undefined;
  if (text !== undefined && !isLfsPointer(text)) yield { path, text };
  else if (manifestLikeName.test(basename(path)))
    yield { path, reason: text === undefined ? "is too large or not text" : "is stored in Git LFS" };
}

export function isListedSubmodule(path: string): boolean {
  for (let top = dirname(path); ; top = dirname(top)) {
    const file = join(top, ".gitmodules");
    const listed = existsSync(file)
      ? readFileSync(file, "utf8").matchAll(/^\s*path\s*=\s*"?(.*?)"?\s*$/gm)
      : [];
    if ([...listed].some(([, one]) => one === relative(top, path))) return true;
    if (top === dirname(top)) return false;
  }
}

/**
 * Returns the first of `keys` that the text declares in any format. If the file is not valid YAML, as with a
 * text template, falls back to a text search for the name.
 */
function firstDeclared(
  { path, text }: { readonly path: string; readonly text: string },
  keys: readonly Key[],
): Key | undefined {
  if (!formats.some(({ declaringKey }) => declaringKey.test(text))) return undefined;
  const { documents, faults } = readSource(text, path);
  const byNamespace = new Map(
    [...new Set(keys.map(({ namespace }) => namespace))].map((namespace) => [
      namespace,
      new Set(documents.flatMap(({ value }) => namesIn(value, namespace))),
    ]),
  );
  // A star stands for the five characters that `generateName` adds.
  const declared = keys.find(({ namespace, name }) =>
    [name, `${name.slice(0, -5)}*`].some((one) => byNamespace.get(namespace)?.has(one)),
  );
  if (declared !== undefined || faults.length === 0 || !manifestLikeName.test(basename(path)))
    return declared;
  const matches = text.matchAll(
    /\bname["']?\s*:\s*["']?([\w.-]+)|^[ \t]+(?!["']?name["']?:[ \t]*\S)["']?([\w.-]+)["']?:/gm,
  );
  const names = new Set(matches.map(([, named, service = ""]) => labelOf(named ?? service)));
  // A document's name begins with its kind and a dot.
  return keys.find(({ name }) => names.has(labelOf(name.slice(name.indexOf(".") + 1))));
}

function namesIn(document: unknown, namespace: string): readonly string[] {
  if (Array.isArray(document)) return document.flatMap((item) => namesIn(item, namespace));
  return formats.flatMap((format) => format.namesIn(fieldsOf(document), namespace));
}
