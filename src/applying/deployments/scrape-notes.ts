/** A label `metrics` that makes no targets gets a note and no refusal: labels are free text, and it may mean something else to its writer. */
import { scrapePlaceOf } from "../../model/usage/scrape-target.ts";
import type { DeploymentSpec } from "../../model/spec.ts";
import type { Note } from "../note.ts";

export function scrapeNotes({ template }: DeploymentSpec): readonly Note[] {
  const place = scrapePlaceOf(template);
  return place?.ok === false ? [{ kind: "not-scraped", reason: place.error }] : [];
}
