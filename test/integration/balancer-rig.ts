/**
 * A test rig for the balancer. A machine, its fabric, replicas and a neighbour each have a network namespace.
 * All replicas are linked to this fabric, even those nominally on other nodes, because transport between
 * nodes is not the balancer's concern.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { canonicalIpv6 } from "../../src/linux/network/addresses.ts";
import { FabricNamespace } from "../../src/adapters/fabrics/host/fabric-namespace.ts";
import { fabricTableRules } from "../../src/adapters/fabrics/host/fabric-table.ts";
import { heldAddresses } from "../../src/linux/network/routing.ts";
import { interfaceGroup, machineLink, tableName } from "../../src/adapters/fabrics/host/kernel-names.ts";
import { AccessSets } from "../../src/adapters/fabrics/host/access/access-sets.ts";
import { Balancer, serviceRanges } from "../../src/adapters/fabrics/host/services/balancer.ts";
import { writeSysctl } from "../../src/adapters/fabrics/host/kernel/sysctls.ts";
import { netlinkFamily, NetlinkSocket } from "../../src/linux/network/netlink.ts";
import { openNetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import { FabricVeth } from "../../src/adapters/fabrics/host/fabric-veth.ts";
import { NetworkNamespaces } from "../../src/adapters/fabrics/host/kernel/network-namespace.ts";
import { runNft, nodeTableRules } from "../../src/adapters/fabrics/host/nft-table.ts";
import { PacketFilter } from "../../src/adapters/fabrics/host/kernel/packet-filter.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { nodeAddress, serviceAddress } from "../../src/model/network/address.ts";
import type { PortSpec } from "../../src/model/deployment/spec.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { OverlayReplica, OverlayService } from "../../src/ports/overlay.ts";
import { enterFreshNetwork, quiet, run } from "./fabric-rig.ts";

const ownNode = "1".repeat(32);
export const otherNode = "2".repeat(32);
export const fleetPrefix = "fd123456";
const machine = { ipv4: "10.208.2.2", ipv6: nodeAddress(fleetPrefix, ownNode, "machine") };
/** The fabric's addresses. A replica sees them as the source when it connects to itself through a service. */
export const fabricAddresses = ["169.254.1.1", canonicalIpv6(nodeAddress(fleetPrefix, ownNode, "fabric"))];
/** The machine, as replicas see it. */
export const machineInside = [machine.ipv4, canonicalIpv6(machine.ipv6)];
const key = "01234567";
const link = machineLink(key);
export const neighbour = { ipv4: "10.99.0.2", ipv6: "fd99::2" };
export const machineAddresses = ["10.99.0.1", "fd99::1"];
export const table = "muster-test-services";

export interface Replica extends OverlayReplica {
  readonly name: string;
  readonly namespace: string;
}

export interface Caller {
  /** Sends a command line to `service-caller.ts`. Returns each distinct response with its count. */
  request(line: string): Promise<Readonly<Record<string, number>>>;
}

/** Returns the distinct responses, sorted and without counts. */
export const namesOf = (answers: Readonly<Record<string, number>>): readonly string[] =>
  Object.keys(answers).toSorted();

export class BalancerRig {
  readonly #leave: () => void;
  readonly #directory = mkdtempSync(join(tmpdir(), "muster-balancer-"));
  readonly #libc = openNetworkCalls();
  readonly #namespaces = new NetworkNamespaces(this.#libc);
  readonly #children: Bun.Subprocess[] = [];
  readonly #balancers: Balancer[] = [];
  readonly fabric = this.#path("fabric");
  readonly neighbour = this.#path("neighbour");
  readonly #made: string[] = [];

  private constructor(leave: () => void) {
    this.#leave = leave;
  }

  readonly accessSets = new AccessSets({ records: { all: () => [] }, place: { place: undefined } });

  static async make(): Promise<BalancerRig> {
    const rig = new BalancerRig(await enterFreshNetwork());
    await rig.#wire();
    return rig;
  }

