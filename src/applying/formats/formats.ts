/** The table of file formats. */
import { composeFormat } from "./compose-format.ts";
import type { Format, InputFile } from "./format.ts";
import { kubernetesFormat } from "./kubernetes-format.ts";
import { musterFormat } from "./muster-format.ts";

/** A file has the first format that detects it. Muster's own format must stay last, because it takes any file. */
export const formats: readonly Format[] = [composeFormat, kubernetesFormat, musterFormat];

export function groupByFormat(files: readonly InputFile[]): ReadonlyMap<Format, readonly InputFile[]> {
  const groups = new Map<Format, readonly InputFile[]>();
  const remaining = new Set(files);
  for (const format of formats) {
    const own = format.detect([...remaining]);
    if (own.length > 0) groups.set(format, own);
    for (const file of own) remaining.delete(file);
  }
  return groups;
}
