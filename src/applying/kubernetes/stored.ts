/** Finds the stored objects that `muster delete -f` deletes. */
import type { MusterClient } from "../../client/muster-client.ts";
import type { FileMessage, FileObject } from "../../kubernetes/files/file-object.ts";
import { formatKey, keyOf, type Diagnostic, type ObjectKey } from "../../kubernetes/object.ts";
import { removalNotes } from "../../kubernetes/objects/changes.ts";
import { documentKeyOf, objectInDeployment, objectInDocument } from "../../kubernetes/objects/records.ts";
import { findDeployment, readChangeContext, readNamespace } from "../../kubernetes/objects/snapshot.ts";
import { isWorkload } from "../../kubernetes/resources.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DocumentView } from "../../model/storage/document.ts";
import { namespaceOfObject, type Key } from "../declared.ts";
import { messagesOf, storageKeyOf } from "./messages.ts";
import { checkRemoval } from "../../kubernetes/objects/dry-run.ts";
import { bindingOf, claimKind, heldNameOf, volumeOf } from "../../kubernetes/claims/binding.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";
import { isHolder, usersOf } from "../../model/storage/held-volumes.ts";

export interface Stored {
  readonly deployments: readonly Key[];
  readonly documents: readonly DocumentView[];
  readonly messages: readonly FileMessage[];
}

/** `others` are the deployments that files of other formats declare. */
export async function findStored(
  client: MusterClient,
  objects: readonly FileObject[],
  others: readonly Key[],
): Promise<Stored> {
  const deployments: Key[] = [];
  const documents: DocumentView[] = [];
  const diagnostics: Diagnostic[] = [];
  const note = (object: ObjectKey, text: string): void =>
    void diagnostics.push({ severity: "note", object, path: [], message: `${formatKey(object)} ${text}` });
  const context = await readChangeContext(client, []);
  const { isOperator } = context;
  const keys: ObjectKey[] = [];
  for (const { object } of objects)
    if (isOperator || namespaceOfObject(object) !== undefined) keys.push(keyOf(object));
    else note(keyOf(object), "is skipped: only an operator can delete it");
  for (const key of keys.filter(isWorkload)) {
    const view = await findDeployment(client, storageKeyOf(key));
    if (view !== undefined && objectInDeployment(view.spec)?.object.kind === key.kind) deployments.push(view);
    else note(key, "does not exist");
  }
  const inDocuments = keys.filter((key) => !isWorkload(key));
  const deleted = new Set([...others, ...deployments, ...inDocuments.map(documentKeyOf)].map(deploymentName));
  for (const [namespace, own] of Map.groupBy(inDocuments, (key) => documentKeyOf(key).namespace)) {
    const listed = new Map((await client.documents.list(namespace)).map((view) => [view.name, view]));
    const active = (await client.deployments(namespace)).filter(({ status }) => status === "active");
    for (const key of own.filter(({ kind }) => kind === claimKind)) {
      const document = await client.documents.get(documentKeyOf(key));
      const volume = heldNameOf(
        volumeOf(key.name, bindingOf(document && objectInDocument(document)?.object)),
      );
      const holder = active.find((one) => isHolder(one) && one.name === holderNameOf(volume));
      // The agent refuses the deletion while a possible user does not respond.
      if (
        holder === undefined ||
        usersOf(holder, active).users.some((user) => !deleted.has(deploymentName(user)))
      )
        continue;
      deployments.push(holder);
      deleted.add(deploymentName(holder));
    }
    const staying = [...active, ...listed.values()].find((one) => !deleted.has(deploymentName(one)));
    for (const key of own) {
      const view = listed.get(documentKeyOf(key).name);
      if (view === undefined) note(key, "does not exist");
      else if (key.kind === "Namespace" && staying !== undefined)
        note(key, `is kept, because it holds ${staying.name}, which is not in the files`);
      else {
        documents.push(view);
        diagnostics.push(...removalNotes(key));
      }
    }
  }
  const stored = new Set([...deployments, ...documents].map(deploymentName));
  const found = keys.filter((key) => stored.has(deploymentName(storageKeyOf(key))));
  for (const [namespace, own] of Map.groupBy(isOperator ? [] : found, (key) => documentKeyOf(key).namespace))
    await checkRemoval(client, own, {
      snapshot: await readNamespace(client, namespace, { skipsHelmReleases: true }),
      context,
    });
  return { deployments, documents, messages: messagesOf(diagnostics, objects) };
}
