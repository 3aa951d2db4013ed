/** Tests of exact paths, CORS and TLS Secrets with a real HAProxy. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import { connect } from "node:tls";
import { runController } from "../../src/addons/ingress/controller.ts";
import { selfSigned } from "../../src/addons/tokens/self-signed.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import type { KubernetesObject } from "../../src/kubernetes/object.ts";
import { service, workload } from "../../src/kubernetes/translate/testing/objects.ts";
import { ingress, tlsSecret } from "../../src/kubernetes/translate/testing/routes.ts";
import { ingressKey as self } from "../../src/model/ingress/status.ts";
import { programCaller } from "../../src/model/permissions/program.ts";
import { authorize } from "../../src/server/permissions/programs.ts";
import { freePorts } from "../contract/free-port.ts";
import { createMemoryNode } from "../memory-node.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { DrivenHaproxy } from "./driven-haproxy.ts";
import { canRun } from "./machine-needs.ts";
import { RealHaproxy, startReplica } from "./real-haproxy.ts";

const hasHaproxy = canRun("the ingress's routes", ["haproxy"]);

describe.skipIf(!hasHaproxy)("HAProxy", () => {
  const [port = 0] = freePorts(1);
  let proxy: DrivenHaproxy;
  let replica: ReturnType<typeof startReplica>;
  beforeAll(async () => {
    [proxy, replica] = [new DrivenHaproxy(), startReplica(1, port)];
    const paths = ["/", "=/", "/a", "=/a", "=/b/"].map((name) => ({
      host: "a.test",
      path: name.replace("=", ""),
      exact: name.startsWith("="),
      headers: { site: name },
    }));
    const origins = ["https://one.test", "https://*.two.test:8443"];
    const users = [`ann:${await Bun.password.hash("secret", { algorithm: "bcrypt", cost: 4 })}`];
    const others = [
      { host: "a.test", path: "/admin", exact: true, users },
      { host: "a.test", path: "/absent", errorPercent: 100 },
      { host: "a.test", path: "/empty", backends: { none: 0 } },
      { host: "any.test", cors: { credentials: true } },
      { host: "some.test", users, cors: { origins, expose: ["X-Id"], maxAge: 0 } },
    ];
    await proxy.serve([...paths, ...others].map((one) => JSON.parse(JSON.stringify({ ...one, port }))));
  });
  afterAll(() => Promise.all([proxy.close(), replica.stop(true)]));

  test.each([
    ["/", "=/"],
    ["/a?x=/", "=/a"],
    ["/a/", "/a"],
    ["/a/x", "/a"],
    ["/ab", "/"],
    ["/b/", "=/b/"],
    ["/b", "/"],
    ["/admin/x", "/"],
  ])("routes %s to the site %s", async (path, site) =>
    expect((await proxy.visit(`a.test${path}`)).headers["site"]).toBe(site),
  );

  test.each([
    ["/admin", 401],
    ["//admin", 400],
    ["/%61dmin", 400],
    ["/absent/x", 500],
    ["/empty/x", 503],
  ])("responds to %s with %d", async (path, status) =>
    expect((await proxy.visit(`a.test${path}`)).status).toBe(status),
  );

  test("never sends the request's origin for *", async () => {
    expect(await proxy.visit("any.test", { headers: { origin: "https://one.test" } })).toMatchObject({
      status: 200,
      headers: { "access-control-allow-origin": "*", "access-control-allow-credentials": "true" },
    });
  });

  test.each([
    ["OPTIONS", 204],
    ["GET", 401],
  ])("adds CORS headers when %s without a password gets %d", async (method, status) => {
    const origin = "https://x.two.test:8443";
    const answer = await proxy.visit("some.test", { method, headers: { origin } });
    expect(answer).toMatchObject({
      status,
      headers: {
        "access-control-allow-origin": origin,
        "access-control-expose-headers": "X-Id",
        "access-control-max-age": "0",
        vary: "Origin",
      },
    });
    expect(answer.headers).not.toHaveProperty("access-control-allow-credentials");
  });

  test.each([
    "https://one.test.other.test",
    "https://onextest",
    "https://x.y.two.test:8443",
    "a, https://one.test",
  ])("does not allow the origin %s", async (origin) => {
    const { status, headers } = await proxy.visit("some.test", { method: "OPTIONS", headers: { origin } });
    expect([status, headers["access-control-allow-origin"]]).toEqual([401, undefined]);
  });
});

test.skipIf(!hasHaproxy || !isLong)(
  "a TLS Secret is served only for its namespace's hosts, through a renewal",
  async () => {
    const [http = 0, https = 0, statusPort = 0, closed = 0] = freePorts(4);
    const [node, proxy] = [await createMemoryNode({ images: ["app:1"] }), new RealHaproxy()];
    const client = new MusterClient(node.socketPath);
    const values = {
      "http-port": `${http}`,
      "https-port": `${https}`,
      authority: `https://127.0.0.1:${closed}/directory`,
      resolver: `127.0.0.1:${closed}`,
    };
    function start(): () => Promise<void> {
      const stop = new AbortController();
      const done = runController(
        { client, self, values, signal: stop.signal, log: () => {} },
        { directory: proxy.directory, statusPort },
      );
      return () => (stop.abort(), done);
    }
    async function apply(namespace: string, ...objects: KubernetesObject[]): Promise<void> {
      const texts = objects.map((one) =>
        JSON.stringify({ ...one, metadata: { ...one.metadata, namespace } }),
      );
      expect(await node.muster("apply -f -", texts.join("\n"))).toMatchObject({ code: 0 });
    }
    const application = (host: string) => [
      workload({ spec: "replicas: 0" }),
      service(),
      ingress({ host, secret: "tls" }),
    ];
    const idOf = (pem: string) => new X509Certificate(pem).fingerprint256;
    const servedFor = (servername: string) =>
      new Promise<string>((resolve) => {
        const socket = connect(
          { host: "127.0.0.1", port: https, servername, rejectUnauthorized: false },
          () => {
            resolve(socket.getPeerCertificate().fingerprint256);
            socket.destroy();
          },
        ).on("error", () => resolve("failed"));
      });
    const serves = (host: string, id: string) =>
      waitFor(`${host} has its certificate`, async () => (await servedFor(host)) === id);
    const rsa = await Bun.$`openssl req -x509 -nodes -newkey rsa:2048 -subj /CN=rsa.a.test -keyout -`.text();
    const [first, second] = [selfSigned("*.a.test"), selfSigned("*.a.test")];
    proxy.start();
    let stop = start();
    try {
      await apply("none", ...application("none.a.test"));
      await apply("rsa", ...application("rsa.a.test"), tlsSecret(rsa));
      await serves("rsa.a.test", idOf(rsa));
      await apply("shop", ...application("*.a.test"), tlsSecret(first));
      await serves("x.a.test", idOf(first));
      const fallback = await servedFor("unknown.test");
      expect([await servedFor("rsa.a.test"), await servedFor("none.a.test")]).toEqual([idOf(rsa), fallback]);

      const read =
        (deployment: string, namespace: string, name: string, method = "GET") =>
        () =>
          authorize(
            programCaller({ deployment, replica: 0, api: "read" }),
            { method, path: "/v1/documents/:namespace/:name", needs: "reveal" },
            { namespace, name },
            node.agent,
          );
      expect(read("muster/entrance", "shop", "Secret.tls")).not.toThrow();
      expect(read("muster/entrance", "shop", "Secret.tls", "PUT")).toThrow();
      expect(read("muster/entrance", "shop", "Secret.db")).toThrow();
      expect(read("muster/entrance", "none", "Secret.tls")).toThrow();
      expect(read("shop/entrance", "shop", "Secret.tls")).toThrow();

      // A write that bypasses the translation changes nothing, even for a restarted controller.
      await client.documents.put({ namespace: "rsa", name: "Secret.tls", content: selfSigned("rsa.a.test") });
      await stop();
      stop = start();
      const renewal = apply("shop", tlsSecret(second));
      const seen = new Set([idOf(first)]);
      await waitFor("the renewed certificate is served", async () =>
        seen.add(await servedFor("x.a.test")).has(idOf(second)),
      );
      await renewal;
      expect([seen.size, await servedFor("rsa.a.test")]).toEqual([2, idOf(rsa)]);

      await apply("shop", tlsSecret("damaged"));
      await serves("x.a.test", fallback);
    } finally {
      await stop();
      await Promise.all([proxy.close(), node.close()]);
    }
  },
);
