/** Builds a container's variables from `environment` and `env_file`. */
import { resolve } from "node:path";
import type { TextValue } from "../secrets/secret-values.ts";
import { envOfFiles, type EnvFile } from "../files/env-files.ts";
import { expectFlag, expectList, expectMap, expectNamed, expectText } from "../files/expect.ts";
import { shownPath } from "../files/shown-path.ts";
import type { ServiceContext } from "./service-context.ts";
import { noteTemplate } from "./swarm-templates.ts";
import { memberOf, type Lookup, type MapTree, type Tree } from "../files/tree.ts";

export function variablesOf(service: MapTree, context: ServiceContext): ReadonlyMap<string, TextValue> {
  const { composeHost: host, report } = context;
  const own = new Map<string, TextValue>();
  const unsetNames = new Set<string>();
  for (const [name, text, from] of expectNamed(memberOf(service, "environment"), report)) {
    // A variable without a value is passed through from the client's environment, if it is set there.
    const value = text?.value ?? (from.kind === "nothing" ? from.at.source.lookup(name) : undefined);
    if (from.kind === "nothing" && /\s/.test(name.trim()))
      report.refuse(from.at, "expected NAME=value or a name alone, but this entry has a space and no =");
    if (value === undefined && from.kind === "nothing") report.unset(from.at, name);
    if (value === undefined) unsetNames.add(name);
    else own.set(name, { value, from });
  }
  const variables = new Map<string, TextValue>();
  const listed = memberOf(service, "env_file");
  for (const item of expectList(listed, "files", report, { orText: true })) {
    const file = envFileOf(item, context);
    if (file === undefined) continue;
    if (!file.isRequired && host.stat(file.path) === undefined)
      report.missingEnvFile(item.at, shownPath(file.path, host.folder));
    const lookup: Lookup = (name) => item.at.source.lookup(name) ?? own.get(name)?.value;
    const earlier: Lookup = (name) => variables.get(name)?.value;
    for (const [name, value] of envOfFiles([file], { lookup, earlier, host, report }))
      variables.set(name, { value, from: item });
  }
  for (const name of unsetNames) variables.delete(name);
  const all = new Map([...variables, ...own]);
  for (const { value, from } of all.values()) noteTemplate(value, from.at, report);
  return all;
}

function envFileOf(item: Tree, { report }: ServiceContext): EnvFile | undefined {
  const map = item.kind === "map" ? expectMap(item, ["path", "required", "format"], report) : undefined;
  const path = expectText(item.kind === "map" ? memberOf(map, "path") : item, "a path", report);
  if (path === undefined) return undefined;
  const format = expectText(memberOf(map, "format"), "raw", report);
  if (format !== undefined && format.value !== "raw") report.refuse(format.at, "expected raw");
  return {
    path: resolve(path.at.source.folder, path.value),
    isRequired: expectFlag(memberOf(map, "required"), report) !== false,
    isRaw: format !== undefined,
    at: path.at,
  };
}
