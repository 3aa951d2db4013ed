/** Makes a deployment's cohort appear silent at an exact moment of a request. */
import { spyOn } from "bun:test";
import type { MemoryNode } from "../../../../test/memory-node.ts";

/** The node's lists show the deployment `name` as unknown, until the mocks are restored. */
export function silence({ agent: { deployments } }: MemoryNode, name: string): void {
  const list = deployments.list.bind(deployments);
  spyOn(deployments, "list").mockImplementation(async (...request) =>
    (await list(...request)).map((one) =>
      one.name === name ? { ...one, freshness: { ...one.freshness, source: "charter" as const } } : one,
    ),
  );
}
