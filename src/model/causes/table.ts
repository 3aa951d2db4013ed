/**
 * The table of causes: the texts in histories, status reports, placement refusals and probe results, by code.
 *
 * A released code or stored text never changes. Every release must compute the same history, whose hashes cover
 * the text. To reword a cause, change its shown text.
 */
import { cohortRows } from "./rows/cohorts.ts";
import { replicaRows } from "./rows/replicas.ts";
import { requestRows } from "./rows/requests.ts";
import { schedulingRows } from "./rows/scheduling.ts";
import { volumeRows } from "./rows/volumes.ts";

/** The templates of a cause (see `template.ts`). A row with only a stored text is written as a string. */
export interface Row {
  readonly stored: string;
  /** The text for users, if it differs. Its fields need no kinds. */
  readonly shown?: string;
  /** The text that an earlier release stored, with the same fields. */
  readonly earlier?: string;
  /** Maps special cases of the stored text, such as a count of 1, to their shown texts. */
  readonly special?: Readonly<Record<string, string>>;
}

const table = {
  ...cohortRows,
  ...replicaRows,
  ...requestRows,
  ...schedulingRows,
  ...volumeRows,
} satisfies Readonly<Record<string, Row | string>>;

export type CauseCode = keyof typeof table;
export type StoredTemplate<Code extends CauseCode> = (typeof table)[Code] extends {
  readonly stored: infer Text;
}
  ? Text
  : (typeof table)[Code];

export const causeCodes = Object.keys(table) as readonly CauseCode[];

export function rowOf(code: CauseCode): Row {
  const row: Row | string = table[code];
  return typeof row === "string" ? { stored: row } : row;
}
