/**
 * The directory record kind for user permissions. All users are in one record. A revoked entry stays until a
 * horizon (access-horizon.ts) replaces it, so a stale copy of the record cannot restore a revoked grant.
 *
 * A user's entry keeps the last change from each agent that has changed the entry. A new change marks all
 * changes that the writing agent knows of as replaced. Several changes stay in effect only if they were
 * concurrent, and the user then gets the intersection of their permissions. No clock is involved. Concurrent
 * grants for different tokens, or for a token and an account, allow nothing, because either change may have
 * been meant to revoke the other.
 */
import * as v from "valibot";
import type { KeptToken } from "../../../model/permissions/token.ts";
import type { Grant } from "../../../model/permissions/access.ts";
import { roles } from "../../../model/permissions/caller.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { accountSchema, grantFieldsSchema } from "../../../wire/schemas/access.ts";
import { countSchema, nameSchema } from "../../../wire/schemas/scalars.ts";
import { compareText, type Kind } from "./kind.ts";
import { intersectSelectors } from "../../../model/permissions/namespace-pattern.ts";

export type Given = Omit<Grant, "name">;

interface Change {
  /** A random ID of one agent run, so that a node restored from an old disk counts as a different writer. */
  readonly writer: string;
  /** Increases with each change of the entry by this writer. Only the horizon compares those of two writers. */
  readonly count: number;
  readonly says: Given | "taken-back" | "replaced";
}

export interface Horizon {
  /** Changes up to this count are dropped, except those in `kept` and later ones of their writers. */
  readonly upTo: number;
  /** Sorted by name and writer. */
  readonly kept: readonly { readonly name: string; readonly writer: string; readonly count: number }[];
}

export interface AccessEntry {
  readonly name: string;
  /** Sorted by writer. */
  readonly changes: readonly Change[];
  /** The horizon of the whole record. Only one entry has it. */
  readonly horizon?: Horizon;
}

const changeSchema = v.object({
  writer: nameSchema,
  count: countSchema,
  says: v.union([grantFieldsSchema, v.picklist(["taken-back", "replaced"])]),
});

const horizonSchema = v.object({
  upTo: countSchema,
  kept: v.array(v.object({ name: accountSchema, writer: nameSchema, count: countSchema })),
});

export const access: Kind<AccessEntry> = {
  schema: v.object({
    name: accountSchema,
    changes: v.array(changeSchema),
    horizon: v.exactOptional(horizonSchema),
  }),
  name: ({ name }) => name,
  merge(a, b) {
    const changes = latestPerWriter([...a.changes, ...b.changes]);
    const horizon = a.horizon && b.horizon ? mergeHorizons(a.horizon, b.horizon) : (a.horizon ?? b.horizon);
    if (horizon === a.horizon && changes.every((change, at) => change === a.changes[at])) return a;
    return { name: a.name, changes, ...(horizon && { horizon }) };
  },
  text: ({ name, changes, horizon }) =>
    JSON.stringify([name, ...changes.map(textOf), ...(horizon ? [horizonText(horizon)] : [])]),
};

export function horizonOf(all: readonly AccessEntry[]): Horizon | undefined {
  return all.find(({ horizon }) => horizon !== undefined)?.horizon;
}

/** Returns a function that says whether a change of the user `name` has survived the horizon. */
export function isKeptBy({ upTo, kept }: Horizon): (name: string, change: Omit<Change, "says">) => boolean {
  const lowest = new Map(kept.map(({ name, writer, count }) => [`${name} ${writer}`, count]));
  return (name, { writer, count }) => count > upTo || count >= (lowest.get(`${name} ${writer}`) ?? Infinity);
}

/** Returns the horizon that drops every change that either one drops. */
function mergeHorizons(a: Horizon, b: Horizon): Horizon {
  const rules = [isKeptBy(a), isKeptBy(b)];
  const both = [...a.kept, ...b.kept].filter((one) => rules.every((isKept) => isKept(one.name, one)));
  const kept = [...new Map(both.map((one) => [`${one.name} ${one.writer}`, one]))]
    .sort(([x], [y]) => compareText(x, y))
    .map(([, one]) => one);
  const merged = { upTo: Math.max(a.upTo, b.upTo), kept };
  return horizonText(merged) === horizonText(a) ? a : merged;
}

