/**
 * Endpoints for the images and volumes of the responding node. Image references contain slashes and colons,
 * so they are passed in the query or the body.
 */
import {
  loadSchema,
  pruneSchema,
  pullSchema,
  pushSchema,
  referenceQuery,
  saveSchema,
  tagsSchema,
  uploadQuery,
  volumeQuery,
} from "../bodies.ts";
import { archive, archiveAnswer, body, endpoint, json, lines, nothing, query } from "../endpoint.ts";
import { valueOf } from "../requests.ts";
import { spool } from "../spooled-archive.ts";

export const storageEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/images",
    needs: "look",
    summary: "The images of this node",
    takes: nothing,
    answer: json("images"),
    handle: ({ api }) => api.images.list(),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/images",
    needs: "operate",
    summary: "Takes a name from an image, and with its last name the image",
    takes: query(referenceQuery),
    answer: json("prune"),
    handle: ({ api, given }) => api.images.remove(given.reference),
  }),
  endpoint({
    method: "GET",
    path: "/v1/images/ports",
    needs: "change",
    summary: "The ports that an image exposes, from its registry if this node lacks it. Pulls no layer",
    takes: query(referenceQuery),
    answer: json("imagePorts"),
    handle: async ({ api, given }) => ({ exposedPorts: await api.images.exposedPorts(given.reference) }),
  }),
  endpoint({
    method: "GET",
    path: "/v1/images/details",
    needs: "look",
    summary: "One image in full",
    takes: query(referenceQuery),
    answer: json("image"),
    handle: ({ api, given }) => api.images.inspect(given.reference),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/pull",
    needs: "operate",
    summary: "Brings an image from its registry",
    takes: body(pullSchema),
    answer: lines("imageEvent"),
    handle: ({ api, given: { reference, pull } }) => api.images.pull(reference, { pull }),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/tags",
    needs: "change",
    summary: "What their registries say that tags mean now, within two seconds. Brings nothing",
    takes: body(tagsSchema),
    answer: json("tags"),
    handle: async ({ api, given }) => valueOf(await api.deployments.tags(given.references)),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/load",
    needs: "operate",
    summary: "Takes the images of an archive on this machine",
    takes: body(loadSchema),
    answer: lines("imageEvent"),
    handle: ({ api, given: { path, ...options } }) => api.images.load(path, options),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/upload",
    needs: "operate",
    summary: "Takes the images of the archive in the body",
    takes: archive(uploadQuery),
    answer: lines("imageEvent"),
    async handle({ api, given }) {
      const spooled = await spool(given.archive, "what was sent");
      return (async function* () {
        await using file = spooled;
        yield* api.images.load(file.path, given.query);
      })();
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/save",
    needs: "operate",
    summary: "An archive of images",
    takes: body(saveSchema),
    answer: archiveAnswer,
    handle: ({ api, given }) => api.images.save(given.references),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/push",
    needs: "operate",
    summary: "Sends an image to a registry",
    takes: body(pushSchema),
    answer: lines("imageEvent"),
    handle: ({ api, given: { reference, destination = reference } }) =>
      api.images.push(reference, destination),
  }),
  endpoint({
    method: "POST",
    path: "/v1/images/prune",
    needs: "operate",
    summary: "Removes images that no name leads to, or with all those that are not in use",
    takes: body(pruneSchema),
    answer: json("prune"),
    handle: ({ api, given }) => api.images.prune(given),
  }),
  endpoint({
    method: "GET",
    path: "/v1/volumes",
    needs: "look",
    summary: "The volumes that this node keeps for deployments, those that are deleted included",
    takes: nothing,
    answer: json("volumes"),
    handle: ({ api }) => api.volumes.list(),
  }),
  endpoint({
    method: "GET",
    path: "/v1/volumes/all",
    needs: "look",
    summary: "The volumes of every node that answers",
    takes: nothing,
    answer: json("allVolumes"),
    handle: ({ api }) => api.volumes.listAll(),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/volumes",
    needs: "change",
    summary: "Removes a volume with all that it holds",
    takes: query(volumeQuery),
    answer: json("empty"),
    async handle({ api, given: { volume, ...key } }) {
      await api.volumes.remove(key, volume);
      return {};
    },
  }),
  // A separate path, so that an agent without this feature cannot mistake the request for deleting the
  // volume.
  endpoint({
    method: "DELETE",
    path: "/v1/volumes/old",
    needs: "change",
    summary: "Removes the old copies that moves of a volume have left on this node",
    takes: query(volumeQuery),
    answer: json("empty"),
    async handle({ api, given: { volume, ...key } }) {
      await api.volumes.removeOld(key, volume);
      return {};
    },
  }),
] as const;
