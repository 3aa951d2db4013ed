/** Deletes the deployments and objects that files declare. */
import type { MusterClient } from "../client/muster-client.ts";
import type { FileMessage } from "../kubernetes/files/file-object.ts";
import { deploymentsIn } from "../model/deployment/declaration.ts";
import { deploymentName } from "../model/deployment/spec.ts";
import { joined, writeConcurrently, writeEach, type SeveralWrites } from "./batch-writes.ts";
import type { Declared, Key } from "./declared.ts";
import { existing } from "./deployments/plan.ts";
import { deletion } from "./deployments/writes.ts";
import { deleteDocument } from "./documents/document-kind.ts";
import type { ApplyOptions } from "./kind.ts";
import { prepareClaimRecords, reconcileNamespaces, refuseClaimRemoval } from "./resolved.ts";
import { volumesToDelete } from "./volumes/deletion.ts";

/** A declaration that does not exist in the fleet is only noted, so that an interrupted deletion can be repeated. */
export async function deleteDeclared(
  client: MusterClient,
  { declarations, kubernetes }: Declared,
  { onMessages }: Pick<ApplyOptions, "onMessages">,
): Promise<SeveralWrites> {
  const keys: Key[] = [];
  const absent: FileMessage[] = [];
  const specs = deploymentsIn(declarations);
  for (const spec of specs.filter(({ holder }) => holder === undefined).toReversed()) {
    const { view, doubts } = await existing(client, spec);
    if ((view !== undefined && view.spec.holder === undefined) || doubts !== undefined) keys.push(spec);
    else absent.push({ severity: "note", message: `${deploymentName(spec)} does not exist` });
  }
  const stored =
    kubernetes &&
    (await (await import("./kubernetes/stored.ts")).findStored(client, kubernetes.objects, keys));
  const { deployments = [], documents = [], messages = [] } = stored ?? {};
  await refuseClaimRemoval(client, [...deployments, ...documents]);
  const volumes = await volumesToDelete(client, specs);
  await onMessages?.([...absent, ...messages, ...volumes.messages]);
  const namespaces = kubernetes?.objects.flatMap(({ object }) => object.metadata.namespace ?? []) ?? [];
  const recordClaims = await prepareClaimRecords(client, namespaces);
  const first = await writeEach([...keys, ...deployments, ...volumes.holders], (key) =>
    deletion(client, key),
  );
  // A workload that is still running keeps its Services and network policies.
  if (first.refusals.length > 0) return { ...first, untried: [...first.untried, ...documents] };
  const done = joined(first, await writeConcurrently(documents, (view) => deleteDocument(client, view)));
  if (done.isCutOff) return done;
  await recordClaims();
  return { ...done, refusals: [...done.refusals, ...(await reconcileNamespaces(client, namespaces))] };
}
