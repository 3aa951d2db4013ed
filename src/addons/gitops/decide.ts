/** Which of a commit's deployments are declared now, and which are left alone. */
import type { Standing } from "../../applying/deployments/standing.ts";

export interface Wanted extends Standing {
  readonly name: string;
  /** The names in its `after`. */
  readonly after: readonly string[];
  /** The deployments that take over some of its host names. */
  readonly heirs: readonly string[];
  /** It exists, and lacks a ready replica. */
  readonly isDown: boolean;
}

export interface Failed {
  readonly name: string;
  readonly version: string;
  readonly cause: string;
}

export interface Decision {
  /** They differ from the commit, and are to be declared. */
  readonly differing: readonly Wanted[];
  /** Those, the prerequisites that their updates have to be held for, and the heirs of their host names. */
  readonly declared: readonly string[];
  readonly failed: readonly Failed[];
  /** Sentences on those that have to wait. */
  readonly waiting: readonly string[];
}

/** `remembered`: the fleet forgets a failure with the next declaration. `isNew`: the commit is not wholly applied yet. */
export function decide(all: readonly Wanted[], remembered: readonly Failed[], isNew: boolean): Decision {
  const failed = all.flatMap(({ name, version, has, failure }) => {
    // Where the fleet has the version again, a person has given it another try.
    const isAway = has === "other-version" || has === "nothing" || has === "unknown";
    const before = remembered.find((one) => isAway && one.name === name && one.version === version);
    const cause = before?.cause ?? failure;
    return cause === undefined ? [] : [{ name, version, cause }];
  });
  const stuck = new Set(failed.map(({ name }) => name));
  const waiting: string[] = [];
  for (const { name } of all.filter((one) => one.has === "unknown" && !stuck.has(one.name))) {
    stuck.add(name);
    waiting.push(`${name} waits: no machine that leads it answers`);
  }
  // `apply` keeps a name until its heir runs only if it declares both.
  const cannotServe = all.filter(({ name, has, isDown }) => stuck.has(name) || (has === "same" && isDown));
  for (const { name, heirs } of all.filter((one) => !stuck.has(one.name))) {
    const heir = cannotServe.find((one) => heirs.includes(one.name));
    if (heir === undefined) continue;
    stuck.add(name);
    waiting.push(`${name} keeps its host names until ${heir.name} runs`);
  }
  // A set's loop comes to what is added meanwhile. A new deployment waits for its prerequisites by itself.
  for (const other of stuck)
    for (const { name, has, after } of all)
      if (has === "other-version" && after.includes(other) && !stuck.has(name)) {
        stuck.add(name);
        waiting.push(`${name} waits for ${other}`);
      }
  const free = all.filter(({ name }) => !stuck.has(name));
  const differing = free.filter(({ has }) => has !== "same" && (has !== "held" || isNew));
  const declared = new Set(differing.map(({ name }) => name));
  for (const name of declared) {
    const { after = [], heirs = [] } = free.find((one) => one.name === name) ?? {};
    for (const other of [...after, ...heirs]) if (free.some((one) => one.name === other)) declared.add(other);
  }
  return { differing, declared: [...declared], failed, waiting };
}
