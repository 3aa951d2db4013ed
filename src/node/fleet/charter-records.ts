/** What the directory has of a charter: the charter itself, its name in the namespace, and the namespace's name. */
import type { IndexEntry } from "../../core/directory/kinds/deployment-index.ts";
import { firstEntryOf } from "../../core/directory/kinds/namespaces.ts";
import type { DirectoryRecord, RecordRef } from "../../core/directory/record.ts";
import { firstOf, lineageOf, type Charter } from "../../model/charter.ts";
import { isStore, storeKeyOf, storePrefix } from "../../model/store.ts";
import { namespaceKeyOf } from "../../wire/digest.ts";

/** The one record that names all namespaces. */
export const namespacesRef: RecordRef<"namespaces"> = { kind: "namespaces", key: namespaceKeyOf("") };

export function indexRefOf(namespace: string): RecordRef<"index"> {
  return { kind: "index", key: namespaceKeyOf(namespace) };
}

/** Returns the ref of the namespace's index of stores, which is separate from its index of deployments. */
export function storeIndexRefOf(namespace: string): RecordRef<"index"> {
  return indexRefOf(`${storePrefix}${namespace}`);
}

export function charterRecordOf(charter: Charter): DirectoryRecord<"charter"> {
  return { kind: "charter", key: charter.deployment, entries: [charter] };
}

export function indexEntryOf(charter: Charter): IndexEntry {
  const { name, deployment: id, version } = charter;
  // What was founded anew has its name already.
  const first = firstOf(charter);
  const { epoch } = first;
  const lineage = lineageOf(first);
  // An entry changes when its deployment is founded or deleted, and not with each change of voters.
  return charter.deleted
    ? { name, id, epoch, version, lineage, isPresent: false }
    : { name, id, epoch, version: 0, lineage, isPresent: true };
}

export function recordsOf(charter: Charter): readonly DirectoryRecord[] {
  const { namespace } = charter;
  return [
    charterRecordOf(charter),
    isStore(charter)
      ? {
          ...storeIndexRefOf(namespace),
          entries: [{ ...indexEntryOf(charter), name: storeKeyOf(charter).name }],
        }
      : { ...indexRefOf(namespace), entries: [indexEntryOf(charter)] },
    { ...namespacesRef, entries: [firstEntryOf(namespace)] },
  ];
}
