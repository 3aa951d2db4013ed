/** Endpoints for snapshots of volumes. An operation runs asynchronously, and the caller polls its progress. */
import * as v from "valibot";
import { closedObject } from "../../manifest/validation/check.ts";
import { listLengthMax } from "../../manifest/values/fields.ts";
import { replicasMax } from "../../model/deployment/spec.ts";
import { pauseLimitMaxMs, snapshotIdPattern, snapshotNamePattern } from "../../model/storage/snapshot.ts";
import { archive, archiveResponse, body, endpoint, json, query } from "../http/endpoint.ts";
import { flag, integerInRange } from "../requests/body-values.ts";
import { nameSchema } from "../requests/request-schemas.ts";
import { nodeId, requesterOf } from "./move-endpoints.ts";
import { dataIdentityPattern } from "../../model/storage/data-identity.ts";

/** The latest time that a `Date` can represent. */
const timeMaxMs = 8.64e15;

const hasOneName = ({ name, volume }: { readonly name?: string; readonly volume?: string }): boolean =>
  (name === undefined) !== (volume === undefined);
const oneNameHint = "expected either name or volume";

const data = v.pipe(
  closedObject({
    namespace: nameSchema,
    name: v.exactOptional(nameSchema),
    replica: v.exactOptional(integerInRange(0, 2 * replicasMax)),
    volume: v.exactOptional(nameSchema),
  }),
  v.check((given) => hasOneName(given), oneNameHint),
  v.check(
    ({ name, replica }) => name !== undefined || replica === undefined,
    "expected replica only together with name",
  ),
);

const snapshotName = v.pipe(
  v.string(),
  v.regex(
    snapshotNamePattern,
    "expected at most 63 lowercase letters, digits, '.', '_' or '-', with a letter or digit first",
  ),
);

const keyFields = {
  namespace: nameSchema,
  node: nodeId,
  id: v.pipe(v.string(), v.regex(snapshotIdPattern, "expected an ID of 16 hexadecimal digits")),
};
const key = closedObject(keyFields);

const volumes = v.pipe(
  v.array(nameSchema),
  v.minLength(1, "expected at least one volume"),
  v.maxLength(listLengthMax, `more than ${listLengthMax} items`),
  v.check((names) => new Set(names).size === names.length, "expected each volume only once"),
);

const identities = v.pipe(
  v.record(nameSchema, v.pipe(v.string(), v.regex(dataIdentityPattern, "expected the identity of a volume"))),
  v.maxEntries(listLengthMax, `more than ${listLengthMax} items`),
);

