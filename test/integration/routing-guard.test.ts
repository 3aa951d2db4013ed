/** Tests that the forwarding which Muster enables does not make a machine a router, and that containers still work. */
import { afterEach, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import type { HostFabric } from "../../src/adapters/fabrics/host/host-fabric.ts";
import { readSysctl, writeSysctl } from "../../src/adapters/fabrics/host/kernel/sysctls.ts";
import { gatherFirewall } from "../../src/doctor/firewall/gather-firewall.ts";
import { waitFor } from "../wait-for.ts";
import { ipBatch, makeFabricRig, run, type FabricRig } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { NetworkParties } from "./network-parties.ts";

const sysctls = ["ipv4/ip_forward", "ipv6/conf/all/forwarding"] as const;
const main = join(import.meta.dir, "../../src/main.ts");

/** A namespace with a server on port 80, whose default route leads to the machine. */
interface Host {
  readonly path: string;
  readonly ipv4: string;
  readonly ipv6: string;
}

describe.skipIf(!canRun("routing guard", networkPrograms))("the routing guard", () => {
  let rig: FabricRig;
  let parties: NetworkParties;
  let neighbour: Host;
  let office: Host;

  /** Adds the host with the number `host` to the network `network`, through a link or the port of a bridge. */
  async function addHost(link: string, network: number, bridge?: string, host = 2): Promise<Host> {
    const path = parties.addNamespace(link);
    const [v4, v6] = [`10.98.${network}.`, `fd98:${network}::`];
    const gateway = bridge ?? link;
    await ipBatch(
      `link add ${link} up type veth peer name eth0 netns ${path}`,
      ...(bridge === undefined || host !== 2 ? [] : [`link add ${bridge} up type bridge`]),
      ...(bridge === undefined ? [] : [`link set ${link} master ${bridge}`]),
      `addr replace ${v4}1/24 dev ${gateway}`,
      `addr replace ${v6}1/64 dev ${gateway} nodad`,
    );
    await parties.ipBatchIn(
      path,
      "link set eth0 up",
      `addr add ${v4}${host}/24 dev eth0`,
      `addr add ${v6}${host}/64 dev eth0 nodad`,
      `route add default via ${v4}1`,
      `route add default via ${v6}1`,
    );
    await parties.serve(path, 80, link);
    return { path, ipv4: v4 + host, ipv6: v6 + host };
  }

  async function attach(fabric: HostFabric = rig.fabric, last = 1): Promise<void> {
    await fabric.attach({ id: "a", owner: "a", ipv6: `fd12:3456:789a:bcde:f012:3456:0:${last}`, ports: [] });
  }

  async function expectOpen(from: Host, to: Host): Promise<void> {
    for (const address of [to.ipv4, to.ipv6])
      await waitFor(`${address} responds`, () => parties.requestBriefly(from.path, "tcp", address, 80));
  }

  async function expectClosed(...pairs: readonly (readonly [from: Host, to: Host])[]): Promise<void> {
    await parties.expectNoResponse(
      pairs.flatMap(([from, to]) =>
        [to.ipv4, to.ipv6].flatMap((address) =>
          (["tcp", "udp"] as const).map((protocol) => [from.path, protocol, address, 80] as const),
        ),
      ),
    );
  }

  const dropped = async (): Promise<number | undefined> => (await gatherFirewall([], [])).unroutedPackets;

  beforeEach(async () => {
    rig = await makeFabricRig();
    for (const name of sysctls) writeSysctl(name, "0");
    // The kernel resolves no IPv6 neighbour for a forwarded packet while its link-local address is tentative.
    writeSysctl("ipv6/conf/default/accept_dad", "0");
    parties = new NetworkParties();
    neighbour = await addHost("eth0", 1);
    office = await addHost("eth1", 2);
  });

  afterEach(async () => {
    await parties.dispose();
    await rig.dispose();
  });

  test("a machine with a replica does not route, also without an agent, and doctor counts the packets", async () => {
    await attach();
    expect([...sysctls.map(readSysctl), await dropped()]).toEqual(["1", "1", 0]);
    await rig.fabric.close();
    await expectClosed([neighbour, office], [office, neighbour]);
    expect(await dropped()).toBeGreaterThan(0);
  });

  test.each([0, 1])("a machine that had only sysctl %d on routes only that IP version", async (index) => {
    writeSysctl(sysctls[index] ?? "", "1");
    await attach();
    const [open = "", closed = ""] = index === 0 ? [office.ipv4, office.ipv6] : [office.ipv6, office.ipv4];
    expect(await parties.request(neighbour.path, "tcp", open, 80)).toStartWith("eth1");
    await parties.expectNoResponse([[neighbour.path, "tcp", closed, 80]]);
    await rig.fabric.detach("a");
    expect(sysctls.map(readSysctl)).toEqual(index === 0 ? ["1", "0"] : ["0", "1"]);
  });

  test("a router is left alone until its administrator turns forwarding off", async () => {
    for (const name of sysctls) writeSysctl(name, "1");
    await attach();
    expect(await dropped()).toBeUndefined();
    await expectOpen(neighbour, office);
    for (const name of sysctls) writeSysctl(name, "0");
    await rig.fabric.managed.upkeep.reconcile();
    expect(sysctls.map(readSysctl)).toEqual(["1", "1"]);
    await expectClosed([neighbour, office]);
  });

  test.each(["flush ruleset", "flush table inet muster-routing"])(
    "the running agent and the next one restore the table after nft %s",
    async (command) => {
      await attach();
      await run("nft", command);
      await rig.fabric.managed.upkeep.reconcile();
      expect(await dropped()).toBe(0);
      expect(JSON.stringify(rig.fabric.managed.upkeep.repairs)).toContain("muster-routing");
      await rig.fabric.close();
      await run("nft", command);
      await attach(rig.open());
      expect(await dropped()).toBe(0);
    },
  );

  test("the agent restores its tables after each flush, without the periodic repair", async () => {
    spyOn(rig.fabric.managed.upkeep, "scheduleNext").mockImplementation(() => {});
    await attach();
    const tables = async (): Promise<string> =>
      (await run("nft", "list tables")).split("\n").toSorted().join();
    const before = await tables();
    for (const command of [
      "flush ruleset",
      "flush ruleset; add table inet filter; delete table inet filter",
    ]) {
      await run("nft", command);
      await waitFor("the tables are back", async () => (await tables()) === before || undefined);
    }
    await expectClosed([neighbour, office]);
  });

  test("forwarding stays off if the table cannot be written", async () => {
    const path = process.env["PATH"];
    process.env["PATH"] = "/nonexistent";
    const refusal = await attach()
      .catch(String)
      .finally(() => (process.env["PATH"] = path));
    expect(refusal).toContain("nftables");
    expect(sysctls.map(readSysctl)).toEqual(["0", "0"]);
  });

  test("routing: on removes the guard at the next start, and routing: off brings it back", async () => {
    await attach();
    await rig.fabric.close();
    const routing = rig.open({ routing: "on" });
    await attach(routing);
    await expectOpen(neighbour, office);
    await routing.close();
    await attach(rig.open());
    await expectClosed([neighbour, office]);
  });

  test("the last of two agents turns forwarding off and removes the table", async () => {
    writeSysctl("ipv4/conf/all/accept_redirects", "0");
    const second = rig.open({ key: "0badcafe", statePath: join(rig.options.statePath, "second") });
    await attach();
    await attach(second, 2);
    await rig.fabric.detach("a");
    expect([...sysctls.map(readSysctl), await dropped()]).toEqual(["1", "1", 0]);
    await second.detach("a");
    expect([...sysctls, "ipv4/conf/all/accept_redirects"].map(readSysctl)).toEqual(["0", "0", "0"]);
    expect(await run("nft", "list", "tables")).toBe("");
  });

  test("containers connect out and are reached only on published ports, also after the agent has left", async () => {
    const before = await addHost("veth0", 3, "podman0");
    await attach();
    await rig.fabric.detach("a");
    await run("nft", "flush ruleset");
    await waitFor("the agent without replicas restores the table", async () => (await dropped()) === 0);
    await rig.fabric.close();
    const after = await addHost("veth1234567", 4, "br-0123456789ab");
    await run(
      "nft",
      `add table ip docker; add chain ip docker in { type nat hook prerouting priority -100; }
       add rule ip docker in tcp dport 8080 dnat to ${after.ipv4}:80`,
    );
    await expectOpen(before, office);
    await expectOpen(after, neighbour);
    expect(await parties.request(neighbour.path, "tcp", "10.98.1.1", 8080)).toStartWith("veth1234567");
    await expectClosed([neighbour, before], [neighbour, after], [neighbour, office]);
  });

  test("a bridge with any name is for containers if its ports are, and other bridges only switch", async () => {
    await attach();
    const custom = await addHost("vethabcdef0", 3, "mail0");
    const lan = await addHost("eth2", 4, "br-dmz");
    const lanPeer = await addHost("eth3", 4, "br-dmz", 3);
    const oddlyNamed = await addHost("eth4", 5, "br-a+b");
    await rig.fabric.managed.upkeep.reconcile();
    await expectOpen(custom, office);
    await expectOpen(lan, lanPeer);
    await expectClosed([lan, office], [office, lan], [office, custom], [oddlyNamed, lan]);
  });

  test("a machine does not route between two subnets of one interface", async () => {
    await attach();
    await ipBatch("link add switch0 up type bridge");
    const [first, second] = [await addHost("port1", 3), await addHost("port2", 4)];
    await ipBatch(
      "link add eth5 up type veth peer name port5",
      ...["port1", "port2", "port5"].map((port) => `link set ${port} up master switch0`),
      ...["port1", "port2"].map((port) => `addr flush dev ${port}`),
      ...[3, 4].flatMap((n) => [
        `addr add 10.98.${n}.1/24 dev eth5`,
        `addr add fd98:${n}::1/64 dev eth5 nodad`,
      ]),
    );
    // Only the machine's own interface may answer ARP requests.
    writeSysctl("ipv4/conf/all/arp_ignore", "1");
    // After an ICMP redirect, the hosts would not need the machine.
    await run(
      "nft",
      `add table inet quiet; add chain inet quiet out { type filter hook output priority 0; }
       add rule inet quiet out icmp type redirect drop; add rule inet quiet out icmpv6 type nd-redirect drop`,
    );
    await expectClosed([first, second]);
    await rig.fabric.close();
    await run("nft", "delete table inet muster-routing");
    await expectOpen(first, second);
  });

  test("the command in Docker's drop-in enables forwarding behind a guard that the agent adopts", async () => {
    const container = await addHost("veth1234567", 3, "docker0");
    await run(process.execPath, main, "internal-forward");
    await expectOpen(container, office);
    await expectClosed([neighbour, office], [neighbour, container]);
    await run("nft", "flush ruleset");
    await attach();
    await expectClosed([neighbour, office]);
  });
});
