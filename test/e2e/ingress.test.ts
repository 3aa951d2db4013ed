/**
 * Tests of the ingress in a lab of three. Pebble issues certificates so short-lived that they are renewed
 * during the run. Requests continue while replicas, proxies and a machine go down.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { ingressKey } from "../../src/model/ingress/status.ts";
import { switchAddress4 } from "../../src/lab/switch.ts";
import { defined } from "../../src/model/assert.ts";
import { isLong, rounds } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { mustRun } from "./binary.ts";
import { IngressLab, missingForIngress, proxyByHand, selfSigned, defaultProxyTag } from "./ingress-lab.ts";
import { linesOf, siteManifest, visitsDuring } from "./ingress/client-load.ts";

const missing = missingForIngress();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const host = "shop.example.org";

describe.skipIf(missing.length > 0)("the ingress in a lab of three", () => {
  let lab: IngressLab;
  let firstSerial: string;
  let version = 1;
  const onSwitch = (...words: readonly string[]) => mustRun(lab.asClient(...words));
  const everywhere = () => ({ host, machines: lab.fleet.machines });

  beforeAll(async () => {
    lab = await IngressLab.up("entr3", 3, { lifeSeconds: 100 });
    await Promise.all([lab.pushProxy(), lab.point(host)]);
    const parameters = ["mail=ann@example.org", ...lab.authorityParameters];
    await lab.fleet.text("n1", "add", "entrance", ...parameters, "--timeout", "2m");
  });
  afterAll(async () => lab?.down());

  test("three machines serve the certificate from a single order", async () => {
    // The next test needs a replica on the ordering machine, even if that machine responds late to the
    // request for offers.
    await lab.apply({ ...(await siteManifest([host], version)), place: { perNode: 1 } });
    firstSerial = await lab.untilServed(host);
    expect(await lab.authorityCounts()).toEqual({ orders: 1, proofs: 1, certificates: 1 });
    for (const machine of lab.fleet.machines) {
      // A proxy may have the certificate before it knows of a ready replica.
      const out = await waitFor(`${machine} routes to a replica`, async () => {
        const got = await lab.curlAt(
          machine,
          `https://${host}/`,
          "--fail",
          "--header",
          "X-Forwarded-For: 192.0.2.7",
        );
        return got.code === 0 ? got.out : notYet(got.errors);
      });
      expect(JSON.parse(out)).toEqual({ version: "1", visitor: switchAddress4, body: "" });
    }
  });

  test("when the ordering machine dies, another completes the order and new requests succeed at the next address", async () => {
    const { fleet } = lab;
    const second = "second.example.org";
    const orderer = await lab.orderer();
    const machines = fleet.machines.filter((machine) => machine !== orderer);
    const survivor = defined(machines[0], "another machine");
    expect(fleet.containers("web").map(({ machine }) => machine)).toContain(orderer);
    await lab.point(second, [...machines, orderer]);
    // The CA's validation request hangs until the ordering machine is dead.
    await onSwitch(
      "nft",
      "table inet hold { chain out { type filter hook output priority 0; tcp dport 80 drop; }; }",
    );
    let diedMs = 0;
    // Streams are off, because a replica with more open streams than the others gets no requests, dead or
    // not.
    const { failures, done, longestMs } = await visitsDuring(
      lab,
      { host, machines, streams: false },
      async (betweenRequests) => {
        await lab.apply(await siteManifest([host, second], version), survivor);
        await waitFor("the validation has begun", async () => (await lab.authorityCounts()).proofs >= 2);
        // Take the link down first, to know the exact time of the failure.
        await betweenRequests(async () => {
          await onSwitch("ip", "link", "set", `p${orderer.slice(1)}`, "down");
          diedMs = Date.now();
        });
        await Promise.all([fleet.lab("kill", orderer), onSwitch("nft", "delete table inet hold")]);
        await lab.untilServed(second, machines);
      },
    );
    const fresh = failures.filter(({ beganMs }) => beganMs >= diedMs);
    console.log(
      `${JSON.stringify(done)}; ${failures.length - fresh.length} lost under way; slowest ${Math.round(longestMs)} ms`,
    );
    const counts = await lab.authorityCounts();
    await lab.start(orderer);
    await lab.untilServed(second);
    expect(linesOf(fresh, diedMs)).toEqual([]);
    // At least one request was routed to the dead replica, and waited until its death was detected.
    expect(longestMs).toBeGreaterThan(200);
    expect(counts).toEqual({ orders: 2, proofs: 2, certificates: 2 });
  });

  test("no request fails during continuous rolling updates, and only the application closes streams", async () => {
    const { failures, done, goodbyes, versions } = await visitsDuring(lab, everywhere(), async () => {
      for (let round = 0; round < rounds(1, 20); round += 1)
        await lab.apply(await siteManifest([host], ++version, { isBusy: round % 2 === 0 }));
    });
    console.log(`${JSON.stringify(done)}; goodbyes ${JSON.stringify(goodbyes)}`);
    expect(linesOf(failures)).toEqual([]);
    expect(versions).toContain(String(version));
    expect(Math.min(goodbyes.socket, goodbyes.events)).toBeGreaterThanOrEqual(6);
  });

  test("TLS is passed through by server name, and the PROXY protocol carries the client's address", async () => {
    const mail = "mail.example.org";
    const pem = await selfSigned(`DNS:${mail}`);
    const trusted = join(lab.fleet.directory, "mail.pem");
    await Bun.write(trusted, pem);
    const config = `frontend mail\n bind :::9993 v4v6 accept-proxy ssl crt /tls.pem\n http-request return status 200 content-type text/plain lf-string "%[src]"`;
    await lab.apply({
      ...{ name: "mail", ports: [9993], ...proxyByHand(await defaultProxyTag(), config, pem) },
      programs: { entrance: [{ host: mail, protocol: "tls", proxyProtocol: "v2" }] },
    });
    for (const machine of lab.fleet.machines) {
      await waitFor(`${machine} passes ${mail} through`, async () => {
        const { out, errors } = await lab.curlAt(machine, `https://${mail}/`, "--cacert", trusted);
        return out === switchAddress4 || notYet(out + errors);
      });
      // The same port still terminates TLS for other names.
      expect(JSON.parse((await lab.curlAt(machine, `https://${host}/`)).out).visitor).toBe(switchAddress4);
    }
  });

  test.if(isLong)(
    "a host whose replicas the proxy cannot reach is a problem of the ingress, until its port is corrected",
    async () => {
      const replica = proxyByHand(await defaultProxyTag(), "frontend web\n bind :::8080 v4v6", "unused");
      const declare = (port: number) =>
        lab.apply({ name: "typo", ...replica, hosts: [{ host: "typo.example.org", protocol: "tls", port }] });
      const problem = async () =>
        (await lab.fleet.client("n1").inspect(ingressKey)).replicas
          .flatMap(({ problems = [] }) => problems)
          .find(({ id }) => id.startsWith("backends:"));
      await declare(8081);
      expect((await waitFor("the problem is reported", problem)).message).toContain(
        "cannot reach any replica of default/typo for typo.example.org:443: connection refused",
      );
      expect(await lab.fleet.text("n1", "entrance", "typo.example.org")).toContain(
        "down: connection refused",
      );
      await declare(8080);
      await waitFor("the problem has cleared", async () => (await problem()) === undefined);
    },
  );

  test("no connection is refused while the ingress replicas are replaced", async () => {
    const { failures, done } = await visitsDuring(lab, { ...everywhere(), streams: false }, async () => {
      for (let round = 0; round < rounds(1, 5); round += 1)
        await lab.fleet.text("n1", "restart", "muster/entrance", "--wait", "--timeout", "3m");
    });
    console.log(JSON.stringify(done));
    expect(linesOf(failures)).toEqual([]);
  });

  test("the certificate is renewed, and three machines serve the same new one", async () => {
    expect(await lab.untilServed(host, lab.fleet.machines, firstSerial)).not.toBe(firstSerial);
  });
});
