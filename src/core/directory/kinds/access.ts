/**
 * The directory record kind for user permissions. All users are in one record. Entries are never removed, so
 * a stale copy of the record cannot restore a revoked grant.
 *
 * A user's entry keeps the last change from each agent that ever changed the entry. A new change marks all
 * changes that the writing agent knows of as replaced. Several changes stay in effect only if they were
 * concurrent, and the user then gets the intersection of their permissions. No clock is involved. Concurrent
 * grants for different tokens, or for a token and an account, allow nothing, because either change may have
 * been meant to revoke the other.
 */
import * as v from "valibot";
import type { Grant } from "../../../model/permissions/access.ts";
import { roles } from "../../../model/permissions/caller.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { accountSchema, grantFieldsSchema } from "../../../wire/schemas/access.ts";
import { countSchema, nameSchema } from "../../../wire/schemas/scalars.ts";
import { compareText, type Kind } from "./kind.ts";

export type Given = Omit<Grant, "name">;

interface Change {
  /** A random ID of one agent run, so that a node restored from an old disk counts as a different writer. */
  readonly writer: string;
  /** Increases with each change by this writer. */
  readonly count: number;
  readonly says: Given | "taken-back" | "replaced";
}

export interface AccessEntry {
  readonly name: string;
  /** Sorted by writer. */
  readonly changes: readonly Change[];
}

const changeSchema = v.object({
  writer: nameSchema,
  count: countSchema,
  says: v.union([grantFieldsSchema, v.picklist(["taken-back", "replaced"])]),
});

export const access: Kind<AccessEntry> = {
  schema: v.object({ name: accountSchema, changes: v.array(changeSchema) }),
  name: ({ name }) => name,
  merge(a, b) {
    const changes = latestPerWriter([...a.changes, ...b.changes]);
    return changes.every((change, at) => change === a.changes[at]) ? a : { name: a.name, changes };
  },
  text: ({ name, changes }) => JSON.stringify([name, ...changes.map(textOf)]),
};

/** Returns an entry in which the new change replaces all changes in `known`. */
export function changedAccess(known: AccessEntry, writer: string, says: Given | "taken-back"): AccessEntry {
  const count = (known.changes.find((change) => change.writer === writer)?.count ?? 0) + 1;
  const replaced = known.changes.map((change): Change => ({ ...change, says: "replaced" }));
  return { name: known.name, changes: latestPerWriter([...replaced, { writer, count, says }]) };
}

/** Returns the intersection of all changes in effect, or undefined if the intersection allows nothing. */
export function grantOf({ name, changes }: AccessEntry): Grant | undefined {
  if (changes.some(({ says }) => says === "taken-back")) return undefined;
  const [first, ...others] = changes.flatMap(({ says }) => (typeof says === "string" ? [] : [says]));
  if (others.some(({ token }) => token?.sha256 !== first?.token?.sha256)) return undefined;
  const effective = first && others.reduce(intersectGrants, first);
  return effective === undefined || effective.namespaces?.length === 0 ? undefined : { name, ...effective };
}

function intersectGrants(a: Given, b: Given): Given {
  const { role, sinceMs, by } = roles.indexOf(a.role) <= roles.indexOf(b.role) ? a : b;
  const namespaces = a.namespaces?.filter((one) => b.namespaces?.includes(one) ?? true) ?? b.namespaces;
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
