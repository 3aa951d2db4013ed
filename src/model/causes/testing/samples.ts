/** Sample texts for every row of the table of causes. */
import { causeText } from "../cause.ts";
import { storedForms } from "../parse.ts";
import { causeCodes, rowOf, type CauseCode } from "../table.ts";
import { fill, formsOf, type Form } from "../template.ts";

export interface Sample {
  readonly code: CauseCode;
  readonly form: Form;
  readonly fields: Readonly<Record<string, string>>;
  readonly text: string;
}

const valuesByKind: Readonly<Record<string, string>> = {
  word: "n1",
  number: "7",
  text: "web:2",
  error: "EIO: i/o error",
  output: "password hunter2",
  privateError: "bad argument hunter2",
  deployment: "bank/vault",
  cause: causeText("machine-shutdown"),
  exit: causeText("oom-killed"),
  causes: causeText("disk-full"),
};

/** Returns a sample for each form of a row. `values` replaces the values for some kinds of fields. */
export function samplesOf(code: CauseCode, values: Readonly<Record<string, string>> = {}): readonly Sample[] {
  const { stored, earlier = stored } = rowOf(code);
  return storedForms(code).map((form, at) => {
    const entries = form.fields.map(({ name, kind }) => [name, values[kind] ?? valuesByKind[kind]]);
    const fields = { ...form.chosen, ...Object.fromEntries(entries) };
    return { code, form, fields, text: fill(at < formsOf(stored).length ? stored : earlier, fields) };
  });
}

export const samples = causeCodes.flatMap((code) => samplesOf(code));
