/**
 * Tests of the certificate manager against Pebble, with a real store. A small server responds to challenges
 * in place of the proxies.
 */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { MusterClient } from "../../src/client/muster-client.ts";
import { defined } from "../../src/model/assert.ts";
import { followCertificates } from "../../src/addons/ingress/certificates/follow.ts";
import { Dns } from "../../src/addons/ingress/certificates/dns.ts";
import { manageCertificates } from "../../src/addons/ingress/certificates/reconciler.ts";
import { selfCheck } from "../../src/addons/ingress/certificates/self-check.ts";
import { certificateId } from "../../src/addons/ingress/certificates/renewal-info.ts";
import { nothingServed, pairFor } from "../../src/addons/ingress/certificates/served.ts";
import { keyOf, type Kind } from "../../src/addons/ingress/certificates/stored.ts";
import type { Values } from "../../src/addons/addon.ts";
import { createMemoryNode, type MemoryNode } from "../memory-node.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { acmeProblem, startAcmeFront } from "./acme-front.ts";
import { canRun } from "./machine-needs.ts";
import { pebblePrograms, startPebble } from "./pebble-rig.ts";

describe.skipIf(!canRun("ACME certificates", pebblePrograms))("certificates by ACME", () => {
  const self = { namespace: "muster", name: "entrance" };
  const ended = new AbortController();
  const ingressControllers: (() => Promise<void>)[] = [];
  const logged: string[] = [];
  let served = nothingServed;
  let onProof: (() => unknown) | undefined;
  let node: MemoryNode;
  let client: MusterClient;
  let pebble: Awaited<ReturnType<typeof startPebble>>;
  let following: Promise<void>;
  let proxy: Bun.Server<undefined>;

  beforeAll(async () => {
    proxy = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      async fetch({ url, headers }) {
        const isAuthority = headers.get("user-agent") !== "muster";
        if (isAuthority) await onProof?.();
        // This name reaches the server only from inside the network.
        if (isAuthority && url.includes("split.")) return new Response("a stranger's words");
        // This name reaches the server only from outside the network.
        if (!isAuthority && url.includes("router.")) return new Response("the router's own page");
        return new Response(`${url.split("/").at(-1)}.${served.thumbprint}`);
      },
    });
    pebble = await startPebble(defined(proxy.port, "the port"));
    node = await createMemoryNode();
    client = new MusterClient(node.socketPath);
    following = followCertificates(
      { client, self, values: pebble.values, signal: ended.signal },
      (next) => (served = next),
    );
  });
  afterEach(async () => {
    for (const stop of ingressControllers.splice(0)) await stop();
    onProof = undefined;
  });
  afterAll(async () => {
    ended.abort();
    await following;
    await Promise.all([pebble.close(), node.close(), proxy.stop(true)]);
  });

  /**
   * Starts an ingress controller, which writes nothing once killed. `diesAt` selects a write at which it is
   * killed instead.
   */
  function ingressController(
    hosts: readonly string[],
    values: Values = {},
    diesAt?: (key: string, text: string) => boolean,
  ) {
    const life = new AbortController();
    const own = new MusterClient(node.socketPath);
    const put = own.stores.put.bind(own.stores);
    own.stores.put = async (store, key, text, conditions) => {
      if (diesAt?.(key, String(text)) === true) life.abort();
      life.signal.throwIfAborted();
      return put(store, key, text, conditions);
    };
    const all = { ...pebble.values, mail: "ann@example.org", ...values };
    const done = manageCertificates(
      { client: own, self, values: all, signal: life.signal, log: (line) => logged.push(line) },
      { wanted: () => hosts, challengePort: defined(proxy.port, "the port") },
    );
    const kill = (): Promise<void> => (life.abort(), done);
    ingressControllers.push(kill);
    return { done, kill };
  }

  const point = (host: string, address = "127.0.0.1") =>
    pebble.tellDns("add-a", { host, addresses: [address] });
  const pemOf = (host: string) => served.pairs.get(host)?.pem;
  const isServed = (host: string) =>
    waitFor(`${host} is served`, () => pemOf(host) !== undefined || notYet(logged.slice(-12).join("\n")));
  const isNoted = (host: string, words: string) =>
    waitFor(
      `${host} has the note ${words}`,
      () => served.notes.get(host)?.message.includes(words) === true,
    ).catch((error: unknown) => {
      throw new Error(logged.join("\n"), { cause: error });
    });
  async function stored(kind: Kind, host: string): Promise<Record<string, unknown>> {
    const { bytes } = defined(await client.stores.get(self, keyOf(kind, host)), host);
    return JSON.parse(Buffer.from(bytes).toString());
  }
  function costs() {
    const before = pebble.counts();
    return () => [pebble.counts().orders - before.orders, pebble.counts().certificates - before.certificates];
  }

  test("two controllers place one order, and misconfigured names report why and are ordered only once fixed", async () => {
    const cost = costs();
    const stranger = Bun.serve({
      hostname: "127.0.0.2",
      port: defined(proxy.port, "the port"),
      fetch: () => new Response("a stranger's words"),
    });
    ingressControllers.push(() => stranger.stop(true));
    await Promise.all([
      point("shop.test"),
      point("other.test", "127.0.0.2"),
      point("closed.test", "127.0.0.3"),
    ]);
    const hosts = ["late.test", "other.test", "closed.test", "nas.local", "*.nohook.test", "shop.test"];
    ingressController(hosts);
    ingressController(hosts);
    await isServed("shop.test");
    await isNoted("late.test", "late.test has no address in DNS");
    await isNoted("other.test", "127.0.0.2 responds for other.test, but is not part of this fleet");
    await isNoted("closed.test", "127.0.0.3:80 refuses connections");
    await isNoted("nas.local", "no certificates for .local names");
    await isNoted("*.nohook.test", "no DNS hook");
    expect(cost()).toEqual([1, 1]);
    await point("late.test");
    await isServed("late.test");
    expect(cost()).toEqual([2, 2]);
  });

  const hasOrder = (key: string, text: string) => key.startsWith(keyOf("attempt")) && text.includes('"url"');
  test.each([
    ["placed", 2],
    ["written", 1],
    ["answered", 1],
    ["made", 1],
  ])("a controller killed when the order is %s uses %d order and one certificate", async (step, orders) => {
    const [host, cost] = [`${step}.test`, costs()];
    await point(host);
    const first = ingressController([host], {}, (key, text) => {
      if (step === "written" && hasOrder(key, text)) queueMicrotask(() => void first.kill());
      return step === "placed" ? hasOrder(key, text) : step === "made" && key === keyOf("ordered", host);
    });
    if (step === "answered") onProof = () => void first.kill();
    await first.done;
    expect(await client.stores.get(self, keyOf("ordered", host))).toBeUndefined();
    ingressController([host]);
    await isServed(host);
    expect(cost()).toEqual([orders, 1]);
  });

  test("a slow validation is requested only once", async () => {
    const [host, before] = ["distant.test", pebble.counts()];
    await point(host);
    onProof = () => waitFor("the controller polls again", () => pebble.counts().looks >= before.looks + 3);
    ingressController([host]);
    await isServed(host);
    expect(pebble.counts().proofs - before.proofs).toBe(1);
  });

  test("the old certificate is served until renewal completes", async () => {
    const [host, cost] = ["renewed.test", costs()];
    await point(host);
    const first = ingressController([host]);
    await isServed(host);
    await first.kill();
    const old = pemOf(host);
    await client.stores.put(
      self,
      keyOf("ordered", host),
      JSON.stringify({ ...(await stored("ordered", host)), renewAtMs: 0 }),
    );
    await ingressController([host], {}, (key) => key === keyOf("ordered", host)).done;
    expect((await stored("ordered", host))["pem"]).toBe(old);
    ingressController([host]);
    await waitFor("the certificate is renewed", () => pemOf(host) !== old);
    expect(cost()).toEqual([2, 2]);
    await waitFor(
      "the unused certificate is marked",
      async () => "unwantedSinceMs" in (await stored("ordered", "shop.test")),
    );
  });

  test("a failed validation does not echo the foreign server's response, and its backoff survives a restart", async () => {
    const cost = costs();
    await Promise.all([point("split.test"), point("next.test")]);
    const first = ingressController(["split.test"]);
    await isNoted("split.test", "a response that is not from this fleet");
    await first.kill();
    ingressController(["split.test", "next.test"]);
    await isServed("next.test");
    expect(cost()).toEqual([2, 1]);
    expect(logged.join()).not.toContain("stranger");
  });

  test("a wildcard is validated by the hook's record at the CNAME target, and the record is removed", async () => {
    const asked: string[] = [];
    const hook = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      async fetch(request) {
        const { fqdn, value } = (await request.json()) as { fqdn: string; value: string };
        const { pathname } = new URL(request.url);
        asked.push(`${pathname} ${fqdn} ${atob(request.headers.get("authorization")?.slice(6) ?? "")}`);
        return pebble.tellDns(pathname.endsWith("present") ? "set-txt" : "clear-txt", { host: fqdn, value });
      },
    });
    ingressControllers.push(() => hook.stop(true));
    await pebble.tellDns("set-cname", { host: "_acme-challenge.wild.test", target: "proofs.test" });
    ingressController(["*.wild.test"], { "dns-hook": `http://ann:p%40ss@127.0.0.1:${hook.port}/dns/` });
    await isServed("*.wild.test");
    expect([...new Set(asked)]).toEqual([
      "/dns/present proofs.test. ann:p@ss",
      "/dns/cleanup proofs.test. ann:p@ss",
    ]);
  });

  /** Starts a DNS hook that rejects names containing `foreign`. */
  function startHook() {
    const asked: string[] = [];
    const hook = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      async fetch(request) {
        const { fqdn, value } = (await request.json()) as { fqdn: string; value: string };
        const isPresent = request.url.endsWith("present");
        if (isPresent) asked.push(fqdn);
        if (fqdn.includes("foreign")) return new Response("no such zone", { status: 500 });
        return pebble.tellDns(isPresent ? "set-txt" : "clear-txt", { host: fqdn, value });
      },
    });
    ingressControllers.push(() => hook.stop(true));
    return { asked, values: { "dns-hook": `http://127.0.0.1:${hook.port}` } };
  }

  test("the hook validates names where HTTP-01 fails, and nothing is ordered below a wildcard", async () => {
    const [cost, { asked, values }] = [costs(), startHook()];
    await Promise.all([point("home.test", "127.0.0.3"), point("split.hook.test"), point("a.home.test")]);
    const ordered = ["home.test", "*.home.test", "split.hook.test"];
    ingressController([...ordered, "a.home.test"], values);
    for (const host of ordered) await isServed(host);
    expect(asked.toSorted()).toEqual(
      ["home.test", "home.test", "split.hook.test"].map((host) => `_acme-challenge.${host}.`),
    );
    expect(pairFor(served, "a.home.test")?.pem).toBe(pemOf("*.home.test"));
    expect(cost()).toEqual([4, 3]);
  });

  test("a name outside the hook's zones falls back to HTTP-01 with the same order", async () => {
    const [host, cost, { asked, values }] = ["foreign.router.test", costs(), startHook()];
    await point(host);
    ingressController([host], values);
    await isServed(host);
    expect([asked.length, ...cost()]).toEqual([1, 1, 1]);
  });

  test("the check follows a CDN's redirect to HTTPS, and no other redirect", async () => {
    const secure = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      tls: pebble.tlsFiles,
      fetch: ({ url }) => new Response(`${url.split("/").at(-1)}.PRINT`),
    });
    const plain = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      fetch: ({ url }) => Response.redirect(`https://cdn.test${new URL(url).pathname}`, 301),
    });
    ingressControllers.push(
      () => secure.stop(true),
      () => plain.stop(true),
    );
    const looking = {
      dns: new Dns(pebble.values.resolver),
      thumbprint: "PRINT",
      isPublic: false,
      machines: [],
      port: defined(plain.port, "the port"),
      securePort: defined(secure.port, "the port"),
    };
    await Promise.all([point("cdn.test"), point("moved.test")]);
    expect(await selfCheck("cdn.test", looking)).toEqual({ hasAddress: true });
    expect((await selfCheck("moved.test", looking)).obstacle?.message).toContain("is not part of this fleet");
  });

  function frontOfPebble(intercept: Parameters<typeof startAcmeFront>[1]): Values {
    const { authority, stop } = startAcmeFront(pebble, intercept);
    ingressControllers.push(stop);
    return { authority };
  }

  test("an order survives a 404 at each step, and a 409 for its challenge", async () => {
    const [host, cost] = ["lagging.test", costs()];
    const lagging = new Set(["my-order", "authZ", "finalize-order", "certZ"]);
    const values = frontOfPebble(async ({ path, forward }) => {
      const [, kind = ""] = path.split("/");
      if (lagging.delete(kind)) return acmeProblem(404, "malformed");
      return kind === "chalZ" && (await forward()).ok ? acmeProblem(409, "conflict") : undefined;
    });
    await point(host);
    ingressController([host], values);
    await isServed(host);
    expect([lagging.size, ...cost()]).toEqual([0, 1, 1]);
  });

  test("the CA's renewal window and --renew each replace a certificate, which is served until then", async () => {
    const host = "revoked.test";
    const [polled, replaced]: [string[], unknown[]] = [[], []];
    const values = frontOfPebble(({ path, payload }) => {
      if (path.startsWith("/renewal-info/")) {
        const startMs = Date.now() + (polled.push(path.split("/")[2] ?? "") === 1 ? -2 : 1_000) * 3_600_000;
        const [start, end] = [startMs, startMs + 3_600_000].map((ms) => new Date(ms).toISOString());
        return Response.json({ suggestedWindow: { start, end } }, { headers: { "retry-after": "7200" } });
      }
      if (path !== "/order-plz") return undefined;
      // Pebble rejects some nonces, and the request is then repeated.
      if (replaced.length === 0 || replaced.at(-1) !== payload["replaces"])
        replaced.push(payload["replaces"]);
      return polled.length === 2 && "replaces" in payload ? acmeProblem(409, "alreadyReplaced") : undefined;
    });
    await point(host);
    ingressController([host], values);
    await waitFor("the second certificate is served, and has its window", async () => {
      if (polled.length < 2 || certificateId(pemOf(host) ?? "") !== polled[1]) return false;
      return "renewalInfo" in (await stored("ordered", host));
    });
    expect(Object((await stored("ordered", host))["renewalInfo"]).pollAtMs).toBeGreaterThan(
      Date.now() + 3_600_000,
    );
    const second = pemOf(host);
    expect((await node.muster(`entrance certificate ${host} --renew`)).out).toContain("is requested");
    await waitFor("the third certificate is served", () => defined(pemOf(host), "a certificate") !== second);
    expect(replaced).toEqual([undefined, polled[0], polled[1], undefined]);
  });

  test("a refused contact address is named, with the command that changes it", async () => {
    const refusal = 'contact email has forbidden domain "example.org"';
    await point("contact.test");
    ingressController(
      ["contact.test"],
      frontOfPebble(({ payload }) =>
        "contact" in payload ? acmeProblem(400, "invalidContact", refusal) : undefined,
      ),
    );
    await isNoted("contact.test", `rejected the contact address in the mail parameter: ${refusal}`);
    expect(served.notes.get("contact.test")?.next).toContain("muster add ingress mail=");
  });

  test("changing the CA requests new certificates, and its Retry-After survives a restart", async () => {
    let requests = 0;
    const busy = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      tls: pebble.tlsFiles,
      fetch() {
        requests += 1;
        return Response.json({ detail: "come later" }, { status: 503, headers: { "retry-after": "3600" } });
      },
    });
    ingressControllers.push(() => busy.stop(true));
    const values = { authority: `https://127.0.0.1:${busy.port}/dir` };
    const first = ingressController(["shop.test"], values);
    await isNoted("shop.test", "the certificate authority returned 503: come later");
    await first.kill();
    ingressController(["shop.test", "late.test"], values);
    await isNoted("late.test", "come later");
    expect(served.notes.get("late.test")?.retryAtMs).toBeGreaterThan(Date.now() + 3_000_000);
    expect(requests).toBe(1);
    expect(pemOf("shop.test")).toBeDefined();
  });
});
