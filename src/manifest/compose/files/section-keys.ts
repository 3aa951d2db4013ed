/** The top-level sections of a Compose file, and the keys allowed in their entries. */
import { expectMap, withKnownKeys } from "./expect.ts";
import type { Report } from "./report.ts";
import { notedKeys, refusedKeys } from "../../validation/not-supported.ts";
import { supportedKeys } from "../services/service-keys.ts";
import { memberOf, type MapTree } from "./tree.ts";
import { volumeKeys } from "./extension-keys.ts";

const stored = ["name", "file", "environment", "external", "labels", "template_driver"];

export const sectionKeys = {
  networks: [
    ...["attachable", "driver", "driver_opts", "enable_ipv4", "enable_ipv6"],
    ...["external", "internal", "ipam", "labels", "name"],
  ],
  volumes: ["driver", "driver_opts", "external", "labels", "name", ...volumeKeys],
  configs: [...stored, "content"],
  secrets: [...stored, "driver", "driver_opts"],
  services: [...supportedKeys, ...Object.keys(notedKeys), ...Object.keys(refusedKeys)],
} as const;

const topKeys = ["version", "name", "include", "models", ...Object.keys(sectionKeys)];

/**
 * Reports unknown keys at the top level and in every section's entries, including unused entries and disabled
 * services.
 */
export function checkKeys(tree: MapTree, report: Report): void {
  withKnownKeys(tree, topKeys, report);
  const models = tree.entries.get("models");
  if (models !== undefined) report.note(models.key, "models is ignored: run a model as a separate service");
  for (const [section, keys] of Object.entries(sectionKeys)) {
    const members = memberOf(tree, section);
    if (members?.kind === "map")
      for (const { value } of members.entries.values()) expectMap(value, keys, report);
    // `readProject` reports the error if `services` is a list.
    else if (members?.kind === "list" && section !== "services")
      report.refuse(members.at, "expected a map, found a list: write each as NAME: without the -");
  }
}
