/**
 * Enters data outside volumes in the directory, so that a recovered or later deployment of the same name finds its
 * machine. Volumes register themselves.
 */
import type { PromiseEntry } from "../../../core/supervisor/promises/records.ts";
import { usesData } from "../../../model/deployment/template.ts";
import type { NodeId } from "../../../model/ids.ts";
import { isEverywhere } from "../../../model/scheduling/constraints.ts";
import { localBindsOf } from "../../../model/storage/replica-data.ts";
import { folderIdOf } from "../../fleet/directory/data-locations.ts";
import type { AwardPorts } from "../promise-table-ports.ts";

type Replica = Pick<PromiseEntry, "terms" | "cohort">;

/** Registers a new replica's bind mounts. */
export function registerBinds({ dataPlaces, clock }: AwardPorts, node: NodeId, replica: Replica): void {
  for (const id of recordsOf(replica, false))
    void dataPlaces.registerNewest(id, { node, replica: replica.terms.replica, atMs: clock.wallMs() });
}

/**
 * Registers a stored replica again at the agent's start. The entry has the lowest time, because a user may have
 * abandoned the data meanwhile.
 */
export function registerStored({ dataPlaces }: AwardPorts, node: NodeId, entry: PromiseEntry): void {
  const hasUnnamedData = entry.containers.some(({ unnamedData = [] }) => unnamedData.length > 0);
  for (const id of recordsOf(entry, hasUnnamedData))
    void dataPlaces.register(id, { node, replica: entry.terms.replica, atMs: 1 });
}

function recordsOf({ terms, cohort }: Replica, hasUnnamedData: boolean): readonly string[] {
  const { deployment, namespace, template } = terms;
  if (template.oneOff !== undefined || isEverywhere(cohort.place)) return [];
  const folders = localBindsOf(template).map(({ source }) => folderIdOf(namespace, source));
  return (hasUnnamedData || folders.length > 0) && !usesData(template) ? [deployment, ...folders] : folders;
}
