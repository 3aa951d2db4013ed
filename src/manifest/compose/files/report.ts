/** What is wrong with files, and what is worth knowing of them, each with its place. */
import type { FilePlace } from "../../../model/problem.ts";
import { describe } from "../../check.ts";
import type { Fault } from "../../source.ts";
import { placeOf, type Origin, type TextTree } from "./tree.ts";

/** More are only counted where problems are shown. */
const faultsMax = 1_000;

export class Report {
  readonly #faults = new Map<string, Fault>();
  readonly #notes = new Map<string, Fault>();
  /** As they were told: to hide values in one takes longer than to find it here. */
  readonly #noted = new Set<string>();
  /** Texts that variables were put into. */
  readonly #filled: TextTree[] = [];
  readonly #unfilled = new Set<string>();
  readonly #refusesUnset: boolean;

  constructor({ refusesUnset = false }: { readonly refusesUnset?: boolean | undefined } = {}) {
    this.#refusesUnset = refusesUnset;
  }

  get faults(): readonly Fault[] {
    return [...this.#faults.values()];
  }

  get notes(): readonly Fault[] {
    return [...this.#notes.values()];
  }

  /** Whatever else is wrong with a text that cannot be filled in comes of that. */
  refuseFilling(at: Origin, message: string): void {
    this.refuse(at, message);
    this.#unfilled.add(keyOf(at));
  }

  refuse(at: Origin | FilePlace, message: string): void {
    if (this.#faults.size >= faultsMax || ("source" in at && this.#unfilled.has(keyOf(at)))) return;
    const fault = this.#faultOf(at, message);
    // An anchor that is used ten times is wrong once.
    this.#faults.set(JSON.stringify([fault.file, fault.line, fault.column, fault.message]), fault);
  }

  /** Nothing is wrong, and it may still surprise; told once, with its first place. */
  note(at: Origin | FilePlace, message: string): void {
    if (this.#notes.size >= faultsMax || this.#noted.has(message)) return;
    this.#noted.add(message);
    const note = this.#faultOf(at, message);
    if (!this.#notes.has(note.message)) this.#notes.set(note.message, note);
  }

  /** Reports a variable without a value or a default. `effect` makes it a note where it is no fault. */
  unset(at: Origin | FilePlace, variable: string, effect?: string): void {
    const advice = `set it in a committed .env, write \${${variable}:-} if it may be empty, or use a secret`;
    if (this.#refusesUnset) this.refuse(at, `${unsetWords(variable)}: ${advice}`);
    else if (effect !== undefined) this.note(at, `${unsetWords(variable)}: ${effect}`);
  }

  /** Notes an optional file of variables that is missing, where unset variables are refused: it was probably never committed. */
  missingEnvFile(at: Origin, name: string): void {
    if (this.#refusesUnset)
      this.note(at, `the optional file ${name} is not in the repository, so its variables are not set`);
  }

  /** Words about this text, and what it is a part of, show its variables by name: their values may be passwords. */
  hideValues(text: TextTree): void {
    this.#filled.push(text);
  }

  #faultOf(at: Origin | FilePlace, message: string): Fault {
    if (!("source" in at)) return { ...at, message };
    let shown = message;
    for (const text of this.#filled)
      if (text.at.source === at.source && text.at.offset === at.offset)
        shown = withUnset(withoutValues(shown, text, 1), text);
      else if (isPartOf(text.at, at)) shown = withoutValues(shown, text, partLengthMin);
    return { ...placeOf(at), message: shown };
  }
}

/** Values of what only belongs to the place of a fault: shorter ones would be found in words that have nothing to do with them. */
const partLengthMin = 4;

function isPartOf(part: Origin, whole: Origin): boolean {
  return part.source === whole.source && whole.path.every((key, index) => part.path[index] === key);
}

function keyOf({ source, offset }: Origin): string {
  return `${offset} ${source.name}`;
}

function withoutValues(message: string, { value, filled }: TextTree, lengthMin: number): string {
  if (filled === undefined) return message;
  let shown = message;
  if (value.length >= lengthMin) shown = shown.replaceAll(describe(value), () => describe(filled.written));
  const values = filled.values.toSorted((a, b) => b.value.length - a.value.length);
  for (const { name, value: secret } of values)
    for (const form of new Set([secret, JSON.stringify(secret).slice(1, -1)]))
      if (form.length >= lengthMin) shown = shown.replaceAll(form, () => `\${${name}}`);
  return shown;
}

function withUnset(message: string, { filled }: TextTree): string {
  const [unset] = filled?.unset ?? [];
  return unset === undefined || message.includes(unsetWords(unset))
    ? message
    : `${message}; ${unsetWords(unset)}`;
}

export function unsetWords(variable: string): string {
  return `the variable ${variable} is not set`;
}