  /** Opens a balancer as a restarted agent would, over the existing kernel state. */
  async open(clock: Clock = new SystemClock()): Promise<Balancer> {
    const filter = new PacketFilter(this.#libc);
    const node = new NetlinkSocket(this.#libc);
    const balancer = new Balancer(
      {
        clock,
        log: quiet,
        fabric: {
          runNft: (script) => this.#namespaces.within(this.fabric, () => runNft(script)),
          openNetlink: (family) =>
            this.#namespaces.within(this.fabric, () => new NetlinkSocket(this.#libc, family)),
        },
        machine: {
          runNft,
          openNetlink: (family) => new NetlinkSocket(this.#libc, family),
          accessSets: this.accessSets,
          deleteConntrack: (port, sets) => filter.deletePortConntrack(port, heldAddresses(node), sets),
        },
      },
      { statePath: join(this.#directory, "state"), table, ranges: serviceRanges },
    );
    this.#balancers.push(balancer);
    await this.ip(undefined, `route replace ${balancer.range} via inet6 fe80::3 dev ${link}`);
    await balancer.join({ node: ownNode, fleetPrefix, link, ipv4: machine.ipv4 });
    return balancer;
  }

  /** The file in which the balancer stores its service addresses. */
  get addressFile(): string {
    return join(this.#directory, "state/addresses");
  }

  /** Adds a replica that serves on port 80. */
  async addReplica(name: string, replica: number, node = ownNode): Promise<Replica> {
    const namespace = this.#path(name);
    const ipv4 = `10.208.${node === ownNode ? 2 : 4}.${10 + replica}`;
    const ipv6 = `fd12:3456:aaaa:bbbb:cccc:dddd:0:${(replica + 1).toString(16)}`;
    await this.#make(namespace);
    await this.ip(
      this.fabric,
      `link add mstr-r${replica} type veth peer name eth0 netns ${namespace}`,
      `link set mstr-r${replica} up`,
      `addr add fe80::1/64 dev mstr-r${replica} nodad`,
      `route add ${ipv4}/32 dev mstr-r${replica}`,
      `route add ${ipv6}/128 dev mstr-r${replica}`,
    );
    this.#namespaces.within(this.fabric, () => writeSysctl(`ipv4/neigh/mstr-r${replica}/proxy_delay`, "0"));
    await this.ip(
      namespace,
      "link set eth0 up",
      `addr add ${ipv6}/128 dev eth0 nodad`,
      `addr add ${ipv4}/32 dev eth0`,
      "route add default via fe80::1 dev eth0",
      "route add 169.254.1.1 dev eth0",
      "route add default via 169.254.1.1 dev eth0",
    );
    await this.serve(namespace, 80, name);
    return { name, namespace, replica, node, ipv4, ipv6 };
  }

  /** Starts a server, and returns a function that stops it. */
  async serve(namespace: string | undefined, port: number, name: string): Promise<() => Promise<void>> {
    const script = join(import.meta.dir, "service-replica.ts");
    const child = this.#spawn(namespace, process.execPath, script, String(port), name);
    const { value } = await child.stdout.getReader().read();
    if (value === undefined) throw new Error(`nobody serves port ${port}`);
    return async () => {
      child.kill("SIGKILL");
      await child.exited;
    };
  }

  caller(namespace: string | undefined): Caller {
    const child = this.#spawn(namespace, process.execPath, join(import.meta.dir, "service-caller.ts"));
    const lines = readLines(child.stdout);
    return {
      request: async (line) => {
        child.stdin.write(`${line}\n`);
        await child.stdin.flush();
        const { value } = await lines.next();
        if (value === undefined) throw new Error(`the caller ended: ${line}`);
        return JSON.parse(value);
      },
    };
  }

  async ip(namespace: string | undefined, ...lines: readonly string[]): Promise<void> {
    const enter = namespace === undefined ? [] : ["nsenter", `--net=${namespace}`];
    const child = Bun.spawn([...enter, "ip", "-batch", "-"], {
      stdio: [Buffer.from(`${lines.join("\n")}\n`), "ignore", "pipe"],
    });
    const said = await new Response(child.stderr).text();
    if ((await child.exited) !== 0) throw new Error(`ip: ${said}`);
  }

  /** Sets a network sysctl on both the machine and the fabric. */
  set(name: string, value: string): void {
    writeSysctl(name, value);
    this.#namespaces.within(this.fabric, () => writeSysctl(name, value));
  }

  /** Flushes conntrack, to simulate expired entries or a full table. */
  flushConntrack(): void {
    const open = (): NetlinkSocket => new NetlinkSocket(this.#libc, netlinkFamily.netfilter);
    for (const socket of [open(), this.#namespaces.within(this.fabric, open)]) {
      socket.change("forget all connections", (1 << 8) | 2, 0, Buffer.alloc(4));
      socket.close();
    }
  }

  async in(namespace: string, ...command: readonly string[]): Promise<string> {
    return run("nsenter", `--net=${namespace}`, ...command);
  }

  async dispose(): Promise<void> {
    for (const balancer of this.#balancers) balancer.close();
    for (const child of this.#children) {
      child.kill("SIGKILL");
      await child.exited;
    }
    for (const path of this.#made) this.#namespaces.remove(path);
    this.#namespaces.close();
    this.#libc.close();
    rmSync(this.#directory, { recursive: true });
    this.#leave();
  }

  async #wire(): Promise<void> {
    const [machineSocket, lists] = [new NetlinkSocket(this.#libc), new NetlinkSocket(this.#libc)];
    const space = new FabricNamespace(
      {
        clock: new SystemClock(),
        libc: this.#libc,
        namespaces: this.#namespaces,
        accessSets: this.accessSets,
        veth: new FabricVeth({ machine: machineSocket, lists, place: () => undefined }, { key }),
      },
      { path: this.fabric },
    );
    space.ensure(1_500);
    for (const closing of [space, machineSocket, lists]) closing.close();
    this.#made.push(this.fabric);
    await this.#namespaces.within(this.fabric, () => runNft(fabricTableRules()));
    await runNft(
      nodeTableRules({
        table: tableName(key),
        interfaceGroup: interfaceGroup(key),
        closedPorts: [],
        loopbackResolver: undefined,
        admitsReplicas: true,
      }),
    );
    await this.#make(this.neighbour);
    await this.ip(
      undefined,
      `link add out0 type veth peer name eth0 netns ${this.neighbour}`,
      "addr add 10.99.0.1/24 dev out0",
      "addr add fd99::1/64 dev out0 nodad",
      "link set out0 up",
      `route add 10.208.2.0/23 via inet6 fe80::3 dev ${link}`,
      `route add fd12:3456::/32 via fe80::3 dev ${link}`,
    );
    await this.ip(
      this.neighbour,
      `addr add ${neighbour.ipv4}/24 dev eth0`,
      `addr add ${neighbour.ipv6}/64 dev eth0 nodad`,
      "link set eth0 up",
      "route add default via 10.99.0.1",
      "route add default via fd99::1",
    );
    for (const setting of ["ipv4/ip_forward", "ipv6/conf/all/forwarding"]) writeSysctl(setting, "1");
  }

  async #make(path: string): Promise<void> {
    this.#namespaces.create(path, () => {
      writeSysctl("ipv6/conf/default/accept_dad", "0");
    });
    this.#made.push(path);
    await this.ip(path, "link set lo up");
  }

  #path(name: string): string {
    return join(this.#directory, "netns", name);
  }

  #spawn(
    namespace: string | undefined,
    ...command: readonly string[]
  ): Bun.Subprocess<"pipe", "pipe", "inherit"> {
    const enter = namespace === undefined ? [] : ["nsenter", `--net=${namespace}`];
    const child = Bun.spawn([...enter, ...command], { stdio: ["pipe", "pipe", "inherit"] });
    this.#children.push(child);
    return child;
  }
}

async function* readLines(stream: ReadableStream<Uint8Array>): AsyncGenerator<string, void> {
  let rest = "";
  const decoder = new TextDecoder();
  for await (const chunk of stream) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
}

export const service = {
  deployment: `aaaabbbbccccdddd${"0".repeat(16)}`,
  name: "shop/web",
  ipv6: serviceAddress(fleetPrefix, `aaaabbbbccccdddd${"0".repeat(16)}`),
  replicas: [],
  ports: [],
} satisfies OverlayService;

/** Returns TCP and UDP specs that forward a host port to port 80. */
export const publishedAt = (published: number, local = false): readonly PortSpec[] =>
  (["tcp", "udp"] as const).map((protocol) => ({
    protocol,
    published,
    container: 80,
    ...(local ? { local: true } : {}),
  }));
