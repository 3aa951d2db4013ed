/** Limits the defaults that imitate Docker to the runtimes that support them. */
import type { Feature } from "../../../model/runtimes/features.ts";
import { runtimeKindOf, supports } from "../../../model/runtimes/runtime-table.ts";
import { memberOf, textOf, type MapTree } from "../files/tree.ts";

export function runtimeSupports(service: MapTree, feature: Feature): boolean {
  const runtime = textOf(memberOf(service, "runtime"));
  const vm = memberOf(service, "x-muster-vm");
  return supports(runtimeKindOf({ runtime, vm: vm?.kind === "map" ? vm : undefined }), feature);
}
