/**
 * Returns a note if the `metrics` label yields no scrape target. Such a label is not an error, because labels
 * are free text and the user may have another purpose for it.
 */
import { scrapePlaceOf } from "../../../model/usage/scrape-target.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { Note } from "../../note.ts";

export function scrapeNotes({ template }: DeploymentSpec): readonly Note[] {
  const place = scrapePlaceOf(template);
  return place?.ok === false ? [{ kind: "not-scraped", reason: place.error }] : [];
}
