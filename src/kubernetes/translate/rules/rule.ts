/** The rules that say, for each field of a kind, whether it is supported, ignored with a message, or refused. */
import type { Diagnostic } from "../../object.ts";
import { isEmpty, type Field } from "../field.ts";

/**
 * The translator reads a `supported` field, and reports its unsupported values. An `informational` field has no
 * effect on the pods that Muster would have to reproduce. A list has the rule of its items.
 */
export type Rule = "supported" | "informational" | Unsupported | Rules;

export interface Rules {
  readonly [field: string]: Rule;
}

/** Reports a field that Muster does not implement. */
export type Unsupported = (field: Field) => void;

/** Returns a rule that reports every value but empty ones and those in `harmless`. */
function reporting(
  severity: Diagnostic["severity"] | "harmful",
  message: string,
  harmless: readonly unknown[],
): Unsupported {
  return (field) => {
    if (!isEmpty(field.value) && !harmless.some((value) => Bun.deepEquals(value, field.value)))
      field[severity](message);
  };
}

export function ignored(reason: string, ...harmless: readonly unknown[]): Unsupported {
  return reporting("note", `is ignored: ${reason}`, harmless);
}

export function unenforced(reason: string, ...harmless: readonly unknown[]): Unsupported {
  return reporting("warning", `is not enforced: ${reason}`, harmless);
}

export function refused(advice: string, ...harmless: readonly unknown[]): Unsupported {
  return reporting("error", `is not supported: ${advice}`, harmless);
}

/** Like `refused`, for a field that stored objects may have: see `Field.harmful`. */
export function harmful(advice: string, ...harmless: readonly unknown[]): Unsupported {
  return reporting("harmful", `is not supported: ${advice}`, harmless);
}

/** Gives one rule to several fields, whose names are separated by white space. */
export function each(names: string, rule: Rule): Rules {
  return Object.fromEntries(names.split(/\s+/).map((name) => [name, rule]));
}

export function supported(names: string): Rules {
  return each(names, "supported");
}

export function applyRule(rule: Rule, field: Field): void {
  if (typeof rule === "string") return;
  if (typeof rule === "function") return rule(field);
  if (Array.isArray(field.value)) for (const item of field.as<unknown[]>().items()) applyRule(rule, item);
  else
    for (const [name, member] of field.as<Record<string, unknown>>().entries())
      applyRule((Object.hasOwn(rule, name) ? rule[name] : undefined) ?? refused("remove the field"), member);
}
