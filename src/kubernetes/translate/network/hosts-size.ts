/** Keeps optional annotations from pushing a stored Ingress over the size limit of `hosts`. */
import type { Ingress } from "kubernetes-types/networking/v1";
import * as v from "valibot";
import { hostsForm } from "../../../manifest/schemas/hosts-schema.ts";
import { programsBytesMax } from "../../../model/deployment/programs.ts";
import { sitesMax } from "../../../model/ingress/site.ts";
import type { Draft } from "../draft.ts";
import { Field } from "../field.ts";
import type { ObjectIndex } from "../object-index.ts";
import type { Host } from "./hosts.ts";

/** Returns the items with the options that fit. Omitting an option refuses every new or changed route among them. */
export function fittingItems(hosts: readonly Host[], index: ObjectIndex): readonly Host["item"][] {
  let items = hosts.map(({ item }) => item);
  if (hosts.some((one) => one.isPlaceholder) && isTooLarge(items))
    items = hosts.filter((one) => !one.isPlaceholder).map(({ item }) => item);
  if (items.length > sitesMax) return refuseCount(items) ?? [];
  for (const option of ["cors", "requestHeaders", "rateLimit", "certificate"]) {
    if (items.every(({ value }) => value?.[option] === undefined)) continue;
    if (!isTooLarge(items)) break;
    items = items.map((item) => item.with({ ...item.value, [option]: undefined }));
    for (const root of new Set(items.map(({ object }) => index.get<Ingress>(object.kind, object.name))))
      for (const field of [root?.get("spec"), root?.get("metadata").get("annotations")])
        field?.harmful(
          `the option ${option} cannot be applied, because the workload's routes would take more than ${programsBytesMax / 1024} KiB: use fewer paths or shorter annotations`,
        );
  }
  return items;
}

function refuseCount(items: readonly Host["item"][]): undefined {
  const hosts = new Set(items.map(({ value }) => (value?.["host"] as Field<string> | undefined)?.value)).size;
  const paths = items.length % hosts === 0 ? `times ${items.length / hosts} paths` : "with their paths";
  return items
    .at(-1)
    ?.error(
      `${hosts} ${hosts === 1 ? "host" : "hosts"} ${paths} give one workload ${items.length} routes, and the limit is ${sitesMax}: use a wildcard host or fewer paths`,
    );
}

function isTooLarge(items: Draft): boolean {
  const plain = (node: Draft): unknown =>
    node instanceof Field ? plain(node.value) : typeof node === "object" ? node : node?.toString();
  const text = JSON.stringify(items, (_key, node: Draft) => plain(node));
  // The text is slightly longer than the stored form, which only the schema computes.
  return Buffer.byteLength(text) > programsBytesMax - 64 && !v.is(hostsForm.schema, JSON.parse(text));
}
