/** Reading of the listings that an agent returns in pages. */
import type { NodeSelection, Page } from "../../model/fleet/listing.ts";
import { ProblemError } from "../../model/problems/problem.ts";

/**
 * Reads one page if the selection has a `limit`, and otherwise joins all pages. An older agent cannot select
 * nodes, so `readAll` then returns every node.
 */
export async function readPages<Result extends Page>(
  selection: NodeSelection,
  read: (selection: NodeSelection) => Promise<Result>,
  readAll: () => Promise<Result> = () => read({}),
): Promise<Result> {
  let result = await read(selection).catch((error: unknown) => {
    const { code, isUnknownRoute } = error instanceof ProblemError ? error.problem : {};
    const isHint = (selection.limit ?? selection.after ?? selection.status) === undefined;
    if (isHint && (isUnknownRoute === true || code === "invalid-request")) return readAll();
    throw error;
  });
  while (result.next !== undefined && selection.limit === undefined) {
    const { next: after, ...before } = result;
    const page = await read({ ...selection, after });
    const added = new Map<string, unknown>(Object.entries(page));
    const lists = Object.entries(before).flatMap(([field, value]): [string, unknown][] =>
      Array.isArray(value) ? [[field, [...new Set([value, added.get(field) ?? []].flat())]]] : [],
    );
    result = { ...before, ...page, ...Object.fromEntries(lists) };
  }
  return result;
}
