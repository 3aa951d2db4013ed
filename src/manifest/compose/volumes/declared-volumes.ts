/** Reads `x-muster-copies` and the related keys of a project's top-level volumes. */
import { labelOf } from "../../../model/deployment/dns-label.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { volumeRows } from "../../tables/volume-fields.ts";
import { volumeSpecOf } from "../../volume-document.ts";
import { volumeDocumentKeys } from "../files/extension-keys.ts";
import type { Project } from "../files/project.ts";
import type { Report } from "../files/report.ts";
import { memberOf, textOf } from "../files/tree.ts";
import { Draft } from "../services/draft.ts";
import { setPlainKeys } from "../services/plain-keys.ts";
import { boundFolderOf } from "./bound-volumes.ts";
import { volumeNameOf } from "./mount-lists.ts";
import { remoteSourceOf } from "./remote-volumes.ts";
import { replicatingServiceOf } from "./replicated-volumes.ts";

interface DeclaredVolumes {
  /** The holders of the volumes that have one of the keys. */
  readonly holders: readonly DeploymentSpec[];
  /** Muster's names for all top-level volumes. */
  readonly names: readonly string[];
  /** The entries of `names` that have a `name` in the file. */
  readonly named: readonly string[];
}

export function declaredVolumesOf(
  project: Project,
  namespace: string,
  specs: readonly DeploymentSpec[],
  report: Report,
): DeclaredVolumes {
  const section = memberOf(project.tree, "volumes");
  const entries = section?.kind === "map" ? [...section.entries] : [];
  const byName = Map.groupBy(
    entries.map(([written]) => written),
    volumeNameOf,
  );
  const holders: DeploymentSpec[] = [];
  for (const [written, { key, value }] of entries) {
    if (value.kind !== "map" || !volumeDocumentKeys.some((one) => value.entries.has(one))) continue;
    const name = volumeNameOf(written);
    const owner = replicatingServiceOf(name, specs);
    if (owner !== undefined) {
      report.note(
        key,
        `the x-muster keys of ${written} are ignored, because ${owner.name} has x-muster-copies, and its settings apply`,
      );
      continue;
    }
    const other = byName.get(name)?.find((one) => one !== written);
    if (other !== undefined)
      report.refuse(key, `${written} and ${other} both map to the volume name ${name}: rename one of them`);
    const copies = value.entries.get("x-muster-copies");
    if (copies !== undefined && copies.value.kind !== "text") {
      report.refuse(copies.key, "expected 1 or 2");
      continue;
    }
    const draft = new Draft(value);
    draft.set("volume", name, value);
    draft.set("copies", "1", value);
    setPlainKeys(value, draft, report, volumeRows);
    const spec = volumeSpecOf(draft.document(), namespace, "x-muster-copies");
    const kind = (boundFolderOf(value) && "a bind mount") ?? (remoteSourceOf(value) && "a network volume");
    if (!spec.ok) draft.reportErrors(spec.error, report);
    else if (kind === undefined) holders.push({ ...spec.value, application: labelOf(project.name) });
    else if (spec.value.template.copies !== undefined)
      report.refuse(
        key,
        `${written} is ${kind}, which Muster cannot replicate: remove x-muster-copies, or use a volume without driver_opts and copy the files into it`,
      );
  }
  const named = entries.flatMap(([key, { value }]) =>
    textOf(memberOf(value, "name")) ? volumeNameOf(key) : [],
  );
  return { holders, names: [...byName.keys()], named };
}
