/** The flags of the commands that list data from many nodes. */
import { Option } from "@commander-js/extra-typings";
import type { NodeSelection, Page } from "../../model/fleet/listing.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { CliContext } from "./console.ts";
import { flag, parseCount } from "./flags.ts";

export const limitOption = () =>
  new Option("--limit <count>", "query at most this many nodes, in the order of their ids").argParser(
    flag(parseCount),
  );
export const afterOption = () => new Option("--after <id>", "query only the nodes with a higher id");

export function pageFrom({ limit, after }: Pick<NodeSelection, "limit" | "after">): NodeSelection {
  return omitUndefined({ limit, after });
}

export async function noteNextPage({ console }: CliContext, { next }: Page): Promise<void> {
  if (next !== undefined)
    await console.writeError(`note: more nodes follow; continue with --after ${next}\n`);
}
