/**
 * A home router between one lab machine and the switch. The router masquerades IPv4, drops unsolicited
 * packets, and does not route IPv6. It stays on when its machine loses power.
 */
import { command } from "./command.ts";
import { inNamespace, plug, type SwitchOptions } from "./switch.ts";

/** Every machine behind a router has this address, as machines in different homes often do. */
export const privateAddress = "192.168.1.2";
const gatewayAddress = "192.168.1.1";

export interface RouterOptions {
  readonly namespace: string;
  /** The index of the machine, whose switch port and address the router takes. */
  readonly index: number;
  /** Picks a random source port for each connection (symmetric NAT), which defeats hole punching. */
  readonly hasRandomPorts: boolean;
}

export async function createRouter(network: SwitchOptions, options: RouterOptions): Promise<void> {
  const { namespace, index, hasRandomPorts } = options;
  await command(["ip", "netns", "add", namespace]);
  await plug(network, index, namespace);
  await command(
    inNamespace(namespace, [
      "tee",
      "/proc/sys/net/ipv4/ip_forward",
      "/proc/sys/net/ipv6/conf/all/disable_ipv6",
    ]),
    { input: "1\n" },
  );
  await command(inNamespace(namespace, ["nft", "-f", "-"]), {
    input: [
      "table ip router {",
      // Users forward a port by adding a dnat rule to this chain.
      "  chain prerouting { type nat hook prerouting priority -100; }",
      "  chain postrouting { type nat hook postrouting priority 100;",
      `    oifname "eth0" masquerade${hasRandomPorts ? " fully-random" : ""}`,
      "  }",
      "  chain forward { type filter hook forward priority 0; policy drop;",
      '    iifname "lan" ct state != invalid accept',
      '    oifname "lan" ct state established,related accept',
      '    oifname "lan" ct status dnat accept',
      "  }",
      "  chain input { type filter hook input priority 0;",
      "    ct state established,related accept",
      '    iifname "eth0" drop',
      "  }",
      "}",
      "",
    ].join("\n"),
  });
}

/** Connects a machine's namespace to its router with a veth pair. The machine's end is `eth0`. */
export async function plugIntoRouter(router: string, machineNamespace: string): Promise<void> {
  await command(["ip", "-n", router, "-batch", "-"], {
    input: [
      `link add lan type veth peer name eth0 netns ${machineNamespace}`,
      `addr add ${gatewayAddress}/24 dev lan`,
      "link set lan up",
      "",
    ].join("\n"),
  });
  await command(["ip", "-n", machineNamespace, "-batch", "-"], {
    input: [
      "link set lo up",
      `addr add ${privateAddress}/24 dev eth0`,
      "link set eth0 up",
      `route add default via ${gatewayAddress}`,
      "",
    ].join("\n"),
  });
}

/** Deletes the veth pair between a router and its machine, if the pair exists. */
export async function unplugFromRouter(router: string): Promise<void> {
  await command(["ip", "-n", router, "link", "del", "lan"], { mayFail: true });
}
