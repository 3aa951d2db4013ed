/** The format of Muster's own manifests. */
import { namespaceDefault } from "../../model/deployment/declaration.ts";
import { ok } from "../../model/outcome.ts";
import type { FilePlace } from "../../model/problems/problem.ts";
import { parseManifests } from "../manifests.ts";
import type { Format } from "./format.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";

export const musterFormat: Format = {
  detect: (files) => files,
  async read(files, { namespace = namespaceDefault }) {
    const places = new Map<string, FilePlace>();
    const parsed = parseManifests(files, namespace, places);
    return parsed.ok ? ok({ declarations: parsed.value, places }) : parsed;
  },
  declaringKey: /\b(image|containers|volume)["']?\s*:/,
  namesIn(fields, namespace) {
    if ((fields.get("namespace") ?? namespace) !== namespace) return [];
    const [name, volume] = [fields.get("name"), fields.get("volume")];
    const isManifest = fields.has("image") || fields.has("containers");
    if (isManifest) return typeof name === "string" ? [name] : [];
    return typeof volume === "string" ? [holderNameOf(volume)] : [];
  },
};
