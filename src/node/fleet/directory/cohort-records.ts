/**
 * The directory records of a deployment: its own record (`CohortRecord`), and its entry in the namespace's
 * index.
 */
import type { IndexEntry } from "../../../core/directory/kinds/deployment-index.ts";
import type { DirectoryRecord, RecordRef } from "../../../core/directory/record.ts";
import { firstOf, lineageOf, type CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { isStore, storeKeyOf, storePrefix } from "../../../model/storage/store.ts";
import { namespaceKeyOf } from "../../../wire/encoding/digest.ts";
import { documentPrefix, isDocument } from "../../../model/storage/document.ts";

/** The single record that lists all namespaces. */
export const namespacesRef: RecordRef<"namespaces"> = { kind: "namespaces", key: namespaceKeyOf("") };

export function indexRefOf(namespace: string): RecordRef<"index"> {
  return { kind: "index", key: namespaceKeyOf(namespace) };
}

/**
 * Returns the kind and key of the record that lists a namespace's stores. Deployments are listed in a
 * separate record.
 */
export function storeIndexRefOf(namespace: string): RecordRef<"index"> {
  return indexRefOf(`${storePrefix}${namespace}`);
}

/** Returns the kind and key of the record that lists the cohorts of a namespace's documents. */
export function documentIndexRefOf(namespace: string): RecordRef<"index"> {
  return indexRefOf(`${documentPrefix}${namespace}`);
}

export function directoryRecordOf(cohortRecord: CohortRecord): DirectoryRecord<"charter"> {
  return { kind: "charter", key: cohortRecord.deployment, entries: [cohortRecord] };
}

export function indexEntryOf(cohortRecord: CohortRecord): IndexEntry {
  const { name, deployment: id, version } = cohortRecord;
  // A deployment that was recovered after quorum loss keeps the index entry of its first lineage.
  const first = firstOf(cohortRecord);
  const { epoch } = first;
  const lineage = lineageOf(first);
  // The entry changes only when the deployment is created or deleted, not with each change of voters.
  return cohortRecord.deleted
    ? { name, id, epoch, version, lineage, isPresent: false }
    : { name, id, epoch, version: 0, lineage, isPresent: true };
}

export function recordsOf(cohortRecord: CohortRecord): readonly DirectoryRecord[] {
  const { namespace } = cohortRecord;
  const index = isDocument(cohortRecord) ? documentIndexRefOf(namespace) : indexRefOf(namespace);
  return [
    directoryRecordOf(cohortRecord),
    isStore(cohortRecord)
      ? {
          ...storeIndexRefOf(namespace),
          entries: [{ ...indexEntryOf(cohortRecord), name: storeKeyOf(cohortRecord).name }],
        }
      : { ...index, entries: [indexEntryOf(cohortRecord)] },
  ];
}

export function idsIn(index: readonly IndexEntry[]): readonly DeploymentId[] {
  return index.filter(({ isPresent }) => isPresent).map(({ id }) => id);
}
