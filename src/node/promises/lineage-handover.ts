/**
 * Transfers promises between lineages. A cohort that was recovered after quorum loss inherits the promises of
 * its predecessor lineage. During a network partition, however, the predecessor may still have its quorum. In
 * that case, a node's promises stay with the predecessor until the two cohorts merge
 * (docs/internals/protocols/bootstrap.md).
 */
import { hasRun } from "../../core/cohort/scheduling/data-nodes.ts";
import type { HeldInstance } from "../../model/cohort/ancestry.ts";
import type { DeploymentId, GroupId, PromiseId } from "../../model/ids.ts";
import type { CohortRef } from "../../model/cohort/promise.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { fixedConfigsDigest } from "../../model/storage/config.ts";
import { mayWin } from "../../core/bootstrap/recovery/voter-responses.ts";
import { pollVoters, type PollPorts } from "../cohorts/routing/poll-voters.ts";
import type { PromiseTableDriver } from "./promise-table-driver.ts";

export interface InheritancePorts extends PollPorts {
  readonly promiseTable: Pick<PromiseTableDriver, "entries">;
}

/**
 * Returns `cohort` with its list of predecessor lineages (`groupsBefore`) filtered. Only the predecessors
 * that have promises on this node and have lost their quorum remain, because only their promises may be inherited.
 */
export async function withInheritablePredecessors(
  ports: InheritancePorts,
  cohort: CohortRef,
): Promise<CohortRef> {
  const { groupsBefore = [], ...alone } = cohort;
  if (groupsBefore.length === 0) return alone;
  const held = new Map(
    ports.promiseTable
      .entries()
      .filter(({ terms }) => groupsBefore.includes(terms.group))
      .map(({ terms, cohort: own }) => [terms.group, own.voters]),
  );
  if (held.size === 0) return alone;
  const { founder } = cohort;
  const withQuorum = await Promise.all(
    [...held].map(async ([group, voters]) => {
      const ancestor = { group, specVersion: 0 };
      const descendant = founder === undefined ? undefined : { founder, deleted: false, ancestor };
      return mayWin(await pollVoters(ports, { cohort: { group, voters }, descendant })) ? [group] : [];
    }),
  );
  const living = new Set(withQuorum.flat());
  return { ...alone, groupsBefore: [...held.keys()].filter((group) => !living.has(group)) };
}

/** Returns whether the promise belongs neither to this cohort's lineage nor to a predecessor lineage. */
export function isForeign(
  promiseTable: Pick<PromiseTableDriver, "get">,
  { group, groupsBefore = [] }: CohortRef,
  id: PromiseId,
): boolean {
  const holder = promiseTable.get(id)?.terms.group;
  return holder !== undefined && holder !== group && !groupsBefore.includes(holder);
}

/** Returns whether this node runs a replica of the deployment for a lineage other than the given cohort's. */
export function runsForOthers(
  promiseTable: Pick<PromiseTableDriver, "entries">,
  { deployment, group }: CohortRef,
): boolean {
  return promiseTable
    .entries()
    .some(
      ({ terms, desired }) =>
        terms.deployment === deployment && terms.group !== group && desired === "running",
    );
}

/**
 * Returns the deployment's running instances on this node, in the form that another lineage needs to adopt
 * them. Omits an instance that waits for another in the same slot, because a leader that adopted the waiting
 * instance would stop the one that runs.
 */
export function heldOf(
  promiseTable: Pick<PromiseTableDriver, "entries">,
  deployment: DeploymentId,
  group?: GroupId,
): readonly HeldInstance[] {
  const wanted = promiseTable
    .entries()
    .filter(({ terms, desired }) => terms.deployment === deployment && desired === "running");
  const usedSlots = new Set(
    wanted.filter(({ report }) => hasRun(report.phase)).map(({ terms }) => terms.replica),
  );
  return wanted
    .filter(({ terms, report }) => report.phase !== "admitted" || !usedSlots.has(terms.replica))
    .filter(({ terms }) => group === undefined || terms.group === group)
    .map(({ terms, report }) => ({
      replica: terms.replica,
      templateHash: terms.templateHash,
      ...(terms.run && { completion: terms.run.completion }),
      ...omitUndefined({ configsDigest: fixedConfigsDigest(terms.template) }),
      report,
    }));
}
