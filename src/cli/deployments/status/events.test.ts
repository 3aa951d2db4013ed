/** Tests of `muster events` without a name, against an in-memory fleet. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { watchBeatMs } from "../../../model/watch/stream.ts";
import { createApi } from "../../../server/server.ts";
import { runAgainst } from "../../testing/cli-harness.ts";

const linesOf = (text: string): string[] => text.split("\n").filter((line) => line !== "");

test("--follow reconnects, prints each event once, and includes machines in JSON only with --nodes", async () => {
  const node = await createMemoryNode({ nodes: 3 });
  const socketPath = join(node.directory, "second.sock");
  let api = await createApi(node.agent, { socketPath });
  const interrupt = new AbortController();
  const output = ["", "", ""];
  const readers = [[], ["--json"], ["--json", "--nodes"]].map((flags, at) =>
    runAgainst(socketPath, ["events", "-f", ...flags], "", {
      interrupted: interrupt.signal,
      wrote: (out) => void (output[at] = out),
    }),
  );
  const allHave = (text: string) =>
    waitFor(text, async () => output.every((out) => out.includes(text)) || undefined);
  try {
    await node.muster("run web --name early --replicas 0");
    await allHave("default/early");
    // Until its first heartbeat, a client uses the real clock, which is far from the fleet's virtual one.
    const beatAt = node.world.clock.now() + watchBeatMs;
    await waitFor("the agent has sent a heartbeat", () => node.world.clock.now() > beatAt);
    node.world.powerOff(node.world.node(3));
    await waitFor(
      "the death is reported",
      async () => [output[0], output[2]].every((out) => out?.includes("is dead")) || undefined,
    );
    await api.close(0);
    await node.muster("run web --name late --replicas 0");
    api = await createApi(node.agent, { socketPath });
    await allHave("default/late");
  } finally {
    interrupt.abort();
    await Promise.all(readers);
    await api.close(0);
    await node.close();
  }
  const [text, json, withNodes] = await Promise.all(readers);
  expect([text?.code, text?.errors]).toEqual([
    0,
    expect.stringMatching(/trying again for 60s\nreconnected\n/),
  ]);
  expect(text?.out).toMatch(/ dead +- +\S+ is dead, last heard \d+\.\d s ago\n/);
  for (const out of output) expect(new Set(linesOf(out)).size).toBe(linesOf(out).length);
  expect(linesOf(json?.out ?? "").filter((line) => !line.includes('"deployment":'))).toEqual([]);
  expect(linesOf(withNodes?.out ?? "").filter((line) => line.includes('"nodeName":'))).toHaveLength(1);
});

test("events queries each deployment separately when the agent has too many watchers", async () => {
  const node = await createMemoryNode();
  const unix = join(node.directory, "full.sock");
  const full = Bun.serve({
    unix,
    fetch: ({ url }) =>
      url.endsWith("/v1/watch")
        ? Response.json(
            { problem: { code: "too-many-requests", message: "too many readers" } },
            { status: 429 },
          )
        : fetch(url, { unix: node.socketPath }),
  });
  try {
    await node.muster("run web --replicas 0");
    const { code, out } = await runAgainst(unix, ["events"]);
    expect([code, out]).toEqual([0, expect.stringMatching(/^\S+ +default\/web +1\.1 +declared /)]);
  } finally {
    await full.stop(true);
    await node.close();
  }
});
