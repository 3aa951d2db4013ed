/** Schema of a container's environment variables: literal strings and references to configs or secrets. */
import * as v from "valibot";
import { configNamePattern, configNameRule } from "../../model/storage/config.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { ContainerTemplate } from "../../model/deployment/spec.ts";
import { sortedByKey } from "../canonical.ts";
import type { Form } from "../tables/field.ts";
import { namedValues, parsedText, variableNames } from "./text-schemas.ts";

export function parseConfigName(text: string): Outcome<string, string> {
  return configNamePattern.test(text) ? ok(text) : refused(`expected ${configNameRule}`);
}

export const configName = parsedText("the name of a config or secret", parseConfigName);

const fromSchema = v.strictObject({ from: v.string() });

function parseFrom(value: unknown): Outcome<{ from: string }, string> | undefined {
  if (typeof value !== "object" || Array.isArray(value)) return undefined;
  if (!v.is(fromSchema, value))
    return refused("expected text or {from: NAME}, found a map of a different form");
  const name = parseConfigName(value.from);
  return name.ok ? ok({ from: name.value }) : name;
}

export const variablesForm: Form<ContainerTemplate["env"]> = {
  schema: v.optional(namedValues(variableNames, parseFrom, [fromSchema]), {}),
  write: (env) =>
    Object.fromEntries(
      Object.entries(env).map(([name, value]) => [
        name,
        typeof value === "string" ? value : { from: value.from },
      ]),
    ),
  canonical: sortedByKey,
};
