/** JSON patches (RFC 6902). */
import { applyOperation, getValueByPointer, type Operation } from "fast-json-patch";
import * as v from "valibot";
import type { KubernetesObject } from "../object.ts";
import { depthMax } from "../schema/json.ts";
import { isMap } from "../../model/is-map.ts";
import { editWithDefaults } from "./edit-with-defaults.ts";
import { escapeKey, escapeKeys, unescapeKeys } from "./escaped-keys.ts";
import { checkDepth, copiedCharactersMax, operationsMax } from "./limits.ts";
import { PatchError } from "./patch-error.ts";

const pointer = v.pipe(
  v.string(),
  v.regex(new RegExp(`^(/[^/]*){0,${depthMax}}$`)),
  v.transform((text) => text.replaceAll(/\/([^/]*)/g, (_, key: string) => `/${escapeKey(key)}`)),
);
const operationSchema = v.variant("op", [
  v.object({
    op: v.picklist(["add", "replace", "test"]),
    path: pointer,
    value: v.pipe(v.unknown(), v.transform(escapeKeys)),
  }),
  v.object({ op: v.picklist(["copy", "move"]), path: pointer, from: pointer }),
  v.object({ op: v.literal("remove"), path: pointer }),
]);

/** Returns the patched copy, which the caller validates. Throws PatchError. */
export function jsonPatch(object: KubernetesObject, patch: unknown): unknown {
  if (!Array.isArray(patch) || patch.length > operationsMax)
    throw new PatchError(`a JSON patch must be a list of at most ${operationsMax} operations`);
  checkDepth(patch);
  return editWithDefaults(object, (shown) => {
    let document = escapeKeys(shown);
    const budget = { characters: copiedCharactersMax };
    for (const [index, item] of patch.entries()) {
      const subject = `operation ${index + 1} of the JSON patch`;
      const { success, output } = v.safeParse(operationSchema, item);
      if (!success)
        throw new PatchError(
          `${subject} needs a valid op, a path such as /spec/replicas, and its value or from`,
        );
      try {
        for (const step of stepsOf(output, document, budget))
          document = applyOperation(document, step, true).newDocument;
      } catch (error) {
        if (error instanceof PatchError) throw error;
        // The library's message contains the whole object, which may be a Secret.
        const reason = output.op === "test" ? "the tested value differs" : "its path does not exist";
        throw new PatchError(`${subject} failed, because ${reason}; compare it with the current object`);
      }
    }
    checkDepth(document);
    return unescapeKeys(document);
  });
}

/** Returns the operations that the library runs for one operation of the patch. */
function stepsOf(operation: Operation, document: unknown, budget: { characters: number }): Operation[] {
  const { path } = operation;
  const read = (at: string): unknown => getValueByPointer(document, at);
  // Unlike the RFC, Kubernetes treats a map's absent key as null in these two operations.
  if (operation.op === "test" && operation.value === null && read(path) === undefined) return [];
  if (operation.op === "replace" && isMap(read(path.slice(0, path.lastIndexOf("/")))))
    return [{ ...operation, op: "add" }];
  if (operation.op !== "copy" && operation.op !== "move") return [operation];
  // The library's own validation of these operations would copy the whole document each time.
  const value = read(operation.from);
  checkDepth(value);
  budget.characters -= JSON.stringify(value ?? null).length;
  if (budget.characters < 0)
    throw new PatchError(
      `a JSON patch may copy or move at most ${copiedCharactersMax} characters; split the patch`,
    );
  const add: Operation = { op: "add", path, value: structuredClone(value) };
  return operation.op === "copy" ? [add] : [{ op: "remove", path: operation.from }, add];
}
