/**
 * The lab's network: a bridge in its own network namespace, so that the host's network is never modified. A
 * partition drops frames between two ports while the carrier stays up, as a faulty switch does.
 */
import { command } from "./command.ts";

export interface SwitchOptions {
  /** The bridge's network namespace. */
  readonly namespace: string;
}

/** The indexes of two partitioned machines, lower index first. */
export type Cut = readonly [number, number];

/**
 * The switch's own addresses. Servers shared by all machines, such as a registry, listen on these addresses.
 */
export const switchAddress4 = "10.99.255.254";
export const switchAddress6 = "fd99::fe";

/**
 * The bridge needs a fixed MAC address. By default a bridge uses the lowest MAC address among its ports. When
 * that port is removed, the bridge's address changes, and the bridge is unreachable for about half a minute.
 */
const switchHardwareAddress = hardwareAddress(0);

export function machineAddress4(index: number): string {
  return `10.99.0.${index}`;
}

function machineAddress6(index: number): string {
  return `fd99::1:${index.toString(16)}`;
}

/** Returns a machine's MAC address, which is stable across power losses like that of a real NIC. */
function hardwareAddress(index: number): string {
  return `02:00:00:00:99:${index.toString(16).padStart(2, "0")}`;
}

export function inNamespace(namespace: string, args: readonly string[]): string[] {
  // `ip netns exec` cannot be used, because it remounts /sys and hides the cgroup file systems.
  return ["nsenter", `--net=/run/netns/${namespace}`, "--", ...args];
}

export async function createSwitch({ namespace }: SwitchOptions): Promise<void> {
  await command(["ip", "netns", "add", namespace]);
  await command(["ip", "-n", namespace, "-batch", "-"], {
    input: [
      "link set lo up",
      `link add br0 address ${switchHardwareAddress} type bridge stp_state 0 forward_delay 0 mcast_snooping 0`,
      `addr add ${switchAddress4}/16 dev br0`,
      `addr add ${switchAddress6}/64 dev br0 nodad`,
      "link set br0 up",
      "",
    ].join("\n"),
  });
  await command(inNamespace(namespace, ["nft", "-f", "-"]), {
    input: [
      "table bridge lab {",
      "  set cut { type ifname . ifname; }",
      "  chain cuts { type filter hook forward priority 0; policy accept;",
      "    iifname . oifname @cut drop",
      "  }",
      "}",
      "",
    ].join("\n"),
  });
}

/** Connects a machine's namespace to the switch with a veth pair. The machine's end is `eth0`. */
export async function plug(options: SwitchOptions, index: number, machineNamespace: string): Promise<void> {
  const port = portName(index);
  // Linux 6.12 checks the new name in the caller's namespace, even with `netns`, and the host may have an eth0.
  await command([
    ...["ip", "-n", machineNamespace, "link", "add", "eth0", "address", hardwareAddress(index)],
    ...["type", "veth", "peer", "name", port, "netns", options.namespace],
  ]);
  await command(["ip", "-n", options.namespace, "link", "set", port, "master", "br0", "up"]);
  await command(["ip", "-n", machineNamespace, "-batch", "-"], {
    input: [
      "link set lo up",
      `addr add ${machineAddress4(index)}/16 dev eth0`,
      `addr add ${machineAddress6(index)}/64 dev eth0 nodad`,
      "link set eth0 up",
      `route add default via ${switchAddress4}`,
      `route add default via ${switchAddress6}`,
      "",
    ].join("\n"),
  });
}

/**
 * Takes the machine's link down. Called before the machine's processes are killed, so that no FIN or RST
 * reaches other machines.
 */
export async function unplug(options: SwitchOptions, index: number): Promise<void> {
  await command(["ip", "-n", options.namespace, "link", "set", portName(index), "down"], { mayFail: true });
}

/** Deletes the machine's veth pair. */
export async function removeCable(options: SwitchOptions, index: number): Promise<void> {
  await command(["ip", "-n", options.namespace, "link", "del", portName(index)], { mayFail: true });
}

/** Atomically drops or restores all frames, in both directions, between the machines of each pair. */
export async function setCuts(options: SwitchOptions, pairs: readonly Cut[], isCut: boolean): Promise<void> {
  const changes = pairs.flatMap(([a, b]) => [element(a, b), element(b, a)]);
  if (changes.length === 0) return;
  const elements = `bridge lab cut { ${changes.join(", ")} }`;
  // Deleting an element that is not in the set fails, so a heal first adds the elements in the same
  // transaction.
  const lines = [`add element ${elements}`, ...(isCut ? [] : [`delete element ${elements}`]), ""];
  await command(inNamespace(options.namespace, ["nft", "-f", "-"]), { input: lines.join("\n") });
}

export async function healAll(options: SwitchOptions): Promise<void> {
  await command(inNamespace(options.namespace, ["nft", "flush", "set", "bridge", "lab", "cut"]));
}

export async function listCuts(options: SwitchOptions): Promise<readonly Cut[]> {
  const text = await command(inNamespace(options.namespace, ["nft", "list", "set", "bridge", "lab", "cut"]));
  const pairs: Cut[] = [];
  for (const [, a, b] of text.matchAll(/"p(\d+)" \. "p(\d+)"/g))
    if (Number(a) < Number(b)) pairs.push([Number(a), Number(b)]);
  return pairs.toSorted(([a, b], [c, d]) => a - c || b - d);
}

function portName(index: number): string {
  return `p${index}`;
}

function element(from: number, to: number): string {
  return `"${portName(from)}" . "${portName(to)}"`;
}
