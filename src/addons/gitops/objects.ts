/** The part of a reconcile round that concerns the commit's Kubernetes objects. */
import { asApplication, namespaceOfObject } from "../../applying/declared.ts";
import { documentChangeOf, type DocumentChange } from "../../applying/documents/document-kind.ts";
import { findOrphanDocuments } from "../../applying/documents/orphans.ts";
import { usageError } from "../../applying/failures.ts";
import type { Key } from "../../applying/kind.ts";
import type { Projects } from "../../applying/projects.ts";
import { formatMessage, resolveObjects, type Resolved } from "../../applying/resolved.ts";
import { documentsIn, type Declaration } from "../../model/deployment/declaration.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { RunContext } from "../addon.ts";
import { refuseOtherManager, refuseOwnName } from "./declarations.ts";

/** `specs` and `notes` include those of the commit's workloads. */
export interface ResolvedCommit extends Projects {
  readonly resolved: Resolved | undefined;
  readonly documents: readonly DocumentChange[];
  /** The add-on's documents that the commit no longer declares. */
  readonly orphans: readonly Key[];
  /** The documents that differ from the commit, and the workloads outside the commit that must follow them. */
  readonly pending: readonly Declaration[];
  /** One message for each workload that waits for a missing object. */
  readonly waiting: readonly string[];
}

export async function resolveCommit(
  { client, self, values }: RunContext,
  projects: Projects,
  views: readonly DeploymentView[],
): Promise<ResolvedCommit> {
  const { kubernetes, specs } = projects;
  for (const { object, isWorkload } of kubernetes?.objects ?? []) {
    const key = { namespace: namespaceOfObject(object) ?? self.namespace, name: object.metadata.name };
    if (key.namespace !== self.namespace)
      throw usageError(
        `the ${object.kind} ${deploymentName(key)} is not in the namespace ${self.namespace}`,
        "install a separate gitops add-on in each namespace",
      );
    if (isWorkload) refuseOwnName(self, key);
  }
  const declarations = specs.map((spec) => ({ kind: "deployment", spec }) as const);
  const files = asApplication({ declarations, kubernetes }, self.name);
  const declared = await resolveObjects(client, files, { prune: values["prune"] !== "false" });
  const { resolved } = declared;
  const differing = documentsIn(declared.declarations).filter(
    (spec) => documentChangeOf(spec, declared).action !== "none",
  );
  for (const spec of differing)
    refuseOtherManager(
      self,
      spec.name,
      resolved?.documents.get(deploymentName(spec))?.before?.application,
      views,
    );
  const workloads = [...(resolved?.workloads.values() ?? [])];
  const own = workloads.filter(({ isInFiles }) => isInFiles);
  const { warning = [], note = [] } = Object.groupBy(resolved?.messages ?? [], ({ severity }) => severity);
  return {
    ...projects,
    kubernetes: undefined,
    specs: [...specs, ...own.map(({ spec }) => spec)],
    // Warnings come first, because the status keeps only the first lines.
    notes: [
      ...warning.map((one) => `warning: ${formatMessage(one)}`),
      ...projects.notes,
      ...note.map(formatMessage),
    ],
    resolved,
    documents: documentsIn(declared.declarations).map((spec) => documentChangeOf(spec, declared)),
    orphans: await findOrphanDocuments(client, declared),
    pending: [
      ...differing.map((spec) => ({ kind: "document", spec }) as const),
      ...workloads.flatMap(({ spec, isInFiles }) =>
        isInFiles ? [] : ({ kind: "deployment", spec } as const),
      ),
    ],
    waiting: own.flatMap(({ key, missing }) =>
      missing.length === 0 ? [] : `${key.name} waits for ${missing.join(", ")}`,
    ),
  };
}
