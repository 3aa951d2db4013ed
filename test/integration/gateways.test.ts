/** Tests that a machine notices an unresponsive gateway before it declares its peers dead. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { areGatewaysUnresponsive, probeGateways } from "../../src/adapters/fabrics/host/kernel/gateways.ts";
import { openNetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import { waitFor } from "../wait-for.ts";
import { enterFreshNetwork, run } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";

describe.if(canRun("a machine's gateway", networkPrograms))("a machine's gateway", () => {
  const router = `router-${process.pid}`;
  const libc = openNetworkCalls();
  let leave: () => void;

  beforeEach(async () => {
    await run("ip", "netns", "add", router);
    leave = await enterFreshNetwork();
    await run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "lan", "netns", router);
    await run("ip", "address", "add", "10.77.0.2/24", "dev", "eth0");
    await run("ip", "link", "set", "eth0", "up");
    await run("ip", "-n", router, "address", "add", "10.77.0.1/24", "dev", "lan");
    await run("ip", "-n", router, "link", "set", "lan", "up");
  });

  afterEach(async () => {
    leave();
    await run("ip", "netns", "delete", router);
  });

  /**
   * The kernel may evict a failed neighbour entry once all namespaces together have 128 entries. The gateway
   * must then be probed again.
   */
  const untilSilent = (): Promise<true> =>
    waitFor("the gateway is unresponsive", async () => {
      if (areGatewaysUnresponsive()) return true;
      if ((await run("ip", "neigh", "show", "10.77.0.1")) !== "") return false;
      await run("ip", ..."neigh add 10.77.0.1 dev eth0 lladdr 02:00:00:00:77:99 nud stale".split(" "));
      probeGateways(libc);
      return false;
    });

  test("counts as unresponsive only after it has responded once and then stopped", async () => {
    probeGateways(libc);
    expect(areGatewaysUnresponsive()).toBe(false);
    await run("ip", "route", "add", "default", "via", "10.77.0.1");
    probeGateways(libc);
    expect(areGatewaysUnresponsive()).toBe(false);
    await run("busybox", "ping", "-c", "1", "10.77.0.1");
    probeGateways(libc);
    expect(areGatewaysUnresponsive()).toBe(false);
    await run("ip", "-n", router, "address", "flush", "dev", "lan");
    probeGateways(libc);
    await untilSilent();
    await run("ip", "-n", router, "address", "add", "10.77.0.1/24", "dev", "lan");
    await run("busybox", "ping", "-c", "1", "10.77.0.1");
    expect(areGatewaysUnresponsive()).toBe(false);
  });

  test("recovers when probed, even with a new MAC address and no other traffic", async () => {
    await run("sysctl", "-w", "net.ipv4.neigh.eth0.retrans_time_ms=100");
    await run("ip", "route", "add", "default", "via", "10.77.0.1");
    await run("busybox", "ping", "-c", "1", "10.77.0.1");
    await run("ip", "-n", router, "link", "set", "lan", "address", "02:00:00:00:77:01");
    probeGateways(libc);
    await untilSilent();
    probeGateways(libc);
    await waitFor("the gateway responds", async () => !areGatewaysUnresponsive() || undefined);
  });
});
