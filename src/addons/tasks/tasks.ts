/**
 * The tasks add-on, which implements the task API of the orchestrator Orion (github.com/bit2swaz/orion). Unlike
 * Orion, it requires a token. The add-on has editor permissions in its own namespace only.
 */
import { isIP } from "node:net";
import { ProblemReporter } from "../../client/problem-reporter.ts";
import type { Addon } from "../addon.ts";
import { rescheduleTasks } from "./reschedule.ts";
import { TaskApi } from "./task-api.ts";

const port = 8000;
const loopback = "127.0.0.1";

const upTo = (most: number) => (text: string) =>
  /^[1-9]\d*$/.test(text) && Number(text) <= most ? undefined : `expected a whole number from 1 to ${most}`;

export const tasks: Addon = {
  name: "tasks",
  summary: "serves Orion's task API; each task becomes a deployment",
  namespace: "tasks",
  parameters: [
    { name: "port", help: "port on every node", default: String(port), fault: upTo(65_535) },
    {
      name: "address",
      help: "listen address, or private for private clients; the port has no TLS",
      default: loopback,
      fault: (text) =>
        isIP(text) === 0 && text !== "private" ? "expected an IP address or private" : undefined,
    },
    {
      name: "token",
      help: "token that requests must send as Authorization: Bearer TOKEN, as token=@FILE",
      required: true,
      secret: true,
      fault: (text) => (/^[!-~]+$/.test(text) ? undefined : "expected printable ASCII without spaces"),
    },
    {
      name: "max-tasks",
      help: "maximum number of tasks, including finished ones",
      default: "200",
      fault: upTo(1_000),
    },
  ],
  manifest: ({ values: { address = loopback, port: published } }, container) => ({
    ...container,
    api: "namespace",
    // Block connections from other replicas. Tasks run in the add-on's namespace, and must not be able to
    // call the task API to create more tasks.
    private: true,
    ports: [`${isIP(address) === 6 ? `[${address}]` : address}:${published}:${port}`],
    probes: { readiness: { tcp: port, period: "1s" } },
  }),
  hint: ({ values }) => `the task API is at ${values["address"]}, port ${values["port"]}`,
  async run(running) {
    const { client, self, values, signal } = running;
    // An add-on that an earlier release has installed may lack the token. `ps` shows only `message`.
    const message = `no token, so all requests are refused; run muster add tasks -n ${self.namespace} --name ${self.name} token=@FILE`;
    if (values["token"] === undefined)
      new ProblemReporter(client, { signal }).report([{ id: "token", message }]);
    const api = new TaskApi(running);
    const server = Bun.serve({
      hostname: "::",
      port,
      idleTimeout: 60,
      fetch: (request) => api.handle(request),
    });
    running.log(`tasks become deployments in the namespace ${self.namespace}`);
    await rescheduleTasks(running).finally(() => server.stop());
  },
};
