/** Collects errors and warnings for Compose files, each with its position. */
import type { FilePlace } from "../../../model/problems/problem.ts";
import { describe } from "../../validation/check.ts";
import type { Fault } from "../../yaml/source.ts";
import { placeOf } from "../../yaml/tree.ts";
import { replaceReferences, secretsKey } from "../secrets/references.ts";
import type { Origin, TextTree } from "./tree.ts";

/** Maximum number of errors, and of notes, to collect. */
const faultsMax = 1_000;

export interface ComposeNote extends Fault {
  /**
   * Set for a remark: a note about a correct file, which would otherwise repeat forever. `plan` and `apply` print
   * it only if they create one of the services, or change a manifest field that matches `fields`.
   */
  readonly about?: { readonly services: readonly string[]; readonly fields: RegExp | undefined };
  /** The note is about a variable without a value. */
  readonly isUnset?: true;
}

/** A value that an env file or the shell has for a variable of `x-muster-secrets`. */
export interface LocalSecret {
  readonly variable: string;
  /** The value must never appear in a message. */
  readonly value: string;
  /** The name of the file, or `shellSource`. */
  readonly source: string;
}

export const shellSource = "the shell";

export class Report {
  readonly localSecrets: LocalSecret[] = [];
  readonly #faults = new Map<string, Fault>();
  readonly #notes = new Map<string, ComposeNote>();
  /** The services that the current remarks concern. */
  #services: readonly string[] = [];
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

  get notes(): readonly ComposeNote[] {
    return [...this.#notes.values()];
  }

  /** Reports an interpolation error, and suppresses follow-up errors for the same string. */
  refuseFilling(at: Origin, message: string): void {
    this.refuse(at, message);
    this.#unfilled.add(keyOf(at));
  }

  refuse(at: Origin | FilePlace, message: string): void {
    if (this.#faults.size >= faultsMax || ("source" in at && this.#unfilled.has(keyOf(at)))) return;
    const fault = this.faultOf(at, message);
    // Deduplicate, so that an error in an anchor is reported once however often it is used.
    this.#faults.set(JSON.stringify([fault.file, fault.line, fault.column, fault.message]), fault);
  }

  /** Adds a warning. Each message is reported once, at its first position. */
  note(at: Origin | FilePlace, message: string, marks?: Pick<ComposeNote, "isUnset">): void {
    if (this.#notes.size >= faultsMax || this.#noted.has(message)) return;
    this.#noted.add(message);
    const note = { ...this.faultOf(at, message), ...marks };
    if (!this.#notes.has(note.message)) this.#notes.set(note.message, note);
  }

  /** Runs `read`, whose remarks concern the given services. */
  about<Result>(services: readonly string[], read: () => Result): Result {
    const outer = this.#services;
    this.#services = services;
    const result = read();
    this.#services = outer;
    return result;
  }

  /** Adds a remark (see `ComposeNote.about`). Each message is reported once, at its first position. */
  remark(at: Origin, message: string, fields?: RegExp): void {
    const key = `remark ${message}`;
    const known = this.#notes.get(key);
    if (known === undefined && this.#notes.size >= faultsMax) return;
    const services = [...new Set([...(known?.about?.services ?? []), ...this.#services])];
    this.#notes.set(key, { ...(known ?? this.faultOf(at, message)), about: { services, fields } });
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
    const advice = `set it in a committed .env, write \${${variable}:-} if it may be empty, or list it in ${secretsKey}`;
    if (this.#refusesUnset) this.refuse(at, `${formatUnset(variable)}: ${advice}`);
    else if (effect !== undefined) this.note(at, `${formatUnset(variable)}: ${effect}`, { isUnset: true });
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

  /** Returns a redacted error without reporting it. */
  faultOf(at: Origin | FilePlace, message: string): Fault {
    if (!("source" in at)) return { ...at, message };
    let shown = message;
    for (const text of this.#filled)
      if (text.at.source === at.source && text.at.offset === at.offset)
        shown = withUnset(withoutValues(shown, text, 1), text);
      else if (isPartOf(text.at, at)) shown = withoutValues(shown, text, partLengthMin);
    return { ...placeOf(at), message: replaceReferences(shown, (variable) => `\${${variable}}`) };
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

/** Matches a value that a message may contain by chance, as one of its own words or numbers or a part of one. */
export const commonText = /^(?:.{0,3}|[A-Za-z][a-z]{0,11}|\d{1,5})$/s;

/** Redacts the quoted input in a message. Outside quotes, only a value that cannot be the message's own text is redacted. */
function withoutValues(message: string, { value, filled }: TextTree, lengthMin: number): string {
  if (filled === undefined) return message;
  const pairs = filled.values.flatMap(({ name, value: secret }) =>
    [secret, JSON.stringify(secret).slice(1, -1)].map((form) => [form, name] as const),
  );
  // A message may show the value in lower case.
  const names = new Map(pairs.map(([form, name]) => [form.toLowerCase(), name]));
  const forms = pairs
    .map(([form]) => form)
    .filter(({ length }) => length >= lengthMin)
    .toSorted((a, b) => b.length - a.length);
  const redacted = (text: string, secrets: readonly string[]): string =>
    secrets.length === 0
      ? text
      : text.replace(
          new RegExp(secrets.map(RegExp.escape).join("|"), "gi"),
          (form) => `\${${names.get(form.toLowerCase())}}`,
        );
  const parts = message.split(/("(?:[^"\\]|\\.)*")/).map((part, index) => {
    if (index % 2 === 0) return part;
    return value.length >= lengthMin && part === describe(value)
      ? describe(filled.written)
      : redacted(part, forms);
  });
  return redacted(
    parts.join(""),
    forms.filter((form) => !commonText.test(form)),
  );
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
