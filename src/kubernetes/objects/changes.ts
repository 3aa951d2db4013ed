/** Computes the document and deployment writes that follow from a change to a namespace's objects. */
import {
  documentBytesMax,
  documentsMax,
  type Document,
  type DocumentSpec,
} from "../../model/storage/document.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { formatKey, idOf, keyOf, type Diagnostic, type KubernetesObject, type ObjectKey } from "../object.ts";
import { isWorkload } from "../resources.ts";
import { assignPorts, publishedPortsOf } from "../translate/node-ports.ts";
import { translate } from "../translate/translate.ts";
import { deploymentChangeOf, type DeploymentChange } from "./deployment-change.ts";
import { escalationErrors } from "./escalation.ts";
import { canonicalJson, documentKeyOf, formatRecord, specOf } from "./records.ts";
import type { ChangeContext, NamespaceSnapshot } from "./snapshot.ts";
import type { ObjectRecord } from "./stored-object.ts";
import { compatibilityOf } from "./compatibility.ts";
import { keptSpecsOf, outdatedBy } from "./kept-specs.ts";
import { isLeftAlone, sourceFields } from "./operator-workloads.ts";
import { withJobSettings } from "./job-settings.ts";
import { allPortsOf } from "../../model/network/published-aliases.ts";
import { divertedNameErrors, documentAliasOf, movedPortWarnings } from "./service-names.ts";
import { bindingOf, claimKind, withBinding } from "../claims/binding.ts";

export interface Put extends ObjectRecord {
  /** Defaults to the object's current application. */
  readonly application?: string | undefined;
}

export interface ObjectChanges {
  readonly put: readonly Put[];
  readonly remove: readonly ObjectKey[];
}

export interface DocumentChange {
  readonly key: ObjectKey;
  readonly spec: DocumentSpec;
  readonly before?: Document | undefined;
}

/** The lists include writes that change nothing. The caller deletes the removed objects. */
export interface PlannedChanges {
  readonly documents: readonly DocumentChange[];
  readonly deployments: readonly DeploymentChange[];
  readonly diagnostics: readonly Diagnostic[];
}

/** Without any changes, returns the deployments of all workloads. */
export function planChanges(
  snapshot: NamespaceSnapshot,
  { put, remove }: ObjectChanges,
  context: ChangeContext,
): PlannedChanges {
  const diagnostics: Diagnostic[] = remove.flatMap(removalNotes);
  const records = new Map<string, Put>(snapshot.objects.map((one) => [idOf(keyOf(one.object)), one]));
  for (const key of remove) {
    records.delete(idOf(key));
    // A renamed Service takes over the ports of the one that it replaces.
    for (const port of portsOf(snapshot.get(key)?.object)) context.takenPorts.delete(port);
  }
  // Only Services reserve these ports. A deployment has a deleted Service's ports until the reconciliation.
  for (const { spec } of snapshot.deployments.values())
    for (const { published, protocol, direct } of allPortsOf(spec))
      if (spec.template.document !== undefined && direct === undefined)
        context.takenPorts.delete(`${published}/${protocol}`);
  for (const { object } of records.values()) reservePorts(object, context);
  const written = new Map<string, Put>();
  const bindings = put.length === 0 ? undefined : context.bindings;
  diagnostics.push(...(bindings?.diagnostics ?? []));
  const bound = snapshot.objects.filter(({ object }) => bindings?.changed.has(idOf(keyOf(object))));
  for (const sent of [...bound, ...put]) {
    const record = {
      ...completed(sent, snapshot.get(keyOf(sent.object)), context, diagnostics),
      outdates: outdatedBy(sent.object, snapshot),
    };
    for (const map of [records, written]) map.set(idOf(keyOf(sent.object)), record);
  }
  const replaced = [...remove, ...put.map(({ object }) => keyOf(object))].flatMap(
    (key) => snapshot.get(key) ?? [],
  );
  const changed = [...replaced, ...written.values()].map(({ object }) => object);
  const objects = [
    ...records.values().map(({ object }) => object),
    ...context.clusterObjects.filter((object) => !records.has(idOf(keyOf(object)))),
  ];
  const compatibility = {
    ...compatibilityOf(snapshot, objects, context),
    kept: keptSpecsOf(snapshot, [...records.values()]),
  };
  const isAlone = put.length === 1 && replaced.length === 0;
  const input = {
    objects,
    compatibility,
    isAlone,
    ...(put.length + remove.length === 0 ? {} : { changed }),
  };
  const translation = translate(input);
  const deployments = translation.workloads.flatMap((workload) => {
    const sent = records.get(idOf(workload.key));
    if (sent === undefined) return [];
    const record = { ...sent, ...sourceFields(workload, { record: sent, snapshot, input, context }) };
    const surroundings = { record, snapshot, input, context };
    const planned = deploymentChangeOf(workload, record, snapshot, written.has(idOf(workload.key)));
    const change = { ...planned, spec: withJobSettings(planned, record.object, snapshot, context) };
    if (isLeftAlone(change, workload, surroundings))
      return [{ ...change, spec: (change.before ?? change).spec }];
    const errors = [
      ...escalationErrors(change, workload, surroundings),
      ...divertedNameErrors(change, translation.workloads, snapshot),
    ];
    diagnostics.push(
      ...errors,
      ...takeoverNotes(change),
      ...missingNotes(change),
      ...movedPortWarnings(change),
    );
    return errors.length === 0 ? [change] : [];
  });
  const documents = [...written.values()]
    .filter(({ object }) => !isWorkload(object))
    .map((record) => documentChangeOf(record, snapshot));
  return {
    documents,
    deployments,
    diagnostics: [
      ...diagnostics,
      ...translation.diagnostics,
      ...documents.flatMap(sizeErrors),
      ...countErrors(documents, snapshot),
    ],
  };
}

