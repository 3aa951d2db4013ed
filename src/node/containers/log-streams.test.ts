import { expect, test } from "bun:test";
import type { LogLine } from "../../model/container/log-line.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import type { ContainerRuntime } from "../../ports/container-runtime.ts";

const long = "\ufffd".repeat(256 * 1024);
const lineCount = 100;

async function* longLines(): AsyncGenerator<LogLine> {
  for (let line = 0; line < lineCount; line += 1) yield { stream: "stdout", atMs: line, text: long };
}

test("streams many maximum-length lines from every node", async () => {
  const runtime = (own: ContainerRuntime): ContainerRuntime => ({ ...own, logs: longLines });
  const node = await createMemoryNode({ nodes: 2, doubles: { runtime } });
  try {
    await node.muster("run web --replicas 2 --wait");
    const { signal } = new AbortController();
    const lines = await node.agent.containers.logs(
      { namespace: "default", name: "web" },
      { follow: false, signal },
    );
    if (!lines.ok) throw new Error(lines.error.message);
    const counts = [0, 0];
    for await (const { replica, text } of lines.value)
      if (text === long) counts[replica] = (counts[replica] ?? 0) + 1;
    expect(counts).toEqual([lineCount, lineCount]);
  } finally {
    await node.close();
  }
});
