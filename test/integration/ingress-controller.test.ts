/**
 * Tests of the ingress controller between an in-memory agent and a real HAProxy. Replica addresses are fake,
 * so the sites only redirect.
 */
import { expect, test } from "bun:test";
import { connect } from "node:tls";
import { MusterClient } from "../../src/client/muster-client.ts";
import { ingressKey as self } from "../../src/model/ingress/status.ts";
import { keyOf } from "../../src/addons/ingress/certificates/stored.ts";
import { runController } from "../../src/addons/ingress/controller.ts";
import { selfSigned } from "../../src/addons/tokens/self-signed.ts";
import { createMemoryNode } from "../memory-node.ts";
import { waitFor } from "../wait-for.ts";
import { canRun } from "./machine-needs.ts";
import { RealHaproxy, visitAt } from "./real-haproxy.ts";
import { freePorts } from "../contract/free-port.ts";

const hasHaproxy = canRun("the ingress controller", ["haproxy"]);

async function rigOf(nodes: number) {
  const [http = 0, https = 0, statusPort = 0, nobody = 0] = freePorts(4);
  const node = await createMemoryNode({ nodes });
  const proxy = new RealHaproxy();
  const values = {
    "http-port": `${http}`,
    "https-port": `${https}`,
    authority: `https://127.0.0.1:${nobody}/directory`,
    resolver: `127.0.0.1:${nobody}`,
  };
  const client = new MusterClient(node.socketPath);
  function start(): () => Promise<void> {
    const stop = new AbortController();
    const done = runController(
      { client, self, values, signal: stop.signal, log: () => {} },
      { directory: proxy.directory, statusPort },
    );
    return () => (stop.abort(), done);
  }
  async function declare(namespace: string, ...hosts: readonly string[]): Promise<void> {
    const ingress = hosts.map((host) => ({ host, redirectTo: `${namespace}.test` }));
    const manifest = { name: "web", namespace, image: "web", replicas: 0, programs: { entrance: ingress } };
    expect((await node.muster("apply -f -", JSON.stringify(manifest))).code).toBe(0);
  }
  const redirectOf = async (host: string) =>
    (await visitAt(https, host).catch(() => undefined))?.headers.location;
  const status = () =>
    new Promise<unknown>((resolve) => {
      void Bun.connect({
        hostname: "127.0.0.1",
        port: statusPort,
        socket: {
          open: (socket) => void socket.write("\n"),
          data: (socket, line) => (resolve(JSON.parse(line.toString())), void socket.end()),
        },
      });
    });

  return { http, https, node, proxy, client, start, declare, leadOf: redirectOf, status };
}

test.skipIf(!hasHaproxy)("a host stays with its namespace across a controller restart", async () => {
  const { http, node, proxy, client, start, declare, leadOf: redirectOf, status } = await rigOf(1);
  proxy.start();
  let stop = start();
  try {
    await declare("zoo", "x.test");
    await waitFor(
      "x.test is routed to zoo",
      async () => (await redirectOf("x.test")) === "https://zoo.test/",
    );
    await waitFor(
      "the owners are stored",
      async () => (await client.stores.get(self, "owners")) !== undefined,
    );
    const challenge = () => visitAt(http, "x.test/.well-known/acme-challenge/a", { isPlain: true });
    await waitFor("the challenge is answered", async () => /^a\.[\w-]{43}$/.test((await challenge()).text));

    await stop();
    await declare("ant", "x.test", "y.test");
    expect(await redirectOf("x.test")).toBe("https://zoo.test/");
    stop = start();
    await waitFor("the routes change", async () => {
      expect(await redirectOf("x.test")).toBe("https://zoo.test/");
      return (await redirectOf("y.test")) === "https://ant.test/";
    });
    expect(await status()).toMatchObject({
      names: expect.arrayContaining([
        { host: "x.test", path: "/", deployment: "ant/web", ready: 0, takenBy: "zoo" },
      ]),
      invalid: [],
    });
  } finally {
    await stop();
    await Promise.all([proxy.close(), node.close()]);
  }
});

test.skipIf(!hasHaproxy)("a route change is acknowledged only after the proxy has applied it", async () => {
  const { node, proxy, client, start, declare, leadOf: redirectOf, status } = await rigOf(1);
  const answers: { readonly isKnown: boolean; readonly lead: string | undefined }[] = [];
  const took = client.ack.bind(client);
  client.ack = async (n) => {
    const lead = await redirectOf("x.test");
    const answer = await took(n);
    answers.push({ isKnown: answer.isKnown, lead });
    return answer;
  };
  await declare("zoo", "x.test");
  const stop = start();
  try {
    await waitFor("the status reports an unresponsive machine", async () =>
      JSON.stringify(await status()).includes('"silent"'),
    );
    expect(answers).toEqual([]);
    proxy.start();
    await waitFor("a response arrives", async () => answers.length > 0);
    expect(answers[0]).toEqual({ isKnown: true, lead: "https://zoo.test/" });
  } finally {
    await stop();
    await Promise.all([proxy.close(), node.close()]);
  }
});

