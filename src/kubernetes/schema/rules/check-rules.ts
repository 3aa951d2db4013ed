/** The second stage of validation: required fields, formats, and the rules of each type. */
import type { PathKey } from "../../../manifest/field-path.ts";
import { type Findings, messagesMax, refuseAt } from "../findings.ts";
import { listAt, mapAt, valueAt } from "../json.ts";
import { type Field, fieldsOf } from "../type-table.ts";
import { documentRules } from "./document-rules.ts";
import { formats, oneOf } from "./formats.ts";
import { metadataRules } from "./metadata-rules.ts";
import type { Rules } from "./rule.ts";
import { workloadRules } from "./workload-rules.ts";

const rules: Rules = { ...metadataRules, ...workloadRules, ...documentRules };

/** Whether a field is required, where kube-apiserver differs from its OpenAPI document. */
const required: Readonly<Record<string, Readonly<Record<string, boolean>>>> = {
  Container: { image: true },
  ExecAction: { command: true },
  ConfigMapKeySelector: { name: true },
  SecretKeySelector: { name: true },
  ConfigMapEnvSource: { name: true },
  SecretEnvSource: { name: true },
  ConfigMapProjection: { name: true },
  SecretProjection: { name: true },
  ConfigMapVolumeSource: { name: true },
  SecretVolumeSource: { secretName: true },
  EphemeralVolumeSource: { volumeClaimTemplate: true },
  ReplicationControllerSpec: { selector: true, template: true },
  PersistentVolumeClaimSpec: { accessModes: true },
  LimitRangeSpec: { limits: false },
  ISCSIVolumeSource: { lun: false },
  ISCSIPersistentVolumeSource: { lun: false },
};

function itemsOf(value: unknown, name: string, { shape }: Field): (readonly [readonly PathKey[], unknown])[] {
  if (shape === "list") return listAt(value).map((item, index) => [[name, index], item]);
  if (shape === "map") return Object.entries(mapAt(value)).map(([key, item]) => [[name, key], item]);
  return [[[name], value]];
}

/** Checks a value that has the right JSON types and its defaults. */
export function checkRules(value: unknown, type: string, path: readonly PathKey[], findings: Findings): void {
  const fields = fieldsOf(type);
  const errorsBefore = findings.errors.length;
  if (fields === undefined || errorsBefore >= messagesMax) return;
  const refuse = refuseAt(findings, path);
  for (const [name, field] of fields) {
    const child = valueAt(value, name);
    if (child === undefined) {
      if (required[type]?.[name] ?? field.required)
        refuse([name], "is required; add it with a value that is not empty or zero");
      continue;
    }
    const format = formats[type]?.[name] ?? (field.values && oneOf(field.values));
    for (const [at, item] of itemsOf(child, name, field)) {
      const error = format?.(item);
      if (error !== undefined) refuse(at, error);
      checkRules(item, field.type, [...path, ...at], findings);
    }
  }
  if (findings.errors.length === errorsBefore) rules[type]?.(value as never, refuse);
}
