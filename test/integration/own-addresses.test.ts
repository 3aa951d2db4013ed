/** Tests of the addresses that an agent advertises when it listens on a wildcard address. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { networkInterfaces } from "node:os";
import { reachableAt } from "../../src/adapters/transports/tls/own-addresses.ts";
import { interfacePrefix, machineLink } from "../../src/adapters/fabrics/host/kernel-names.ts";
import { FloatingAddress } from "../../src/linux/network/floating-address.ts";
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
        floating.remove();
        expect(JSON.stringify(networkInterfaces())).not.toContain(address);
      } finally {
        floating.close();
      }
    },
  );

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
