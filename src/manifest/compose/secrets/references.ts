/**
 * References to the variables of `x-muster-secrets`. Interpolation inserts a reference in place of such a
 * variable's value, so the value cannot reach a spec or a message. A reference contains NUL, which the manifest
 * schema rejects, so a reference that no code has translated is an error.
 */
import { configNamePattern } from "../../../model/storage/config.ts";

export const secretsKey = "x-muster-secrets";

const marks = /\0(secret|not-empty):(\w+)\0/g;

export const secretVariableRule =
  "a name of at most 63 letters, digits and underscores that begins with a letter, and not with COMPOSE_";

/** Returns the name of a variable's secret, such as `db-password`, or undefined if the variable cannot have one. */
export function secretNameOf(variable: string): string | undefined {
  const name = variable.toLowerCase().replaceAll("_", "-");
  return /^(?!COMPOSE_)[A-Za-z]\w*$/.test(variable) && configNamePattern.test(name) ? name : undefined;
}

export function referenceTo(variable: string): string {
  return `\0secret:${variable}\0`;
}

/** Returns the variable if the whole text is one reference. */
export function referencedBy(text: string | undefined): string | undefined {
  return /^\0secret:(\w+)\0$/.exec(text ?? "")?.[1];
}

/** Returns a mark without content, for a text that would be different if the variable were empty. */
export function notEmptyMark(variable: string): string {
  return `\0not-empty:${variable}\0`;
}

/** Returns the variables that the text refers to or depends on. */
export function secretVariablesIn(text: string): readonly string[] {
  return [...text.matchAll(marks)].map(([, , variable = ""]) => variable);
}

/** Returns the text without the marks of `notEmptyMark`, and their variables. */
export function withoutNotEmptyMarks(text: string): { text: string; variables: readonly string[] } {
  const variables: string[] = [];
  const rest = text.replace(marks, (mark, kind: string, variable: string) => {
    if (kind === "secret") return mark;
    variables.push(variable);
    return "";
  });
  return { text: rest, variables };
}

export function replaceReferences(text: string, replace: (variable: string) => string): string {
  return text.replace(marks, (_mark, kind: string, variable: string) =>
    kind === "secret" ? replace(variable) : "",
  );
}