/** Returns the record with the values that a server assigns. */
function completed(
  sent: Put,
  current: Put | undefined,
  context: ChangeContext,
  diagnostics: Diagnostic[],
): Put {
  let { object } = sent;
  if (object.kind === "Service") {
    const assigned = assignPorts(object, current?.object, (port, protocol) =>
      context.takenPorts.has(`${port}/${protocol}`),
    );
    object = assigned.service;
    diagnostics.push(...assigned.diagnostics);
    reservePorts(object, context);
  }
  if (object.kind === claimKind || object.kind === "StatefulSet")
    object = withBinding(
      object,
      context.bindings?.changed.get(idOf(keyOf(object))) ?? bindingOf(current?.object),
    );
  if (bindingOf(object).deletedAt !== undefined)
    diagnostics.push({
      severity: "warning",
      object: keyOf(object),
      path: [],
      message: "is being deleted, and loses its data as soon as no pod uses it",
    });
  const { resourceVersion: _version, managedFields: _fields, ...metadata } = object.metadata;
  const {
    uid = context.newUid(),
    creationTimestamp = new Date(context.nowMs).toISOString().replace(/\.\d+/, ""),
    generation: last = 0,
  } = current?.object.metadata ?? {};
  const isSameSpec =
    current !== undefined && canonicalJson(specOf(current.object)) === canonicalJson(specOf(object));
  const generation = isSameSpec ? last : last + 1;
  return {
    object: { ...object, metadata: { ...metadata, uid, creationTimestamp, generation } },
    ...omitUndefined({ managers: sent.managers ?? current?.managers }),
    application: sent.application ?? current?.application,
  };
}

function portsOf(object: KubernetesObject | undefined): readonly string[] {
  return object?.kind === "Service"
    ? publishedPortsOf(object).map(({ port, protocol }) => `${port}/${protocol}`)
    : [];
}

function reservePorts(object: KubernetesObject, { takenPorts }: ChangeContext): void {
  for (const port of portsOf(object)) takenPorts.add(port);
}

function documentChangeOf(record: Put, snapshot: NamespaceSnapshot): DocumentChange {
  const key = keyOf(record.object);
  const before = snapshot.documents.get(documentKeyOf(key).name);
  const content = formatRecord(record);
  const alias = before?.content === content ? before.alias : documentAliasOf(record.object);
  const spec: DocumentSpec = {
    ...documentKeyOf(key),
    content,
    ...(key.kind === "Secret" ? { secret: true } : {}),
    // A merge keeps the fields that an editor added, so the flag stays until the object is deleted.
    ...omitUndefined({ alias, application: record.application, byEditor: before?.byEditor }),
  };
  return { key, spec, before };
}

function sizeErrors({ key, spec }: DocumentChange): readonly Diagnostic[] {
  if (Buffer.byteLength(spec.content) <= documentBytesMax) return [];
  const message = `${formatKey(key)} is larger than ${documentBytesMax / 1024} KiB when stored; split it`;
  return [{ severity: "error", object: key, path: [], message }];
}

function countErrors(
  changes: readonly DocumentChange[],
  { namespace, documents }: NamespaceSnapshot,
): readonly Diagnostic[] {
  const excess = changes.filter(({ before }) => before === undefined)[
    Math.max(0, documentsMax - documents.size)
  ];
  const message = `the namespace ${namespace} would have more than ${documentsMax} objects besides its workloads; use several namespaces`;
  return excess === undefined ? [] : [{ severity: "error", object: excess.key, path: [], message }];
}

function missingNotes({ key, missing, data, spec }: DeploymentChange): readonly Diagnostic[] {
  if (missing.length === 0 && data === undefined) return [];
  const again = data?.awaitsRun
    ? "; without the API server or GitOps, apply again after a successful run"
    : "";
  const message = data
    ? `has no pods until it has ${spec.template.missing}${again}`
    : `this version starts only after you apply ${missing.join(", ")}`;
  return [{ severity: "note", object: key, path: ["spec"], message }];
}

function takeoverNotes({ key, before }: DeploymentChange): readonly Diagnostic[] {
  if (before === undefined || before.spec.template.document !== undefined) return [];
  const message = `replaces the deployment ${key.name}, which was not created from a Kubernetes object`;
  return [{ severity: "note", object: key, path: ["metadata", "name"], message }];
}

export function removalNotes(key: ObjectKey): readonly Diagnostic[] {
  if (key.kind !== "PersistentVolumeClaim") return [];
  const message = `the data of ${formatKey(key)} stays, and a new claim of that name gets it; muster volume rm deletes it`;
  return [{ severity: "warning", object: key, path: [], message }];
}
