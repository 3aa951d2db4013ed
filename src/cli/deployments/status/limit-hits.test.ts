/**
 * Tests that resource limit hits are reported for a container that keeps running, against an in-memory fleet.
 */
import { expect, test } from "bun:test";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { defined } from "../../../model/assert.ts";
import { problemsOf } from "../../../model/problems/diagnosis.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { formatStatus } from "../../../format/deployment-status.ts";

test("OOM kills and refused forks produce an event, a metric and a temporary status", async () => {
  const node = await createMemoryNode();
  try {
    await node.muster("run web --name pool --wait");
    defined(node.world.node(1).machine.all()[0], "its container").limitCounts = {
      oomKills: 5,
      refusedForks: 1,
    };
    const words = "out of memory, 5 processes killed; pids limit reached, 1 process refused";
    await waitFor(
      "the event is reported",
      async () => (await node.muster("events pool")).out.includes(words) || undefined,
    );
    const view: DeploymentView = JSON.parse((await node.muster("inspect pool --json")).out);
    const { atMs } = defined(view.replicas[0]?.containers[0]?.limitHits, "its hits");
    const after = (ms: number): string => formatStatus(view, problemsOf(view, { nowMs: atMs + ms }));
    expect(after(4_000)).toBe(`hit a limit 4s ago: ${words} (replica 0 on n1)`);
    expect(after(600_000)).toBe("ok");
    const kills = (await node.agent.fleet.metrics()).find(
      ({ name }) => name === "muster_container_memory_kills_total",
    );
    expect(kills?.samples).toMatchObject([{ labels: { deployment: "pool", replica: "0" }, value: 5 }]);
  } finally {
    await node.close();
  }
});
