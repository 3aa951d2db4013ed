/** Tests of service addresses and published ports against the real kernel. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { serviceAddress } from "../../src/model/network/address.ts";
import { canonicalIpv6 } from "../../src/linux/network/addresses.ts";
import type { Balancer } from "../../src/adapters/fabrics/host/services/balancer.ts";
import {
  BalancerRig,
  fabricAddresses,
  fleetPrefix,
  machineAddresses,
  machineInside,
  namesOf,
  neighbour,
  otherNode,
  publishedAt,
  service,
  table,
} from "./balancer-rig.ts";
import { run } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";

const runsHere = canRun("balancer", networkPrograms);

const protocols = ["tcp", "udp"] as const;

describe.if(runsHere)("balancer", () => {
  let rig: BalancerRig;
  let balancer: Balancer;
  beforeEach(async () => {
    rig = await BalancerRig.make();
    balancer = await rig.open();
  });
  afterEach(async () => {
    await rig.dispose();
  });

  test("a service address reaches all replicas, including the calling replica", async () => {
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1);
    const c = await rig.addReplica("c", 2, otherNode);
    const { ipv4 } = await balancer.setService({ ...service, replicas: [a, b, c] });
    const caller = rig.caller(a.namespace);
    for (const protocol of protocols)
      for (const [version, host] of [ipv4, service.ipv6].entries()) {
        const own = [a.ipv4, a.ipv6][version];
        const answers = await caller.request(`${protocol} ${host} 80 60`);
        expect(namesOf(answers)).toEqual([`a ${fabricAddresses[version]}`, `b ${own}`, `c ${own}`]);
      }
    await balancer.setService({ ...service, replicas: [a] });
    for (const protocol of protocols)
      for (const [version, host] of [ipv4, service.ipv6].entries())
        expect(await caller.request(`${protocol} ${host} 80 100`)).toEqual({
          [`a ${fabricAddresses[version]}`]: 100,
        });
  });

  test("a service without replicas refuses connections immediately", async () => {
    const a = await rig.addReplica("a", 0);
    const { ipv4 } = await balancer.setService({ ...service, ports: publishedAt(8080) });
    const inside = rig.caller(a.namespace);
    const outside = rig.caller(rig.neighbour);
    for (const protocol of protocols) {
      for (const host of [ipv4, service.ipv6])
        expect(await inside.request(`${protocol} ${host} 80 3`)).toEqual({ ECONNREFUSED: 3 });
      for (const host of machineAddresses)
        expect(await outside.request(`${protocol} ${host} 8080 3`)).toEqual({ ECONNREFUSED: 3 });
    }
    // If the first SYN is not refused, the client retransmits it a second later.
    for (const namespace of [a.namespace, rig.neighbour]) {
      const counters = await run("nsenter", `--net=${namespace}`, "nstat", "-asz", "TcpExtTCPSynRetrans");
      expect(counters).toMatch(/TcpExtTCPSynRetrans +0 /);
    }
  });

  test("a published port works on every host address and preserves the client's address", async () => {
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1);
    await balancer.setService({ ...service, replicas: [b], ports: publishedAt(8080) });
    const callers = {
      outside: rig.caller(rig.neighbour),
      machine: rig.caller(undefined),
      replica: rig.caller(a.namespace),
    };
    for (const protocol of protocols)
      for (const [version, host] of machineAddresses.entries()) {
        const loopback = ["127.0.0.1", "::1"][version];
        const asked = await Promise.all([
          callers.outside.request(`${protocol} ${host} 8080 1`),
          callers.machine.request(`${protocol} ${host} 8080 1`),
          callers.replica.request(`${protocol} ${host} 8080 1`),
        ]);
        expect(asked.flatMap(namesOf)).toEqual([
          `b ${[neighbour.ipv4, neighbour.ipv6][version]}`,
          `b ${host}`,
          `b ${[a.ipv4, canonicalIpv6(a.ipv6)][version]}`,
        ]);
        expect(await callers.machine.request(`${protocol} ${loopback} 8080 1`)).toEqual({
          [`b ${machineInside[version]}`]: 1,
        });
      }
  });

  test("a port that prefers local replicas uses remote ones only as a fallback, while the service address uses all", async () => {
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1, otherNode);
    const outside = rig.caller(rig.neighbour);
    const inside = rig.caller((await rig.addReplica("c", 2)).namespace);
    const published = { ...service, ports: publishedAt(8080) };
    const expectRoutesTo = async (...names: readonly string[]): Promise<void> => {
      for (const [version, host] of machineAddresses.entries())
        expect(namesOf(await outside.request(`tcp ${host} 8080 40`))).toEqual(
          names.map((name) => `${name} ${[neighbour.ipv4, neighbour.ipv6][version]}`),
        );
    };
    const { ipv4 } = await balancer.setService({ ...published, replicas: [b, a], prefersOwn: true });
    await expectRoutesTo("a");
    expect(namesOf(await inside.request(`tcp ${ipv4} 80 40`))).toHaveLength(2);
    await balancer.setService({ ...published, replicas: [b], prefersOwn: true });
    await expectRoutesTo("b");
    await balancer.setService({ ...published, replicas: [b, a], prefersOwn: true });
    await expectRoutesTo("a");
    await balancer.setService({ ...published, replicas: [b, a] });
    await expectRoutesTo("a", "b");
  });

  test("a port moves between services regardless of the order of updates", async () => {
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1);
    const other = {
      ...service,
      deployment: "b".repeat(32),
      ipv6: serviceAddress(fleetPrefix, "b".repeat(32)),
    };
    const ports = publishedAt(8080);
    const outside = rig.caller(rig.neighbour);
    await balancer.setService({ ...service, replicas: [a], ports });
    await balancer.setService({ ...other, replicas: [b], ports });
    await balancer.removeService(service.deployment);
    expect(await outside.request("tcp 10.99.0.1 8080 1")).toEqual({ [`b ${neighbour.ipv4}`]: 1 });
    await balancer.setService({ ...service, replicas: [a], ports });
    await balancer.removeService(service.deployment);
    expect(await outside.request("tcp fd99::1 8080 1")).toEqual({ [`b ${neighbour.ipv6}`]: 1 });
  });

  test("a local port is unreachable from other machines", async () => {
    const a = await rig.addReplica("a", 0);
    await balancer.setService({ ...service, replicas: [a], ports: publishedAt(8080, true) });
    const outside = rig.caller(rig.neighbour);
    const machine = rig.caller(undefined);
    for (const protocol of protocols) {
      for (const host of machineAddresses)
        expect(await outside.request(`${protocol} ${host} 8080 1`)).toEqual({ ECONNREFUSED: 1 });
      for (const host of [...machineAddresses, "127.0.0.1", "::1"])
        expect(namesOf(await machine.request(`${protocol} ${host} 8080 1`))[0]).toStartWith("a ");
    }
  });

  test("a port bound to one address works only there, and another service can use it on another address", async () => {
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1);
    await run("ip", "address", "add", "10.99.0.7/32", "dev", "lo");
    const other = {
      ...service,
      deployment: "b".repeat(32),
      ipv6: serviceAddress(fleetPrefix, "b".repeat(32)),
    };
    const at = (address: string) => publishedAt(8080).map((port) => ({ ...port, address }));
    const ports = machineAddresses.flatMap(at);
    await balancer.setService({ ...service, replicas: [a], ports });
    await balancer.setService({ ...other, replicas: [b], ports: at("10.99.0.7") });
    const ask = async (host: string): Promise<readonly string[]> => {
      const callers = [rig.caller(undefined), rig.caller(a.namespace)];
      const asked = callers.flatMap((caller) =>
        protocols.map((protocol) => caller.request(`${protocol} ${host} 8080 1`)),
      );
      const answers = (await Promise.all(asked)).flatMap(namesOf);
      return [...new Set(answers.map((answer) => answer.split(" ")[0] ?? ""))];
    };
    for (const host of machineAddresses) expect(await ask(host)).toEqual(["a"]);
    expect(await ask("10.99.0.7")).toEqual(["b"]);
    expect(await rig.caller(undefined).request("tcp 127.0.0.1 8080 1")).toEqual({ ECONNREFUSED: 1 });
    // Also publishing the same port locally does not affect the other addresses.
    await balancer.setService({ ...service, replicas: [a], ports: [...ports, ...publishedAt(8080, true)] });
    for (const host of machineAddresses) expect(await ask(host)).toEqual(["a"]);
    expect(await ask("10.99.0.7")).toEqual(["b"]);
    expect(namesOf(await rig.caller(undefined).request("tcp 127.0.0.1 8080 1"))[0]).toStartWith("a ");
    await balancer.setService({ ...other, replicas: [b], ports: [] });
    expect(await rig.caller(a.namespace).request("tcp 10.99.0.7 8080 1")).toEqual({ ECONNREFUSED: 1 });
  });

  test("a host program that listens on a published port keeps it until it stops listening", async () => {
    const a = await rig.addReplica("a", 0);
    const stop = await rig.serve(undefined, 8080, "program");
    await balancer.setService({ ...service, replicas: [a], ports: publishedAt(8080) });
    const callers = [rig.caller(rig.neighbour), rig.caller(undefined)];
    const responders = async (): Promise<readonly string[]> => {
      const asked = callers.flatMap((caller) =>
        protocols.flatMap((protocol) =>
          machineAddresses.map((host) => caller.request(`${protocol} ${host} 8080 1`)),
        ),
      );
      const answers = (await Promise.all(asked)).flatMap(namesOf);
      return [...new Set(answers.map((answer) => answer.split(" ")[0] ?? ""))];
    };
    expect(await responders()).toEqual(["program"]);
    await stop();
    expect(await balancer.reconcile()).toEqual([]);
    expect(await responders()).toEqual(["a"]);
    await rig.serve(undefined, 8080, "program");
    await balancer.reconcile();
    expect(await responders()).toEqual(["program"]);
  });

  test("a replica with host networking gets its machine's connections as soon as it is ready", async () => {
    const ports = [{ container: 8080, published: 8080, protocol: "tcp" }] as const;
    await balancer.setService({ ...service, replicas: [], ports });
    await rig.serve(undefined, 8080, "host");
    await balancer.setService({ ...service, replicas: [await rig.addReplica("a", 0)], ports });
    expect(namesOf(await rig.caller(undefined).request("tcp 127.0.0.1 8080 1")).join()).toStartWith("host");
  });

  test("rules that another program removed or changed are repaired and reported", async () => {
    const a = await rig.addReplica("a", 0);
    const { ipv4 } = await balancer.setService({ ...service, replicas: [a], ports: publishedAt(8080) });
    expect(await balancer.reconcile()).toEqual([]);
    const nft = (...words: readonly string[]): Promise<string> => rig.in(rig.fabric, "nft", ...words);
    await nft(`delete element inet ${table} service_count4 { ${ipv4} }`);
    await nft(`add element inet ${table} service_slot4 { 10.223.9.9 . 0 : 10.9.9.9 }`);
    expect(await balancer.reconcile()).toEqual([`2 elements of table ${table}`]);
    expect(await nft("list", "map", "inet", table, "service_slot4")).not.toContain("10.9.9.9");
    await nft("flush", "chain", "inet", table, "service_inbound");
    expect(await balancer.reconcile()).toEqual([`rules of table ${table}`]);
    const outside = rig.caller(rig.neighbour);
    await run("nft", "flush", "ruleset");
    const datagram = "udp-from 4000 10.99.0.1 8080";
    expect(await outside.request(datagram)).toEqual({ ECONNREFUSED: 1 });
    expect(await balancer.reconcile()).toEqual([`rules of table ${table}`, `5 elements of table ${table}`]);
    expect(await outside.request(datagram)).toEqual({ [`a ${neighbour.ipv4}`]: 1 });
    // A service that was removed while the rules were missing is not restored.
    const other = {
      ...service,
      deployment: "b".repeat(32),
      ipv6: serviceAddress(fleetPrefix, "b".repeat(32)),
    };
    await balancer.setService({ ...other, replicas: [a], ports: publishedAt(8081) });
    await run("nft", "flush", "ruleset");
    await nft("flush", "ruleset");
    await balancer.removeService(other.deployment);
    await balancer.reconcile();
    expect(await outside.request("tcp 10.99.0.1 8081 1")).toEqual({ ECONNREFUSED: 1 });
    expect(namesOf(await outside.request("tcp 10.99.0.1 8080 1"))[0]).toStartWith("a ");
    // An update before the next periodic check also repairs the rules.
    await nft("flush", "ruleset");
    await balancer.setService({ ...service, replicas: [], ports: publishedAt(8080) });
    await balancer.setService({ ...service, replicas: [a], ports: publishedAt(8080) });
    for (const host of machineAddresses)
      expect(namesOf(await outside.request(`tcp ${host} 8080 1`))[0]).toStartWith("a ");
    expect(await balancer.reconcile()).toEqual([]);
  });

  test("a restarted agent sends no connection of an inherited service to a dead node's block", async () => {
    const replicas = [await rig.addReplica("far", 0, otherNode), await rig.addReplica("near", 1)];
    const { ipv4 } = await balancer.setService({ ...service, replicas });
    const next = await rig.open();
    const caller = rig.caller(undefined);
    const expectResponders = async (names: readonly string[]): Promise<void> => {
      for (const host of [ipv4, service.ipv6])
        expect(namesOf(await caller.request(`tcp ${host} 80 40`)).map((one) => one.split(" ")[0])).toEqual([
          ...names,
        ]);
    };
    await next.setDeadBlocks(["10.208.4.0/23"]);
    await expectResponders(["near"]);
    await next.setDeadBlocks([]);
    await expectResponders(["far", "near"]);
  });

  test("a restarted agent keeps existing services until it has received all of them", async () => {
    const a = await rig.addReplica("a", 0);
    const other = {
      ...service,
      deployment: "b".repeat(32),
      ipv6: serviceAddress(fleetPrefix, "b".repeat(32)),
    };
    const { ipv4 } = await balancer.setService({ ...service, replicas: [a], ports: publishedAt(8080) });
    const gone = await balancer.setService({ ...other, replicas: [a], ports: publishedAt(8081) });
    expect(gone.ipv4).not.toBe(ipv4);
    const next = await rig.open();
    const caller = rig.caller(undefined);
    const asked = [
      `tcp ${ipv4} 80 1`,
      "tcp 10.99.0.1 8080 1",
      `tcp ${gone.ipv4} 80 1`,
      "tcp 10.99.0.1 8081 1",
    ];
    const responders = async (): Promise<readonly string[]> =>
      (await Promise.all(asked.map((line) => caller.request(line))))
        .flatMap(namesOf)
        .map((name) => name.slice(0, 2));
    expect(await responders()).toEqual(["a ", "a ", "a ", "a "]);
    expect(await next.reconcile()).toEqual([]);
    expect(await next.setService({ ...service, replicas: [a], ports: publishedAt(8080) })).toEqual({ ipv4 });
    expect(await responders()).toEqual(["a ", "a ", "a ", "a "]);
    await next.settled();
    expect(await responders()).toEqual(["a ", "a ", "EC", "EC"]);
    await next.removeService(service.deployment);
    expect(await responders()).toEqual(["EC", "EC", "EC", "EC"]);
    await next.reconcile();
    for (const set of ["service_slot4", "service_slot6", "service_self4"])
      expect(await rig.in(rig.fabric, "nft", "list", "table", "inet", table)).not.toMatch(
        new RegExp(`${set} \\{[^}]*elements`),
      );
  });
});
