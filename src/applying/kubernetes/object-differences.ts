/** Compares two versions of a stored object for a plan. */
import type { StoredObject } from "../../kubernetes/objects/stored-object.ts";
import { lastAppliedKey } from "../../kubernetes/schema/rules/metadata-rules.ts";
import { secretPlaceholder, type Difference } from "../../manifest/differences.ts";
import { formatPath, type PathKey } from "../../manifest/field-path.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { fieldsOf } from "../formats/format.ts";

/** Omits all values of a Secret, and marks data and annotations as private. */
export function objectDifferences(before: StoredObject, after: StoredObject): readonly Difference[] {
  const isSecret = after.object.kind === "Secret";
  const textOf = (value: unknown): string | undefined => {
    if (value === undefined) return undefined;
    return isSecret ? secretPlaceholder : typeof value === "string" ? value : JSON.stringify(value);
  };
  const compare = (old: unknown, recent: unknown, path: readonly PathKey[]): readonly Difference[] => {
    if (old === recent || path[2] === lastAppliedKey || path.join() === "metadata,generation") return [];
    if ([old, recent].every((value) => value === undefined || typeof value === "object")) {
      const [from, to] = [fieldsOf(old), fieldsOf(recent)];
      return [...new Set([...from.keys(), ...to.keys()])].flatMap((key) =>
        compare(from.get(key), to.get(key), [...path, Array.isArray(recent ?? old) ? Number(key) : key]),
      );
    }
    const isPrivate =
      path[0] === "data" || path[0] === "binaryData" || path[1] === "annotations" || undefined;
    return [
      { path: formatPath(path), ...omitUndefined({ before: textOf(old), after: textOf(recent), isPrivate }) },
    ];
  };
  return [
    ...compare(before.object, after.object, []),
    ...compare(before.application, after.application, ["application"]),
  ];
}
