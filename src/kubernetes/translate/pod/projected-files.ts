/** Lists the files of `configMap`, `secret`, `downwardAPI` and `projected` volumes. */
import { posix } from "node:path";
import { rootCaName } from "./token-volume.ts";
import { tokenEntry } from "./service-account.ts";
import type { Container, DownwardAPIVolumeFile, KeyToPath, Volume } from "kubernetes-types/core/v1";
import { fileModeDefault } from "../../../manifest/values/container.ts";
import type { Field } from "../field.ts";
import type { Workload } from "../workload.ts";
import { fieldValue, literalOf, resourceValue, type Text } from "./downward-api.ts";
import { dataReference, type DataEntry, type DataReference, type References } from "./references.ts";

export interface ProjectedFile {
  /** Relative to the volume. */
  readonly path: string;
  readonly mode: number;
  readonly entry: DataEntry;
  /** The content of a file of the downward API. */
  readonly text?: Text;
}

/** Normalizes a path inside a volume. Returns undefined for the volume's root. */
export function relativePathOf(field: Field<string>): Field<string> {
  return field.map((path) =>
    path.startsWith("/") || path.split("/").includes("..")
      ? field.error("must be a relative path without ..")
      : posix.resolve("/", path).slice(1) || undefined,
  );
}

/** A container with a user namespace can mount a config set only since Linux 6.3, so it gets single files. */
export function mountsSets({ pod }: Workload): boolean {
  return pod.get("hostUsers").value !== false;
}

function modeOf(field: Field<number>): number {
  const mode = field.value ?? fileModeDefault;
  if (mode < 0 || mode > 0o777) field.error("must be from 0 to 0777; an octal number needs its leading 0");
  return mode;
}

/** Returns undefined for a volume of another type. */
export function projectedFilesOf(
  volume: Field<Volume>,
  container: Field<Container>,
  workload: Workload,
  references: References,
): readonly ProjectedFile[] | undefined {
  const [configMap, secret, downward, projected] = [
    volume.get("configMap"),
    volume.get("secret"),
    volume.get("downwardAPI"),
    volume.get("projected"),
  ];
  const source = configMap.or(secret).or(downward).or(projected);
  if (!source.isSet) return undefined;
  const defaultMode = source.get("defaultMode");

  function fileOf(
    item: Field<{ path: string; mode?: number }>,
    entry: DataEntry | undefined,
  ): readonly ProjectedFile[] {
    const path = relativePathOf(item.get("path")).value ?? item.get("path").error("must name a file");
    const mode = modeOf(item.get("mode").or(defaultMode));
    return entry === undefined || path === undefined ? [] : [{ path, mode, entry }];
  }

  function dataFiles(reference: DataReference, items: Field<KeyToPath[]>): readonly ProjectedFile[] {
    if (items.value?.length)
      return items.items().flatMap((item) => fileOf(item, references.entry(reference, item.get("key"))));
    const mode = modeOf(defaultMode);
    return references.entries(reference).map((entry) => ({ path: entry.key, mode, entry }));
  }

  function downwardFile(item: Field<DownwardAPIVolumeFile>): readonly ProjectedFile[] {
    const field = item.get("fieldRef");
    const text = field.isSet
      ? fieldValue(field, workload)
      : resourceValue(item.get("resourceFieldRef"), container, workload);
    if (text === undefined) return [];
    if (mountsSets(workload))
      return fileOf(item, { key: "", origin: item, content: "" }).map((file) => ({ ...file, text }));
    if (!field.isSet && literalOf(text) === undefined) return [];
    const content =
      literalOf(text) ??
      field.get("fieldPath").error("differs between replicas, so it cannot be a file: pass it in a variable");
    const key = `${volume.value?.name}/${item.value?.path}`;
    return content === undefined ? [] : fileOf(item, { key, origin: item, content });
  }

  if (configMap.isSet) return dataFiles(dataReference("ConfigMap", configMap), configMap.get("items"));
  if (secret.isSet)
    return dataFiles(
      { kind: "Secret", name: secret.get("secretName"), optional: secret.get("optional") },
      secret.get("items"),
    );
  if (downward.isSet) return downward.get("items").items().flatMap(downwardFile);
  return projected
    .get("sources")
    .items()
    .flatMap((part) => {
      const token = part.get("serviceAccountToken");
      if (token.isSet) return fileOf(token, tokenEntry(token, workload, references));
      const data = part.get("secret").or(part.get("configMap"));
      if (!data.isSet) return part.get("downwardAPI").get("items").items().flatMap(downwardFile);
      const reference = dataReference(part.get("secret").isSet ? "Secret" : "ConfigMap", data);
      // Kubernetes creates this ConfigMap for service account tokens, so waiting for it would never end.
      const isClusterCa = reference.name.value === rootCaName;
      return dataFiles(
        isClusterCa ? { ...reference, optional: data.with(true) } : reference,
        data.get("items"),
      );
    });
}
