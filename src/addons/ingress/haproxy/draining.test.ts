import { expect, test } from "bun:test";
import { Draining, drainMs } from "./draining.ts";

/**
 * Creates a fake proxy. Each poll removes one session from server `a`. Server `b` has a WebSocket that stays
 * open.
 */
function proxyWith(sessions: number) {
  const proxy = { looks: 0 };
  const draining = new Draining(async () => {
    proxy.looks += 1;
    return [
      { backend: "shop", name: "a", sessions: Math.max(0, sessions - proxy.looks), retiredMs: 0 },
      { backend: "shop", name: "b", sessions: 1, retiredMs: 0 },
    ];
  });
  return { proxy, draining };
}

test("the proxy is not polled if no server is draining", async () => {
  const { proxy, draining } = proxyWith(3);
  await draining.done();
  expect(proxy.looks).toBe(0);
});

test("the wait ends with the server's last session, and ignores servers that start draining later", async () => {
  const { proxy, draining } = proxyWith(2);
  draining.begin(["shop/a"]);
  const done = draining.done();
  draining.begin(["shop/b"]);
  await done;
  expect(proxy.looks).toBe(2);
});

// These two tests wait for the real timeout, so they run concurrently.
test.concurrent("a session that stays open delays this ack and the next one until the timeout", async () => {
  const { draining } = proxyWith(0);
  const beganMs = performance.now();
  draining.begin(["shop/b"]);
  void draining.done();
  await draining.done();
  expect(performance.now() - beganMs).toBeGreaterThanOrEqual(drainMs);
});

test.concurrent("an unresponsive proxy is awaited until the timeout", async () => {
  const draining = new Draining(() => Promise.reject(new Error("no worker process is running")));
  const beganMs = performance.now();
  draining.begin(["shop/a"]);
  await draining.done();
  expect(performance.now() - beganMs).toBeGreaterThanOrEqual(drainMs);
});
