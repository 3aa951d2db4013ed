/** Resolves Kubernetes objects against the fleet into document and deployment declarations. */
import type { MusterClient } from "../../client/muster-client.ts";
import {
  formatKey,
  idOf,
  keyOf,
  type Diagnostic,
  type KubernetesObject,
  type ObjectKey,
} from "../../kubernetes/object.ts";
import type { DocumentChange } from "../../kubernetes/objects/changes.ts";
import type { DeploymentChange } from "../../kubernetes/objects/deployment-change.ts";
import { dryRunChanges } from "../../kubernetes/objects/dry-run.ts";
import { documentKeyOf, objectInDocument } from "../../kubernetes/objects/records.ts";
import {
  NamespaceSnapshot,
  readChangeContext,
  readNamespace,
  isHelmRelease,
  type ChangeContext,
} from "../../kubernetes/objects/snapshot.ts";
import { byPlace } from "../../manifest/manifest.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import {
  namespaceOfObject,
  type Declared,
  type DeclaredObjects,
  type Resolved,
  type ResolvedDocument,
  type ResolvedWorkload,
} from "../declared.ts";
import { publishedBy } from "../deployments/port-conflicts.ts";
import { problemIn } from "../formats/kubernetes-format.ts";
import type { ResolveOptions } from "../resolved.ts";
import { planNamespace } from "./merge.ts";
import { messagesOf, storageKeyOf } from "./messages.ts";
import { objectDifferences } from "./object-differences.ts";
import { refusalDiagnostics, editorRefusals } from "./refusals.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { oldValueWarnings, serviceValuesOf } from "./old-values.ts";
import { hasFailed } from "../deployments/sequence.ts";
import { Binder } from "../../kubernetes/claims/bind.ts";
import { holdersFor } from "../../kubernetes/claims/holders.ts";

type Report = (severity: Diagnostic["severity"], object: ObjectKey, message: string) => void;

