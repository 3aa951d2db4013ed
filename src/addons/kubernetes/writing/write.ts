/** Creates, replaces and patches stored objects. */
import { randomInt } from "node:crypto";
import { servedFormOf } from "../reading/objects/workload.ts";
import * as v from "valibot";
import { restrictAhead } from "../../../applying/deployments/restrictions.ts";
import { isHelmRelease } from "../../../kubernetes/objects/snapshot.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import {
  formatKey,
  formatPath,
  idOf,
  keyOf,
  type Diagnostic,
  type FieldMessage,
  type KubernetesObject,
  type ObjectKey,
} from "../../../kubernetes/object.ts";
import {
  InvalidObject,
  type ObjectRecord,
  type ObjectWrite,
  type StoredObject,
} from "../../../kubernetes/objects/stored-object.ts";
import { mergePatch } from "../../../kubernetes/patch/merge-patch.ts";
import { managersAfterUpdate, serverSideApply } from "../../../kubernetes/patch/server-side-apply.ts";
import { withDefaults } from "../../../kubernetes/schema/defaults.ts";
import { normalizeObject } from "../../../kubernetes/schema/normalize.ts";
import { validateObject, validateUpdate } from "../../../kubernetes/schema/validate.ts";
import { invalid, notFound, objectError, withWarnings } from "../responses.ts";
import { StatusError } from "../status-error.ts";
import { editComputed } from "./computed-objects.ts";
import { applyEdit, difference, type Edit } from "./edits.ts";
import { parseAs, readBody } from "./request-body.ts";
import {
  checkPreconditions,
  keyIn,
  preconditionsIn,
  withRevision,
  type WriteRequest,
} from "./write-request.ts";
import { isMap } from "../../../model/is-map.ts";
import { mapValues } from "../../../kubernetes/schema/json.ts";
import { isDataField } from "../../../kubernetes/patch/last-applied.ts";

interface Validated extends ObjectRecord {
  readonly diagnostics: readonly Diagnostic[];
}

const namedSchema = v.looseObject({
  metadata: v.looseObject({ name: v.nullish(v.string(), ""), generateName: v.nullish(v.string(), "") }),
});

export async function create(collection: WriteRequest): Promise<Response> {
  const body = parseAs(namedSchema, withEmptyValues(await readBody(collection.request)));
  const { metadata } = body;
  const name =
    metadata.name || (metadata.generateName && metadata.generateName.slice(0, 58) + randomSuffix());
  const write = { ...collection, target: { ...collection.target, name } };
  const { resource } = write.target;
  const validated = validate(write, {
    ...body,
    metadata: { ...metadata, name, generateName: metadata.generateName || null },
  });
  const exists = objectError("AlreadyExists", resource, name, "already exists");
  // A replica's Pod, or a deployment from another kind of file, has the name without being stored.
  if (resource.storage === "deployment") {
    const live = await write.session.reader.refresh(keyIn(write.target));
    if (live !== undefined && live.metadata.deletionTimestamp === undefined) throw exists;
  }
  return save(write, (current) => {
    if (current !== undefined) throw exists;
    return { ...validated, ...managersAfterUpdate(validated, write.fieldManager, () => body) };
  });
}

/** Gives `KEY:` in a ConfigMap or Secret the value "", as kube-apiserver does. Only a patch deletes with null. */
function withEmptyValues(body: unknown): unknown {
  if (!isMap(body)) return body;
  return mapValues(body, (map, name) =>
    isDataField(name) && isMap(map) ? mapValues(map, (value) => value ?? "") : map,
  );
}

/** Returns five characters without vowels, so that they spell no word. */
function randomSuffix(): string {
  const alphabet = "bcdfghjklmnpqrstvwxz2456789";
  return Array.from({ length: 5 }, () => alphabet[randomInt(alphabet.length)]).join("");
}

export async function update(write: WriteRequest, edit: Edit): Promise<Response> {
  const { session, target } = write;
  const key = keyIn(target);
  const isComputed = target.resource.storage === "computed";
  if (edit.type === "apply" && !isComputed) return apply(write, withEmptyValues(edit.body));
  if (key.kind === "Lease" && edit.type === "replace" && !preconditionsIn(edit.body).resourceVersion)
    throw invalid(
      key,
      rated(key, "error", [
        { path: ["metadata", "resourceVersion"], message: "must be specified for an update" },
      ]),
    );
  const [live, stored] = await Promise.all([
    session.reader.refresh(key),
    isComputed ? undefined : session.store.get(key),
  ]);
  if (live === undefined) throw notFound(target.resource, key.name);
  // A namespace and its default account exist without being stored, and get their objects at the first write.
  const implicit = key.kind === "Namespace" || key.kind === "ServiceAccount" ? withRevision(live) : undefined;
  if ((stored ?? implicit) === undefined) return editComputed(write, live, edit);
  return save(write, (current = implicit) => {
    if (current === undefined) throw notFound(target.resource, key.name);
    const edited = editStored(
      current,
      live,
      edit.type === "replace" ? { ...edit, body: withEmptyValues(edit.body) } : edit,
    );
    checkPreconditions(target, preconditionsIn(edited), current);
    return {
      ...validate(write, edited),
      ...managersAfterUpdate(current, write.fieldManager, (previous) => applyEdit(previous, edit)),
    };
  });
}

