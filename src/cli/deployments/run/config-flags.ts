/** Parsers for the flags of `muster run` that reference a config or secret. */
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { parseFilePlace, parseReload } from "../../../manifest/values/container.ts";
import { writtenMode } from "../../../manifest/schemas/mount-schema.ts";
import { variableNames, type Written } from "../../../manifest/schemas/text-schemas.ts";
import { parseConfigName } from "../../../manifest/schemas/variable-schema.ts";

export function parseVariableFrom(text: string): Outcome<readonly [string, Written], string> {
  const [, variable = "", from = ""] = /^([^=]*)=(.*)$/s.exec(text) ?? [];
  if (!variableNames.pattern.test(variable))
    return refused("is not of the form VARIABLE=NAME, such as DB_PASSWORD=db-password");
  const name = parseConfigName(from);
  return name.ok ? ok([variable, { from }]) : name;
}

export function parseFileFrom(text: string): Outcome<Written, string> {
  const [, where = text, reload] = /^(.*),reload=([^,]*)$/s.exec(text) ?? [];
  const place = parseFilePlace(where);
  if (!place.ok) return place;
  const { source: from, mode, path, owner } = place.value;
  const checks = [parseConfigName(from), ...(reload === undefined ? [] : [parseReload(reload)])];
  return checks.find((one) => !one.ok) ?? ok({ path, owner, from, mode: writtenMode(mode), reload });
}
