import { expect, spyOn, test } from "bun:test";
import { waitRestored } from "./chaos.ts";
import { DeploymentObserver } from "./deployment-observer.ts";
import type { NodeView } from "../model/views.ts";
import type { Lab } from "./lab.ts";

test("the wait for a healthy lab stays within the limit of fleet-wide queries, and names the silent machine", async () => {
  const machines = Array.from({ length: 18 }, (_, at) => ({ name: `n${at + 1}` }));
  const nodes = machines.map(({ name }) => ({ name, status: "alive" }) as NodeView);
  let queries = 0;
  using _nodes = spyOn(DeploymentObserver.prototype, "nodesSeenBy").mockImplementation(async (name) =>
    ++queries > 20 || name === "n12" ? undefined : nodes,
  );
  const options = { key: { namespace: "default", name: "web" }, signal: new AbortController().signal };
  await expect(waitRestored({ machines } as unknown as Lab, { ...options, timeoutMs: 200 })).rejects.toThrow(
    "n12 does not respond",
  );
  expect(queries).toBeLessThanOrEqual(20);
});
