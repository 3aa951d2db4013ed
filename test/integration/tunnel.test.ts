/** Tests of the tunnel on the real kernel, with three machines on one switch. */
import { afterEach, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { KernelTables } from "../../src/adapters/fabrics/host/tunnel/kernel-tables.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { deployment, inside, ip, nft, makeTunnelRig, type RigNode, type TunnelRig } from "./tunnel-rig.ts";

describe.if(canRun("the tunnel between machines", networkPrograms))("the tunnel between machines", () => {
  let rig: TunnelRig;
  beforeEach(async () => {
    rig = await makeTunnelRig();
  });
  afterEach(async () => {
    await rig.dispose();
  });

  /** The long timeout keeps a late reply on a busy machine from counting as lost. */
  const ping = async (from: RigNode, address: string, waitSeconds = 120): Promise<boolean> => {
    const program = ["busybox", "ping", "-c", "1", "-W", `${waitSeconds}`, address];
    return inside(from.inside, ...program).then(
      () => true,
      () => false,
    );
  };

  test("replicas of three machines reach each other by IPv4 and IPv6", async () => {
    await rig.connect();
    for (const from of rig.nodes)
      for (const to of rig.nodes) {
        expect(await ping(from, to.replica.ipv6)).toBe(true);
        expect(await ping(from, to.replica.ipv4)).toBe(true);
      }
    for (const { tunnel } of rig.nodes) {
      expect(await tunnel.repair()).toEqual([]);
      expect(tunnel.state()).toMatchObject({ mtuBytes: 1_430, problems: [] });
    }
  });

  test("traffic works in both directions after a long idle period", async () => {
    await rig.connect();
    const [first, second] = rig.nodes;
    expect(await ping(first, second.replica.ipv6)).toBe(true);
    expect(await ping(first, second.replica.ipv4)).toBe(true);
    for (const { fabric, inside: replica } of rig.nodes) {
      // Flush the entries that the kernel learned from traffic, which expire when idle. Configured entries
      // are permanent.
      for (const namespace of [fabric, replica])
        for (const family of ["-4", "-6"]) await inside(namespace, "ip", family, "neigh", "flush", "all");
      const entries = await inside(fabric, "bridge", "fdb", "show", "dev", "vx6");
      expect(
        entries
          .trim()
          .split("\n")
          .filter((entry) => !entry.includes("permanent")),
      ).toEqual([]);
    }
    expect(await ping(second, first.replica.ipv4)).toBe(true);
    expect(await ping(second, first.replica.ipv6)).toBe(true);
    for (const { tunnel } of rig.nodes) expect(await tunnel.repair()).toEqual([]);
  });

  test("a machine is reached at its new address, and a removed machine is cut off", async () => {
    await rig.connect();
    const [first, second, third] = rig.nodes;
    await ip(second.machine, "addr add fd77::22/64 dev eth0 nodad", "addr del fd77::2/64 dev eth0");
    const peers = [first.peer, { ...second.peer, address: "fd77::22" }, third.peer];
    for (const { tunnel } of rig.nodes) await tunnel.setPeers(peers);
    expect(await ping(first, second.replica.ipv6)).toBe(true);
    expect(await ping(second, third.replica.ipv4)).toBe(true);

    await first.tunnel.setPeers(peers.slice(0, 2));
    // The removed machine keeps sending, as if it had never learned of its removal.
    const pings = [
      ping(third, first.replica.ipv6, 1),
      ping(third, first.replica.ipv4, 1),
      ping(first, third.replica.ipv6, 1),
    ];
    expect(await Promise.all(pings)).toEqual([false, false, false]);
    expect(await ping(first, second.replica.ipv6)).toBe(true);
    await first.tunnel.setPeers(peers);
    expect(await ping(third, first.replica.ipv6)).toBe(true);
  });

  test("a peer address inside the fleet's network is never routed through the tunnel", async () => {
    await rig.connect();
    const [first, second, third] = rig.nodes;
    for (const address of ["fd12:3456:1::5", "10.208.4.2"]) {
      await first.tunnel.setPeers([{ ...second.peer, address }, third.peer]);
      expect(first.tunnel.state().problems).toEqual([
        `node-2 advertises ${address}, which is an address inside the fleet's network`,
      ]);
      expect(await ping(first, third.replica.ipv6)).toBe(true);
    }
    await first.tunnel.setPeers([second.peer, third.peer]);
    expect(await ping(first, second.replica.ipv4)).toBe(true);
  });

  test("a usable address is selected from those that a machine advertises", async () => {
    await rig.connect();
    const [first, second] = rig.nodes;
    // Docker uses the same bridge address on every machine.
    for (const { machine } of [first, second])
      await ip(
        machine,
        "link add docker0 type bridge",
        "link set docker0 up",
        "addr add 172.17.0.1/16 dev docker0",
      );
    const told = ["172.17.0.1", "198.51.100.7", "fd12:3456:1::5"];
    for (const [index, address] of told.entries()) {
      const otherAddresses = [...told.slice(index + 1), "fd77::2"];
      await first.tunnel.setPeers([{ ...second.peer, address, otherAddresses }]);
      expect(first.tunnel.state().problems).toEqual([]);
      expect(await ping(first, second.replica.ipv6)).toBe(true);
    }
    // This address is unused, which only a timeout reveals.
    await first.tunnel.setPeers([{ ...second.peer, address: "10.77.0.99", otherAddresses: ["fd77::2"] }]);
    expect(await ping(first, second.replica.ipv6, 1)).toBe(false);
    await waitFor("the next address is tried", async () => {
      await first.tunnel.repair();
      return (await ping(first, second.replica.ipv6, 1)) ? true : undefined;
    });
  });

  test("IPv4 and IPv6 machines work together in one fleet", async () => {
    const [first, second, third] = rig.nodes;
    const peers = [
      { ...first.peer, otherAddresses: ["10.77.0.1"] },
      { ...second.peer, otherAddresses: ["10.77.0.2"] },
      { ...third.peer, address: "10.77.0.3", otherAddresses: ["fd77::3"] },
    ];
    await rig.connect();
    for (const { tunnel } of rig.nodes) {
      await tunnel.setPeers(peers);
      expect(tunnel.state().problems).toEqual([]);
    }
    for (const from of rig.nodes)
      for (const to of rig.nodes) {
        expect(await ping(from, to.replica.ipv6)).toBe(true);
        expect(await ping(from, to.replica.ipv4)).toBe(true);
      }
  });

  test("adding a machine costs the same with 10 or 200 peers, and replies reach it", async () => {
    const [first, second] = rig.nodes;
    await second.tunnel.setPeers([first.peer]);
    second.tunnel.setReplicas(deployment, [first.replica]);
    const others = Array.from({ length: 200 }, (_, index) => ({
      node: `${(index + 1).toString(16).padStart(4, "0")}${"7".repeat(28)}`,
      name: `other-${index}`,
      address: `fd77::1:${index.toString(16)}`,
      block: `10.${209 + (index >> 7)}.${(index & 127) * 2}.0/23`,
    }));
    const changesFor = async (count: number): Promise<number> => {
      await first.tunnel.setPeers(others.slice(0, count));
      const before = rig.changes();
      await first.tunnel.setPeers([...others.slice(0, count), second.peer]);
      return rig.changes() - before;
    };
    const few = await changesFor(10);
    expect(await changesFor(200)).toBe(few);
    // The first node does not know that replica, so the reply is routed by the connection mark alone.
    expect(await ping(second, first.replica.ipv6)).toBe(true);
    expect(await ping(first, second.replica.ipv6, 1)).toBe(false);
  });

  test("connections to unused fleet addresses are refused immediately", async () => {
    await rig.connect();
    const [{ inside: replica, tunnel }] = rig.nodes;
    await tunnel.setPeers([], [rig.nodes[1].place.block]);
    /** Returns the replica's count of retransmitted TCP segments. */
    const repeated = async (): Promise<string | undefined> => {
      const [names = [], values = []] = (await inside(replica, "cat", "/proc/net/snmp"))
        .split("\n")
        .filter((line) => line.startsWith("Tcp: "))
        .map((line) => line.split(" "));
      return values[names.indexOf("RetransSegs")];
    };
    for (const address of [
      rig.nodes[1].replica.ipv6,
      "fd12:3456:1:2:3:4:5:6",
      "10.208.4.10",
      "10.208.2.99",
    ]) {
      const said = await inside(replica, "busybox", "nc", "-w", "5", address, "80").catch(String);
      expect([address, said]).toEqual([address, expect.stringContaining("refused")]);
      expect(await repeated()).toBe("0");
    }
  });

  test("a replica cannot inject tunnel packets with its machine's address", async () => {
    await rig.connect();
    const [first, second] = rig.nodes;
    await inside(first.machine, "sysctl", "-qw", "net.ipv4.ip_forward=1");
    await ip(first.machine, `route add ${first.place.block} via 169.254.1.3 dev mstr0`);
    await nft(
      first.machine,
      "table ip hide { chain leaving { type nat hook postrouting priority 100; ip saddr 10.208.0.0/12 masquerade; }; }",
    );
    await nft(
      second.machine,
      `table inet seen {
        counter other { }
        counter ours { }
        chain arriving { type filter hook prerouting priority -400; policy accept;
          ip saddr 10.77.0.1 udp dport 7441 @th,96,24 0x123456 counter name ours
          ip saddr 10.77.0.1 udp dport 7441 @th,96,24 0x654321 counter name other
        }
      }`,
    );
    const send = (network: string): Promise<string> => {
      const packet = `Buffer.from("08000000${network}00${"00".repeat(40)}", "hex")`;
      const script = `const socket = require("node:dgram").createSocket("udp4");
        socket.send(${packet}, 7441, "10.77.0.2", () => socket.close());`;
      return inside(first.inside, process.execPath, "-e", script);
    };
    await send("123456");
    await send("654321");
    const packets = async (counter: string): Promise<string | undefined> => {
      const said = await inside(second.machine, "nft", "list", "counter", "inet", "seen", counter);
      return /packets (\d+)/.exec(said)?.[1];
    };
    expect([await packets("ours"), await packets("other")]).toEqual(["0", "1"]);
  });

  test("repeating join does not rewrite the nftables rules", async () => {
    const { machine, fabric, place, tunnel } = rig.nodes[0];
    // A rewritten rule gets a new handle.
    const rules = () =>
      Promise.all([machine, fabric].map((side) => inside(side, "nft", "--handle", "list", "ruleset")));
    const before = await rules();
    await tunnel.join(place);
    expect(await rules()).toEqual(before);
    await nft(machine, "flush table inet muster-test");
    await tunnel.join(place);
    expect((await rules())[0]?.split("\n").length).toBe(before[0]?.split("\n").length);
  });

  test("routes that are deleted during a repair are restored by the next cycle, and the dumps then stop", async () => {
    await rig.connect();
    const [{ tunnel, fabric }] = rig.nodes;
    await ip(fabric, "route flush dev vx6");
    const { list } = KernelTables.prototype;
    using dumps = spyOn(KernelTables.prototype, "list").mockImplementationOnce(function (this: KernelTables) {
      const found = list.call(this);
      Bun.spawnSync(["ip", "-n", fabric, "-6", "route", "flush", "dev", "vx6"]);
      return found;
    });
    expect((await tunnel.repair()).join()).toContain("route to 10.208.4.0/23 was gone");
    expect((await tunnel.repair()).join()).toContain("route to fd12:3456:0:2020");
    await waitFor("a repair dumps no table", async () => {
      dumps.mockClear();
      await tunnel.repair();
      return dumps.mock.calls.length === 0;
    });
  });

  test("manually deleted state is restored and reported", async () => {
    await rig.connect();
    const [{ tunnel, fabric, machine }, second] = rig.nodes;
    const losses: readonly (readonly [string, string, ...string[]])[] = [
      [fabric, "link vx6 was gone", "ip", "link", "del", "vx6"],
      [fabric, "link vx6 was down", "ip", "link", "set", "vx6", "down"],
      // Peers expect the MAC address that is derived from the node ID.
      [fabric, "link vx6 had different settings", "ip", "link", "set", "vx6", "address", "02:00:00:00:00:01"],
      [fabric, "link vx6 had MTU 1000", "ip", "link", "set", "vx6", "mtu", "1000"],
      [fabric, "route to 10.208.4.0/23 was gone", "ip", "route", "flush", "dev", "vx6"],
      [fabric, "route to fd12:3456:0:2020", "ip", "-6", "route", "flush", "dev", "vx6"],
      [fabric, "rule 999 of IPv4 was gone", "ip", "rule", "flush"],
      [fabric, "neighbour fd12:3456:0:2020", "ip", "neigh", "flush", "nud", "permanent", "dev", "vx6"],
      [fabric, "forwarding entry of vx6", "bridge", "fdb", "del", "22:20:20:20:20:20", "dev", "vx6"],
      [
        machine,
        "2 elements of table muster-test",
        "nft",
        "flush",
        "set",
        "inet",
        "muster-test",
        "tunnel_members6",
      ],
      [
        fabric,
        "2 elements of table muster-test",
        "nft",
        "flush",
        "map",
        "inet",
        "muster-test",
        "tunnel_entry",
      ],
      [fabric, "route to 10.9.9.9/32 was unexpected", "ip", "route", "add", "10.9.9.9", "dev", "vx4"],
    ];
    for (const [namespace, told, ...command] of losses) {
      await inside(namespace, ...command);
      const repairs = await tunnel.repair();
      expect(repairs).toHaveLength(1);
      expect(repairs[0]).toStartWith(told);
      expect(await tunnel.repair()).toEqual([]);
      expect([told, await ping(rig.nodes[0], second.replica.ipv6)]).toEqual([told, true]);
      expect([told, await ping(second, rig.nodes[0].replica.ipv4)]).toEqual([told, true]);
    }
  });
});
