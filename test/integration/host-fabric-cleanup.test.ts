/**
 * Tests that the host fabric cleans up and leaves other state alone: after crashes, next to other software,
 * and under load.
 */
import { afterEach, beforeEach, describe, expect, mock, spyOn, test } from "bun:test";
import { mkdirSync, readFileSync, readdirSync, readlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { HostFabric } from "../../src/adapters/fabrics/host/host-fabric.ts";
import { interfacePrefix } from "../../src/adapters/fabrics/host/kernel-names.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import type { PortSpec } from "../../src/model/deployment/spec.ts";
import { FabricError, type Endpoint, type Fabric } from "../../src/ports/fabric.ts";
import { createRng } from "../../src/core/rng.ts";
import { isLong, runSeed } from "../rounds.ts";
import { PacketFilter } from "../../src/adapters/fabrics/host/kernel/packet-filter.ts";
import { runNft } from "../../src/adapters/fabrics/host/nft-table.ts";
import { NamespaceRules } from "../../src/adapters/fabrics/host/rules/namespace-rules.ts";
import { openNetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import { NetlinkSocket } from "../../src/linux/network/netlink.ts";
import { waitFor } from "../wait-for.ts";
import { makeFabricRig, openNetwork, quiet, run, type FabricRig } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { NetworkParties } from "./network-parties.ts";
import { shortTimerClock } from "./short-timer-clock.ts";

const runsHere = canRun("host fabric cleanup", networkPrograms);
const addressOf = (last: number): string => `fd12:3456:789a:bcde:f012:3456:0:${last.toString(16)}`;
const web: PortSpec = { container: 80, published: 18080, protocol: "tcp" };

/** Lists all leftovers in this thread's network namespace, and the mounts below `path`. */
async function leftovers(path: string): Promise<readonly string[]> {
  const [links, v4, v6, local, tables] = await Promise.all([
    run("ip", "-br", "link"),
    run("ip", "route"),
    run("ip", "-6", "route"),
    run("ip", "-6", "route", "show", "table", "local"),
    run("nft", "list", "ruleset"),
  ]);
  const lines = [links, v4, v6, local, tables, readFileSync("/proc/self/mounts", "utf8")].map((text) =>
    text.split("\n"),
  );
  const [link = [], ...rest] = lines;
  const mounts = rest.pop() ?? [];
  return [
    ...link.filter((line) => !line.startsWith("lo ")),
    ...rest.flat().filter((line) => !line.includes("dev lo ")),
    ...mounts.filter((line) => line.includes(path)),
  ].filter((line) => line !== "");
}

/**
 * Returns a key for a number. The keys are spread out like real ones, because the key determines where an
 * agent starts searching for addresses.
 */
function spread(number: number): string {
  return (Math.imul(number, 0x9e37_79b1) >>> 0).toString(16).padStart(8, "0");
}

/**
 * Returns the processes with this name in this network namespace. A killed agent's nft keeps running briefly.
 */
function running(name: string): readonly string[] {
  const here = readlinkSync("/proc/thread-self/ns/net");
  return readdirSync("/proc").filter((pid) => {
    try {
      return (
        readFileSync(`/proc/${pid}/comm`, "utf8").trim() === name &&
        readlinkSync(`/proc/${pid}/ns/net`) === here
      );
    } catch {
      return false;
    }
  });
}

describe.if(runsHere)("host fabric cleanup", () => {
  let rig: FabricRig;
  let parties: NetworkParties;

  const attach = (
    id: string,
    last: number,
    ports: readonly PortSpec[] = [],
    fabric: Fabric = rig.fabric,
  ): Promise<Endpoint> => fabric.attach({ id, owner: `shop/${id}`, ipv6: addressOf(last), ports });

  beforeEach(async () => {
    rig = await makeFabricRig();
    parties = new NetworkParties();
  });
  afterEach(async () => {
    await parties.dispose();
    await rig.dispose();
  });

  test.each([
    { where: "of replica network setup", part: "fabric", from: 0, every: isLong ? 1 : 7 },
    // The first steps are the same as in the case above.
    { where: "of overlay setup", part: "overlay", from: 40, every: isLong ? 7 : 29 },
  ])("the next agent cleans up after an agent killed before any step $where", async (how) => {
    const atOnce = isLong ? 8 : 2;
    const victim = join(import.meta.dir, "fabric-victim.ts");
    let survivors = 0;
    // The seed chooses the steps before which the agent dies.
    let deadly = how.from + createRng(runSeed).int(how.every);
    while (survivors === 0) {
      const outcomes = await Promise.all(
        Array.from({ length: atOnce }, async (_, index) => {
          const step = deadly + index * how.every + 1;
          const key = spread(step);
          const statePath = join(rig.options.statePath, key);
          mkdirSync(statePath);
          const options = { ...rig.options, key, statePath };
          const child = Bun.spawn(
            [process.execPath, victim, JSON.stringify(options), String(step), how.part],
            { stdio: ["ignore", "pipe", "inherit"] },
          );
          const output = await new Response(child.stdout).text();
          await child.exited;
          return { options, said: output, signal: child.signalCode };
        }),
      );
      await waitFor("no nft runs", async () => (running("nft").length === 0 ? true : undefined));
      for (const { options, said: output, signal } of outcomes) {
        expect(output === "survived" || signal === "SIGKILL").toBeTrue();
        if (output === "survived") survivors += 1;
        const { fabric, overlay } = openNetwork(options);
        for (const { id } of await fabric.list()) await fabric.detach(id);
        await overlay.leave();
        await fabric.close();
        expect(readdirSync(join(options.statePath, "endpoints"))).toEqual([]);
      }
      expect({ deadly, left: await leftovers(rig.options.statePath) }).toEqual({ deadly, left: [] });
      deadly += atOnce * how.every;
    }
    // Three endpoints take at least this many steps. Fewer would mean that some steps are not counted.
    expect(deadly).toBeGreaterThan(60);
  });

  test("an agent without replicas leaves nothing behind, even after concurrent calls", async () => {
    const place = { node: "10".repeat(16), fleetPrefix: "fd123456", block: "10.208.4.0/23" };
    for (let round = 0; round < 3; round += 1) {
      const { fabric, overlay } = openNetwork(rig.options);
      await Promise.all([fabric.list(), overlay.join(place), fabric.list()]);
      await fabric.close();
      expect(await leftovers(rig.options.statePath)).toEqual([]);
    }
  });

  test("the replicas of a dead node share one conntrack dump, and so do concurrent detaches", async () => {
    const { fabric, overlay } = openNetwork(rig.options);
    try {
      await overlay.join({ node: "10".repeat(16), fleetPrefix: "fd123456", block: "10.208.4.0/23" });
      const replicas = [1, 2, 3].map((replica) => ({
        replica,
        node: "20".repeat(16),
        ipv4: `10.208.6.1${replica}`,
        ipv6: `fd12:3456:7::${replica}`,
      }));
      const service = {
        deployment: "ab".repeat(16),
        name: "shop/web",
        ipv6: "fd12:3456:7::ffff:ffff",
        ports: [],
      };
      await overlay.setService({ ...service, replicas });
      await overlay.setService({ ...service, replicas: [] });
      using dumps = spyOn(NetlinkSocket.prototype, "pages");
      for (const { ipv6 } of replicas) await overlay.closeConnections([ipv6]);
      expect(dumps.mock.calls.filter(([what]) => what.includes("lost replicas"))).toHaveLength(1);

      for (const { replica, ipv6 } of replicas)
        await fabric.attach({ id: `web-${replica}`, owner: "shop/web", ipv6, ports: [web] });
      using deletions = spyOn(PacketFilter.prototype, "deleteReplicaConntrack");
      await Promise.all(replicas.map(({ replica }) => fabric.detach(`web-${replica}`)));
      expect(deletions.mock.calls.map(([addresses]) => addresses.length)).toEqual([6]);
    } finally {
      await overlay.leave();
      await fabric.close();
    }
  });

  test("a replica's new address gets isolation rules even if nft fails during the change", async () => {
    const [libc, nft] = [openNetworkCalls(), mock(runNft)];
    const openNetlink = (family: number) => new NetlinkSocket(libc, family);
    const rules = new NamespaceRules({ runNft: nft, openNetlink }, { table: "isolation" });
    try {
      const replica = { owner: "shop/web", ipv4: "10.210.0.2", ipv6: addressOf(1) };
      const readdressed = [{ ...replica, fleetIpv4: "10.208.4.9" }];
      await rules.write([replica]);
      await run("nft", "delete table inet isolation");
      nft.mockImplementation(() => Promise.reject(new Error("nft timed out")));
      expect(await rules.write(readdressed).catch(String)).toContain("nft timed out");
      nft.mockImplementation(runNft);
      await rules.setLocalReplicas(readdressed);
      expect(await run("nft", "list table inet isolation")).toContain("10.208.4.9");
    } finally {
      rules.close();
      libc.close();
    }
  });

  test("many attaches and detaches leak no kernel state, files or file descriptors", async () => {
    await attach("first", 1, [web]);
    await rig.fabric.detach("first");
    const filesBefore = readdirSync("/proc/self/fd").length;
    const perLane = isLong ? 20 : 8;
    const lanes = Array.from({ length: 10 }, async (_, lane) => {
      for (let round = 0; round < perLane; round += 1) {
        const id = `web-${lane}-${round}`;
        const published = 20_000 + lane * perLane + round;
        await attach(id, 2 + lane * perLane + round, [{ container: 80, published, protocol: "tcp" }]);
        await rig.fabric.detach(id);
      }
    });
    await Promise.all(lanes);
    expect(await rig.fabric.list()).toEqual([]);
    expect(await leftovers(rig.options.statePath)).toEqual([]);
    expect(readdirSync(rig.options.statePath).toSorted()).toEqual(["endpoints", "netns"]);
    expect(readdirSync(join(rig.options.statePath, "netns"))).toEqual([]);
    // Leaking one descriptor per endpoint would add 80 or more. Descriptors of exited children stay open
    // until garbage collection.
    expect(readdirSync("/proc/self/fd").length).toBeLessThan(filesBefore + 50);
  });

  test("a fabric changes no sysctl until it has an endpoint, and then logs the changes", async () => {
    const forwarding = ["ipv4/ip_forward", "ipv6/conf/all/forwarding"].map((name) => `/proc/sys/net/${name}`);
    for (const path of forwarding) writeFileSync(path, "0");
    await rig.fabric.list();
    await rig.fabric.portHolder({ port: 18080, protocol: "tcp" });
    expect(forwarding.map((path) => readFileSync(path, "utf8"))).toEqual(["0\n", "0\n"]);
    expect(await leftovers(rig.options.statePath)).toEqual([]);
    const output: unknown[] = [];
    const log = { ...quiet, info: (...line: readonly unknown[]) => void output.push(line) };
    const fabric = new HostFabric({ clock: new SystemClock(), log }, rig.options);
    await attach("a", 1, [], fabric);
    expect(forwarding.map((path) => readFileSync(path, "utf8"))).toEqual(["1\n", "1\n"]);
    expect(JSON.stringify(output)).toMatch(/ipv4\/ip_forward=1.*ipv6\/conf\/all\/forwarding=1/);
    await fabric.detach("a");
    await fabric.close();
  });

  test("without nft, attach fails with the package to install and leaves nothing behind", async () => {
    // With forwarding off, the routing guard would fail before anything is created.
    for (const name of ["ipv4/ip_forward", "ipv6/conf/all/forwarding"])
      writeFileSync(`/proc/sys/net/${name}`, "1");
    const path = process.env["PATH"];
    process.env["PATH"] = "/nonexistent";
    const refused = await attach("a", 1, [web])
      .catch((error: unknown) => error)
      .finally(() => (process.env["PATH"] = path));
    expect(refused).toBeInstanceOf(FabricError);
    expect(String(refused)).toContain("install the nftables package");
    expect(await rig.fabric.list()).toEqual([]);
    await waitFor("nothing remains", async () =>
      (await leftovers(rig.options.statePath)).length === 0 ? true : undefined,
    );
    expect(readdirSync(rig.options.statePath).toSorted()).toEqual(["endpoints", "netns"]);
  });

  test("a firewall that drops forwarded packets is reported", async () => {
    const chain = (name: string, hook: string, policy: string) =>
      run("nft", `add chain ip filter ${name} { type filter hook ${hook} priority 0; policy ${policy}; }`);
    await run("nft", "add table ip filter");
    await Promise.all([
      chain("FORWARD", "forward", "drop"),
      chain("INPUT", "input", "drop"),
      chain("MORE", "forward", "accept"),
    ]);
    const output: unknown[] = [];
    const log = { ...quiet, warn: (...line: readonly unknown[]) => void output.push(line) };
    const fabric = new HostFabric({ clock: shortTimerClock(200), log }, rig.options);
    await attach("a", 1, [], fabric);
    await attach("b", 2, [], fabric);
    expect(output).toEqual([
      [
        expect.stringContaining("firewall"),
        { chains: "ip filter FORWARD", allow: "interfaces mstr-*", next: expect.any(String) },
      ],
    ]);
    // Docker sets such a policy when it starts, possibly after the agent.
    await chain("LATER", "forward", "drop");
    await waitFor("the later chain is reported", async () => (output.length === 2 ? true : undefined));
    expect(output[1]).toMatchObject([expect.any(String), { chains: "ip filter FORWARD, ip filter LATER" }]);
    await fabric.detach("a");
    await fabric.detach("b");
    await fabric.close();
    await run("nft", "delete table ip filter");
  });

  test("two fleets on one machine do not interfere", async () => {
    const outside = await parties.addNeighbour();
    const statePath = join(rig.options.statePath, "other");
    const other = new HostFabric(
      { clock: new SystemClock(), log: quiet },
      { ...rig.options, statePath, key: "0123abcd" },
    );
    const a = await attach("a", 1, [web]);
    const refused = await attach("a", 2, [web], other).catch((error: unknown) => error);
    expect(refused).toBeInstanceOf(FabricError);
    expect(String(refused)).toContain(`18080/tcp is taken by another fleet's agent`);
    expect(String(refused)).toContain(`muster-${rig.options.key}`);
    expect(await other.portHolder({ port: 18080, protocol: "udp" })).toBeUndefined();
    const places = ["10.99.0.1", "fd99::1"].map((address) => ({
      address,
      port: 18082,
      protocol: "tcp" as const,
    }));
    const atAddresses = places.map(({ address }) => ({ ...web, published: 18082, address }));
    await attach("at", 3, atAddresses);
    for (const place of places) {
      expect(await other.portHolder(place)).toContain("another fleet's agent");
      expect(await other.portHolder({ ...place, port: 18083 })).toBeUndefined();
    }
    expect(await other.portHolder({ port: 18082, protocol: "tcp", address: "10.99.0.9" })).toBeUndefined();
    const b = await attach("a", 2, [{ ...web, published: 18081 }], other);
    expect(b.ipv4).not.toBe(a.ipv4);
    await parties.serve(a.networkNamespace, 80, "a");
    await parties.serve(b.networkNamespace, 80, "b");
    for (const host of ["10.99.0.1", "fd99::1"]) {
      expect(await parties.request(outside, "tcp", host, 18080)).toStartWith("a ");
      expect(await parties.request(outside, "tcp", host, 18081)).toStartWith("b ");
      // The fleets reach each other through published ports, as neighbours do, but not directly.
      expect(await parties.request(b.networkNamespace, "tcp", host, 18080)).toStartWith("a ");
    }
    expect(await parties.requestBriefly(b.networkNamespace, "tcp", a.ipv4, 80)).toBeUndefined();
    await other.detach("a");
    await other.close();
    expect(await parties.request(outside, "tcp", "10.99.0.1", 18080)).toBe("a 10.99.0.2");
    expect(await parties.request(undefined, "tcp", "::1", 18080)).toStartWith("a ");
    const tables = (await run("nft", "list", "tables")).replace("table inet muster-routing\n", "");
    expect(tables).toBe(`table inet muster-${rig.options.key}\n`);
  });

  test("foreign tables and interfaces are left unchanged", async () => {
    await run("nft", "add table inet mine; add chain inet mine c { type filter hook forward priority 0; }");
    await run("nft", "add rule inet mine c tcp dport 1 drop; add table inet muster");
    await run("ip", "link", "add", `${interfacePrefix}mine`, "type", "veth");
    const before = await leftovers(rig.options.statePath);
    await Promise.all([1, 2, 3].map((last) => attach(`web-${last}`, last)));
    await rig.fabric.close();
    const next = rig.open();
    for (const { id } of await next.list()) await next.detach(id);
    expect(await leftovers(rig.options.statePath)).toEqual(before);
  });

  test("flushed tables are restored automatically, and immediately for a new endpoint", async () => {
    const fabric = new HostFabric({ clock: shortTimerClock(40), log: quiet }, rig.options);
    const a = await attach("a", 1, [web], fabric);
    await parties.serve(a.networkNamespace, 80, "a");
    await run("nft", "flush", "ruleset");
    await waitFor("the published port responds again", () =>
      parties.requestBriefly(undefined, "tcp", "127.0.0.1", 18080),
    );
    await run("nft", "flush", "ruleset");
    await attach("b", 2, [{ ...web, published: 18081 }], fabric);
    expect(await parties.request(undefined, "tcp", "127.0.0.1", 18080)).toStartWith("a ");
    await run("nft", "flush", "ruleset");
    await fabric.detach("b");
    await fabric.detach("a");
    await fabric.close();
    expect(await leftovers(rig.options.statePath)).toEqual([]);
  });

  test("the fabric avoids an address range that the host uses, and adopts the uplink's MTU", async () => {
    await parties.addNeighbour(1_400);
    await run("ip", "addr", "add", "10.210.3.1/24", "dev", "up0");
    await run("ip", "route", "add", "default", "via", "10.99.0.2");
    const a = await attach("a", 1);
    expect(a.ipv4).toStartWith("172.30.");
    expect(await run("nsenter", `--net=${a.networkNamespace}`, "ip", "link", "show", "eth0")).toContain(
      "mtu 1400",
    );
    expect(
      (await run("ip", "-o", "link")).split("\n").filter((line) => line.includes(interfacePrefix)),
    ).toEqual([expect.stringContaining("mtu 1400")]);
  });

  test("IPv6 is enabled on our interfaces even if off by default, and router advertisements from replicas are ignored", async () => {
    writeFileSync("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1");
    writeFileSync("/proc/sys/net/ipv6/conf/default/accept_ra", "2");
    const a = await attach("a", 1, [web]);
    await parties.serve(a.networkNamespace, 80, "a");
    expect(await parties.request(undefined, "tcp", a.ipv6, 80)).toStartWith("a ");
    const link =
      readdirSync("/proc/sys/net/ipv6/conf").find((name) => name.startsWith(interfacePrefix)) ?? "";
    expect(readFileSync(`/proc/sys/net/ipv6/conf/${link}/accept_ra`, "utf8")).toBe("0\n");
  });
});
