/**
 * The handlers for a page's non-streaming requests. A handler validates the request and makes its own API
 * call, and never forwards the request to the agent unchanged.
 */
import { scale } from "../../../applying/volumes/scale.ts";
import * as v from "valibot";
import { tagsOfRestart } from "../../../applying/deployments/moved-tags.ts";
import { readAtMost } from "../../../client/bounded-input.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { pageBytesMax, type Named, type PageRequests } from "../page-messages.ts";
import { managementNotes, readDetails } from "./deployment-details.ts";
import { drain, findNode, readDrainStatus, readNodeData } from "./node-requests.ts";
import {
  countSchema,
  namedEntries,
  nameSchema,
  requireAccess,
  parsed,
  authorize,
  type PageAccess,
} from "./page-access.ts";
import { listReleases, previewUndo, sendReleaseUndo } from "./releases.ts";
import { readVolumeUsage } from "./volume-usage.ts";

type Handler<Result> = (access: PageAccess, body: string, signal: AbortSignal) => Promise<Result>;

function handlerOf<Input extends Named, Result>(
  need: "look" | "change",
  schema: v.GenericSchema<unknown, Input>,
  handle: (client: PageAccess["client"], key: Named, input: Input, signal: AbortSignal) => Promise<Result>,
): Handler<Result> {
  return (access, body, signal) => {
    const input = parsed(schema, body);
    return handle(access.client, authorize(access, need, input), input, signal);
  };
}

/** Every page may look at a node. A change to a node affects all namespaces. */
function nodeHandlerOf<Result>(
  need: "look" | "change",
  handle: (access: PageAccess, node: string) => Promise<Result>,
): Handler<Result> {
  return (access, body) => {
    const { node } = parsed(v.object({ node: nameSchema }), body);
    if (need === "change") requireAccess(access, need, undefined);
    return handle(access, node);
  };
}

const undoEntries = { ...namedEntries, to: v.optional(countSchema) };

const handlers: { readonly [Name in keyof PageRequests]: Handler<PageRequests[Name]["answer"]> } = {
  history: handlerOf("look", v.object(namedEntries), (client, key, _input, signal) =>
    Array.fromAsync(client.events(key, { follow: false, sinceIndex: 0, signal })),
  ),
  past: handlerOf("look", v.object(namedEntries), (client, key) => client.pastUsage(key)),
  scale: handlerOf(
    "change",
    v.object({ ...namedEntries, replicas: countSchema }),
    async (client, key, { replicas }) => (await scale(client, key, replicas)).notes,
  ),
  restart: handlerOf(
    "change",
    v.object({ ...namedEntries, replica: v.exactOptional(countSchema) }),
    async (client, key, { replica }) => {
      if (replica !== undefined) return client.restartReplica(key, replica).then(() => []);
      const { pins } = await tagsOfRestart(client, key, {});
      return (await client.restart(key, pins)).notes;
    },
  ),
  details: handlerOf("look", v.object(namedEntries), (client, key, _input, signal) =>
    readDetails(client, key, signal),
  ),
  volumes: handlerOf(
    "look",
    v.object({ ...namedEntries, isApplication: v.boolean() }),
    (client, _key, input) => readVolumeUsage(client, input),
  ),
  management: handlerOf("look", v.object(namedEntries), managementNotes),
  rollback: handlerOf(
    "change",
    v.object({ ...namedEntries, to: countSchema }),
    async (client, key, { to }) => (await client.steer(key, { kind: "undo", to })).notes,
  ),
  releases: handlerOf("look", v.object(namedEntries), listReleases),
  undoPreview: handlerOf("change", v.object(undoEntries), (client, _key, input) =>
    previewUndo(client, input),
  ),
  undo: handlerOf("change", v.object({ ...undoEntries, digest: v.string() }), (client, _key, input) =>
    sendReleaseUndo(client, input, input.digest),
  ),
  run: handlerOf("change", v.object(namedEntries), async (client, key) => (await client.beginRun(key)).notes),
  node: nodeHandlerOf("look", findNode),
  nodeData: nodeHandlerOf("look", readNodeData),
  drainStatus: nodeHandlerOf("look", readDrainStatus),
  drain: nodeHandlerOf("change", drain),
  uncordon: nodeHandlerOf("change", ({ client }, node) =>
    client.setAvailability(node, "open").then(() => []),
  ),
};

const byPath = new Map<string, Handler<unknown>>(
  Object.entries(handlers).map(([name, handler]) => [`/ask/${name}`, handler]),
);

export async function handleRequest(access: PageAccess, path: string, request: Request): Promise<unknown> {
  const handler = request.method === "POST" ? byPath.get(path) : undefined;
  if (handler === undefined)
    throw new ProblemError({
      code: "not-found",
      message: `no such dashboard endpoint: ${request.method} ${path}`,
    });
  const body = await readAtMost(request.body ?? new Blob().stream(), pageBytesMax, request.signal);
  if (body === undefined)
    throw new ProblemError({
      code: "invalid-request",
      message: `the request body is too large (limit: ${pageBytesMax / 1024} KiB)`,
    });
  return handler(access, body.toString(), request.signal);
}
