/** Tests tasks in an in-memory fleet whose nodes lose power. */
import { expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { notYet, waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { rescheduleTasks } from "./reschedule.ts";
import { TaskApi } from "./task-api.ts";
import type { Task } from "./task.ts";

test.each(["stays off", "reboots"])(
  "a short cut restarts no task, and a node that %s has only its running tasks restarted",
  async (fate) => {
    const node = await createMemoryNode({ nodes: 3 });
    const stop = new AbortController();
    const client = new MusterClient(node.socketPath);
    const self = { namespace: "tasks", name: "tasks" };
    const logged: string[] = [];
    const running = {
      client,
      self,
      values: { "max-tasks": "9", token: "sesame" },
      signal: stop.signal,
      log: (line: string) => logged.push(line),
    };
    const api = new TaskApi(running);
    const headers = { authorization: "Bearer sesame" };
    const request = async <T>(init: RequestInit = {}): Promise<T> =>
      JSON.parse(
        await (await api.handle(new Request("http://localhost/tasks", { ...init, headers }))).text(),
      );
    const reach = (expected: Readonly<Record<string, number>>, isMoved: (task: Task) => boolean) =>
      waitFor("the tasks reach the expected states", async () => {
        const tasks = await request<readonly Task[]>();
        const states = Object.fromEntries(tasks.filter(isMoved).map(({ Name, State }) => [Name, State]));
        return Bun.deepEquals(states, expected) ? tasks : notYet(JSON.stringify(tasks));
      });
    const rescheduling = rescheduleTasks(running);
    try {
      for (const name of ["n1", "n2"]) await node.muster(`node cordon ${name}`);
      const tasks = [
        { name: "plain", image: "web", memory: 100_000_000, portBindings: { "80/tcp": "8080" } },
        { name: "retried", image: "web", restartPolicy: "on-failure" },
        { name: "completed", image: "job", command: ["0"] },
        { name: "failed", image: "job", command: ["7"] },
      ];
      for (const task of tasks) await request({ method: "POST", body: JSON.stringify(task) });
      const states = { plain: 2, retried: 2, completed: 3, failed: 4 };
      const plain = (await reach(states, ({ NodeID }) => NodeID === "n3")).find(
        ({ Name }) => Name === "plain",
      );
      for (const name of ["n1", "n2"]) await node.muster(`node uncordon ${name}`);
      const { world } = node;
      const restarts = (): readonly string[] => logged.filter((line) => line.startsWith("restarted"));
      const waiting = (count: number) =>
        waitFor(`${count} tasks wait`, async () => {
          const views = await client.deployments(self.namespace);
          return views.filter((view) => "wait" in view).length === count || notYet(restarts().join());
        });
      for (const other of [1, 2]) world.net.cut(world.node(3).id, world.node(other).id);
      await waiting(2);
      world.net.healAll();
      await waiting(0);
      await reach(states, ({ NodeID }) => NodeID === "n3");
      expect(restarts()).toEqual([]);
      world.powerOff(world.node(3));
      await waiting(2);
      if (fate === "reboots") await world.startAgent(world.node(3));
      else await node.muster("recover --lost-are-off");
      await waitFor("a task is restarted", async () => restarts()[0]);
      await reach(states, ({ NodeID, State }) => fate === "reboots" || (NodeID === "n3") === State > 2);
      expect(restarts()).toEqual([expect.stringContaining(`task-${plain?.ID}`)]);
    } finally {
      stop.abort();
      await rescheduling;
      await node.close();
    }
  },
);
