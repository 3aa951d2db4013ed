/** Rules for labels, annotations and selectors. */
import type { LabelSelector, LabelSelectorRequirement, ObjectMeta } from "kubernetes-types/meta/v1";
import type { Refuse } from "../findings.ts";
import { labelKey, labelValue } from "./formats.ts";
import type { Rules } from "./rule.ts";

export const annotationBytesMax = 256 * 1024;
export const lastAppliedKey = "kubectl.kubernetes.io/last-applied-configuration";

export function checkLabels(
  labels: Readonly<Record<string, string>> | undefined,
  field: string,
  refuse: Refuse,
): void {
  for (const [key, value] of Object.entries(labels ?? {})) {
    const keyError = labelKey(key);
    const error = keyError === undefined ? labelValue(value) : `has an invalid key, which ${keyError}`;
    if (error !== undefined) refuse([field, key], error);
  }
}

function checkRequirement({ operator, values }: LabelSelectorRequirement, refuse: Refuse): void {
  if (operator.includes("Exist") !== (values === undefined))
    refuse(["values"], `${values ? "must be empty" : "is required"} with the operator ${operator}`);
}

export const metadataRules: Rules = {
  ObjectMeta({ labels, annotations = {} }: ObjectMeta, refuse) {
    checkLabels(labels, "labels", refuse);
    let bytes = 0;
    for (const [key, value] of Object.entries(annotations)) {
      const error = labelKey(key.toLowerCase());
      if (error !== undefined) refuse(["annotations", key], `has an invalid key, which ${error}`);
      // Muster writes this annotation itself, which must not make a valid object invalid.
      if (key !== lastAppliedKey) bytes += key.length + Buffer.byteLength(value);
    }
    if (bytes > annotationBytesMax)
      refuse(["annotations"], "must have at most 256 KiB in total; move large values to a ConfigMap");
  },
  LabelSelector: ({ matchLabels }: LabelSelector, refuse) => checkLabels(matchLabels, "matchLabels", refuse),
  LabelSelectorRequirement: checkRequirement,
  NodeSelectorRequirement: checkRequirement,
};
