/** The task API of Orion. It has no login, so it listens on the machines' loopback and has an editor's rights in one namespace. */
import { isIP } from "node:net";
import type { Shipped } from "../shipped.ts";
import { rescheduleTasks } from "./reschedule.ts";
import { TaskApi } from "./task-api.ts";

const port = 8000;
const loopback = "127.0.0.1";

const upTo = (most: number) => (text: string) =>
  /^[1-9]\d*$/.test(text) && Number(text) <= most ? undefined : `expected a whole number from 1 to ${most}`;

export const tasks: Shipped = {
  name: "tasks",
  summary: "answers the task API of Orion; each task becomes a deployment",
  namespace: "tasks",
  parameters: [
    { name: "port", help: "the port on every machine", default: String(port), fault: upTo(65_535) },
    {
      name: "address",
      help: "where the port is open; 0.0.0.0 lets everybody who reaches a machine run containers",
      default: loopback,
      fault: (text) => (isIP(text) === 0 ? "expected an IP address" : undefined),
    },
    {
      name: "token",
      help: "requests need Authorization: Bearer TOKEN",
      secret: true,
      fault: (text) => (/^[!-~]+$/.test(text) ? undefined : "expected printable ASCII without blanks"),
    },
    { name: "max-tasks", help: "the most tasks, ended ones included", default: "200", fault: upTo(1_000) },
  ],
  manifest: ({ values: { address = loopback, port: published } }, container) => ({
    ...container,
    api: "namespace",
    // Its tasks are of its namespace, and are not to make more.
    private: true,
    ports: [`${isIP(address) === 6 ? `[${address}]` : address}:${published}:${port}`],
    probes: { readiness: { tcp: port, period: "1s" } },
  }),
  hint: ({ values, secrets }) =>
    values["address"] !== loopback && !secrets.includes("token")
      ? `note: everybody who reaches port ${values["port"]} can run containers; token=@FILE asks them for a token`
      : `the task API is at ${values["address"]}, port ${values["port"]}`,
  async run(running) {
    const api = new TaskApi(running);
    const server = Bun.serve({
      hostname: "::",
      port,
      idleTimeout: 60,
      fetch: (request) => api.answer(request),
    });
    running.say(`tasks become deployments of the namespace ${running.self.namespace}`);
    await rescheduleTasks(running).finally(() => server.stop());
  },
};
