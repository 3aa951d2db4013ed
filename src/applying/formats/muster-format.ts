/** The format of Muster's own manifests. */
import { namespaceDefault } from "../../model/deployment/declaration.ts";
import { ok } from "../../model/outcome.ts";
import { parseManifests } from "../manifests.ts";
import type { Format } from "./format.ts";

export const musterFormat: Format = {
  detect: (files) => files,
  async read(files, { namespace = namespaceDefault }) {
    const parsed = parseManifests(files, namespace);
    return parsed.ok ? ok({ declarations: parsed.value }) : parsed;
  },
  declaringKey: /\b(image|containers)["']?\s*:/,
  namesIn(fields, namespace) {
    const name = fields.get("name");
    const isManifest = fields.has("image") || fields.has("containers");
    return isManifest && typeof name === "string" && (fields.get("namespace") ?? namespace) === namespace
      ? [name]
      : [];
  },
};
