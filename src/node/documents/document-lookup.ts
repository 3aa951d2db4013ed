/** Lookup of a document's cohort in the directory. */
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { DeploymentId } from "../../model/ids.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { DocumentKey } from "../../model/storage/document.ts";
import { deploymentIdOf, documentCohortName } from "../../wire/encoding/digest.ts";
import type { BootstrapPorts } from "../bootstrap/bootstrap-node.ts";
import type { Recovery } from "../bootstrap/recovery.ts";
import { nodeNameOf, type FleetView } from "../cohorts/views/deployment-views.ts";
import { locatedView } from "../cohorts/views/located-view.ts";
import { documentIndexRefOf } from "../fleet/directory/cohort-records.ts";
import type { LookedUp } from "../fleet/directory/directory.ts";
import type { FileSeal } from "../identity/file-seal.ts";
import { lookUp, missingDirectoryNodes, witnessesOf } from "../requests/deployments/look-up.ts";
import { unknownDocument } from "./document-messages.ts";
import type { PendingWrites } from "../cohorts/routing/write-deadline.ts";
import type { Witnessed } from "../fleet/directory/read-result.ts";
import type { SecretKeys } from "../fleet/trust/secret-keys.ts";

export interface DocumentsPorts extends BootstrapPorts {
  /** If all members have lost their state, only a request notices it. */
  readonly recovery: Pick<Recovery, "forgotten">;
  readonly writes: PendingWrites;
  readonly view: FleetView;
  readonly seal: FileSeal;
  readonly secretKeys: SecretKeys;
}

export function documentIdOf({ namespace, name }: DocumentKey): DeploymentId {
  return deploymentIdOf(namespace, documentCohortName(name));
}

export async function voterNamesOf(
  ports: DocumentsPorts,
  { voters }: CohortRecord,
): Promise<readonly string[]> {
  const view = await locatedView(ports, voters);
  return voters.map((node) => nodeNameOf(view, node)).toSorted();
}

/**
 * Looks up the document's cohort record or tombstone. The result has no record only if the name is unused.
 *
 * Clients read before they create, so the last machine of a fleet must be able to report a name as unused.
 * Without most directory nodes, the namespace's index decides, provided that a node that normally stores
 * the index or the record has responded.
 */
export async function lookUpDocument(
  ports: DocumentsPorts,
  key: DocumentKey,
): Promise<Outcome<LookedUp, Problem>> {
  const { discovery, directory } = ports;
  const id = documentIdOf(key);
  const read = await lookUp(ports, id);
  if (read.record !== undefined) return ok(read);
  const silent = missingDirectoryNodes(discovery, id, read);
  if (silent.length === 0) return ok(read);
  const ref = documentIndexRefOf(key.namespace);
  const index = await directory.get(ref);
  const isWitnessed = (recordKey: string, one: Witnessed): boolean =>
    witnessesOf(discovery, recordKey, one).some((witness) => one.respondents.includes(witness.id));
  const isUnused =
    !ports.isSearching() &&
    (isWitnessed(id, read) || isWitnessed(ref.key, index)) &&
    !index.entries.some((entry) => entry.id === id && entry.isPresent);
  return isUnused ? ok(read) : refused(unknownDocument(key, silent));
}
