/** Reads and validates the objects in Kubernetes files. */
import type { PathKey } from "../../manifest/field-path.ts";
import { formatPlace } from "../../manifest/manifest.ts";
import type { Fault } from "../../manifest/yaml/source.ts";
import { placeIn } from "../../manifest/yaml/tree.ts";
import { namespaceDefault } from "../../model/deployment/declaration.ts";
import type { FilePlace } from "../../model/problems/problem.ts";
import { formatKey, idOf, keyOf, type KubernetesObject } from "../object.ts";
import { isWorkload } from "../resources.ts";
import { validateObject } from "../schema/validate.ts";
import type { FileMessage, FileObject, FileObjects } from "./file-object.ts";
import { headerOf, treatmentOf } from "./skipped.ts";
import { explainTemplate, kustomizationMessage, toolFileError } from "./unrendered.ts";
import { readYaml, valueOf, type TypedTree } from "./yaml.ts";
import { withGeneratedName } from "./generated-name.ts";

const objectsMax = 5_000;

interface SourceFile {
  readonly file: string;
  readonly text: string | Uint8Array;
}

const asError = (fault: Fault): FileMessage => ({ ...fault, severity: "error" });

/** The objects are complete only if no message is an error. `namespace` is the default that the user gave. */
export function readObjects(files: readonly SourceFile[], namespace: string | undefined): FileObjects {
  const messages = files.flatMap(({ file }) => toolFileError(file) ?? []).map(asError);
  if (messages.length > 0) return { objects: [], messages };
  const items: Item[] = [];
  for (const file of files)
    for (const tree of documentsIn(file, messages).flatMap(flattenLists)) {
      const value = valueOf(tree);
      if (items.push({ tree, value, header: headerOf(value) }) <= objectsMax) continue;
      const message = `the files have more than ${objectsMax} objects; apply them in parts`;
      return { objects: [], messages: [asError({ ...placeOfField(tree, []), message })] };
    }
  const names = new Set(items.map(({ header }) => `${header?.kind}/${header?.metadata.name}`));
  const objects = new Map<string, FileObject>();
  for (const item of items) {
    const treatment = item.header && treatmentOf(item.header, names);
    if (treatment !== undefined) {
      const { severity, path, message, isSkipped } = treatment;
      messages.push({ ...placeOfField(item.tree, path), severity, message });
      if (isSkipped) continue;
    }
    const read = validated(item, namespace ?? namespaceDefault, messages);
    if (read === undefined) continue;
    const key = keyOf(read.object);
    const earlier = objects.get(idOf(key));
    if (earlier !== undefined && !Bun.deepEquals(earlier.object, read.object)) {
      const message = `${formatKey(key)} is declared again, which replaces the declaration at ${formatPlace(earlier.place([]))}`;
      messages.push({ ...read.place(["metadata", "name"]), severity: "warning", message });
    }
    objects.set(idOf(key), read);
  }
  if (items.length === 0 && messages.length === 0)
    messages.push(
      ...files.map(({ file }) =>
        asError({ file, line: 1, column: 1, message: "there is no object in this file" }),
      ),
    );
  const all = [...objects.values()];
  return { objects: all, messages: [...messages, ...namespaceWarnings(all, namespace)] };
}

interface Item {
  readonly tree: TypedTree;
  readonly value: unknown;
  readonly header: ReturnType<typeof headerOf>;
}

function documentsIn({ file, text }: SourceFile, messages: FileMessage[]): readonly TypedTree[] {
  const { trees, errors, notes } = readYaml(text, file);
  if (errors.length > 0) messages.push(...explainTemplate(text, errors).map(asError));
  messages.push(...notes.map((note): FileMessage => ({ ...note, severity: "note" })));
  return errors.length > 0 ? [] : trees;
}

function memberOf(tree: TypedTree | undefined, key: PathKey | undefined): TypedTree | undefined {
  return tree?.kind === "map" ? tree.entries.get(String(key))?.value : undefined;
}

/** Returns the items of a `List` or of a typed list such as `ServiceList`, or else the document itself. */
function flattenLists(tree: TypedTree): readonly TypedTree[] {
  if (tree.kind === "nothing" || (tree.kind === "map" && tree.entries.size === 0)) return [];
  const [kind, items, version] = ["kind", "items", "apiVersion"].map((key) => memberOf(tree, key));
  if (kind?.kind !== "text" || !kind.value.endsWith("List")) return [tree];
  if (items?.kind !== "list") return items?.kind === "nothing" ? [] : [tree];
  const itemKind = kind.value.slice(0, -"List".length);
  return items.items.flatMap((item) => {
    if (item.kind !== "map" || itemKind === "" || version === undefined) return flattenLists(item);
    // A server omits these two fields from the items of a typed list.
    const entries = new Map([
      ["apiVersion", { key: version.at, value: version }],
      ["kind", { key: kind.at, value: { ...kind, value: itemKind, typed: itemKind } }],
      ...item.entries,
    ]);
    return [{ ...item, entries }];
  });
}

function placeOfField(tree: TypedTree, path: readonly PathKey[]): FilePlace {
  // Validation moves a Secret's `stringData` into `data`.
  const isMoved = path[0] === "data" && memberOf(memberOf(tree, "stringData"), path[1]) !== undefined;
  return placeIn(tree, isMoved ? path.with(0, "stringData") : path, "key");
}

function validated(
  { tree, value: written }: Item,
  namespace: string,
  messages: FileMessage[],
): FileObject | undefined {
  const place = (path: readonly PathKey[]): FilePlace => placeOfField(tree, path);
  const kind = memberOf(tree, "kind");
  if (kind?.kind === "text" && kind.value === "Kustomization") {
    messages.push(asError({ ...place(["kind"]), message: kustomizationMessage("DIRECTORY/-") }));
    return undefined;
  }
  if (kind === undefined && (memberOf(tree, "image") ?? memberOf(tree, "containers")) !== undefined) {
    const message = "a Muster manifest cannot share a file with Kubernetes objects; move it to its own file";
    messages.push(asError({ ...place([]), message }));
    return undefined;
  }
  const named = withGeneratedName(written);
  if (named !== undefined) {
    const message = `this object is named ${named.metadata.name}; any change to it creates another object`;
    messages.push({ ...place(["metadata", "generateName"]), severity: "note", message });
  }
  const value = named ?? written;
  const { object, errors, unknownFields, notes } = validateObject(value, { namespace });
  for (const { path, message } of [...errors, ...unknownFields])
    messages.push(asError({ ...place(path), message }));
  for (const { path, message } of notes) messages.push({ ...place(path), severity: "note", message });
  return (
    object && { object: withoutServerFields(object), manifest: value, isWorkload: isWorkload(object), place }
  );
}

/** Removes the metadata that `kubectl get` prints and that only a server assigns. */
function withoutServerFields(object: KubernetesObject): KubernetesObject {
  const metadata = { ...object.metadata };
  for (const field of [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "managedFields",
    "selfLink",
  ] as const)
    delete metadata[field];
  return { ...object, metadata };
}

function namespaceWarnings(
  objects: readonly FileObject[],
  namespace: string | undefined,
): readonly FileMessage[] {
  const other = objects.find(({ object }) => (object.metadata.namespace ?? namespace) !== namespace);
  if (namespace === undefined || other === undefined) return [];
  const message = `objects that name their namespace stay in it; ${namespace} applies only to the others`;
  return [{ ...other.place(["metadata", "namespace"]), severity: "warning", message }];
}
