/** The labels and names that the translator generates. Template hashes depend on them, so they must not change. */
import { createHash } from "node:crypto";
import { parseVolumeName } from "../../manifest/values/container.ts";
import { kubernetesKindLabel } from "../../model/container/labels.ts";
import { labelOf } from "../../model/deployment/dns-label.ts";

/** The template label with the workload's kind, such as `StatefulSet`, for readers without the document. */
export const kindLabel = kubernetesKindLabel;
/** The template label with a digest of the pod's labels and annotations. */
export const metadataLabel = "kubernetes.metadata";
/** The template label of pods that have a token for the API, with the value `true`. */
export const tokenLabel = "kubernetes.token";

/** Returns 12 hexadecimal digits. */
export function digestOf(...parts: readonly unknown[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex").slice(0, 12);
}

/** Returns the name of a claim's volume, which is the claim's own name if that is valid for a volume. */
export function volumeNameOf(claim: string): string {
  return parseVolumeName(claim).ok ? claim : `${labelOf(claim).slice(0, 50)}-${digestOf(claim)}`;
}

/** Returns the name of the config for one key of an object. */
export function configNameOf(kind: string, name: string, key: string): string {
  const readable = `${name.slice(0, 30)}.${key}`.replaceAll(/[^\w.-]/g, "-");
  return `${readable.slice(0, 50)}-${digestOf(kind, name, key)}`;
}
