/** Combines the flags of a repeated `muster install` with those of the existing unit. */
import type { Option } from "commander";
import { usageFailure } from "../../terminal/failure.ts";

/** One use of a flag, such as `--zone a` or `--zone=a`. */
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
  return uses;
}

/** Returns the value of a flag's last use, which is the one that counts. */
export function lastValueOf(uses: readonly FlagUse[], name: string): string | undefined {
  const [first, second] = uses.findLast((use) => use.name === name)?.words ?? [];
  return second ?? first?.slice(name.length + 1);
}

/** Returns the earlier flags without the dropped ones. Throws if a name is not a flag. */
export function withoutDropped(
  earlier: readonly FlagUse[],
  dropped: readonly string[],
  options: readonly Option[],
): readonly FlagUse[] {
  const names = dropped.map((name) => `--${name.replace(/^--/, "")}`);
  const known = [...options.map(({ long }) => long), ...earlier.map(({ name }) => name)];
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw usageFailure(
      `--drop: ${unknown} is not a flag of muster up`,
      "muster install --dry-run shows the flags of the service",
    );
  return earlier.filter(({ name }) => !names.includes(name));
}

/** A new flag replaces all earlier uses of that flag. One-time flags are never kept. */
export function combineFlags(earlier: readonly FlagUse[], given: readonly FlagUse[]): readonly string[] {
  const replaced = new Set([...oneTimeFlags, ...given.map(({ name }) => name)]);
  const kept = earlier.filter(({ name }) => !replaced.has(name));
  // The earlier order stays, so that the same command writes the same unit.
  const places = earlier.map(({ name }) => name);
  const placeOf = ({ name }: FlagUse): number =>
    places.includes(name) ? places.indexOf(name) : places.length;
  return [...kept, ...given].toSorted((a, b) => placeOf(a) - placeOf(b)).flatMap(({ words }) => words);
}
