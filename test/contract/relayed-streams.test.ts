/** Tests of copies and sessions relayed to a replica on another node, when the remote end stops reading. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { ExecSession } from "../../src/model/container/exec.ts";
import { waitFor } from "../wait-for.ts";
import { createMemoryNode, type MemoryNode } from "../memory-node.ts";
import { StreamEnd } from "../../src/adapters/transports/stream-end.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { RuntimeError } from "../../src/ports/container-runtime.ts";
import { openSession, serveSession } from "../../src/node/containers/session-relay.ts";

const key = { namespace: "default", name: "web" };
const megabyte = new Uint8Array(2 ** 20);
let node: MemoryNode;
let copying = 0;

beforeAll(async () => {
  const copyIn = async (id: string, path: string, archive: AsyncIterable<Uint8Array>): Promise<void> => {
    if (path === "/read-only") {
      await waitFor("the flow control window is full", async () => sent > 0 || undefined);
      throw new RuntimeError("read-only", { code: "bad-path", id, path, detail: "read-only" });
    }
    copying += 1;
    await Array.fromAsync(archive).finally(() => (copying -= 1));
  };
  node = await createMemoryNode({ nodes: 2, doubles: { runtime: (runtime) => ({ ...runtime, copyIn }) } });
  await node.muster("run web --constraint node=n2 --wait");
});
afterAll(() => node.close());

let sent = 0;
async function* endless(): AsyncGenerator<Uint8Array> {
  for (; ; sent += 1) yield megabyte;
}

test("a rejected copy fails with the reason, however much data is left to send", async () => {
  const outcome = await node.agent.containers.copyIn(key, {}, { path: "/read-only", archive: endless() });
  expect(JSON.stringify(outcome)).toContain("read-only");
});

test("a copy stops at both ends when its source fails", async () => {
  const archive = async function* (): AsyncGenerator<Uint8Array> {
    yield megabyte;
    await waitFor("the copy begins", async () => copying === 1 || undefined);
    throw new Error("the caller went away");
  };
  await node.agent.containers.copyIn(key, {}, { path: "/", archive: archive() }).catch(() => undefined);
  await waitFor("the copy ends", async () => copying === 0 || undefined);
});

/** Relays a session with a program that prints nothing over a stream. */
async function relayed(write: ExecSession["write"]) {
  const clock = new SystemClock();
  const exit = Promise.withResolvers<number>();
  const open = new Set(["asker", "holder"]);
  const endOf = (name: string, other: () => StreamEnd): StreamEnd =>
    new StreamEnd({
      send: (signal) => queueMicrotask(() => other().receive(signal)),
      ended: () => open.delete(name),
    });
  const asker: StreamEnd = endOf("asker", () => holder);
  const holder: StreamEnd = endOf("holder", () => asker);
  void serveSession(clock, holder, async () => ({
    output: {
      [Symbol.asyncIterator]: () => ({
        next: () => exit.promise.then(() => ({ done: true, value: undefined })),
      }),
    },
    write,
    closeInput: async () => exit.resolve(0),
    resize: () => {},
    kill: () => exit.resolve(137),
    exitCode: exit.promise,
  }));
  return { session: await openSession(clock, asker, "n2"), exitCode: exit.promise, open };
}

test("a program that closes stdin keeps running, and its exit closes both stream ends", async () => {
  const { session, open } = await relayed(() => Promise.reject(new Error("EPIPE")));
  await session.write(megabyte);
  await session.closeInput();
  await Array.fromAsync(session.output);
  expect(await session.exitCode).toBe(0);
  await waitFor("both stream ends are closed", async () => open.size === 0 || undefined);
});

test("a program that does not read stdin can still be killed", async () => {
  const { session, exitCode } = await relayed(() => new Promise(() => {}));
  await session.write(megabyte);
  session.kill();
  expect(await exitCode).toBe(137);
});