export async function withObjects(
  client: MusterClient | undefined,
  declared: Declared,
  files: DeclaredObjects,
  { prune: isPruning = false, isPlan = false }: ResolveOptions,
): Promise<Declared & { readonly resolved: Resolved }> {
  const diagnostics: Diagnostic[] = [];
  const report: Report = (severity, object, message) =>
    void diagnostics.push({ severity, object, path: ["metadata", "name"], message });
  const all = files.objects.map(({ object }) => object);
  const inFiles = new Set(all.map((object) => idOf(keyOf(object))));
  const others = new Set(declared.declarations.map(({ spec }) => deploymentName(spec)));
  const isInOtherFormat = (key: ObjectKey): boolean => others.has(deploymentName(storageKeyOf(key)));
  for (const key of all.map(keyOf).filter(isInOtherFormat))
    report("error", key, `a manifest or Compose file also declares ${key.name}; rename one of the two`);
  const context = client === undefined ? emptyFleetContext(all) : await readChangeContext(client, all);
  const skipped = new Set(
    context.isOperator ? [] : all.filter((object) => namespaceOfObject(object) === undefined),
  );
  for (const key of [...skipped].map(keyOf))
    report("note", key, `${formatKey(key)} is skipped: only an operator can store it`);

  const binder = new Binder(client, context);
  let refusal: Problem | undefined;
  const declarations = [...declared.declarations];
  const [documents, workloads] = [new Map<string, ResolvedDocument>(), new Map<string, ResolvedWorkload>()];
  const claimUsers = new Set<string>();
  const stored = files.objects.filter(({ object }) => !skipped.has(object));
  for (const [namespace, objects] of Map.groupBy(
    stored,
    ({ object }) => documentKeyOf(keyOf(object)).namespace,
  )) {
    const skipsHelmReleases = !objects.some(({ object }) => isHelmRelease(keyOf(object)));
    const snapshot =
      client === undefined
        ? new NamespaceSnapshot(namespace)
        : await readNamespace(client, namespace, { skipsHelmReleases });
    const isPruned = (application = ""): boolean =>
      isPruning && declared.fullyDeclared?.has(`${namespace}/${application}`) === true;
    const leaving = snapshot.objects.flatMap(({ object, application }) => {
      const key = keyOf(object);
      return !inFiles.has(idOf(key)) && (isPruned(application) || isInOtherFormat(key)) ? [key] : [];
    });
    // A Service may take over the ports of an ordinary deployment that these files replace.
    const names = new Map(
      objects.flatMap((one) => (one.isWorkload ? [[one.object.metadata.name, one] as const] : [])),
    );
    for (const { spec } of snapshot.deployments.values()) {
      const isReplaced =
        names.has(spec.name) || (isPruned(spec.application) && !others.has(deploymentName(spec)));
      if (isReplaced && spec.template.document === undefined)
        for (const { port, protocol } of publishedBy(spec)) context.takenPorts.delete(`${port}/${protocol}`);
    }
    const sent = objects.map(({ object }) => object);
    const bound = { ...context, bindings: await binder.bind(snapshot, sent, leaving) };
    const planned = planNamespace(snapshot, { objects, application: files.application, leaving }, bound);
    for (const { name } of planned.claimUsers) claimUsers.add(deploymentName({ namespace, name }));
    for (const spec of holdersFor(snapshot, planned))
      if (!others.has(deploymentName(spec))) declarations.push({ kind: "deployment", spec });
    for (const diagnostic of planned.diagnostics) diagnostics.push(diagnostic);
    for (const change of planned.documents) {
      declarations.push({ kind: "document", spec: change.spec });
      documents.set(deploymentName(change.spec), resolvedDocument(change, snapshot));
    }
    const isEditor = client !== undefined && !context.isOperator;
    for (const [key, problem] of isEditor ? await editorRefusals(client, planned, leaving, snapshot) : []) {
      report("error", key, problem.message);
      refusal ??= problem;
    }
    const released = [...snapshot.deployments.values()]
      .map(({ spec }) => spec)
      .filter(
        (spec) => !names.has(spec.name) && (isPruned(spec.application) || others.has(deploymentName(spec))),
      );
    const checked =
      client === undefined || diagnostics.some(({ severity }) => severity === "error")
        ? []
        : await dryRunChanges(client, planned.deployments, { snapshot, context, leaving: released });
    const links = serviceValuesOf([...snapshot.objects.map(({ object }) => object), ...sent]);
    for (const change of checked) {
      diagnostics.push(...refusalDiagnostics(change, objects, isPlan), ...oldValueWarnings(change, links));
      refusal ??= change.refusal?.problem;
    }
    for (const change of changesToDeclare(planned.deployments, checked)) {
      declarations.push({ kind: "deployment", spec: change.spec });
      workloads.set(deploymentName(change.spec), {
        ...change,
        place: names.get(change.key.name)?.place(["metadata", "name"]),
      });
    }
  }
  const messages = [...files.messages, ...messagesOf(diagnostics, files.objects)].toSorted(byPlace);
  const problem = problemIn(messages);
  if (problem !== undefined)
    throw new ProblemError({ ...problem, ...omitUndefined({ code: refusal?.code, next: refusal?.next }) });
  const namespaces = [...new Set(all.flatMap(({ metadata }) => metadata.namespace ?? []))];
  const resolved = { documents, workloads, namespaces, isPruning, claimUsers, messages };
  return { ...declared, declarations, resolved };
}

/** Returns the workloads of the files, and those among the others that are `differing`. */
function changesToDeclare(
  all: readonly DeploymentChange[],
  differing: readonly DeploymentChange[],
): readonly DeploymentChange[] {
  const names = new Set(differing.map(({ key }) => key.name));
  // Declaring a failed Job would run it again. The reconciliation after the apply updates it.
  return all.filter(
    ({ key, before, isWritten }) =>
      isWritten ||
      before?.isUnconfirmed === true ||
      (names.has(key.name) && !(key.kind === "Job" && before && hasFailed(before))),
  );
}

function emptyFleetContext(objects: readonly KubernetesObject[]): ChangeContext {
  const clusterObjects = objects.filter(({ metadata }) => metadata.namespace === undefined);
  return {
    isOperator: true,
    namespacesWithQuota: [],
    nowMs: 0,
    newUid: () => crypto.randomUUID(),
    takenPorts: new Set(),
    clusterObjects,
  };
}

function resolvedDocument(
  { key, spec, before }: DocumentChange,
  snapshot: NamespaceSnapshot,
): ResolvedDocument {
  const current = snapshot.get(key);
  const next = current && objectInDocument(spec);
  return {
    before,
    fields: current === undefined || next === undefined ? [] : objectDifferences(current, next),
  };
}
