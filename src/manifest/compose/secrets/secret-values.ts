/** Translates values that refer to the variables of `x-muster-secrets` into the manifest's `from` and `expand`. */
import { defined } from "../../../model/assert.ts";
import { escapeReferences } from "../../../model/container/expansion.ts";
import type { Written } from "../../schemas/text-schemas.ts";
import type { Report } from "../files/report.ts";
import type { Tree } from "../files/tree.ts";
import type { Draft, DraftValue } from "../services/draft.ts";
import {
  referencedBy,
  replaceReferences,
  secretNameOf,
  secretsKey,
  secretVariablesIn,
  withoutNotEmptyMarks,
} from "./references.ts";

export interface TextValue extends DraftValue {
  readonly value: string;
}

/** `expand` reads only the container's own variables. A separate name cannot change what the image does. */
const helperPrefix = "MUSTER_SECRET_";

/** Sets `env`. Call after the command and the probes are set, because `expand` applies to them too. */
export function setVariables(variables: ReadonlyMap<string, TextValue>, draft: Draft, report: Report): void {
  const env = new Map<string, DraftValue>();
  const texts = new Map<string, TextValue>();
  for (const [name, { value, from }] of variables) {
    const text = assumingNotEmpty(value, from, report);
    const variable = referencedBy(text);
    if (variable === undefined) texts.set(name, { value: text, from });
    else env.set(name, { value: fromSecret(variable), from });
  }
  const expanded = texts.values().find(({ value }) => secretVariablesIn(value).length > 0);
  for (const [name, { value, from }] of texts) {
    const expand = (variable: string): string => {
      env.set(`${helperPrefix}${variable}`, { value: fromSecret(variable), from });
      return `$(${helperPrefix}${variable})`;
    };
    env.set(name, { value: expanded ? replaceReferences(escapeReferences(value), expand) : value, from });
  }
  draft.setMap("env", env);
  if (expanded === undefined) return;
  draft.set("expand", "true", expanded.from);
  for (const field of ["entrypoint", "command", "probes"]) draft.update(field, escaped);
}

/** Returns the source of a file whose content is `value`, or undefined if the content refers to no secret. */
export function secretFileSource(value: string, from: Tree, report: Report): { from: string } | undefined {
  const [variable] = secretVariablesIn(value);
  if (variable === undefined) return undefined;
  if (referencedBy(assumingNotEmpty(value, from, report)) !== variable)
    report.refuse(
      from.at,
      `${variable} is in ${secretsKey}, so it can only be the whole content of a file: store the file with muster secret set, and mark it external: true`,
    );
  return fromSecret(variable);
}

function fromSecret(variable: string): { from: string } {
  return { from: defined(secretNameOf(variable), "the name of a listed variable's secret") };
}

/**
 * `${NAME:-default}` and `${NAME:+text}` treat a secret as not empty. If the local value is empty, the secret
 * probably is too, and the container would get another value than under Compose.
 */
function assumingNotEmpty(value: string, from: Tree, report: Report): string {
  const { text, variables } = withoutNotEmptyMarks(value);
  for (const variable of variables) {
    const local = report.localSecrets.filter((one) => one.variable === variable);
    if (local[0] !== undefined && local.every((one) => one.value === ""))
      report.refuse(
        from.at,
        `${variable} is empty in ${local[0].source}, but \${${variable}:-...} and \${${variable}:+...} treat a secret as not empty: give it the value that the service needs, remove its = there, or remove it from ${secretsKey}`,
      );
  }
  return text;
}

function escaped(value: Written): Written {
  if (typeof value === "string") return escapeReferences(value);
  if (Array.isArray(value)) return value.map(escaped);
  return Object.fromEntries(
    Object.entries(value).map(([key, one]) => [key, one === undefined ? undefined : escaped(one)]),
  );
}
