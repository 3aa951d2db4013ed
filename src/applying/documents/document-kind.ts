/** The `Kind` implementation for documents, which store the Kubernetes objects other than workloads. */
import type { MusterClient } from "../../client/muster-client.ts";
import { documentsIn } from "../../model/deployment/declaration.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { DocumentSpec, DocumentView } from "../../model/storage/document.ts";
import { nothingWritten, writeConcurrently } from "../batch-writes.ts";
import type { Declared } from "../declared.ts";
import type { Kind } from "../kind.ts";
import { findOrphanDocuments } from "./orphans.ts";
import type { DocumentChange, DocumentWrite } from "../changes.ts";
import { changedObject } from "../releases/before.ts";

export const documentKind: Kind<"document"> = {
  async plan(client, declared, { prune }) {
    const left = await findOrphanDocuments(client, declared);
    const changes = documentsIn(declared.declarations).map((spec) => documentChangeOf(spec, declared));
    if (prune !== true) return { changes, left, refusals: [] };
    const deletions = left.map(({ namespace, name }): DocumentChange => ({
      kind: "document",
      namespace,
      name,
      action: "delete",
      fields: [],
      notes: [],
    }));
    return { changes: [...changes, ...deletions], left: [], refusals: [] };
  },
  async work(client, declared, { prune }) {
    const left = await findOrphanDocuments(client, declared);
    const changed = documentsIn(declared.declarations).filter(
      (spec) => documentChangeOf(spec, declared).action !== "none",
    );
    return {
      pending: [...changed, ...(prune === true ? left : [])].map((spec) => ({
        spec,
        async read() {
          const { before, fields } = declared.resolved?.documents.get(deploymentName(spec)) ?? {
            fields: undefined,
            before: await client.documents.get(spec),
          };
          const entry = changedObject(
            spec.name,
            before,
            fields?.map(({ path }) => path),
          );
          const isPruned = left.some((one) => one === spec);
          return { deployments: [], objects: [{ ...entry, ...(isPruned && { isPruned }) }] };
        },
      })),
      refusals: [],
      steps: documentsIn(declared.declarations).map((spec) => ({
        namespace: spec.namespace,
        name: spec.name,
        write: () => put(client, spec, declared),
      })),
      isConcurrent: true,
      finish: async (written) => written,
      left,
      prune: async (areRunning) =>
        left.length > 0 && (await areRunning([]))
          ? writeConcurrently(left, (view) => deleteDocument(client, view))
          : nothingWritten,
      heldUp: [],
    };
  },
  wait:
    (_client, { end }) =>
    async () =>
      end === "deleted" ? "gone" : "accepted",
  formatChange: ({ action }) => (action === "none" ? "unchanged" : action),
  formatWrite: ({ response }) => (response.changed ? "stored" : "unchanged"),
};

export function documentChangeOf(
  spec: DocumentSpec,
  { resolved }: Pick<Declared, "resolved">,
): DocumentChange {
  const { before, fields = [] } = resolved?.documents.get(deploymentName(spec)) ?? {};
  const action =
    before === undefined
      ? "create"
      : Bun.deepEquals(before, { ...spec, etag: before.etag, isStale: before.isStale })
        ? "none"
        : "change";
  return { kind: "document", namespace: spec.namespace, name: spec.name, action, fields, notes: [] };
}

async function put(client: MusterClient, spec: DocumentSpec, declared: Declared): Promise<DocumentWrite> {
  const { namespace, name, action } = documentChangeOf(spec, declared);
  const before = declared.resolved?.documents.get(deploymentName(spec))?.before;
  const condition = before === undefined ? { createOnly: true } : { ifMatch: before.etag };
  if (action === "none") await client.documents.confirm(before);
  const { Leases } = await import("../../kubernetes/objects/leases.ts");
  const wroteLease = await new Leases(client).applyDeclared(spec, before);
  const { changed = false, notes = [] } =
    action === "none" ? {} : await client.documents.put(spec, condition);
  return { kind: "document", key: { namespace, name }, response: { changed: changed || wroteLease, notes } };
}

export async function deleteDocument(
  client: MusterClient,
  { namespace, name, etag, byEditor }: DocumentView,
): Promise<DocumentWrite> {
  const { Leases } = await import("../../kubernetes/objects/leases.ts");
  await new Leases(client).deleteDeclared({ namespace, name }, byEditor);
  const { notes = [] } = await client.documents.delete({ namespace, name }, omitUndefined({ ifMatch: etag }));
  return {
    kind: "document",
    key: { namespace, name },
    response: { changed: true, notes },
    end: "deleted",
  };
}