export const snapshotEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/volumes/locations",
    needs: "look",
    summary: "List the nodes that have a deployment's volumes or a shared volume, also nodes that are down",
    takes: query(
      v.pipe(
        closedObject({
          namespace: nameSchema,
          name: v.exactOptional(nameSchema),
          volume: v.exactOptional(nameSchema),
        }),
        v.check((given) => hasOneName(given), oneNameHint),
      ),
    ),
    response: json("volumeNodes"),
    handle: ({ api, given }) => api.volumes.locate(given),
  }),
  endpoint({
    method: "GET",
    path: "/v1/volumes/snapshots",
    needs: "look",
    summary: "List snapshots, and the active and recently finished operations",
    takes: query(closedObject({ namespace: v.exactOptional(nameSchema), node: v.exactOptional(nodeId) })),
    response: json("snapshots"),
    handle: ({ api, given }) => api.snapshots.list(given),
  }),
  endpoint({
    method: "POST",
    path: "/v1/volumes/snapshots",
    needs: "change",
    summary: "Start a snapshot of a replica's volumes, or of a shared volume",
    takes: body(
      closedObject({
        of: data,
        name: v.exactOptional(snapshotName),
        withinMs: v.exactOptional(integerInRange(1, pauseLimitMaxMs)),
        empty: v.exactOptional(volumes),
        ignoreQuota: v.exactOptional(v.boolean()),
        live: v.exactOptional(flag),
        temporary: v.exactOptional(flag),
      }),
    ),
    response: json("snapshotOperation"),
    handle: ({ api, caller, given, isGivenUp }) =>
      api.snapshots.take(given, requesterOf({ caller, isGivenUp })),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/volumes/snapshots",
    needs: "change",
    summary: "Remove a snapshot",
    takes: query(key),
    response: json("empty"),
    async handle({ api, caller, given, isGivenUp }) {
      await api.snapshots.remove(given, requesterOf({ caller, isGivenUp }));
      return {};
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/volumes/snapshots/restores",
    needs: "change",
    summary: "Start restoring or cloning a snapshot",
    takes: body(
      closedObject({
        snapshot: key,
        into: data,
        replace: v.exactOptional(flag),
        forgetLost: v.exactOptional(flag),
        consume: v.exactOptional(flag),
        newInstance: v.exactOptional(flag),
        volumes: v.exactOptional(volumes),
        node: v.exactOptional(nodeId),
      }),
    ),
    response: json("snapshotOperation"),
    handle: ({ api, caller, given, isGivenUp }) =>
      api.snapshots.restore(given, requesterOf({ caller, isGivenUp })),
  }),
  endpoint({
    method: "POST",
    path: "/v1/volumes/snapshots/imports",
    needs: "change",
    summary: "Create an empty snapshot for an archive or a job to fill",
    takes: body(
      closedObject({
        of: data,
        name: snapshotName,
        atMs: integerInRange(0, timeMaxMs),
        volumes,
        identities: v.exactOptional(identities),
        perReplica: v.exactOptional(volumes),
        forEditors: v.exactOptional(flag),
        bytes: integerInRange(0, Number.MAX_SAFE_INTEGER),
        inPlace: v.exactOptional(v.picklist(["check", "discard"], "expected check or discard")),
        archive: v.exactOptional(
          closedObject({
            replace: v.exactOptional(flag),
            forgetLost: v.exactOptional(flag),
            dryRun: v.exactOptional(flag),
          }),
        ),
        node: v.exactOptional(nodeId),
      }),
    ),
    response: json("snapshotOperation"),
    handle: ({ api, caller, given, isGivenUp }) =>
      api.snapshots.beginImport(given, requesterOf({ caller, isGivenUp })),
  }),
  endpoint({
    method: "POST",
    path: "/v1/volumes/snapshots/imports/finish",
    needs: "operate",
    summary: "Finish a snapshot that a job has filled, or an upload of live files",
    takes: body(key),
    response: json("snapshotOperation"),
    handle: ({ api, given }) => api.snapshots.finishImport(given),
  }),
  endpoint({
    method: "PUT",
    path: "/v1/volumes/snapshots/archive",
    needs: "change",
    summary: "Unpack a tar archive into an import",
    takes: archive(key),
    response: json("empty"),
    async handle({ api, caller, given, isGivenUp }) {
      await api.snapshots.writeArchive(given.query, given.archive, requesterOf({ caller, isGivenUp }));
      return {};
    },
  }),
  endpoint({
    method: "GET",
    path: "/v1/volumes/snapshots/archive",
    needs: "reveal",
    summary: "Download one volume of a snapshot as a tar archive",
    takes: query(closedObject({ ...keyFields, volume: nameSchema })),
    response: archiveResponse,
    handle: ({ api, caller, given, isGivenUp }) =>
      api.snapshots.readArchive(given, requesterOf({ caller, isGivenUp })),
  }),
  endpoint({
    method: "GET",
    path: "/v1/volumes/snapshots/operations",
    needs: "look",
    summary: "Get the progress of a snapshot, a restore or an import",
    takes: query(key),
    response: json("snapshotOperation"),
    handle: ({ api, given }) => api.snapshots.operation(given),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/volumes/snapshots/operations",
    needs: "change",
    summary: "Cancel a snapshot, a restore or an import",
    takes: query(key),
    response: json("snapshotOperation"),
    handle: ({ api, caller, given, isGivenUp }) =>
      api.snapshots.cancel(given, requesterOf({ caller, isGivenUp })),
  }),
] as const;
