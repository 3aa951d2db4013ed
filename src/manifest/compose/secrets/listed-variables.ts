/** Reads `x-muster-secrets`, and checks how a project uses the listed variables. */
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import { configNamesOf } from "../../../model/storage/config.ts";
import { describe } from "../../validation/check.ts";
import { expectTexts } from "../files/expect.ts";
import { withoutResets } from "../files/merge.ts";
import { commonText, shellSource, type Report } from "../files/report.ts";
import { ownKeys, volumeKeys } from "../files/extension-keys.ts";
import { isExtension, memberOf, type Entry, type MapTree, type TextTree, type Tree } from "../files/tree.ts";
import {
  referencedBy,
  secretNameOf,
  secretsKey,
  secretVariableRule,
  secretVariablesIn,
} from "./references.ts";

export type ListedVariables = ReadonlyMap<string, TextTree>;

/** Returns the listed variables. The documents are not interpolated yet, and their lists are joined. */
export function listedVariables(documents: readonly Tree[], report: Report): ListedVariables {
  const listed = new Map<string, TextTree>();
  for (const list of documents.flatMap((document) => memberOf(document, secretsKey) ?? [])) {
    if (list.tag !== undefined) listed.clear();
    if (list.tag === "reset") continue;
    for (const item of expectTexts(withoutResets(list), "variable names", report)) {
      const name = secretNameOf(item.value);
      const other = [...listed.keys()].find((one) => one !== item.value && secretNameOf(one) === name);
      // The item is not quoted, because it may be `NAME=password`.
      if (name === undefined)
        report.refuse(item.at, `expected a variable such as DB_PASSWORD: ${secretVariableRule}`);
      else if (other !== undefined)
        report.refuse(item.at, `${item.value} and ${other} both map to the secret ${name}: rename one`);
      else listed.set(item.value, item);
    }
  }
  return listed;
}

/** Refuses the variables that only a file from `include` or `extends` lists. */
export function checkReferencedFile(documents: readonly Tree[], report: Report): void {
  for (const [variable, { at }] of listedVariables(documents, report))
    if (referencedBy(at.source.lookup(variable)) !== variable)
      report.refuse(at, `add ${variable} to ${secretsKey} of the main file too: one list covers the project`);
}

/** Returns the error for a secret variable outside `environment`. `key` is the service's key that has it. */
export function misplacedSecretMessage(variable: string, key: string): string {
  const start = `${variable} is in ${secretsKey}, so`;
  if (key === "build")
    return `${start} a build cannot read it: give the build its own variable, or a secret with file`;
  return ["command", "entrypoint", "healthcheck", "pre_stop"].includes(key)
    ? `${start} ${key} cannot contain it: add ${variable} to environment, and write $$${variable} in a shell command, such as sh -c 'program "$$${variable}"'`
    : `${start} only environment, env_file, secrets and configs can use it: write the value here if it is public, or use another variable`;
}

/** Refuses each reference that Muster cannot translate. Returns whether there was none. */
export function checkReferences(
  tree: MapTree,
  services: ReadonlyMap<string, Entry>,
  report: Report,
): boolean {
  const read = [...tree.entries].flatMap(([section, { value }]) => {
    if (section === "services")
      return [...services.values()].flatMap((service) => membersExcept(service.value, "environment"));
    if (value.kind === "map" && (section === "configs" || section === "secrets"))
      return [...value.entries.values()].flatMap((entry) => membersExcept(entry.value, "content"));
    if (value.kind === "map" && section === "volumes")
      return [...value.entries.values()].flatMap((entry) => membersExcept(entry.value));
    return isExtension(section) ? [] : [[section, value] as const];
  });
  const misplaced = read.flatMap(([key, value]) =>
    textsIn(value).flatMap(({ at, value: text }) =>
      secretVariablesIn(text).map((variable) => ({ at, message: misplacedSecretMessage(variable, key) })),
    ),
  );
  for (const { at, message } of misplaced) report.refuse(at, message);
  return misplaced.length === 0;
}

/** Returns the members of a map, without `except` and without the extensions of other tools. */
function membersExcept(map: Tree, except?: string): readonly (readonly [string, Tree])[] {
  return [...(map.kind === "map" ? map.entries : [])]
    .filter(([key]) => key !== except && (!isExtension(key) || [...ownKeys, ...volumeKeys].includes(key)))
    .map(([key, { value }]) => [key, value]);
}

function textsIn(tree: Tree): readonly TextTree[] {
  if (tree.kind === "text") return [tree];
  if (tree.kind === "list") return tree.items.flatMap(textsIn);
  return tree.kind === "map" ? [...tree.entries.values()].flatMap(({ value }) => textsIn(value)) : [];
}

/** Returns whether a file's content sets a listed variable, as `.env` does, or repeats its local value. */
export function hasSecretValue(content: string, listed: ListedVariables, { localSecrets }: Report): boolean {
  return (
    listed.keys().some((variable) => new RegExp(`\\b${variable}["']?[ \\t]*[=:]`).test(content)) ||
    localSecrets.some(({ value }) => !commonText.test(value) && content.includes(value))
  );
}

interface NoteContext {
  readonly namespace: string;
  readonly report: Report;
  readonly isDeployed: (spec: DeploymentSpec) => boolean;
}

/** Warns about unused variables, and about local values, which Compose would use. No message has a value. */
export function noteSecretVariables(
  listed: ListedVariables,
  specs: readonly DeploymentSpec[],
  { namespace, report, isDeployed }: NoteContext,
): void {
  const local = report.localSecrets.filter(({ value }) => value !== "");
  for (const [source, values] of Map.groupBy(local, (one) => one.source)) {
    const variables = [...new Set(values.map(({ variable }) => variable))];
    const at = listed.get(variables[0] ?? "")?.at;
    if (at === undefined) continue;
    const message = `the services get ${variables.join(", ")} from the secrets of ${namespace}, not from ${source}; to store the values of a file, run muster secret set -n ${namespace} --env-file FILE`;
    // A file keeps its values for Docker, whereas a variable of the shell is meant for this command.
    // Before the first apply, the note must precede the error about a missing secret.
    if (source === shellSource || !specs.some(isDeployed)) report.noteEach(at, message);
    else report.remark(at, message, /^env/);
  }
  const used = new Set(specs.flatMap(({ template }) => configNamesOf(template)));
  for (const [variable, { at }] of listed) {
    if (!used.has(secretNameOf(variable) ?? ""))
      report.noteEach(
        at,
        `no enabled service uses ${variable}: check its spelling, and that environment or an env_file has it`,
      );
    const [first, ...others] = local.filter((one) => one.variable === variable);
    if (first === undefined) continue;
    const other = others.find(({ value }) => value !== first.value);
    if (other !== undefined)
      report.noteEach(
        at,
        `${variable} has different values in ${first.source} and ${other.source}, but all services get one secret: if they need both values, rename one variable`,
      );
    if (commonText.test(first.value)) continue;
    for (const { name, template } of specs)
      for (const [copy, text] of Object.entries(mainContainer(template).env))
        if (typeof text === "string" && text.includes(first.value))
          report.noteEach(
            at,
            `the variable ${describe(copy)} of ${name} repeats the value of ${variable}, and is stored as plain text: write \${${variable}} in it`,
          );
  }
}
