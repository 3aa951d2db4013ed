/** The limits of patches. The caller limits their size in bytes. */
import { depthMax, isTooDeep, type JsonMap } from "../schema/json.ts";
import { isMap } from "../../model/is-map.ts";
import { PatchError } from "./patch-error.ts";

export const operationsMax = 1_000;
/** The JSON characters that one patch may copy or move. Each `copy` can double an object. */
export const copiedCharactersMax = 2 * 1024 * 1024;

export function checkDepth(value: unknown): void {
  if (isTooDeep(value))
    throw new PatchError(`a patch and its result may be nested at most ${depthMax} levels deep`);
}

export function checkMapPatch(patch: unknown): asserts patch is JsonMap {
  if (!isMap(patch))
    throw new PatchError("this type of patch must be a map; for a list of operations, use --type=json");
  checkDepth(patch);
}
