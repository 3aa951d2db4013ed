/** A typed cursor into a Kubernetes object, which reports diagnostics at its own path. */
import { order } from "../../manifest/canonical.ts";
import type { PathKey } from "../../manifest/field-path.ts";
import type { Diagnostic, ObjectKey } from "../object.ts";

export class Field<T = unknown> {
  /** Undefined if the field or one of its parents is absent. */
  readonly value: T | undefined;
  readonly object: ObjectKey;
  readonly path: readonly PathKey[];
  private readonly diagnostics: Diagnostic[];

  constructor(
    value: T | undefined,
    object: ObjectKey,
    diagnostics: Diagnostic[],
    path: readonly PathKey[] = [],
  ) {
    this.value = value;
    this.object = object;
    this.diagnostics = diagnostics;
    this.path = path;
  }

  get isSet(): boolean {
    return this.value !== undefined;
  }

  /** Returns a member. An empty string counts as absent, as in the Go types of Kubernetes. */
  get<Parent, Key extends keyof Parent & string>(
    this: Field<Parent>,
    key: Key,
  ): Field<NonNullable<Parent[Key]>> {
    const value = this.value && Object.hasOwn(this.value, key) ? this.value[key] : undefined;
    return this.child(key, value === "" ? undefined : (value ?? undefined));
  }

  items<Item>(this: Field<readonly Item[]>): Field<Item>[] {
    return (this.value ?? []).map((item, index) => this.child(index, item));
  }

  /** Returns the entries of a map, sorted by key. */
  entries<Item>(this: Field<Readonly<Record<string, Item>>>): [string, Field<Item>][] {
    return Object.entries(this.value ?? {})
      .sort(([a], [b]) => order(a, b))
      .map(([key, item]) => [key, this.child(key, item)]);
  }

  /** Returns another value at the same path, so that errors in that value are reported here. */
  with<Other>(value: Other | undefined): Field<Other> {
    return new Field(value, this.object, this.diagnostics, this.path);
  }

  map<Other>(convert: (value: T) => Other | undefined): Field<Other> {
    return this.with(this.value === undefined ? undefined : convert(this.value));
  }

  or<Other>(fallback: Field<Other>): Field<T | Other> {
    return this.isSet ? this : fallback;
  }

  /** Asserts the type that validation has established for the object's kind. */
  as<Other>(): Field<Other> {
    return this.with(this.value as Other | undefined);
  }

  error(message: string): undefined {
    return this.report("error", message);
  }

  /** Refuses a value, unless an earlier release has already stored it. The translation continues. */
  harmful(message: string): undefined {
    this.diagnostics.push({
      severity: "warning",
      object: this.object,
      path: this.path,
      message,
      isHarmful: true,
    });
  }

  warning(message: string): undefined {
    return this.report("warning", message);
  }

  note(message: string): undefined {
    return this.report("note", message);
  }

  report(severity: Diagnostic["severity"], message: string): undefined {
    this.diagnostics.push({ severity, object: this.object, path: this.path, message });
  }

  /** Returns a function that withdraws and returns the errors since this call, and optionally the harmful values. */
  trackRefusals(): (includesHarmful: boolean) => readonly Readonly<{ origin: Field; problem: string }>[] {
    const { diagnostics } = this;
    const start = diagnostics.length;
    return (includesHarmful) => {
      const isRefusal = (one: Diagnostic) => one.severity === "error" || (includesHarmful && one.isHarmful);
      const reported = diagnostics.splice(start);
      diagnostics.push(...reported.filter((one) => !isRefusal(one)));
      return reported.filter(isRefusal).map(({ object, path, message }) => ({
        origin: new Field(undefined, object, diagnostics, path),
        problem: message,
      }));
    };
  }

  private child<Child>(key: PathKey, value: Child | undefined): Field<Child> {
    return new Field(value, this.object, this.diagnostics, [...this.path, key]);
  }
}

/** Returns the translation of an enumerated value, and refuses a value that `choices` lacks. */
export function choose<const Choice>(
  field: Field<string>,
  choices: Readonly<Record<string, Choice>>,
): Field<Choice> {
  return field.map((value) =>
    Object.hasOwn(choices, value)
      ? choices[value]
      : field.error(`must be one of ${Object.keys(choices).join(", ")}`),
  );
}

/** Lowers a number to one of Muster's limits, with a note. */
export function atMost(field: Field<number>, max: number): Field<number> {
  if ((field.value ?? 0) <= max) return field;
  field.note(`is lowered to Muster's limit of ${max}`);
  return field.with(max);
}

/** Returns whether a value is absent, an empty string or list, or a map of such values. */
export function isEmpty(value: unknown): boolean {
  if (Array.isArray(value)) return value.length === 0;
  if (value === undefined || value === null) return true;
  return typeof value === "object" ? Object.values(value).every(isEmpty) : value === "";
}