test.skipIf(!hasHaproxy)(
  "a replica that starts while the store has no quorum serves its certificates",
  async () => {
    const { https, node, proxy, client, start, declare, leadOf: redirectOf } = await rigOf(3);
    const own = { host: "x.test", pem: selfSigned("kept"), notBeforeMs: 0, notAfterMs: 1 };
    await client.stores.put(self, keyOf("own", own.host), JSON.stringify(own), { secret: true });
    // The second write lets every member learn that the first is committed.
    await client.stores.put(self, "other", "1");
    await declare("zoo", "x.test");
    await waitFor(
      "the store has three voters",
      async () => (await client.stores.list())[0]?.voters.length === 3,
    );
    for (const other of node.world.nodes.slice(1)) node.world.powerOff(other);
    await waitFor(
      "a member serves stale reads",
      async () => (await client.stores.values(self, { stale: true })).freshness.source === "member",
    );
    const subject = () =>
      new Promise<unknown>((resolve) => {
        const options = { host: "127.0.0.1", port: https, servername: "x.test", rejectUnauthorized: false };
        const socket = connect(
          options,
          () => (resolve(socket.getPeerCertificate().subject.CN), socket.destroy()),
        );
        socket.on("error", () => resolve(undefined));
      });

    proxy.start();
    const stop = start();
    try {
      await waitFor("a certificate is served", async () => (await subject()) !== undefined);
      expect([await subject(), await redirectOf("x.test")]).toEqual(["kept", "https://zoo.test/"]);
    } finally {
      await stop();
      await Promise.all([proxy.close(), node.close()]);
    }
  },
);

test.skipIf(!hasHaproxy)(
  "an expired certificate is reported as a problem and a gauge until its name is gone",
  async () => {
    const { node, proxy, client, start, declare } = await rigOf(1);
    let [problems, expiries]: [string[], number[]] = [[], []];
    // Only a replica may report, and this controller runs as root.
    client.reportProblems = async (body) => (
      (problems = body.problems.map(({ id }) => id)),
      { isShown: true }
    );
    client.reportGauges = async (gauges) => {
      expiries = gauges.flatMap(({ name, value }) => (name.includes("expiry") ? value : []));
      return {};
    };
    const pair = { host: "old.test", pem: selfSigned("old"), notBeforeMs: 0, notAfterMs: 5_000 };
    await client.stores.put(self, keyOf("own", pair.host), JSON.stringify(pair));
    await declare("zoo", pair.host);
    proxy.start();
    const stop = start();
    try {
      await waitFor(
        "the problem and the gauge",
        () => problems.includes("certificate:old.test") && expiries[0] === 5,
      );
      expect((await node.muster("delete web --yes -n zoo")).code).toBe(0);
      await waitFor(
        "both are gone",
        () => !problems.includes("certificate:old.test") && expiries.length === 0,
      );
    } finally {
      await stop();
      await Promise.all([proxy.close(), node.close()]);
    }
  },
);

test.skipIf(!hasHaproxy)(
  "a released name goes to the next claimant, and a deployment with api does not share its paths",
  async () => {
    const { node, proxy, client, start, declare, leadOf: redirectOf } = await rigOf(1);
    proxy.start();
    const stop = start();
    const waitForRedirect = (target: string) =>
      waitFor(
        `x.test redirects to ${target}`,
        async () => (await redirectOf("x.test")) === `https://${target}.test/`,
      );
    const apply = async (name: string, ingress: readonly object[], more: object = {}) => {
      const manifest = {
        name,
        namespace: "ant",
        image: "web",
        replicas: 0,
        programs: { entrance: ingress },
        ...more,
      };
      expect((await node.muster("apply -f -", JSON.stringify(manifest))).code).toBe(0);
    };
    try {
      await declare("zoo", "x.test");
      await waitFor("the owner is stored", async () => {
        const stored = await client.stores.get(self, "owners");
        return Buffer.from(stored?.bytes ?? []).includes("zoo/web");
      });
      await declare("zoo", "other.test");
      await declare("ant", "x.test");
      await waitFor("the name is reserved", async () => {
        const stored = await client.stores.get(self, "owners");
        return Buffer.from(stored?.bytes ?? []).includes("unnamedSinceMs");
      });
      expect((await node.muster("entrance release x.test")).code).toBe(0);
      await waitForRedirect("ant");

      await apply("wide", [{ host: "*.test", redirectTo: "https://wide.example" }]);
      await apply("ui", [{ host: "x.test", path: "/ui", redirectTo: "ui.test" }], { api: "self" });
      await waitFor("the wildcard and the path are served", async () => {
        const leads = [await redirectOf("y.test"), await redirectOf("x.test/ui")];
        return leads.join() === "https://wide.example/,https://ui.test/ui";
      });
      expect(await redirectOf("x.test")).toBeUndefined();
    } finally {
      await stop();
      await Promise.all([proxy.close(), node.close()]);
    }
  },
);

test.skipIf(!hasHaproxy)(
  "the controller sends a report only once a deployment has had requests",
  async () => {
    const { https, node, proxy, client, start } = await rigOf(1);
    const calls: unknown[] = [];
    // Only a replica of the ingress may report, and this controller runs as root.
    client.reportTraffic = async (reports) => (calls.push(reports), {});
    await node.muster("apply -f -", "name: web\nimage: web\nreplicas: 0\nports: [80]\nhosts: [x.test]");
    proxy.start();
    const stop = start();
    try {
      const visit = async () => (await visitAt(https, "x.test").catch(() => undefined))?.status;
      await waitFor("a report", async () => calls.length > 0 || void (await visit()));
      expect(calls[0]).toEqual([expect.objectContaining({ deployment: "default/web", replicas: [] })]);
    } finally {
      await stop();
      await Promise.all([proxy.close(), node.close()]);
    }
  },
);
