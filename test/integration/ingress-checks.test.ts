/** The health checks of the ingress's proxy, and what a failed check changes. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { createServer } from "node:net";
import { healthOf } from "../../src/addons/ingress/backend-health.ts";
import { readServers } from "../../src/addons/ingress/haproxy/master.ts";
import { freePorts } from "../contract/free-port.ts";
import { waitFor } from "../wait-for.ts";
import { DrivenHaproxy } from "./driven-haproxy.ts";
import { canRun } from "./machine-needs.ts";
import { Received } from "./raw-http.ts";
import { startReplica } from "./real-haproxy.ts";

const hasHaproxy = canRun("ingress proxy health checks", ["haproxy"]);

describe.skipIf(!hasHaproxy)("the proxy's health checks", () => {
  const [port = 0, otherPort = 0] = freePorts(2);
  let proxy: DrivenHaproxy;
  let replicas: ReturnType<typeof startReplica>[];

  beforeAll(() => {
    proxy = new DrivenHaproxy();
    replicas = [1, 2].map((n) => startReplica(n, port));
  });
  afterAll(async () => {
    await Promise.all(replicas.map((one) => one.stop(true)));
    await proxy.close();
  });

  async function checkedServers(replica: number): Promise<readonly string[]> {
    return (await readServers(proxy.driver.send))
      .filter(
        ({ name, retiredMs }) => retiredMs === undefined && new RegExp(`_i-${replica}_[^_]+$`).test(name),
      )
      .map(({ backend, name }) => `${backend}/${name}`);
  }

  async function failCheck(replica: number): Promise<void> {
    for (const server of await checkedServers(replica)) {
      await proxy.driver.send(`disable health ${server}`);
      await proxy.driver.send(`set server ${server} health down`);
    }
  }

  async function responders(host: string): Promise<readonly (number | undefined)[]> {
    const all = new Set<number | undefined>();
    for (let n = 0; n < 6; n++) all.add((await proxy.visit(host)).seen?.n);
    return [...all].toSorted((a = 0, b = 0) => a - b);
  }

  test("a replica with a failed check is skipped, unless the checks of all replicas fail", async () => {
    await proxy.serve([]);
    // The first site gets its servers through the runtime API, and the second from the configuration file.
    for (const site of [
      { host: "first.test", port },
      { host: "second.test", port, timeout: "55s" },
    ]) {
      await proxy.serve([site], [1, 2]);
      // A check that is in flight may still succeed.
      await waitFor("the first replica is skipped", async () => {
        await failCheck(1);
        return (await responders(site.host)).join() === "2";
      });
      await failCheck(2);
      expect(await responders(site.host)).not.toContain(undefined);
    }
  });

  test("the driver has the state of each replica, with the reason of a failure", async () => {
    const sites = [
      { host: "up.test", port },
      { host: "wrong.test", port, protocol: "https" },
    ];
    const states = await waitFor("each replica has been checked", async () => {
      const { backends } = await proxy.serve(sites, [1, 3]);
      const all = healthOf(backends, proxy.driver.homes, proxy.driver.servers).flatMap(
        ({ replicas: some }) => some,
      );
      return all.every(({ state }) => state !== "unchecked") && all;
    });
    const refused = { replica: 3, state: "down", reason: "connection refused, or no route" };
    expect(states).toMatchObject([
      { replica: 1, node: "n1", address: `127.0.0.1:${port}`, state: "up" },
      refused,
      { replica: 1, state: "down", reason: "TLS handshake failed" },
      refused,
    ]);
  });

  test("the check of an HTTPS replica sends the same server name as requests do", async () => {
    const connections: Received[] = [];
    const server = createServer((socket) =>
      connections.push(new Received(socket, () => socket.destroy())),
    ).listen(otherPort, "127.0.0.1");
    const secure = { port: otherPort, protocol: "https" };
    await proxy.serve([
      { host: "strict.test", ...secure },
      { host: "outer.test", requestHeaders: { Host: "inner.test:8443" }, ...secure },
      { host: "*.wild.test", ...secure },
      { host: "proxied.test", proxyProtocol: "v1", ...secure },
    ]);
    const greetings = () => connections.map(({ text }) => text).filter((text) => text !== "");
    await waitFor("each name has been checked", () =>
      ["strict.test", "inner.test", "PROXY "].every((name) =>
        greetings().some((text) => text.includes(name)),
      ),
    );
    expect(greetings().filter((text) => !/(strict|inner)\.test|^PROXY /.test(text))).toEqual([]);
    server.close();
  });
});
