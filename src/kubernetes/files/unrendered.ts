/** Errors for the inputs of Helm, Kustomize and other tools that produce manifests. */
import { basename, dirname } from "node:path";
import { readText } from "../../manifest/yaml/decoding.ts";
import type { Fault } from "../../manifest/yaml/source.ts";

export function kustomizationMessage(file: string): string {
  return `this is a kustomization, which must be built first: kustomize build ${dirname(file)} | muster apply -f -`;
}

/** Returns an error if the file's name shows that its folder is a chart or a kustomization. */
export function toolFileError(file: string): Fault | undefined {
  const [name, place] = [basename(file), { file, line: 1, column: 1 }];
  if (/^kustomization\.ya?ml$/.test(name)) return { ...place, message: kustomizationMessage(file) };
  if (name !== "Chart.yaml") return undefined;
  const message = `this is a Helm chart, which must be rendered first: helm template NAME ${dirname(file)} | muster apply -f -`;
  return { ...place, message };
}

/** Replaces a file's syntax errors with one error if template syntax has caused them. */
export function explainTemplate(source: string | Uint8Array, errors: readonly Fault[]): readonly Fault[] {
  const lines = readText(source).text.split(/\r\n?|\n/);
  const first = errors.find(({ line = 1 }) => /^[^#"']*\{[{%]/.test(lines[line - 1] ?? ""));
  if (first === undefined) return errors;
  const { path: _path, ...place } = first;
  const message =
    "this is an unrendered template: fill in its placeholders first, as with helm template NAME CHART | muster apply -f -";
  return [{ ...place, message }];
}
