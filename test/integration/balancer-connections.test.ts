/** Tests of connections through a service while replicas change, and after conntrack entries are deleted. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { statSync } from "node:fs";
import { ServiceAddresses, unusedKept } from "../../src/adapters/fabrics/host/services/service-addresses.ts";
import type { Balancer } from "../../src/adapters/fabrics/host/services/balancer.ts";
import { VirtualClock } from "../../sim/world/virtual-clock.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { BalancerRig, machineAddresses, namesOf, publishedAt, service, table } from "./balancer-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";

const repeat = (text: string, times: number): string[] => Array.from({ length: times }, () => text);

async function pass(clock: VirtualClock, milliseconds: number): Promise<void> {
  for (const end = clock.now() + milliseconds; clock.advance(end);) await new Promise(setImmediate);
}

describe.if(canRun("connections through services", networkPrograms))("connections through services", () => {
  let rig: BalancerRig;
  let balancer: Balancer;
  beforeEach(async () => {
    rig = await BalancerRig.make();
    balancer = await rig.open();
  });
  afterEach(async () => {
    await rig.dispose();
  });

  test("a restarted balancer forgets old addresses only once it has all services, and keeps that of a service just removed", async () => {
    const { ipv4 } = await balancer.setService(service);
    const addresses = new ServiceAddresses(rig.addressFile, () => balancer.range);
    for (let at = 0; at < 2 * unusedKept; at++) addresses.of(String(at).padStart(32, "0"), () => true);
    const { size } = statSync(rig.addressFile);
    const restarted = await rig.open();
    await restarted.reconcile();
    expect(await restarted.setService(service)).toEqual({ ipv4 });
    await restarted.removeService(service.deployment);
    await restarted.settled();
    await restarted.reconcile();
    expect(statSync(rig.addressFile).size).toBeLessThan(0.6 * size);
    expect(await restarted.setService(service)).toEqual({ ipv4 });
  });

  test("UDP traffic moves to another replica when its replica is removed, even from the same source port", async () => {
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1);
    const ports = publishedAt(8080);
    const { ipv4 } = await balancer.setService({ ...service, replicas: [a], ports });
    const outside = rig.caller(rig.neighbour);
    const inside = rig.caller(b.namespace);
    const responders = async (how = ""): Promise<readonly string[]> => {
      const answers = [
        await outside.request(`${how}udp-from 4000 10.99.0.1 8080`),
        await outside.request(`${how}udp-from 4000 fd99::1 8080`),
        await inside.request(`${how}udp-from 4000 ${ipv4} 80`),
        await inside.request(`${how}udp-from 4000 ${service.ipv6} 80`),
        // The replica stays reachable at its own address while it runs.
        await inside.request(`${how}udp-from 4001 ${a.ipv4} 80`),
      ];
      return answers.flatMap(namesOf).map((name) => name.split(" ")[0] ?? "");
    };
    expect(await responders()).toEqual(["a", "a", "a", "a", "a"]);
    const waitForResponders = (expected: readonly string[]): Promise<true> =>
      waitFor(expected.join(" "), async () => Bun.deepEquals(await responders("briefly "), expected));
    await balancer.setService({ ...service, replicas: [b], ports });
    await waitForResponders(["b", "b", "b", "b", "a"]);
    await balancer.setService({ ...service, replicas: [], ports });
    await waitForResponders([...repeat("ECONNREFUSED", 4), "a"]);
    await balancer.setService({ ...service, replicas: [a], ports });
    expect(await responders()).toEqual(["a", "a", "a", "a", "a"]);
  });

  /**
   * Starts connections by service address and published port, over IPv4 and IPv6. Resolves once each client
   * has retransmitted its SYN `retransmissions` times. The returned function waits for the responders' names.
   */
  async function connectAll(
    namespace: string,
    ipv4: string,
    retransmissions = 1,
  ): Promise<() => Promise<readonly string[]>> {
    const answers = [
      ...[ipv4, service.ipv6].map((host) => rig.caller(namespace).request(`open ${host} 80`)),
      ...machineAddresses.map((host) => rig.caller(rig.neighbour).request(`open ${host} 8080`)),
    ];
    for (const clients of [namespace, rig.neighbour])
      await waitFor("the clients retransmit their SYNs", async () => {
        const sockets = await rig.in(clients, "ss", "-Htni", "state", "syn-sent");
        const counts = [...sockets.matchAll(/ retrans:\d+\/(\d+)/g)];
        return counts.filter(([, count]) => Number(count) >= retransmissions).length === 2;
      });
    return async () => (await Promise.all(answers)).flatMap(namesOf).map((name) => name.split(" ")[0] ?? "");
  }

  /** Makes a replica ignore SYNs, like a replica that is waking. Returns a function that undoes this. */
  async function ignoreSyns(namespace: string): Promise<() => Promise<string>> {
    await rig.in(
      namespace,
      "nft",
      "table inet slow { chain input { type filter hook input priority 0; tcp dport 80 drop; }; }",
    );
    return () => rig.in(namespace, "nft", "delete table inet slow");
  }

  const waiting = { ...service, ports: publishedAt(8080), clientsWait: true } as const;

  test("with clientsWait, clients of an empty service reach its next replica, also across an agent restart", async () => {
    const a = await rig.addReplica("a", 0);
    const { ipv4 } = await balancer.setService(waiting);
    const next = await rig.open();
    const responders = await connectAll(a.namespace, ipv4);
    expect(await rig.caller(a.namespace).request(`briefly udp ${ipv4} 80 1`)).toEqual({ silence: 1 });
    await next.setService({ ...waiting, replicas: [a] });
    expect(await responders()).toEqual(repeat("a", 4));
  });

  test("waiting clients are refused once clientsWait is cleared", async () => {
    const a = await rig.addReplica("a", 0);
    const { ipv4 } = await balancer.setService(waiting);
    const responders = await connectAll(a.namespace, ipv4);
    await balancer.setService({ ...service, ports: waiting.ports });
    expect(await responders()).toEqual(repeat("ECONNREFUSED", 4));
  });

  test("with clientsWait, an unanswered SYN moves to the next replica as soon as its replica is removed", async () => {
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1);
    const respond = await ignoreSyns(a.namespace);
    // The clock does not advance, so no scheduled conntrack scan runs.
    const next = await rig.open(new VirtualClock());
    const { ipv4 } = await next.setService({ ...waiting, replicas: [a] });
    const responders = await connectAll(b.namespace, ipv4);
    await next.setService(waiting);
    await respond();
    await next.setService({ ...waiting, replicas: [b] });
    expect(await responders()).toEqual(repeat("b", 4));
  });

  test("conntrack cleanup keeps an unanswered SYN whose replica is still listed", async () => {
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1);
    const c = await rig.addReplica("c", 2);
    const respond = await ignoreSyns(a.namespace);
    const { ipv4 } = await balancer.setService({ ...waiting, replicas: [a] });
    const responders = await connectAll(b.namespace, ipv4, 3);
    // Removing c runs a scan. A client that lost its conntrack entry could then reach b.
    await balancer.setService({ ...waiting, replicas: [a, b, c] });
    await balancer.setService({ ...waiting, replicas: [a, b] });
    await respond();
    expect(await responders()).toEqual(repeat("a", 4));
  });

  test("a UDP flow stops when a published port moves to another address, even if the sender never pauses", async () => {
    const a = await rig.addReplica("a", 0);
    const ports = publishedAt(8080);
    await balancer.setService({ ...service, replicas: [a], ports });
    const outside = rig.caller(rig.neighbour);
    const responders = async (): Promise<readonly string[]> =>
      namesOf(await outside.request("udp-from 4000 10.99.0.1 8080")).map((name) => name.split(" ")[0] ?? "");
    expect(await responders()).toEqual(["a"]);
    const elsewhere = ports.map((port) => ({ ...port, address: "10.99.0.7" }));
    await balancer.setService({ ...service, replicas: [a], ports: elsewhere });
    expect(await responders()).toEqual(["ECONNREFUSED"]);
    await balancer.setService({ ...service, replicas: [a], ports });
    expect(await responders()).toEqual(["a"]);
  });

  test("a connection to a removed replica continues, and is reset once the replica stops responding", async () => {
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1);
    const { ipv4 } = await balancer.setService({ ...service, replicas: [a] });
    const hosts = [ipv4, service.ipv6];
    const callers = hosts.map(() => rig.caller(b.namespace));
    const direct = rig.caller(b.namespace);
    for (const [index, host] of hosts.entries()) await callers[index]?.request(`open ${host} 80`);
    await direct.request(`open ${a.ipv4} 80`);
    await balancer.setService({ ...service, replicas: [b] });
    const answers = await Promise.all(callers.map((caller) => caller.request("again")));
    expect(answers.flatMap(namesOf)).toEqual([`a ${b.ipv4}`, `a ${b.ipv6}`]);
    expect(namesOf(await direct.request("again"))).toEqual([`a ${b.ipv4}`]);
    // Simulate a power loss: the peer sends no FIN or RST.
    await rig.ip(a.namespace, "link set eth0 down");
    const isReset = callers.map((caller) =>
      waitFor("the connection is reset", async () => {
        const [answer] = namesOf(await caller.request("briefly again"));
        return answer === "ECONNRESET" ? true : undefined;
      }),
    );
    await Promise.all(isReset);
  });

  test("a connection attempt to a draining replica gets its late response, or is retried on another replica", async () => {
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1);
    const clock = new VirtualClock();
    const looking = await rig.open(clock);
    /** Packets for `a` queue in the fabric until `answer` resolves its neighbour entry. */
    const link = "mstr-r0";
    // By default the kernel gives up on a neighbour after three seconds, and rejects the queued packets.
    await rig.ip(rig.fabric, `ntable change name arp_cache dev ${link} mcast_probes 3600`);
    const keepWaiting = async (): Promise<void> => {
      await rig.ip(a.namespace, "link set eth0 arp off");
      await rig.ip(rig.fabric, `neigh flush dev ${link}`);
    };
    const isWaiting = (): Promise<true> =>
      waitFor("the first packet waits", async () => {
        const said = await rig.in(rig.fabric, "ip", "neigh", "show", a.ipv4, "dev", link);
        return said.includes("INCOMPLETE") ? true : undefined;
      });
    const answer = async (): Promise<void> => {
      const [, address] = /ether (\S+)/.exec(await rig.in(a.namespace, "ip", "link", "show", "eth0")) ?? [];
      await rig.ip(a.namespace, "link set eth0 arp on");
      await rig.ip(rig.fabric, `neigh replace ${a.ipv4} lladdr ${address} dev ${link} nud reachable`);
    };
    const { ipv4 } = await looking.setService({ ...service, replicas: [a] });
    // The balancer also deletes a conntrack entry whose timeout shows that it has waited for a real second.
    // Only the virtual clock should count here. The chain is flushed because it would restore the default
    // timeout.
    rig.set("netfilter/nf_conntrack_tcp_timeout_syn_sent", "3600");
    await rig.in(rig.fabric, "nft", "flush", "chain", "inet", table, "service_patience");
    const [late, never] = [rig.caller(b.namespace), rig.caller(b.namespace)];

    await keepWaiting();
    const asked = late.request(`open ${ipv4} 80`);
    await isWaiting();
    await looking.setService({ ...service, replicas: [b] });
    await pass(clock, 500);
    await answer();
    expect(namesOf(await asked)[0]).toBe(`a ${b.ipv4}`);

    await looking.setService({ ...service, replicas: [a] });
    await keepWaiting();
    const first = never.request(`open ${ipv4} 80`);
    await isWaiting();
    await looking.setService({ ...service, replicas: [b] });
    await pass(clock, 1_000);
    expect(namesOf(await first)[0]).toStartWith("b ");
  });

  test("a slow reader receives everything that a draining replica sends", async () => {
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1);
    const clock = new VirtualClock();
    const looking = await rig.open(clock);
    const { ipv4 } = await looking.setService({ ...service, replicas: [a] });
    const caller = rig.caller(b.namespace);
    await caller.request(`open ${ipv4} 80`);
    await caller.request("much");
    await waitFor("the caller's window is closed", async () =>
      (await rig.in(a.namespace, "ss", "--tcp", "--options")).includes("persist") ? true : undefined,
    );
    await looking.setService({ ...service, replicas: [b] });
    await pass(clock, 5_000);
    expect(namesOf(await caller.request("read"))).toEqual(["50000000 bytes"]);
  });

  test("a new connection that reuses the port of an entry being deleted is not affected", async () => {
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1);
    const clock = new VirtualClock();
    // Simulate a busy machine: each step of a conntrack scan takes so long that the scan pauses after it.
    let busyMs = 0;
    const looking = await rig.open({
      now: () => (busyMs += 10),
      wallMs: () => clock.wallMs(),
      at: (when, callback) => clock.at(clock.now() + when - busyMs, callback),
    });
    const { ipv4 } = await looking.setService({ ...service, replicas: [a] });
    const caller = rig.caller(b.namespace);
    await rig.ip(rig.fabric, `neigh replace ${a.ipv4} lladdr 02:00:00:00:00:01 dev mstr-r0`);
    expect(namesOf(await caller.request(`briefly open ${ipv4} 80 4000`))).toEqual(["silence"]);
    await caller.request("drop");
    await looking.setService({ ...service, replicas: [b] });
    const givenUp = looking.abandon([a]);
    await new Promise(setImmediate);

    rig.flushConntrack();
    expect(namesOf(await caller.request(`open ${ipv4} 80 4000`))[0]).toStartWith("b ");
    await pass(clock, 1_000);
    await givenUp;
    // Otherwise a connection without its conntrack entry would be routed to the same replica again.
    await looking.setService({ ...service, replicas: [] });
    expect(namesOf(await caller.request("again"))[0]).toStartWith("b ");
  });

  test("no connection is lost while replicas are added and removed", async () => {
    const replicas = [
      await rig.addReplica("a", 0),
      await rig.addReplica("b", 1),
      await rig.addReplica("c", 2),
    ];
    const { ipv4 } = await balancer.setService({ ...service, replicas, ports: publishedAt(8080) });
    const callers = [ipv4, service.ipv6, "10.99.0.1"].map((host) => ({
      host,
      caller: rig.caller(host === "10.99.0.1" ? rig.neighbour : replicas[0]?.namespace),
    }));
    const [times, changesMin] = isLong ? [500, 100] : [100, 36];
    const calling = { isOver: false, changes: 0 };
    const calls = Promise.all(
      callers.map(async ({ host, caller }) => {
        const rounds: Awaited<ReturnType<typeof caller.request>>[] = [];
        do rounds.push(await caller.request(`tcp ${host} ${host === "10.99.0.1" ? 8080 : 80} ${times}`));
        while (calling.changes <= changesMin || rounds.length < 5);
        return rounds;
      }),
    ).finally(() => {
      calling.isOver = true;
    });
    for (; !calling.isOver; calling.changes += 1) {
      await balancer.setService({
        ...service,
        replicas: replicas.toSpliced(calling.changes % 3, (calling.changes >> 1) % 3),
        ports: publishedAt(8080),
      });
      await new Promise(setImmediate);
    }
    for (const rounds of await calls) {
      for (const answers of rounds)
        expect(Object.values(answers).reduce((sum, count) => sum + count)).toBe(times);
      // On a busy machine a whole round may pass between two changes, and then it misses a replica.
      expect(new Set(rounds.flatMap(namesOf).map((name) => name[0]))).toEqual(new Set("abc"));
    }
  });

  test("an agent restart interrupts no connection", async () => {
    const replicas = [
      await rig.addReplica("a", 0),
      await rig.addReplica("b", 1),
      await rig.addReplica("c", 2),
    ];
    const wanted = { ...service, replicas, ports: publishedAt(8080) };
    const { ipv4 } = await balancer.setService(wanted);
    const outside = rig.caller(rig.neighbour);
    const inside = rig.caller(replicas[0]?.namespace);
    await outside.request("open 10.99.0.1 8080");
    await inside.request(`open ${ipv4} 80`);
    const ports = [4_001, 4_002, 4_003, 4_004, 4_005, 4_006];
    const responders = async (): Promise<readonly string[]> => {
      const answers = [await outside.request("again"), await inside.request("again")];
      for (const port of ports) {
        answers.push(await outside.request(`udp-from ${port} 10.99.0.1 8080`));
        answers.push(await inside.request(`udp-from ${port} ${service.ipv6} 80`));
      }
      return answers.flatMap(namesOf);
    };
    const before = await responders();
    expect(before.join()).not.toContain("E");
    balancer.close();
    const next = await rig.open();
    expect(await responders()).toEqual(before);
    await next.setService(wanted);
    await next.settled();
    await next.reconcile();
    expect(await responders()).toEqual(before);
  });

  test("an idle connection keeps working or is reset after its conntrack entry is deleted", async () => {
    const replicas = [await rig.addReplica("a", 0), await rig.addReplica("b", 1)];
    const { ipv4 } = await balancer.setService({ ...service, replicas, ports: publishedAt(8080) });
    const callers = Array.from({ length: 6 }, () => rig.caller(rig.neighbour));
    const inside = Array.from({ length: 6 }, () => rig.caller(replicas[0]?.namespace));
    await Promise.all(callers.map((caller) => caller.request("open 10.99.0.1 8080")));
    await Promise.all(inside.map((caller) => caller.request(`open ${ipv4} 80`)));
    rig.flushConntrack();
    const answers = await Promise.all([...callers, ...inside].map((caller) => caller.request("again")));
    for (const answer of answers.flatMap(namesOf)) expect(answer).toMatch(/^[ab] |^ECONNRESET$/);
  });

  test("a response arrives long after the client has half-closed the connection", async () => {
    for (const state of ["close_wait", "fin_wait"])
      rig.set(`netfilter/nf_conntrack_tcp_timeout_${state}`, "1");
    const a = await rig.addReplica("a", 0);
    const b = await rig.addReplica("b", 1);
    const { ipv4 } = await balancer.setService({ ...service, replicas: [b], ports: publishedAt(8080) });
    const asked = [
      ...[ipv4, service.ipv6].map((host) => rig.caller(a.namespace).request(`later ${host} 80`)),
      ...machineAddresses.map((host) => rig.caller(rig.neighbour).request(`later ${host} 8080`)),
    ];
    expect((await Promise.all(asked)).flatMap(namesOf).map((name) => name[0])).toEqual(["b", "b", "b", "b"]);
  });
});
