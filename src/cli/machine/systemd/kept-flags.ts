/** Combines the flags of a repeated `muster install` with those of the existing unit. */
import type { Option } from "commander";
import { usageFailure } from "../../terminal/failure.ts";

/** A flag with its value, such as `--zone a` or `--zone=a`. */
export interface FlagUse {
  readonly name: string;
  readonly words: readonly string[];
}

/** These flags serve only the agent's first start. */
export const oneTimeFlags: readonly string[] = [
  "--invite",
  "--invite-file",
  "--restore",
  "--passphrase-file",
];

/** A repeated install keeps the entries of these lists by key, which is the text before any `=`. */
const keyedFlags: readonly string[] = [
  "--label",
  "--registry-mirror",
  "--plain-http-registry",
  "--refuse-image",
  "--refuse-namespace",
  "--refuse-access",
  "--refuse-runtime",
];

/** Splits a command line by flag. `options` identifies the flags whose value may begin with a dash. */
export function flagUsesOf(words: readonly string[], options: readonly Option[]): readonly FlagUse[] {
  const uses: { readonly name: string; readonly words: string[] }[] = [];
  let needsValue = false;
  for (const word of words) {
    const last = uses.at(-1);
    if (last !== undefined && (needsValue || !word.startsWith("-"))) {
      last.words.push(word);
      needsValue = false;
    } else {
      const name = word.replace(/=.*/s, "");
      const option = options.find(({ long, short }) => long === name || short === name);
      uses.push({ name: option?.long ?? name, words: [word] });
      needsValue = option?.required === true && word === name;
    }
  }
  // After the flags are combined, a kept flag could pass for the missing value.
  if (needsValue)
    throw usageFailure(`${words.at(-1)} needs a value`, "add it, or remove the flag with --drop");
  return uses;
}

/** Returns the value of a flag's last use, which is the one that counts. */
export function lastValueOf(uses: readonly FlagUse[], name: string): string | undefined {
  const [first, second] = uses.findLast((use) => use.name === name)?.words ?? [];
  return second ?? first?.slice(name.length + 1);
}

function entriesOf(use: FlagUse): readonly string[] {
  return (lastValueOf([use], use.name) ?? "").split(",").map((entry) => entry.trim());
}

function keyOf(entry: string): string {
  return entry.replace(/=.*/s, "");
}

/** Returns `uses` without the flag `name`, or only without its entries that have the keys of `entries`. */
function without(uses: readonly FlagUse[], name: string, entries?: readonly string[]): readonly FlagUse[] {
  if (entries === undefined) return uses.filter((use) => use.name !== name);
  const keys = entries.map(keyOf);
  return uses.flatMap((use) => {
    if (use.name !== name) return [use];
    const kept = entriesOf(use).filter((entry) => !keys.includes(keyOf(entry)));
    if (kept.length === entriesOf(use).length) return [use];
    return kept.length === 0 ? [] : [{ name, words: [name, kept.join(",")] }];
  });
}

/** Returns the earlier flags without the dropped ones, each of which is `FLAG` or `FLAG=KEY`. Throws for other texts. */
export function withoutDropped(
  earlier: readonly FlagUse[],
  dropped: readonly string[],
  options: readonly Option[],
): readonly FlagUse[] {
  const known = [...options.map(({ long }) => long), ...earlier.map(({ name }) => name)];
  return dropped.reduce((kept, text) => {
    const word = `--${text.replace(/^--/, "")}`;
    const name = keyOf(word);
    if (!known.includes(name))
      throw usageFailure(
        `--drop: ${name} is not a flag of muster up`,
        "muster install --dry-run shows the flags of the service",
      );
    if (word === name) return without(kept, name);
    if (!keyedFlags.includes(name))
      throw usageFailure(`--drop: ${name} has no entries to drop singly`, `use --drop ${name.slice(2)}`);
    return without(kept, name, entriesOf({ name, words: [word] }));
  }, earlier);
}

/** A new flag replaces its earlier uses, or their entries with the same key. One-time flags are never kept. */
export function combineFlags(earlier: readonly FlagUse[], given: readonly FlagUse[]): readonly string[] {
  const kept = given.reduce<readonly FlagUse[]>(
    (uses, use) => without(uses, use.name, keyedFlags.includes(use.name) ? entriesOf(use) : undefined),
    earlier.filter(({ name }) => !oneTimeFlags.includes(name)),
  );
  // The earlier order stays, so that the same command writes the same unit.
  const places = earlier.map(({ name }) => name);
  const placeOf = ({ name }: FlagUse): number =>
    places.includes(name) ? places.indexOf(name) : places.length;
  return [...kept, ...given].toSorted((a, b) => placeOf(a) - placeOf(b)).flatMap(({ words }) => words);
}
