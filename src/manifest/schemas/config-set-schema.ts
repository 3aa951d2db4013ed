/** Schema and checks of `configSets`. */
import * as v from "valibot";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { setEntriesMax, setVariablePattern } from "../../model/storage/config-set.ts";
import { containersOf, fixedConfigNames } from "../../model/storage/config.ts";
import { byName } from "../../model/storage/own-config.ts";
import type { ConfigSet, SetEntry } from "../../model/storage/sources.ts";
import { order } from "../canonical.ts";
import type { Form } from "../tables/field.ts";
import { closedObject } from "../validation/check.ts";
import type { Conflict } from "../validation/conflict.ts";
import { parseMode, parseSubpath } from "../values/container.ts";
import { listLengthMax } from "../values/fields.ts";
import { configContent, mapSchema } from "./config-schema.ts";
import { writtenMode } from "./mount-schema.ts";
import { listOf, parsedText } from "./text-schemas.ts";
import { configName } from "./variable-schema.ts";

const entrySchema = v.pipe(
  closedObject({
    name: parsedText("a relative path or a variable's name", parseSubpath),
    from: v.optional(configName),
    text: v.optional(configContent),
    mode: v.optional(parsedText("a mode in octal", parseMode)),
  }),
  v.transform(({ name, ...rest }): SetEntry => ({ name, ...omitUndefined(rest) })),
);

export const configSetsForm: Form<readonly ConfigSet[] | undefined> = {
  schema: v.optional(
    v.pipe(
      mapSchema("{NAME: [{name: FILE, from: CONFIG}]}"),
      v.transform((sets) => new Map(Object.entries(sets))),
      v.maxSize(listLengthMax, `more than ${listLengthMax} sets`),
      v.map(configName, listOf("a list of entries", entrySchema, setEntriesMax)),
      v.transform((sets) => [...sets].map(([name, entries]) => ({ name, entries }))),
    ),
  ),
  write: (sets) => Object.fromEntries(sets.map(({ name, entries }) => [name, entries.map(writtenEntry)])),
  canonical: (sets) => (sets.length === 0 ? undefined : sets.toSorted((a, b) => order(a.name, b.name))),
};

export function writtenEntry({ mode, ...entry }: SetEntry) {
  return { ...entry, mode: mode === undefined ? undefined : writtenMode(mode) };
}

export function configSetConflicts(template: ReplicaTemplate): readonly Conflict[] {
  const { configSets = [] } = template;
  const containers = containersOf(template);
  const ofVariables = containers.flatMap(({ envFrom }) => envFrom ?? []);
  const mounted = containers.flatMap(({ mounts }) =>
    mounts.flatMap((one) => (one.kind === "configSet" ? one.name : [])),
  );
  const conflicts: Conflict[] = [...new Set([...ofVariables, ...mounted])]
    .filter((used) => configSets.filter(({ name }) => name === used).length !== 1)
    .map((name) => ({ path: ["configSets"], message: `a container uses the set ${name}: declare it once` }));
  const [configs, fixed] = [byName(template.ownConfigs), fixedConfigNames(template)];
  for (const set of configSets) {
    const positions = new Map(set.entries.map(({ name }, at) => [name, at]));
    const errorOf = ({ name, from, text, mode = 0 }: SetEntry, at: number): string | undefined => {
      if ((from === undefined) === (text === undefined)) return "needs either from or text";
      if (from !== undefined && (!configs.has(from) || fixed.has(from)))
        return "from must name one of the manifest's configs that neither env nor a file without reload uses";
      if (mode > 0o777) return "the mode must be at most 0777";
      if (name.startsWith("..")) return "a name that starts with .. is reserved: choose another";
      if (ofVariables.includes(set.name) && !setVariablePattern.test(name))
        return `${name} is not a valid variable name`;
      const isInFile = name.matchAll(/\//g).some(({ index }) => positions.has(name.slice(0, index)));
      return isInFile || positions.get(name) !== at
        ? `${name} collides with another entry: rename one`
        : undefined;
    };
    for (const [at, message] of set.entries.map(errorOf).entries())
      if (message !== undefined) conflicts.push({ path: ["configSets", set.name, at], message });
  }
  return conflicts;
}
