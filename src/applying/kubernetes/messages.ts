/** Gives diagnostics their positions in the files. */
import type { FileMessage, FileObject } from "../../kubernetes/files/file-object.ts";
import { formatKey, idOf, keyOf, type Diagnostic, type ObjectKey } from "../../kubernetes/object.ts";
import { documentKeyOf } from "../../kubernetes/objects/records.ts";
import { isWorkload } from "../../kubernetes/resources.ts";
import { formatPath } from "../../manifest/field-path.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { Key } from "../declared.ts";

/** Returns the key of the deployment or document that stores an object. */
export function storageKeyOf(key: ObjectKey): Key {
  return isWorkload(key) ? { ...documentKeyOf(key), name: key.name } : documentKeyOf(key);
}

/** An error or warning about an object outside the files names that object instead. Its notes are dropped. */
export function messagesOf(
  diagnostics: readonly Diagnostic[],
  objects: readonly FileObject[],
): readonly FileMessage[] {
  const byId = new Map(objects.map((one) => [idOf(keyOf(one.object)), one]));
  const messages = diagnostics.flatMap(({ severity, object, path, message }): readonly FileMessage[] => {
    const key = storageKeyOf(object);
    const [about, place] = [deploymentName(key), byId.get(idOf(object))?.place(path)];
    if (place !== undefined) return [{ ...place, severity, about, message }];
    const parts = [`${formatKey(object)} in ${key.namespace}`, formatPath(path), message];
    return severity === "note" ? [] : [{ severity, about, message: parts.filter(Boolean).join(": ") }];
  });
  return [...new Map(messages.map((one) => [JSON.stringify(one), one])).values()];
}