/** Applies an edit that the client made to the served object, without storing the fields that the server adds. */
function editStored({ object, revision }: StoredObject, live: KubernetesObject, edit: Edit): unknown {
  // A merging patch names only the fields that it changes.
  const isMerging = edit.type !== "json" && edit.type !== "replace";
  if (isMerging || withRevision(live).revision !== revision) return applyEdit(object, edit);
  return mergePatch(object, difference(live, applyEdit(live, edit)));
}

function apply(write: WriteRequest, body: unknown): Promise<Response> {
  const { fieldManager, target } = write;
  if (!fieldManager)
    throw new StatusError("BadRequest", "a server-side apply needs the parameter fieldManager");
  // A manager may send only some of the required fields.
  const { object, diagnostics } = validate(write, body, normalizeObject);
  return save(write, (current) => {
    if (current !== undefined) checkPreconditions(target, preconditionsIn(body), current);
    const record = serverSideApply(current, object, fieldManager, body);
    const merged = validate(write, record.object);
    return { ...record, ...merged, diagnostics: [...diagnostics, ...merged.diagnostics] };
  });
}

function validate(
  { target, fieldValidation, onObject }: WriteRequest,
  value: unknown,
  check = validateObject,
): Validated {
  const key = keyIn(target);
  const { apiVersion, kind } = target.resource;
  const typed = { apiVersion, kind, ...parseAs(v.looseObject({}), value) };
  onObject?.(typed);
  const { object, errors, unknownFields, notes } = check(typed, {
    namespace: target.namespace ?? "default",
  });
  if (fieldValidation === "Strict" && unknownFields.length > 0) {
    const fields = unknownFields.slice(0, 20).map(({ path }) => `unknown field "${formatPath(path)}"`);
    throw new StatusError("BadRequest", `${formatKey(key)}: strict decoding error: ${fields.join(", ")}`);
  }
  if (object === undefined || errors.length > 0) throw invalid(key, rated(key, "error", errors));
  if (idOf(keyOf(object)) !== idOf(key))
    throw new StatusError(
      "BadRequest",
      `the body names ${idOf(keyOf(object))}, but the path names ${idOf(key)}`,
    );
  return {
    object,
    diagnostics: [
      ...rated(key, "warning", fieldValidation === "Warn" ? unknownFields : []),
      ...rated(key, "note", notes),
    ],
  };
}

function rated(
  object: ObjectKey,
  severity: Diagnostic["severity"],
  messages: readonly FieldMessage[],
): Diagnostic[] {
  return messages.map((message) => ({ ...message, severity, object }));
}

function writeToStore(
  { session, target, dryRun, request }: WriteRequest,
  change: (current: StoredObject | undefined, isReplaceable?: boolean) => ObjectRecord,
): Promise<ObjectWrite> {
  const isCumulative = request.headers.get("content-type")?.includes("json-patch") === true;
  return session.store
    .write(keyIn(target), change, { dryRun, signal: request.signal, isCumulative })
    .catch((error: unknown) => {
      throw error instanceof InvalidObject ? invalid(keyIn(target), error.diagnostics) : error;
    });
}

/** Stores the result of `change`, and responds with the object as a read would show it. */
async function save(
  write: WriteRequest,
  change: (current: StoredObject | undefined) => Validated,
): Promise<Response> {
  const key = keyIn(write.target);
  let before: StoredObject | undefined;
  let notes: readonly Diagnostic[] = [];
  const { stored, isCreated, diagnostics } = await writeToStore(write, (current, isReplaceable) => {
    const { diagnostics, ...record } = change(current);
    const immutable =
      current === undefined || isReplaceable ? [] : validateUpdate(current.object, record.object);
    if (immutable.length > 0) throw invalid(key, rated(key, "error", immutable));
    [before, notes] = [current, diagnostics];
    return record;
  });
  // Helm's client-side apply skips unchanged objects, so the end of a release repeats the pending confirmations.
  if (isHelmRelease(key) && stored.object.metadata.labels?.["status"] === "deployed" && !write.dryRun) {
    const views = (await write.session.client.deployments(key.namespace)).filter(isKnown);
    for (const error of await restrictAhead(write.session.client, views, [])) throw error;
  }
  // The write has succeeded, even if this read fails.
  const read = await write.session.reader.refresh(key).catch(() => undefined);
  // With the version of a later holder's write, this client could overwrite that holder.
  const live = key.kind === "Lease" ? servedFormOf(stored) : read;
  const after = withDefaults(stored.object);
  // `kubectl diff` compares a dry run with the live object, so the computed fields must be in both.
  const shown =
    live && write.dryRun ? mergePatch(live, difference(before && withDefaults(before.object), after)) : live;
  const body = { ...(shown ?? after), apiVersion: write.target.resource.apiVersion };
  return withWarnings(Response.json(body, { status: isCreated ? 201 : 200 }), [...notes, ...diagnostics]);
}
