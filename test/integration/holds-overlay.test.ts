/** Tests of holds together with the overlay: services, the tunnel, the network policy and the gate. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { idleMsMax, scrapePort } from "../../src/model/deployment/sleep.ts";
import { replicaAddress } from "../../src/model/network/address.ts";
import type { Endpoint } from "../../src/ports/fabric.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { NetworkParties } from "./network-parties.ts";
import { fleetPrefix, OverlayRig, serviceOf, type OverlayMachine } from "./overlay-rig.ts";

const hold = { id: "web-0", metricsPort: 80 };
const pathOf = (namespace: string): string => `/run/netns/${namespace}`;

describe.if(canRun("holds in the overlay", networkPrograms))("holds in the overlay", () => {
  let rig: OverlayRig;
  let parties: NetworkParties;
  let near: OverlayMachine;
  let far: OverlayMachine;
  let web: Endpoint;
  let ipv4: string;
  /** A client replica and the service's IPv4 address, for `near` and `far`. */
  const clients: { readonly machine: OverlayMachine; readonly from: string; readonly service: string }[] = [];

  const connect = (): Promise<readonly string[]> =>
    rig.connect([{ replica: 0, node: near.node, ipv6: web.ipv6, ipv4 }]);
  const untilHeld = (): Promise<true> =>
    waitFor("a packet is held", async () =>
      (await rig.in(near.fabric, "ip", "-6", "neigh", "show", "fe80::9")).includes("INCOMPLETE"),
    );
  const closeWhenIdle = async (): Promise<void> => {
    await waitFor("the endpoint is idle", async () => (await near.holdsCall("idleMs", hold.id, 50)) === 50);
    await near.holdsCall("close", hold);
  };
  const expectHeld = async (...request: Parameters<NetworkParties["request"]>): Promise<void> => {
    const response = parties.request(...request);
    expect({ request, first: await Promise.race([untilHeld(), response]) }).toEqual({ request, first: true });
    await near.holdsCall("open", hold);
    expect(await response).toStartWith("web");
    await closeWhenIdle();
  };

  beforeAll(async () => {
    rig = await OverlayRig.make();
    parties = new NetworkParties();
    near = defined(rig.machines[0], "a machine");
    far = defined(rig.machines[1], "a machine");
    // The hold is older than the node's block, so the hold has to follow the endpoint's new IPv4 address.
    await near.attach(0);
    await near.holdsCall("close", hold);
    await Promise.all(rig.machines.map((machine) => machine.join()));
    web = await near.attach(0);
    ipv4 = defined(web.network, "an address in the block").ipv4;
    await parties.serve(web.networkNamespace, 80, "web");
    const services = await connect();
    for (const [index, machine] of [near, far].entries()) {
      const { networkNamespace: from } = await machine.attach(machine.number, []);
      clients.push({ machine, from, service: defined(services[index], "a service address") });
    }
  });
  afterAll(async () => {
    await parties?.dispose();
    await rig?.dispose();
  });

  test("the network policy applies to clients and scrapes, and a refused client neither wakes nor counts", async () => {
    for (const { machine, from } of clients) {
      const ipv6 = replicaAddress(fleetPrefix, "1".repeat(32), machine.number);
      await machine.fabricCall("attach", { id: "mon", owner: "ops/mon", ipv6, ports: [] });
      for (const host of [ipv4, web.ipv6]) {
        for (const port of [80, scrapePort])
          expect(await parties.request(`${machine.statePath}/netns/mon`, "tcp", host, port)).toBeUndefined();
        expect(await parties.request(from, "tcp", host, scrapePort)).toStartWith("web");
        expect(await parties.request(pathOf(near.namespace), "tcp", host, 80)).toStartWith("web");
      }
    }
    expect(await near.holdsCall("idleMs", hold.id, idleMsMax)).toBe(idleMsMax);
  });

  test.each(["tcp", "udp"] as const)(
    "%s clients are held on every path from both machines",
    async (protocol) => {
      for (const { machine, from, service } of clients) {
        const services = [service, serviceOf([]).ipv6];
        for (const host of [...services, ipv4, web.ipv6]) await expectHeld(from, protocol, host, 80);
        for (const host of services) await expectHeld(pathOf(machine.namespace), protocol, host, 80);
        for (const host of ["127.0.0.1", "::1"])
          await expectHeld(pathOf(machine.namespace), protocol, host, 8080);
        for (const host of [machine.ipv4, machine.ipv6])
          await expectHeld(pathOf(rig.outside), protocol, host, 8080);
      }
      expect((await near.view()).repairs).toEqual([]);
    },
  );

  test("a single datagram that arrives while the agent is dead is held until the next agent opens the hold", async () => {
    await near.kill();
    const response = rig.caller(rig.outside).request(`udp ${far.ipv4} 8080 1`);
    await untilHeld();
    await near.join();
    await connect();
    await near.holdsCall("close", hold);
    expect(await near.holdsCall("idleMs", hold.id, 1)).toBe(0);
    await near.holdsCall("open", hold);
    expect(await response).toEqual({ "web 10.77.0.100": 1 });
    await closeWhenIdle();
  });

  test("no client bypasses a closed hold while a flushed ruleset is repaired", async () => {
    await rig.in(near.fabric, "nft", "flush", "ruleset");
    await expectHeld(clients[0]?.from, "udp", ipv4, 80);
  });

  test("a trace passes for a port on which the held replica does not listen", async () => {
    const steps = await near.overlayCall("trace", {
      part: "arriving",
      to: web,
      port: { number: 81, protocol: "tcp" },
    });
    expect(steps).toMatchObject([{ passes: true }, { passes: true }, { at: "program", passes: true }]);
    const echo = await far.overlayCall("trace", { part: "whole", to: { node: near.node, ipv6: web.ipv6 } });
    expect(echo).toMatchObject([{ passes: true }]);
    expect(await near.holdsCall("idleMs", hold.id, 50)).toBe(50);
  });
});
