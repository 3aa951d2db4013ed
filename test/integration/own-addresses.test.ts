/** Tests of the addresses that an agent advertises when it listens on a wildcard address. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { networkInterfaces } from "node:os";
import {
  reachableAt,
  advertisedAddresses,
  withoutLocalAddresses,
} from "../../src/adapters/transports/tls/own-addresses.ts";
import { interfacePrefix, machineLink } from "../../src/adapters/fabrics/host/kernel-names.ts";
import { FloatingAddress } from "../../src/linux/network/floating-address.ts";
import { stableAddresses } from "../../src/linux/network/own-interfaces.ts";
import { floatingLifetimeSecondsMax } from "../../src/model/network/floating-ip.ts";
import { enterFreshNetwork, run } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";

describe.if(canRun("an agent's own addresses", networkPrograms))("an agent's own addresses", () => {
  let leave: () => void;
  beforeEach(async () => {
    leave = await enterFreshNetwork();
  });
  afterEach(() => leave());

  const addLink = async (name: string, ...addresses: readonly string[]): Promise<void> => {
    await run("ip", "link", "add", name, "type", "bridge");
    await run("ip", "link", "set", name, "up");
    for (const address of addresses) await run("ip", "address", "add", address, "dev", name, "nodad");
  };
  const advertised = (): readonly string[] => reachableAt("[::]:7440", interfacePrefix);

  test("are the machine's addresses, except those reachable only through its own tunnel", async () => {
    await addLink(machineLink("01234567"), "10.208.2.2/32", "fd12:3456:1::1/128");
    expect(advertised()).toEqual(["127.0.0.1:7440", "[::1]:7440"]);
    await addLink("eth0", "10.99.0.1/24", "fd99::1/64");
    expect(advertised()).toEqual(["10.99.0.1:7440", "[fd99::1]:7440"]);
  });

  test.each(["10.99.0.100", "fd99::100", "198.51.100.7"])(
    "exclude the floating IP %s, but no other /32 or /128",
    async (address) => {
      await addLink("eth0", "10.99.0.1/24", "203.0.113.1/32", "fd99::1/64", "fd98::1/128");
      const before = advertised();
      expect(before).toHaveLength(4);
      const floating = new FloatingAddress({ address, routed: true });
      try {
        floating.renew(floatingLifetimeSecondsMax);
        expect(JSON.stringify(networkInterfaces())).toContain(address);
        expect(advertised()).toEqual(before);
        expect(stableAddresses()).not.toContain(address);
        floating.remove();
        expect(JSON.stringify(networkInterfaces())).not.toContain(address);
      } finally {
        floating.close();
      }
    },
  );

  const sequence = (first: number, length: number): number[] => Array.from({ length }, (_, at) => first + at);
  const addBridges = async (numbers: readonly number[]): Promise<void> => {
    for (const number of numbers) await addLink(`br-${number}`, `172.${number}.0.1/16`);
  };
  const gossiped = (): readonly string[] => advertisedAddresses({ listen: ["[::]:7440"], advertise: [] });

  test("are limited to 16, with container bridges last", async () => {
    const numbers = sequence(17, 15);
    await addBridges(numbers.toReversed());
    await addLink("br-lan", "10.98.0.1/24");
    await addLink("eth1", "10.99.0.1/24", "fd99::1/64");
    await run("ip", "route", "add", "default", "via", "10.99.0.254");
    const bridges = numbers.slice(0, 13).map((number) => `172.${number}.0.1:7440`);
    const expected = ["10.98.0.1:7440", "10.99.0.1:7440", "[fd99::1]:7440", ...bridges];
    expect(gossiped()).toEqual(expected);
    await addBridges([32]);
    expect(gossiped()).toEqual(expected);
  });

  test("keep a private link before the public default route, however many other addresses appear", async () => {
    await addLink("eth0", "10.99.0.1/24");
    await addLink("eth1", "203.0.113.1/24");
    await run("ip", "route", "add", "default", "via", "203.0.113.254");
    expect(gossiped()).toEqual(["10.99.0.1:7440", "203.0.113.1:7440"]);
    await addBridges(sequence(17, 20));
    for (const host of sequence(1, 20))
      await run("ip", "address", "add", `2001:db8::${host}/64`, "dev", "eth0", "nodad");
    expect(gossiped()).toHaveLength(16);
    expect(gossiped()[0]).toBe("10.99.0.1:7440");
    expect(gossiped()).toContain("203.0.113.1:7440");
  });

  test("start with the default route's link if the other links leave no room for it", async () => {
    for (const number of sequence(1, 16)) await addLink(`project${number}`, `10.${number}.0.1/24`);
    await addLink("eth0", "10.99.0.1/24");
    await run("ip", "route", "add", "default", "via", "10.99.0.254");
    expect(gossiped()[0]).toBe("10.99.0.1:7440");
  });

  test("treat a bridge with the default route as an ordinary link, even if only for IPv6", async () => {
    await addBridges([17]);
    await addLink("br-99", "fd99::1/64");
    await run("ip", "route", "add", "default", "via", "fd99::fe");
    expect(gossiped()).toEqual(["[fd99::1]:7440", "172.17.0.1:7440"]);
  });

  test("list temporary and secondary addresses after the primary addresses of all links", async () => {
    await addLink("eth0", "10.99.0.1/24", "10.99.0.2/24");
    await run("sh", "-c", "cd /proc/sys/net/ipv6/conf/eth0; echo 0 >accept_dad; echo 2 >use_tempaddr");
    await run("ip", "address", "add", "fd99::1/64", "dev", "eth0", "nodad", "mngtmpaddr");
    await run("ip", "route", "add", "default", "via", "10.99.0.254");
    await addLink("eth1", "10.98.0.1/24");
    await addBridges([17]);
    expect(gossiped()).toEqual([
      "10.99.0.1:7440",
      "[fd99::1]:7440",
      "10.98.0.1:7440",
      "10.99.0.2:7440",
      expect.stringMatching(/^\[fd99::[0-9a-f:]{4,}\]:7440$/),
      "172.17.0.1:7440",
    ]);
  });

  test("are stable unless they are temporary, link-local, or on a link to containers", async () => {
    await addLink("eth0", "10.99.0.1/24", "10.99.0.2/24", "169.254.7.7/16");
    await run("sh", "-c", "cd /proc/sys/net/ipv6/conf/eth0; echo 0 >accept_dad; echo 2 >use_tempaddr");
    await run("ip", "address", "add", "fd99::1/64", "dev", "eth0", "nodad", "mngtmpaddr");
    await run("ip", "address", "add", "fd99::2/64", "dev", "eth0", "nodad", "preferred_lft", "0");
    await run("ip", "address", "add", "203.0.113.1/32", "dev", "lo");
    await addLink(machineLink("01234567"), "10.208.2.2/32");
    await addBridges([17]);
    expect(stableAddresses()).toEqual(["203.0.113.1", "10.99.0.1", "fd99::1", "10.99.0.2", "fd99::2"]);
  });

  test("are not dialled when a peer on another machine advertises them too", async () => {
    await addLink("eth0", "10.99.0.1/24");
    await addLink("docker0", "172.17.0.1/16");
    const bridges = ["172.17.0.1:7440", "ws://172.17.0.1:7480", "172.18.0.1:7440"];
    expect(withoutLocalAddresses(["10.99.0.2:7440", ...bridges])).toEqual([
      "10.99.0.2:7440",
      "172.18.0.1:7440",
    ]);
    expect(withoutLocalAddresses(["10.99.0.1:7450", ...bridges])).toHaveLength(4);
  });

  test("are never replaced or removed by a floating IP", async () => {
    await addLink("eth0", "fd99::1/64", "fd99::2/128");
    const floating = new FloatingAddress({ address: "fd99::2" });
    try {
      expect(() => floating.renew(1)).toThrow("own address");
      floating.remove();
      expect(advertised()).toContain("[fd99::2]:7440");
    } finally {
      floating.close();
    }
  });
});
