/**
 * Generates the field tables of the manifest reference page from the schema. `bun scripts/spec-page.ts`
 * writes them, and a test fails when they are stale.
 */
import { manualOfSpec, manualOfVolume, type FieldManual } from "./manual.ts";

const begin = "<!-- Fields: written by scripts/spec-page.ts from the schema. Change the words there. -->";
const end = "<!-- End of the fields. -->";

/** Returns the page with regenerated tables. Throws if the marker comments are missing. */
export function withReference(page: string): string {
  const from = page.indexOf(begin);
  const to = page.indexOf(end);
  if (from < 0 || to < from) throw new Error(`the page lacks the marker comments ${begin} and ${end}`);
  return `${page.slice(0, from)}${begin}\n\n${referenceOf(manualOfSpec())}\n${page.slice(to)}`;
}

interface Section {
  readonly heading: string;
  readonly text: string;
}

function referenceOf(fields: readonly FieldManual[]): string {
  const sections: Section[] = [{ heading: "Top-level fields", text: tableOf(fields) }];
  const written = new Map<string, FieldManual>();
  addSections(fields, sections, written);
  const volume = manualOfVolume().fields;
  sections.push({ heading: "Fields of a volume document", text: tableOf(volume) });
  addSections(volume, sections, written);
  return sections.map(({ heading, text }) => `### ${heading}\n\n${text}`).join("\n");
}

/** Adds a section for each field with nested fields. A repeated structure refers to its first section. */
function addSections(
  fields: readonly FieldManual[],
  sections: Section[],
  written: Map<string, FieldManual>,
): void {
  for (const field of fields) {
    if (field.fields.length === 0) continue;
    const same = [...written.values()].find((other) => hasAll(other, field));
    if (same !== undefined) {
      const names = new Set(field.fields.map(({ name }) => name));
      const without = same.fields.map(({ name }) => name).filter((name) => !names.has(name));
      const less = without.length === 0 ? "" : `, except ${without.map(code).join(", ")}`;
      const text = `Has the same fields as ${code(same.path)}${less}.\n`;
      sections.push({ heading: code(field.path), text });
      continue;
    }
    written.set(field.path, field);
    sections.push({ heading: code(field.path), text: tableOf(field.fields) });
    addSections(field.fields, sections, written);
  }
}

/**
 * Returns whether `other` contains every nested field of `field`, recursively. Differences in being required
 * are ignored.
 */
function hasAll(other: FieldManual, field: FieldManual): boolean {
  return field.fields.every((one) => {
    const counterpart = other.fields.find(({ name }) => name === one.name);
    return (
      counterpart !== undefined &&
      counterpart.type === one.type &&
      counterpart.meaning === one.meaning &&
      hasAll(counterpart, one)
    );
  });
}

function tableOf(fields: readonly FieldManual[]): string {
  const rows = fields.map((field) => [
    code(field.name),
    field.type,
    field.isRequired ? "required" : (field.default ?? ""),
    field.meaning,
    code(field.example),
  ]);
  const cells = [["field", "type", "default", "meaning", "example"], ...rows].map((row) =>
    row.map((cell) => cell.replaceAll("|", "\\|")),
  );
  const lines = cells.map((row) => `| ${row.join(" | ")} |\n`);
  return [lines[0] ?? "", "| --- | --- | --- | --- | --- |\n", ...lines.slice(1)].join("");
}

function code(text: string): string {
  return `\`${text}\``;
}
