/** Collects errors and warnings for Compose files, each with its position. */
import type { FilePlace } from "../../../model/problems/problem.ts";
import { describe } from "../../validation/check.ts";
import type { Fault } from "../../yaml/source.ts";
import { placeOf } from "../../yaml/tree.ts";
import type { Origin, TextTree } from "./tree.ts";

/** Maximum number of errors, and of notes, to collect. */
const faultsMax = 1_000;

export class Report {
  readonly #faults = new Map<string, Fault>();
  readonly #notes = new Map<string, Fault>();
  /**
   * The warning texts seen so far, before redaction. Finding a duplicate here saves the cost of redacting it.
   */
  readonly #noted = new Set<string>();
  /** The strings in which variables were interpolated, whose values must be redacted from messages. */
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

  /** Reports an interpolation error, and suppresses follow-up errors for the same string. */
  refuseFilling(at: Origin, message: string): void {
    this.refuse(at, message);
    this.#unfilled.add(keyOf(at));
  }

  refuse(at: Origin | FilePlace, message: string): void {
    if (this.#faults.size >= faultsMax || ("source" in at && this.#unfilled.has(keyOf(at)))) return;
    const fault = this.#faultOf(at, message);
    // Deduplicate, so that an error in an anchor is reported once however often it is used.
    this.#faults.set(JSON.stringify([fault.file, fault.line, fault.column, fault.message]), fault);
  }

  /** Adds a warning. Each message is reported once, at its first position. */
  note(at: Origin | FilePlace, message: string): void {
    if (this.#notes.size >= faultsMax || this.#noted.has(message)) return;
    this.#noted.add(message);
    const note = this.#faultOf(at, message);
    if (!this.#notes.has(note.message)) this.#notes.set(note.message, note);
  }

  /** Adds a warning that is reported at each of its positions. `message` must not contain a variable's value. */
  noteEach(at: Origin, message: string): void {
    const key = `${keyOf(at)} ${message}`;
    if (this.#notes.size < faultsMax && !this.#notes.has(key))
      this.#notes.set(key, { ...placeOf(at), message });
  }

  /**
   * Reports a variable that has neither a value nor a default. With `refusesUnset` this is an error.
   * Otherwise it is a warning, and only if `effect` says what happens instead.
   */
  unset(at: Origin | FilePlace, variable: string, effect?: string): void {
    const advice = `set it in a committed .env, write \${${variable}:-} if it may be empty, or use a secret`;
    if (this.#refusesUnset) this.refuse(at, `${formatUnset(variable)}: ${advice}`);
    else if (effect !== undefined) this.note(at, `${formatUnset(variable)}: ${effect}`);
  }

  /**
   * Warns about a missing optional env file, but only with `refusesUnset`, which GitOps sets. There the file
   * was probably never committed.
   */
  missingEnvFile(at: Origin, name: string): void {
    if (this.#refusesUnset)
      this.note(at, `the optional file ${name} is not in the repository, so its variables are not set`);
  }

  /**
   * Registers an interpolated string for redaction. Messages about the string, or about a map or list that
   * contains it, show `${NAME}` in place of the variable's value, which may be a password.
   */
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

/**
 * Minimum length of a value to redact in a message about an enclosing map or list. Shorter values would match
 * unrelated text.
 */
const partLengthMin = 4;

function isPartOf(part: Origin, parent: Origin): boolean {
  return part.source === parent.source && parent.path.every((key, index) => part.path[index] === key);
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
  return unset === undefined || message.includes(formatUnset(unset))
    ? message
    : `${message}; ${formatUnset(unset)}`;
}

export function formatUnset(variable: string): string {
  return `the variable ${variable} is not set`;
}
