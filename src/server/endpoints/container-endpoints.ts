/** Endpoints for a deployment's containers: logs, exec, attach, port forwarding and file copies. */
import {
  attachSchema,
  checkedJson,
  choiceQuery,
  execSchema,
  filesQuery,
  forwardQuery,
  forwardSchema,
  logsQuery,
  namespaceLogsQuery,
} from "../requests/request-schemas.ts";
import { archive, archiveResponse, endpoint, json, lines, query, session } from "../http/endpoint.ts";
import { ExecSocket } from "../http/exec-socket.ts";
import { valueOf } from "../../model/problems/problem.ts";

const logLines = lines("logLine", { isVerbatim: (line) => (line.isNote ?? line.templateHash) === undefined });

export const containerEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/namespaces/:namespace/logs",
    needs: "look",
    summary: "Get the logs of a namespace's current and removed replicas, in time order",
    takes: query(namespaceLogsQuery),
    response: logLines,
    handle: ({ api, namespace, given: { since = 0, ...range }, signal }) =>
      api.containers.namespaceLogs(namespace, { ...range, sinceMs: since, signal }),
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/logs",
    needs: "look",
    summary: "Get the logs of a deployment's replicas",
    takes: query(logsQuery),
    response: logLines,
    async handle({ api, key, given: { since, ...which }, signal }) {
      const from = since === undefined ? {} : { sinceMs: since };
      return valueOf(await api.containers.logs(key, { ...which, ...from, signal }));
    },
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/exec",
    needs: "enter",
    summary: "Run a command in a replica, over a WebSocket",
    takes: query(choiceQuery),
    response: session,
    handle: ({ api, key, given }) =>
      new ExecSocket((first) => api.containers.exec(key, given, checkedJson(execSchema, first))),
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/attach",
    needs: "enter",
    summary: "Attach to a container's main process, over a WebSocket",
    takes: query(choiceQuery),
    response: session,
    handle: ({ api, key, given }) =>
      new ExecSocket(async (first) =>
        api.containers.attach(key, given, checkedJson(attachSchema, first).terminal),
      ),
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/forward",
    needs: "enter",
    summary: "Connect to a port of a replica, over a WebSocket",
    takes: query(forwardQuery),
    response: session,
    handle: ({ api, key, given: { port, ...choice } }) =>
      new ExecSocket(async (first) => {
        checkedJson(forwardSchema, first);
        return api.containers.forward(key, choice, port);
      }),
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/files",
    needs: "enter",
    summary: "Download a file or directory from a container as a tar archive",
    takes: query(filesQuery),
    response: archiveResponse,
    handle: async ({ api, key, given: { path, ...choice } }) =>
      valueOf(await api.containers.copyOut(key, choice, path)),
  }),
  endpoint({
    method: "PUT",
    path: "/v1/deployments/:namespace/:name/files",
    needs: "enter",
    summary: "Unpack a tar archive into a container",
    takes: archive(filesQuery),
    response: json("empty"),
    async handle({ api, key, given }) {
      const { path, ...choice } = given.query;
      valueOf(await api.containers.copyIn(key, choice, { path, archive: given.archive }));
      return {};
    },
  }),
] as const;