function horizonText({ upTo, kept }: Horizon): string {
  return JSON.stringify([upTo, ...kept.map(({ name, writer, count }) => [name, writer, count])]);
}

/** Returns an entry in which the new change replaces all changes in `known`. Its count exceeds `above`. */
export function changedAccess(
  known: AccessEntry,
  writer: string,
  says: Given | "taken-back",
  above = 0,
): AccessEntry {
  const replaced = known.changes.map((change): Change => ({ ...change, says: "replaced" }));
  const count = nextCount(known, above);
  return { name: known.name, changes: latestPerWriter([...replaced, { writer, count, says }]) };
}

/** `expired`: the token's lifetime has certainly ended. `overdue`: some wall clock has passed its expiry. */
export type Mark = "expired" | "overdue";

/**
 * Returns the entry with a mark for this token. A mark has the form of a replaced change, so it conflicts with no
 * concurrent change.
 */
export function withMark(known: AccessEntry, mark: Mark, token: KeptToken, above: number): AccessEntry {
  const change: Change = {
    writer: markWriterOf(mark, token),
    count: nextCount(known, above),
    says: "replaced",
  };
  return { name: known.name, changes: latestPerWriter([...known.changes, change]) };
}

export function hasMark(changes: readonly Change[], mark: Mark, token: KeptToken): boolean {
  return changes.some(({ writer }) => writer === markWriterOf(mark, token));
}

function markWriterOf(mark: Mark, { sha256, expiresMs }: KeptToken): string {
  return `${mark}-${sha256.slice(0, 16)}-${expiresMs}`;
}

function nextCount({ changes }: AccessEntry, above: number): number {
  return Math.max(above, ...changes.map(({ count }) => count)) + 1;
}

/** Returns the intersection of all changes in effect, or undefined if the intersection allows nothing. */
export function grantOf({ name, changes }: AccessEntry): Grant | undefined {
  if (changes.some(({ says }) => says === "taken-back")) return undefined;
  const [first, ...others] = changes.flatMap(({ says }) => (typeof says === "string" ? [] : [says]));
  if (others.some(({ token }) => token?.sha256 !== first?.token?.sha256)) return undefined;
  const effective = first && others.reduce(intersectGrants, first);
  if (effective === undefined || effective.namespaces?.length === 0) return undefined;
  const { token } = effective;
  const isMarked = token !== undefined && hasMark(changes, "expired", token);
  return { name, ...effective, ...(isMarked && { token: { ...token, isExpired: true } }) };
}

function intersectGrants(a: Given, b: Given): Given {
  const { role, sinceMs, by } = roles.indexOf(a.role) <= roles.indexOf(b.role) ? a : b;
  const namespaces = intersectSelectors(a.namespaces, b.namespaces);
  const { token } = (a.token?.expiresMs ?? Infinity) <= (b.token?.expiresMs ?? Infinity) ? a : b;
  return { role, ...omitUndefined({ namespaces }), sinceMs, by, ...(token && { token }) };
}

function latestPerWriter(changes: readonly Change[]): readonly Change[] {
  const byWriter = Map.groupBy(changes, ({ writer }) => writer);
  return Array.from(byWriter.values(), (same) => same.reduce(laterOf)).sort((a, b) =>
    compareText(a.writer, b.writer),
  );
}

/**
 * Returns the later of two changes by one writer. For equal counts, the change that is marked "replaced"
 * wins. A writer never reuses a count, so comparing the text only makes the order total.
 */
function laterOf(a: Change, b: Change): Change {
  const isReplaced = ({ says }: Change): number => Number(says === "replaced");
  return (a.count - b.count || isReplaced(a) - isReplaced(b) || compareText(textOf(a), textOf(b))) >= 0
    ? a
    : b;
}

function textOf({ writer, count, says }: Change): string {
  const what =
    typeof says === "string" ? [says] : [says.role, says.namespaces ?? "all", says.sinceMs, says.by];
  const token = typeof says === "string" ? undefined : says.token;
  return JSON.stringify([
    writer,
    count,
    ...what,
    ...(token ? [token.sha256, token.expiresMs ?? "never"] : []),
  ]);
}
