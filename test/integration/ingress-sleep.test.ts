/**
 * The ingress's proxy in front of replicas that may sleep. Each test has its own network namespace, in which
 * a firewall rule leaves SYNs unanswered, as the node of a waking replica does.
 */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { once } from "node:events";
import { Agent } from "node:https";
import { createServer } from "node:http2";
import { healthOf } from "../../src/addons/ingress/backend-health.ts";
import { readServers } from "../../src/addons/ingress/haproxy/master.ts";
import { selfSigned } from "../../src/addons/tokens/self-signed.ts";
import { waitFor } from "../wait-for.ts";
import { DrivenHaproxy } from "./driven-haproxy.ts";
import { enterFreshNetwork, run } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { startReplica, type Answer } from "./real-haproxy.ts";

const plain = { host: "plain.test", port: 80 };
const secure = { host: "secure.test", port: 443, protocol: "https" };
const sites = [
  plain,
  secure,
  { host: "sticky.test", port: 80, sticky: true },
  { host: "passed.test", port: 443, protocol: "tls" },
];
const sleeping = { waitMs: 120_000, clientsWait: true } as const;
const body = "x".repeat(300_000);

/** Makes replica 2 ignore SYNs. Returns a function that undoes this. */
async function ignoreSyns(): Promise<() => Promise<string>> {
  await run(
    "nft",
    "table ip slow { chain input { type filter hook input priority 0; ip daddr 127.0.0.2 drop; }; }",
  );
  return () => run("nft", "delete table ip slow");
}

