/** Finds the documents of an application that its files do not declare any more. */
import type { MusterClient } from "../../client/muster-client.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { DocumentView } from "../../model/storage/document.ts";
import { declaredNamespaces, type Declared } from "../declared.ts";
import { isApplyRecord } from "../../model/deployment/release.ts";

export async function findOrphanDocuments(
  client: MusterClient,
  declared: Declared,
): Promise<readonly DocumentView[]> {
  const { declarations, kept = [], fullyDeclared } = declared;
  const named = new Set([...declarations.map(({ spec }) => spec), ...kept].map(deploymentName));
  const orphans: DocumentView[] = [];
  for (const namespace of declaredNamespaces(declared)) {
    const isOwn = ({ application }: { readonly application?: string }): boolean =>
      application !== undefined && fullyDeclared?.has(`${namespace}/${application}`) === true;
    const all = await client.documents
      .list(namespace)
      .catch((error: unknown) => noneIfUnavailable(error, declared));
    const holdsOnlyOwn = async (): Promise<boolean> =>
      all.every((one) => isOwn(one) || isApplyRecord(one)) &&
      (await client.deployments(namespace)).every((one) => isKnown(one) && isOwn(one.spec));
    for (const view of all.filter((one) => isOwn(one) && !named.has(deploymentName(one))))
      if (view.name !== `Namespace.${namespace}` || (await holdsOnlyOwn())) orphans.push(view);
  }
  return orphans;
}

/** A viewer may not list documents. Files of other formats do not need the list. */
function noneIfUnavailable(error: unknown, { resolved }: Declared): readonly DocumentView[] {
  const codes = ["forbidden", "not-found", "unsupported", ...(resolved === undefined ? ["no-quorum"] : [])];
  if (error instanceof ProblemError && codes.includes(error.problem.code)) return [];
  throw error;
}
