/** Applies `reclaimPolicy: Retain`. A claim records the policy, because its StorageClass may be deleted first. */
import type { MusterClient } from "../../client/muster-client.ts";
import type { KubernetesObject } from "../object.ts";
import type { ChangeContext, NamespaceSnapshot } from "../objects/snapshot.ts";
import { bindingOf, storageClassOf, withBinding } from "./binding.ts";
import { readClusterObjects } from "./persistent-volumes.ts";
import { objectsOf, putObject } from "./stored-claims.ts";

export async function recordRetention(
  client: MusterClient,
  snapshot: NamespaceSnapshot,
  { isOperator }: ChangeContext,
): Promise<void> {
  const claims = objectsOf(snapshot).filter((claim) => !bindingOf(claim).isRetained);
  if (!isOperator || claims.length === 0) return;
  const names = await retainingClasses(client);
  for (const claim of claims.filter((one) => names.includes(storageClassOf(one))))
    await putObject(client, snapshot, withBinding(claim, { ...bindingOf(claim), isRetained: true }));
}

/** Only an operator can read a StorageClass, so an editor's deletion must assume `Retain`. */
export async function retainsData(
  client: MusterClient,
  claim: KubernetesObject,
  { isOperator }: ChangeContext,
): Promise<boolean> {
  if (bindingOf(claim).isRetained) return true;
  const name = storageClassOf(claim);
  return isOperator ? (await retainingClasses(client)).includes(name) : name !== "" && name !== "replicated";
}

/** The default class also has the empty name. */
async function retainingClasses(client: MusterClient): Promise<readonly string[]> {
  return objectsOf(await readClusterObjects(client, "StorageClass"), "StorageClass")
    .filter(({ reclaimPolicy }) => reclaimPolicy === "Retain")
    .flatMap(({ metadata: { name, annotations } }) =>
      annotations?.["storageclass.kubernetes.io/is-default-class"] === "true" ? [name, ""] : name,
    );
}
