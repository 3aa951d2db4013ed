/** The Kubernetes format. Only `read` loads `src/kubernetes`, so that other files do not pay for it. */
import type { FileMessage } from "../../kubernetes/files/file-object.ts";
import { manifestProblem } from "../../manifest/manifest.ts";
import { readText } from "../../manifest/yaml/decoding.ts";
import { readSource } from "../../manifest/yaml/source.ts";
import { manualCommand } from "../../model/problems/advice-text.ts";
import { ok, refused } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { fieldsOf, type Format, type InputFile } from "./format.ts";

export const kubernetesFormat: Format = {
  detect(files) {
    // A chart or kustomization is refused as a whole. Errors about its values and patches would mislead.
    if (files.some(({ file }) => /(^|\/)(Chart\.yaml|kustomization\.ya?ml)$/.test(file))) return files;
    const own = new Set(files.filter(hasObjects));
    // Rendering a chart leaves files without content, which kubectl skips.
    return own.size === 0 ? [] : files.filter((file) => own.has(file) || isBlank(file));
  },
  async read(files, { namespace }) {
    const { readObjects } = await import("../../kubernetes/files/read-objects.ts");
    const kubernetes = readObjects(files, namespace);
    const problem = problemIn(kubernetes.messages);
    return problem === undefined ? ok({ declarations: [], kubernetes }) : refused(problem);
  },
  declaringKey: /\bapiVersion["']?\s*:/,
  namesIn: (fields, namespace) => namesIn(fields, namespace, ""),
};

/** Returns the problem that lists the errors among the messages, if there are any. */
export function problemIn(messages: readonly FileMessage[]): Problem | undefined {
  const errors = messages.flatMap(({ severity, about: _about, ...fault }) =>
    severity === "error" ? fault : [],
  );
  const next = `fix the errors above; ${manualCommand("reference/kubernetes")} lists the supported kinds and fields`;
  return errors.length === 0 ? undefined : manifestProblem(errors, next);
}

function hasObjects({ text: bytes }: InputFile): boolean {
  const { text } = readText(bytes);
  const isObject = (has: (key: string) => boolean): boolean =>
    ["apiVersion", "kind", "metadata"].filter(has).length >= 2;
  if (!isObject((key) => text.includes(key))) return false;
  // Most files are recognized without parsing, by their unindented keys.
  if (isObject((key) => new RegExp(`^\ufeff?${key}:`, "m").test(text))) return true;
  if (/^(image|containers|services):/m.test(text)) return false;
  const { documents } = readSource(text, undefined);
  return documents.length === 0 || documents.some(({ value }) => isObject((key) => fieldsOf(value).has(key)));
}

function isBlank({ text }: InputFile): boolean {
  return readText(text)
    .text.split(/[\r\n]/)
    .every((line) => /^(---\s*)?(#|$)/.test(line.trim()));
}

function namesIn(
  fields: ReadonlyMap<string, unknown>,
  namespace: string,
  itemKind: string,
): readonly string[] {
  const [kind, items] = [fields.get("kind") ?? itemKind, fields.get("items")];
  if (typeof kind !== "string") return [];
  if (Array.isArray(items))
    return items.flatMap((item) => namesIn(fieldsOf(item), namespace, kind.replace(/List$/, "")));
  const metadata = fieldsOf(fields.get("metadata"));
  const prefix = metadata.get("generateName");
  const name = metadata.get("name") ?? (typeof prefix === "string" ? `${prefix.slice(0, 58)}*` : undefined);
  if (typeof name !== "string" || (metadata.get("namespace") ?? namespace) !== namespace) return [];
  const spec = fieldsOf(fields.get("spec"));
  const hasPods = ["containers", "template", "jobTemplate"].some((key) => spec.has(key));
  return [hasPods ? name : `${kind}.${name}`];
}
