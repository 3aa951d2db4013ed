/**
 * A cohort that was founded anew has the promises of the one before it. But where a network was cut that one may live, and then a node stays
 * with it: the two have yet to meet (docs/internals/protocols/bootstrap.md).
 */
import type { HeldInstance } from "../../model/ancestry.ts";
import type { DeploymentId, GroupId, PromiseId } from "../../model/ids.ts";
import type { CohortRef } from "../../model/promise.ts";
import { isLed } from "../cohorts/is-led.ts";
import type { Peers } from "../peers/peers.ts";
import type { Book } from "./book.ts";

export interface InheritancePorts {
  readonly peers: Peers;
  readonly book: Pick<Book, "entries">;
}

/** The cohort as this node is to know it: without those before it that somebody leads. */
export async function heirOf({ peers, book }: InheritancePorts, cohort: CohortRef): Promise<CohortRef> {
  const { groupsBefore = [], ...alone } = cohort;
  const held = new Map(
    book
      .entries()
      .filter(({ terms }) => groupsBefore.includes(terms.group))
      .map(({ terms, cohort: own }) => [terms.group, own.voters]),
  );
  if (held.size === 0) return alone;
  const led = await Promise.all(
    [...held].map(async ([group, voters]) => ((await isLed(peers, group, voters)) ? [group] : [])),
  );
  const living = new Set(led.flat());
  return { ...alone, groupsBefore: [...held.keys()].filter((group) => !living.has(group)) };
}

/** Of another lineage than this one and those before it. */
export function isForeign(
  book: Pick<Book, "get">,
  { group, groupsBefore = [] }: CohortRef,
  id: PromiseId,
): boolean {
  const holder = book.get(id)?.terms.group;
  return holder !== undefined && holder !== group && !groupsBefore.includes(holder);
}

/** This node runs something of the deployment for another lineage. */
export function runsForOthers(book: Pick<Book, "entries">, { deployment, group }: CohortRef): boolean {
  return book
    .entries()
    .some(
      ({ terms, desired }) =>
        terms.deployment === deployment && terms.group !== group && desired === "running",
    );
}

/** What runs here for a lineage of the deployment, as another one can take it over. */
export function heldOf(
  book: Pick<Book, "entries">,
  deployment: DeploymentId,
  group?: GroupId,
): readonly HeldInstance[] {
  return book
    .entries()
    .filter(({ terms, desired }) => terms.deployment === deployment && desired === "running")
    .filter(({ terms }) => group === undefined || terms.group === group)
    .map(({ terms, report }) => ({ replica: terms.replica, templateHash: terms.templateHash, report }));
}
