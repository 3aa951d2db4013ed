/** Tests of a real HAProxy's counters, and of the ingress controller's status port that reports them. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { once } from "node:events";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { textLines } from "../../src/client/streams/text-lines.ts";
import { readCounters } from "../../src/addons/ingress/counters.ts";
import { serveStatus } from "../../src/addons/ingress/status-server.ts";
import { waitFor } from "../wait-for.ts";
import { canRun } from "./machine-needs.ts";
import { formatCounters } from "../../src/client/ingress/cells.ts";

const hasProxy = canRun("HAProxy counters", ["haproxy"]);

test.skipIf(!hasProxy)("each backend's requests, errors and times are read", async () => {
  const directory = mkdtempSync(join(tmpdir(), "counters-"));
  const at = (name: string): string => join(directory, name);
  const impatient = new AbortController();
  const replica = Bun.serve({
    unix: at("replica.sock"),
    async fetch(request) {
      if (request.url.includes("slow")) {
        impatient.abort();
        await new Promise((resolve) => request.signal.addEventListener("abort", resolve));
      }
      // The time that the proxy is to measure.
      await Bun.sleep(30);
      return new Response("", { status: Number(new URL(request.url).pathname.slice(1)) });
    },
  });
  await Bun.write(
    at("haproxy.cfg"),
    `global
  stats socket ${at("admin.sock")} level admin
defaults
  mode http
  option abortonclose
  timeout connect 1h
  timeout client 1h
  timeout server 1h
frontend web
  bind ${at("web.sock")}
  use_backend %[req.hdr(host)]
frontend passed
  mode tcp
  bind ${at("tcp.sock")}
  default_backend mail
backend shop
  server r0 ${at("replica.sock")}
backend slow
  server r0 ${at("replica.sock")}
backend empty
backend locked
  http-request auth
backend mail
  mode tcp
  retries 0
  server r0 ${at("nobody.sock")}
`,
  );
  const proxy = Bun.spawn(["haproxy", "-db", "-f", at("haproxy.cfg")], { stderr: "ignore" });
  const ask = (command: string): Promise<string> => {
    const socket = connect(at("admin.sock"));
    socket.write(`${command}\n`);
    return text(socket);
  };
  try {
    await waitFor("the proxy responds", () => readCounters(ask).catch(() => undefined));
    for (const url of ["shop/200", "shop/200", "shop/404", "shop/500", "empty/200", "locked/200"])
      await (await fetch(`http://${url}`, { unix: at("web.sock") })).text();
    await text(connect(at("tcp.sock"))).catch(() => "");
    await fetch("http://slow/200", { unix: at("web.sock"), signal: impatient.signal }).catch(() => "");
    await waitFor(
      "the proxy counts the abandoned request",
      async () => (await readCounters(ask)).byBackend.get("slow")?.abandoned === 1,
    );
    const { byBackend, countedMs } = await readCounters(ask);
    expect(Object.fromEntries(byBackend)).toMatchObject({
      shop: { requests: 4, clientErrors: 1, errors: 1, abandoned: 0 },
      empty: { requests: 1, clientErrors: 0, errors: 1 },
      locked: { requests: 1, clientErrors: 1, errors: 0 },
      mail: { requests: 1, errors: 1 },
    });
    expect(formatCounters(byBackend.get("slow")).slice(2)).toEqual(["0", "", "", "1"]);
    const { meanMs = 0, longestMs = 0 } = byBackend.get("shop") ?? {};
    expect(meanMs).toBeGreaterThanOrEqual(25);
    expect(longestMs).toBeGreaterThanOrEqual(meanMs);
    // The counters began with the proxy, which is younger than this process. HAProxy counts whole seconds.
    expect(countedMs).toBeLessThanOrEqual(process.uptime() * 1_000 + 1_000);
  } finally {
    proxy.kill();
    await Promise.all([proxy.exited, replica.stop(true)]);
    rmSync(directory, { recursive: true });
  }
});

test("a response without counters is an error, not a row of zeros", async () => {
  await expect(readCounters(async () => "Permission denied\n")).rejects.toThrow("Permission denied");
});

test("each newline returns the current status, until the controller stops", async () => {
  const end = new AbortController();
  let countedMs = 0;
  const port = await serveStatus(
    async () => ({ names: [], invalid: [], certificates: [], isOrdering: false, countedMs: ++countedMs }),
    { signal: end.signal, port: 0 },
  );
  // A server on all addresses would also accept this connection.
  await expect(once(connect(port, "127.0.0.2"), "connect")).rejects.toThrow("ECONNREFUSED");
  const socket = connect(port, "127.0.0.1");
  const lines = textLines(socket);
  for (const expected of [1, 2]) {
    socket.write("\n");
    expect(JSON.parse((await lines.next()).value)).toMatchObject({ countedMs: expected });
  }
  end.abort();
  expect((await lines.next()).done).toBe(true);
});
