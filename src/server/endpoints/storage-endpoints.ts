/**
 * Endpoints for the images and volumes of the node that serves the request. Image references contain slashes
 * and colons, so they are passed in the query or the body.
 */
import {
  blobsSchema,
  loadSchema,
  pruneSchema,
  pullSchema,
  pushSchema,
  referenceQuery,
  saveSchema,
  summaryQuery,
  tagsSchema,
  uploadQuery,
  volumeFields,
  replicatedVolumeQuery,
  queryFlag,
} from "../requests/request-schemas.ts";
import { archive, archiveResponse, body, endpoint, json, lines, noInput, query } from "../http/endpoint.ts";
import { valueOf } from "../../model/problems/problem.ts";
import { decompressed, spool } from "../http/spooled-archive.ts";
import { selectionQuery } from "../requests/listing-queries.ts";
import { idempotent, writeOptions } from "../requests/idempotency-key.ts";
import { nodeId } from "./move-endpoints.ts";
import * as v from "valibot";
import { closedObject } from "../../manifest/validation/check.ts";
import { dataIdentityPattern } from "../../model/storage/data-identity.ts";

const identityList = v.pipe(
  v.string(),
  v.check(
    (text) => text.split(",").every((one) => dataIdentityPattern.test(one)),
    "expected identities of volumes, separated by commas",
  ),
);

export const storageEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/images",
    needs: "look",
    summary: "List the images on this node",
    takes: noInput,
    response: json("images"),
    handle: ({ api }) => api.images.list(),
  }),
  endpoint({
    method: "GET",
    path: "/v1/images/loaded",
    needs: "look",
    summary: "List the images that were loaded for the fleet",
    takes: noInput,
    response: json("loadedImages"),
    handle: ({ api }) => api.images.loaded(),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/images",
    needs: "operate",
    summary: "Untag an image, and delete it if that was its last name. Removes a loaded image from the fleet",
    takes: query(referenceQuery),
    response: json("prune"),
    handle: ({ api, given }) => api.images.remove(given.reference),
  }),
  endpoint({
    method: "GET",
    path: "/v1/images/ports",
    needs: "deploy",
    summary:
      "Get an image's exposed ports and VOLUME paths, from its registry if it is not on this node. Pulls no layers",
    takes: query(summaryQuery),
    response: json("imagePorts"),
    handle: ({ api, given: { reference, namespace } }) =>
      api.images.summary(reference, namespace === undefined ? undefined : [namespace]),
  }),
  endpoint({
    method: "GET",
    path: "/v1/images/details",
    needs: "look",
    summary: "Get the details of an image",
    takes: query(referenceQuery),
    response: json("image"),
    handle: ({ api, given }) => api.images.inspect(given.reference),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/pull",
    needs: "operate",
    summary: "Pull an image from its registry",
    takes: body(pullSchema),
    response: lines("imageEvent"),
    handle: ({ api, given: { reference, pull } }) => api.images.pull(reference, { pull }),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/tags",
    needs: "deploy",
    summary: "Resolve tags to digests at their registries, within two seconds. Pulls nothing",
    takes: body(tagsSchema),
    response: json("tags"),
    handle: async ({ api, given }) => valueOf(await api.deployments.tags(given.references, given.loginsOf)),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/blobs",
    needs: "operate",
    summary: "Find the blobs that the fleet lacks. An uploaded archive may omit the others",
    takes: body(blobsSchema),
    response: json("missingBlobs"),
    handle: async ({ api, given }) => ({ missing: await api.images.missingBlobs(given.blobs, given.image) }),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/load",
    needs: "operate",
    summary: "Load images from an archive on this machine",
    takes: body(loadSchema),
    response: lines("imageEvent"),
    handle: ({ api, given: { path, ...options } }) => api.images.load(path, options),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/upload",
    needs: "operate",
    summary: "Load images from the archive in the request body",
    takes: archive(uploadQuery),
    response: lines("imageEvent"),
    async handle({ api, given }) {
      const { zstd, ...options } = given.query;
      const spooled = await spool(
        zstd === true ? decompressed(given.archive) : given.archive,
        "the uploaded archive",
      );
      return (async function* () {
        await using file = spooled;
        yield* api.images.load(file.path, options);
      })();
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/save",
    needs: "operate",
    summary: "Export images as an archive",
    takes: body(saveSchema),
    response: archiveResponse,
    handle: ({ api, given }) => api.images.save(given.references),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/push",
    needs: "operate",
    summary: "Push an image to a registry",
    takes: body(pushSchema),
    response: lines("imageEvent"),
    handle: ({ api, given: { reference, destination = reference } }) =>
      api.images.push(reference, destination),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/prune",
    needs: "operate",
    summary: "Delete untagged images; with all, every unused image; with loaded, the fleet's old builds",
    takes: body(pruneSchema),
    response: json("prune"),
    handle: ({ api, given }) => api.images.prune(given),
  }),
  endpoint({
    method: "GET",
    path: "/v1/volumes",
    needs: "look",
    summary: "List the volumes on this node, including those of deleted deployments",
    takes: noInput,
    response: json("volumes"),
    handle: ({ api }) => api.volumes.list(),
  }),
  endpoint({
    method: "GET",
    path: "/v1/volumes/all",
    needs: "look",
    summary: "List the volumes of all responding nodes",
    takes: query(selectionQuery),
    response: json("allVolumes"),
    handle: ({ api, given }) => api.volumes.listAll(given),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/volumes",
    needs: "change",
    summary: "Delete a volume and its data",
    takes: query(
      closedObject({
        ...volumeFields,
        node: v.exactOptional(nodeId),
        force: v.exactOptional(queryFlag),
        identity: v.exactOptional(identityList),
      }),
    ),
    response: json("empty"),
    async handle({ api, given: { volume, node, force, ...key }, isGivenUp }) {
      await api.volumes.remove({ ...key, isGivenUp }, volume, node, force);
      return {};
    },
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/volumes/old",
    needs: "change",
    summary: "Delete the old copies of a volume that moves have left on a node",
    takes: query(closedObject({ ...volumeFields, node: v.exactOptional(nodeId) })),
    response: json("empty"),
    async handle({ api, given: { volume, node, ...key } }) {
      await api.volumes.removeOld(key, volume, node);
      return {};
    },
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/volumes/replicated",
    needs: "change",
    summary: "Delete a shared replicated volume that no deployment uses, with its copies on all nodes",
    takes: query(replicatedVolumeQuery),
    headers: [idempotent],
    response: json("empty"),
    async handle({ api, caller, given: { namespace, volume }, headers, isGivenUp }) {
      await api.volumes.removeReplicated(namespace, volume, writeOptions({ caller, headers, isGivenUp }));
      return {};
    },
  }),
] as const;
