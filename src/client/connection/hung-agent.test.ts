import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { unlessHung, whileResponsive } from "./hung-agent.ts";

const patienceMs = 200;
let directory: string;
let socketPath: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "muster-hung-"));
  socketPath = join(directory, "muster.sock");
});
afterEach(() => rmSync(directory, { recursive: true }));

const never = (): Promise<never> => new Promise(() => {});

test("a request fails when the agent responds to nothing", async () => {
  const silent = Bun.listen({ unix: socketPath, socket: { data() {} } });
  try {
    await expect(unlessHung({ socketPath }, never(), patienceMs)).rejects.toThrow("does not respond");
  } finally {
    silent.stop(true);
  }
});

test("a slow request keeps waiting while the agent responds to other requests", async () => {
  // On a busy machine, a probe may take longer than `patienceMs`.
  using _deadlines = spyOn(AbortSignal, "timeout").mockImplementation(() => new AbortController().signal);
  const response = Promise.withResolvers<string>();
  let asked = 0;
  const server = Bun.serve({
    unix: socketPath,
    fetch: () => {
      asked += 1;
      if (asked === 3) response.resolve("at last");
      return new Response("{}");
    },
  });
  try {
    expect(await unlessHung({ socketPath }, response.promise, patienceMs)).toBe("at last");
    expect(asked).toBe(3);
  } finally {
    await server.stop(true);
  }
});

test("a stream delivers the received data and then fails when its agent hangs", async () => {
  const silent = Bun.listen({ unix: socketPath, socket: { data() {} } });
  try {
    const body = new ReadableStream<Uint8Array>({
      start: (controller) => controller.enqueue(Uint8Array.of(7)),
    });
    const reader = whileResponsive({ socketPath }, body, patienceMs).getReader();
    expect((await reader.read()).value).toEqual(Uint8Array.of(7));
    await expect(reader.read()).rejects.toThrow("does not respond");
  } finally {
    silent.stop(true);
  }
});
