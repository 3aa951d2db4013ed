/** Schemas for snapshots of volumes: their views, and the RPCs between nodes. */
import * as v from "valibot";
import {
  snapshotIdPattern,
  snapshotNamePattern,
  snapshotStages,
  type DataRef,
  type SnapshotOperation,
  type SnapshotView,
} from "../../model/storage/snapshot.ts";
import { bySchema } from "../cohort/log-entries.ts";
import { problemSchema } from "../schemas/domain.ts";
import { countSchema, idSchema, nameSchema } from "../schemas/scalars.ts";
import type { Checked, FieldsOf } from "../schemas/template.ts";
import { peerViewRules } from "../views/deployments.ts";
import type { ViewRules } from "../views/view-rules.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { dataIdentityPattern } from "../../model/storage/data-identity.ts";

const optional = v.exactOptional;
const text = v.string();

function dataRefOf(is: ViewRules): Checked<DataRef> {
  return is.object({
    namespace: text,
    name: optional(text),
    replica: optional(is.count),
    volume: optional(text),
  } satisfies FieldsOf<DataRef>);
}

export function snapshotViewOf(is: ViewRules): Checked<SnapshotView> {
  return is.object({
    id: text,
    of: dataRefOf(is),
    name: text,
    atMs: v.number(),
    volumes: v.array(text),
    identities: optional(v.record(text, text)),
    perReplica: optional(v.array(text)),
    shared: optional(v.array(text)),
    isOperatorOnly: optional(v.literal(true)),
    isTemporary: optional(v.literal(true)),
    by: optional(text),
    bytes: is.count,
    emptyVolumes: optional(v.array(text)),
    node: text,
    nodeName: text,
  } satisfies FieldsOf<SnapshotView>);
}

export function snapshotOperationOf(is: ViewRules, problem: Checked<Problem>): Checked<SnapshotOperation> {
  return is.object({
    namespace: text,
    node: text,
    id: text,
    kind: is.word(["snapshot", "import", "restore", "upload"]),
    nodeName: text,
    of: dataRefOf(is),
    name: optional(text),
    stage: is.word(snapshotStages),
    bytes: optional(is.count),
    volumes: optional(v.array(text)),
    identities: optional(v.record(text, text)),
    method: optional(is.word(["copy", "reflinks", "image"])),
    copiedBytes: is.count,
    pauseMs: optional(is.count),
    notes: optional(v.array(text)),
    problem: optional(problem),
    isCancelled: optional(v.literal(true)),
  } satisfies FieldsOf<SnapshotOperation>);
}

function outcomeOf<Value extends v.GenericSchema>(value: Value) {
  return v.variant("ok", [
    v.object({ ok: v.literal(true), value }),
    v.object({ ok: v.literal(false), error: problemSchema }),
  ]);
}

const of = dataRefOf(peerViewRules);
const name = v.pipe(text, v.regex(snapshotNamePattern));
const key = { namespace: nameSchema, node: idSchema, id: v.pipe(text, v.regex(snapshotIdPattern)) };
const requester = { by: bySchema, isConfined: optional(v.literal(true)) };
const flag = optional(v.boolean());
const operation = snapshotOperationOf(peerViewRules, problemSchema);
const response = outcomeOf(operation);

/** The stream over which a node fetches one volume of a snapshot. */
export const snapshotFetchMethod = "snapshots.fetch";
export const snapshotFetchSchema = v.object({ id: key.id, volume: nameSchema });

/** The stream with the tar archive of a snapshot's `volume` or, without `volume`, for an import. */
export const snapshotArchiveMethod = "snapshots.archive";
export const snapshotArchiveSchema = v.object({
  ...key,
  volume: optional(nameSchema),
  isConfined: requester.isConfined,
});

export const snapshotMethods = {
  listSnapshots: {
    name: "snapshots.list",
    request: v.object({ namespace: optional(nameSchema) }),
    response: v.object({
      snapshots: v.array(snapshotViewOf(peerViewRules)),
      operations: v.array(operation),
      roomBytes: v.number(),
    }),
  },
  snapshotRoom: { name: "snapshots.room", request: v.object({}), response: v.object({ bytes: v.number() }) },
  takeSnapshot: {
    name: "snapshots.take",
    request: v.object({
      of,
      name: optional(name),
      withinMs: optional(countSchema),
      empty: optional(v.array(nameSchema)),
      ignoreQuota: optional(v.boolean()),
      live: flag,
      temporary: flag,
      ...requester,
    }),
    response,
  },
  restoreSnapshot: {
    name: "snapshots.restore",
    request: v.object({
      snapshot: v.object(key),
      into: of,
      replace: flag,
      forgetLost: flag,
      consume: flag,
      newInstance: flag,
      volumes: optional(v.array(nameSchema)),
      ...requester,
    }),
    response,
  },
  beginImport: {
    name: "snapshots.begin-import",
    request: v.object({
      of,
      name,
      atMs: v.number(),
      volumes: v.array(nameSchema),
      identities: optional(v.record(text, v.pipe(text, v.regex(dataIdentityPattern)))),
      perReplica: optional(v.array(nameSchema)),
      forEditors: flag,
      bytes: countSchema,
      inPlace: optional(v.picklist(["check", "discard"])),
      archive: optional(v.object({ replace: flag, forgetLost: flag, dryRun: flag })),
      ...requester,
    }),
    response,
  },
  finishImport: { name: "snapshots.finish-import", request: v.object(key), response },
  snapshotOperation: { name: "snapshots.operation", request: v.object(key), response },
  cancelSnapshot: { name: "snapshots.cancel", request: v.object({ ...key, ...requester }), response },
  removeSnapshot: {
    name: "snapshots.remove",
    request: v.object({ ...key, ...requester }),
    response: outcomeOf(v.object({})),
  },
} as const;
