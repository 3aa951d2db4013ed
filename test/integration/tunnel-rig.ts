/**
 * A test rig with machines on one switch, each with a fabric namespace and one replica. It provides what the
 * tunnel needs from the fabric, entirely in network namespaces, and leaves the host's network alone.
 */
import { writeSysctl } from "../../src/adapters/fabrics/host/kernel/sysctls.ts";
import { NetworkNamespaces } from "../../src/adapters/fabrics/host/kernel/network-namespace.ts";
import { openNetworkCalls, type NetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import type { EncryptionOptions } from "../../src/adapters/fabrics/host/wireguard/encryption.ts";
import { NetlinkSocket } from "../../src/linux/network/netlink.ts";
import { Tunnel, tunnelDefaults } from "../../src/adapters/fabrics/host/tunnel/tunnel.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { nodeAddress, replicaAddress } from "../../src/model/network/address.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { OverlayPeer, OverlayPlace, OverlayReplica } from "../../src/ports/overlay.ts";
import { ipBatch, quiet, run } from "./fabric-rig.ts";

const fleetPrefix = "fd123456";
export const deployment = "aaaabbbbccccdddd0000000000000000";
const table = "muster-test";
const withoutDad = { "ipv6/conf/default/accept_dad": "0" };
const fabricSettings = {
  ...withoutDad,
  "ipv4/ip_forward": "1",
  "ipv6/conf/all/forwarding": "1",
  "ipv4/conf/all/rp_filter": "0",
  "ipv4/conf/default/rp_filter": "0",
  "ipv4/conf/all/send_redirects": "0",
  "ipv4/conf/default/send_redirects": "0",
};

/** The machine, fabric and replica of one node. */
export interface RigNode {
  readonly number: number;
  readonly place: OverlayPlace;
  readonly peer: OverlayPeer;
  readonly replica: OverlayReplica;
  readonly tunnel: Tunnel;
  /** Names of its network namespaces. */
  readonly machine: string;
  readonly fabric: string;
  readonly inside: string;
}

export interface TunnelRig {
  readonly nodes: readonly [RigNode, RigNode, RigNode];
  /** The namespace of the switch. */
  readonly kernel: string;
  /** Creates a namespace with these sysctls, which `dispose` removes, and returns its name. */
  addNamespace(name: string, settings: Readonly<Record<string, string>>): Promise<string>;
  /** Gives every node all peers and replicas. */
  connect(): Promise<void>;
  /**
   * Opens a tunnel as a restarted agent would, over the existing kernel state. With `changesMax`, it dies
   * after that many changes.
   */
  reopen(node: RigNode, changesMax?: number, encryption?: EncryptionOptions): Tunnel;
  /** Returns the total number of kernel changes made by all agents. */
  changes(): number;
  dispose(): Promise<void>;
}

interface ChangeBudget {
  left: number;
  spend(): void;
}

/** A netlink socket that fails once its simulated agent has used up its budget of changes. */
class CrashingSocket extends NetlinkSocket {
  readonly #life: ChangeBudget;

  constructor(libc: NetworkCalls, kind: number, life: ChangeBudget) {
    super(libc, kind);
    this.#life = life;
  }

  override change(...change: Parameters<NetlinkSocket["change"]>): void {
    this.#live();
    super.change(...change);
  }

  override transact(...transaction: Parameters<NetlinkSocket["transact"]>): void {
    this.#live();
    super.transact(...transaction);
  }

  #live(): void {
    if (this.#life.left <= 0) throw new Error("killed");
    this.#life.left -= 1;
    this.#life.spend();
  }
}

export const inside = (namespace: string, ...command: readonly string[]): Promise<string> =>
  run("nsenter", `--net=/run/netns/${namespace}`, ...command);

/** Runs the lines as `ip` commands in one process. */
export async function ip(namespace: string, ...lines: readonly string[]): Promise<void> {
  await feed(["ip", "-n", namespace, "-batch", "-"], lines.join("\n"));
}

async function feed(command: readonly string[], text: string): Promise<string> {
  const child = Bun.spawn([...command], { stdin: Buffer.from(text), stdout: "pipe", stderr: "pipe" });
  const [output, said] = await Promise.all([child.stdout.text(), child.stderr.text()]);
  if ((await child.exited) !== 0) throw new Error(`${command.join(" ")}: ${said.trim()}\n${text}`);
  return output;
}

function kill(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch {
    // The process has exited since it was listed.
  }
}

export async function nft(namespace: string, script: string): Promise<void> {
  await feed(["nsenter", `--net=/run/netns/${namespace}`, "nft", "-f", "-"], script);
}

export async function makeTunnelRig(family: 4 | 6 = 6, clock: Clock = new SystemClock()): Promise<TunnelRig> {
  const libc = openNetworkCalls();
  const prefix = `mt${Buffer.from(crypto.getRandomValues(new Uint8Array(4))).toString("hex")}-`;
  const namespaces: string[] = [];
  const kernel = new NetworkNamespaces(libc);
  const within = <T>(namespace: string, open: () => T): T => kernel.within(`/run/netns/${namespace}`, open);
  const add = async (name: string, settings: Readonly<Record<string, string>> = {}): Promise<string> => {
    namespaces.push(prefix + name);
    await run("ip", "netns", "add", prefix + name);
    within(prefix + name, () => {
      for (const [setting, value] of Object.entries(settings)) writeSysctl(setting, value);
    });
    return prefix + name;
  };
  let changes = 0;
  const opened: Tunnel[] = [];
  const openTunnel = (
    machine: string,
    fabric: string,
    changesMax = Infinity,
    encryption?: EncryptionOptions,
  ): Tunnel => {
    const life = { left: changesMax, spend: () => (changes += 1) };
    const sideOf = (namespace: string) => ({
      runNft: (script: string) => nft(namespace, script),
      openNetlink: (kind: number) => within(namespace, () => new CrashingSocket(libc, kind, life)),
    });
    const tunnel = new Tunnel(
      {
        clock,
        log: quiet,
        machine: { ...sideOf(machine), within: (start) => within(machine, start) },
        fabric: {
          ...sideOf(fabric),
          path: `/run/netns/${fabric}`,
          within: (open) => within(fabric, open),
        },
      },
      { ...tunnelDefaults, table, ...(encryption === undefined ? {} : { encryption }) },
    );
    opened.push(tunnel);
    return tunnel;
  };

  const switchNamespace = await add("sw");
  await ip(
    switchNamespace,
    "link add br0 type bridge stp_state 0 forward_delay 0 mcast_snooping 0",
    "link set br0 up",
  );
  const makeNode = async (number: number): Promise<RigNode> => {
    const node = `${number}0`.repeat(16);
    const place: OverlayPlace = { node, fleetPrefix, block: `10.208.${2 * number}.0/23` };
    const address = family === 4 ? `10.77.0.${number}` : `fd77::${number}`;
    const ipv6 = replicaAddress(fleetPrefix, deployment, number);
    const replica = { replica: number, node, ipv6, ipv4: `10.208.${2 * number}.10` };
    const [machine, fabric, own] = [
      await add(`h${number}`, withoutDad),
      await add(`f${number}`, fabricSettings),
      await add(`r${number}`, withoutDad),
    ];
    await wireMachine(switchNamespace, machine, number);
    await wireFabric(machine, fabric, place);
    await wireReplica(fabric, own, replica);
    const tunnel = openTunnel(machine, fabric);
    await tunnel.join(place);
    const peer = { node, name: `node-${number}`, address, block: place.block };
    return { number, place, peer, replica, tunnel, machine, fabric, inside: own };
  };
  const nodes = await Promise.all([makeNode(1), makeNode(2), makeNode(3)]);
  return {
    nodes,
    kernel: switchNamespace,
    addNamespace: add,
    connect: async () => {
      await Promise.all(
        nodes.map(async ({ tunnel }) => {
          await tunnel.setPeers(nodes.map(({ peer }) => peer));
          tunnel.setReplicas(
            deployment,
            nodes.map(({ replica }) => replica),
          );
          tunnel.settled();
        }),
      );
    },
    changes: () => changes,
    reopen: ({ machine, fabric }, changesMax, encryption) =>
      openTunnel(machine, fabric, changesMax, encryption),
    dispose: async () => {
      for (const tunnel of opened) tunnel.close();
      kernel.close();
      const pids = await feed(
        ["ip", "-batch", "-"],
        namespaces.map((name) => `netns pids ${name}`).join("\n"),
      );
      for (const pid of pids.match(/\d+/g) ?? []) kill(Number(pid));
      await ipBatch(...namespaces.map((name) => `netns del ${name}`));
    },
  };
}

async function wireMachine(switchNamespace: string, machine: string, number: number): Promise<void> {
  await ip(
    machine,
    "link set lo up",
    `link add eth0 type veth peer name p${number} netns ${switchNamespace}`,
    `addr add 10.77.0.${number}/24 dev eth0`,
    `addr add fd77::${number}/64 dev eth0 nodad`,
    "link set eth0 up",
  );
  await ip(switchNamespace, `link set p${number} master br0 up`);
}

/**
 * Sets up what the real fabric has: forwarding, and a link to the machine for all traffic that leaves the
 * fleet.
 */
async function wireFabric(machine: string, fabric: string, place: OverlayPlace): Promise<void> {
  await ip(
    fabric,
    "link set lo up",
    `link add up0 type veth peer name mstr0 netns ${machine}`,
    "addr add 169.254.1.3/31 dev up0",
    "addr add fe80::3/64 dev up0 nodad",
    "link set up0 up",
  );
  await ip(
    machine,
    "addr add 169.254.1.2/31 dev mstr0",
    "addr add fe80::2/64 dev mstr0 nodad",
    "link set mstr0 up",
  );
  await ip(
    fabric,
    "route add default via 169.254.1.2 dev up0",
    "route add default via fe80::2 dev up0",
    `route add ${nodeAddress(fleetPrefix, place.node, "machine")}/128 via fe80::2 dev up0`,
  );
}

async function wireReplica(fabric: string, own: string, replica: OverlayReplica): Promise<void> {
  await ip(own, "link set lo up", `link add eth0 mtu 1430 type veth peer name r0 netns ${fabric}`);
  await ip(
    fabric,
    "link set r0 mtu 1430 up",
    "addr add fe80::1/64 dev r0 nodad",
    `route add ${replica.ipv4}/32 dev r0`,
    `route add ${replica.ipv6}/128 dev r0`,
  );
  await ip(
    own,
    "link set eth0 up",
    `addr add ${replica.ipv6}/128 dev eth0 nodad`,
    `addr add ${replica.ipv4}/32 dev eth0`,
    "route add default via fe80::1 dev eth0",
    "route add 169.254.1.1 dev eth0",
    "route add default via 169.254.1.1 dev eth0",
  );
  await ip(fabric, "addr add 169.254.1.1/32 dev r0");
}