describe.if(canRun("ingress for sleeping replicas", ["haproxy", ...networkPrograms]))(
  "the proxy with replicas that may sleep",
  () => {
    let leave: () => void;
    let proxy: DrivenHaproxy;
    let replicas: ReturnType<typeof startReplica>[];

    beforeEach(async () => {
      leave = await enterFreshNetwork();
      proxy = new DrivenHaproxy();
      const pem = selfSigned("replica");
      replicas = [2, 3].flatMap((n) => [startReplica(n, 80), startReplica(n, 443, pem)]);
    });
    afterEach(async () => {
      await proxy.close();
      await Promise.all(replicas.map((one) => one.stop(true)));
      leave();
    });

    /** Waits until the proxy has begun `count` more connection attempts to the servers that match `name`. */
    async function untilAttempts(name: string, count: number): Promise<void> {
      const total = async (): Promise<number> => {
        const [head = [], ...rows] = (await proxy.driver.send("show stat -1 4 -1"))
          .split("\n")
          .map((row) => row.split(","));
        return rows
          .filter((row) => row[1]?.includes(name))
          .reduce((sum, row) => sum + Number(row[head.indexOf("stot")]), 0);
      };
      const before = await total();
      await waitFor(`${count} attempts to ${name}`, async () => (await total()) >= before + count);
    }

    /** Sends a GET and a POST to each site. */
    const visitAll = (): Promise<Answer[]> =>
      Promise.all(sites.flatMap(({ host }) => [proxy.visit(host), proxy.visit(host, { body })]));
    const expectAllFrom = (n: number, answers: readonly Answer[]): void =>
      expect(answers).toMatchObject(
        sites.flatMap(() => [0, body.length].map((bytes) => ({ seen: { n, bytes } }))),
      );

    test("requests wait for a waking replica, also across a reload", async () => {
      await proxy.serve(sites, [2], {}, sleeping);
      const wake = await ignoreSyns();
      const answers = visitAll();
      // Other sites give up after six attempts.
      await untilAttempts("_i-2_", 45);
      await proxy.serve([...sites, { host: "new.test", port: 80 }], [2], {}, sleeping);
      await wake();
      expectAllFrom(2, await answers);
    });

    test("requests for a lost replica wait while there is none, and reach its successor", async () => {
      await proxy.serve(sites, [2], {}, sleeping);
      await ignoreSyns();
      const early = visitAll();
      await untilAttempts("_i-2_", 8);
      await proxy.serve(sites, [], {}, sleeping);
      const late = visitAll();
      await waitFor("the lost replica's servers are deleted", async () => {
        await proxy.serve(sites, [], {}, sleeping);
        return proxy.driver.servers.every(({ name }) => !name.includes("_i-2_"));
      });
      await proxy.serve(sites, [3], {}, sleeping);
      expectAllFrom(3, await early);
      expectAllFrom(3, await late);
    });

    test("a request gets a 503 after waitMs, with or without a replica", async () => {
      await ignoreSyns();
      for (const ready of [[2], []]) {
        await proxy.serve([plain], ready, {}, { ...sleeping, waitMs: 2_000 });
        const beganMs = performance.now();
        expect((await proxy.visit(plain.host)).status).toBe(503);
        expect(performance.now() - beganMs).toBeGreaterThan(1_900);
      }
    });

    test("a waiting request gets a 503 once clientsWait is cleared", async () => {
      // The placeholder is added through the runtime API.
      await proxy.serve([plain], [], {}, { waitMs: sleeping.waitMs });
      await proxy.serve([plain], [], {}, sleeping);
      const answer = proxy.visit(plain.host);
      await untilAttempts("placeholder", 1);
      await proxy.serve([plain], [], {}, { waitMs: sleeping.waitMs });
      expect(
        (await readServers(proxy.driver.send)).find(({ name }) => name === "placeholder")?.retiredMs,
      ).toBeDefined();
      expect((await answer).status).toBe(503);
    });

    test("a replica has no health check, counts as up, and keeps no idle connection for long", async () => {
      const h2c = createServer((_request, response) => response.end("h2c")).listen(81, "127.0.0.2");
      const agent = new Agent({ keepAlive: true });
      try {
        const web = [plain, secure, { host: "h2c.test", port: 81, protocol: "h2c" }];
        // The servers are added through the runtime API.
        await proxy.serve(web, [], {}, sleeping);
        const { backends } = await proxy.serve(web, [2], {}, sleeping);
        for (const { host } of [...web, ...web])
          expect((await proxy.visit(host, { agent })).status).toBe(200);
        await Promise.all(Array.from({ length: 64 }, () => proxy.visit(plain.host, { agent })));
        await waitFor(
          "the connections are closed",
          async () => (await run("ss", "-Htn", "state", "established", "dst", "127.0.0.2")).trim() === "",
        );
        await waitFor("consecutive requests share a connection", async () => {
          const first = await proxy.visit(plain.host, { agent });
          return first.seen?.fromPort === (await proxy.visit(plain.host, { agent })).seen?.fromPort;
        });
        expect((await proxy.driver.send("show stat -1 4 -1")).match(/_i-2_.*,no check,/g)).toHaveLength(3);
        const health = healthOf(backends, proxy.driver.homes, await readServers(proxy.driver.send));
        expect(health).toMatchObject(web.map(() => ({ replicas: [{ state: "up" }] })));
      } finally {
        agent.destroy();
        h2c.close();
      }
    });

    test("a WebSocket stays open while the sleep policy is added and removed", async () => {
      const site = { ...plain, redirect: false };
      const sockets: WebSocket[] = [];
      for (const policy of [{}, sleeping, {}]) {
        await proxy.serve([site], [2], {}, policy);
        const socket = new WebSocket(`ws://127.0.0.1:${proxy.http}/`, { headers: { host: site.host } });
        sockets.push(socket);
        await once(socket, "open");
      }
      for (const socket of sockets) {
        socket.send("hello");
        const [{ data }] = await once(socket, "message");
        expect(data).toBe("2 hello");
        socket.close();
      }
    });

    test("a waiting request succeeds when the sleep policy is removed", async () => {
      await proxy.serve([plain], [2], {}, sleeping);
      const wake = await ignoreSyns();
      const answer = proxy.visit(plain.host, { body });
      await untilAttempts("_i-2_", 1);
      await proxy.serve([plain], [2]);
      await wake();
      expect((await answer).seen?.n).toBe(2);
    });
  },
);
