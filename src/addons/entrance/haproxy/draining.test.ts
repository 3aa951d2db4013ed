import { expect, test } from "bun:test";
import { Draining, drainMs } from "./draining.ts";

/** Each look at the proxy takes one session from the server `a`; `b` has a WebSocket. */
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

test("without a server that leaves service, the proxy is not asked", async () => {
  const { proxy, draining } = proxyWith(3);
  await draining.done();
  expect(proxy.looks).toBe(0);
});

test("the wait ends with the server's last session, whatever leaves service later", async () => {
  const { proxy, draining } = proxyWith(2);
  draining.begin(["shop/a"]);
  const done = draining.done();
  draining.begin(["shop/b"]);
  await done;
  expect(proxy.looks).toBe(2);
});

// These two wait for the real limit, and do so at the same time.
test.concurrent("a session that stays is waited for until the limit, also by the next answer", async () => {
  const { draining } = proxyWith(0);
  const beganMs = performance.now();
  draining.begin(["shop/b"]);
  void draining.done();
  await draining.done();
  expect(performance.now() - beganMs).toBeGreaterThanOrEqual(drainMs);
});

test.concurrent("a proxy that does not answer is waited for until the limit", async () => {
  const draining = new Draining(() => Promise.reject(new Error("it has no worker")));
  const beganMs = performance.now();
  draining.begin(["shop/a"]);
  await draining.done();
  expect(performance.now() - beganMs).toBeGreaterThanOrEqual(drainMs);
});
