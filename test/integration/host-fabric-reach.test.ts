/** Tests of host fabric reachability with real sockets: allowed paths, source addresses and blocked paths. */
import { afterEach, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { constants, release, tmpdir } from "node:os";
import { join } from "node:path";
import { SystemCallError } from "../../src/linux/libc.ts";
import { ipv4Bytes, ipv6Bytes } from "../../src/linux/network/addresses.ts";
import { NetlinkSocket, netlinkFamily } from "../../src/linux/network/netlink.ts";
import { openNetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import { PacketFilter } from "../../src/adapters/fabrics/host/kernel/packet-filter.ts";
import type { PortSpec } from "../../src/model/deployment/spec.ts";
import type { Endpoint } from "../../src/ports/fabric.ts";
import { agentPort, makeFabricRig, run, type FabricRig } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { NetworkParties } from "./network-parties.ts";

const runsHere = canRun("host fabric reachability", networkPrograms);
const addressOf = (last: number): string => `fd12:3456:789a:bcde:f012:3456:0:${last.toString(16)}`;
const protocols = ["tcp", "udp"] as const;
const published = protocols.map((protocol) => ({ container: 80, published: 18080, protocol }));
const nodeV4 = "10.99.0.1";
const nodeV6 = "fd99::1";

const connectionsPath = "/proc/thread-self/net/nf_conntrack";
const repeat = (text: string, times: number): string[] => Array.from({ length: times }, () => text);

describe.if(runsHere)("host fabric reachability", () => {
  let rig: FabricRig;
  let parties: NetworkParties;

  const attach = (id: string, last: number, ports: readonly PortSpec[] = []): Promise<Endpoint> =>
    rig.fabric.attach({ id, owner: `shop/${id}`, ipv6: addressOf(last), ports });
  const inside = (endpoint: Endpoint, ...command: readonly string[]): Promise<string> =>
    run("nsenter", `--net=${endpoint.networkNamespace}`, ...command);

  beforeEach(async () => {
    rig = await makeFabricRig();
    parties = new NetworkParties();
    // Some distributions enable strict reverse path filtering.
    writeFileSync("/proc/sys/net/ipv4/conf/all/rp_filter", "1");
  });
  afterEach(async () => {
    await parties.dispose();
    await rig.dispose();
  });

  for (const protocol of protocols)
    test(`a published ${protocol} port is reachable from everywhere, and keeps the client's address where replies can be routed`, async () => {
      const outside = await parties.addNeighbour();
      const a = await attach("a", 1, published);
      const b = await attach("b", 2);
      await parties.serve(a.networkNamespace, 80, "a");
      const ask = (from: string | undefined, host: string) => parties.request(from, protocol, host, 18080);
      expect(await ask(outside, nodeV4)).toBe("a 10.99.0.2");
      expect(await ask(outside, nodeV6)).toBe("a fd99::2");
      expect(await ask(b.networkNamespace, nodeV4)).toBe(`a ${b.ipv4}`);
      expect(await ask(b.networkNamespace, nodeV6)).toBe(`a ${b.ipv6}`);
      expect(await ask(undefined, nodeV4)).toBe("a 10.99.0.1");
      expect(await ask(undefined, nodeV6)).toBe("a fd99::1");
      // These clients are masqueraded, because a reply to their address would not leave the replica.
      expect(await ask(a.networkNamespace, nodeV4)).toBe("a 169.254.1.1");
      expect(await ask(a.networkNamespace, nodeV6)).toStartWith("a f");
      expect(await ask(undefined, "127.0.0.1")).toBe("a 169.254.1.1");
      expect(await ask(undefined, "::1")).toStartWith("a f");
    });

  test("::1 reaches several replicas without any other IPv6 address, and still reaches the node's own programs", async () => {
    for (const last of [1, 2, 3]) {
      const one = await attach(`web-${last}`, last, [
        { container: 80, published: 18080 + last, protocol: "tcp" },
      ]);
      await parties.serve(one.networkNamespace, 80, one.id);
    }
    await parties.serve(undefined, 18090, "node");
    for (const last of [3, 1, 2])
      expect(await parties.request(undefined, "tcp", "::1", 18080 + last)).toStartWith(`web-${last} fd`);
    await rig.fabric.detach("web-1");
    expect(await parties.request(undefined, "tcp", "::1", 18082)).toStartWith("web-2 fd");
    expect(await parties.request(undefined, "tcp", "::1", 18090)).toBe("node ::1");
  });

  test("a replica's loopback is reachable only from within that replica", async () => {
    const a = await attach("a", 1);
    const b = await attach("b", 2);
    await parties.serve(a.networkNamespace, 80, "a", "127.0.0.1");
    await parties.serve(a.networkNamespace, 81, "a", "::1");
    expect(await parties.request(a.networkNamespace, "tcp", "127.0.0.1", 80)).toBe("a 127.0.0.1");
    expect(await parties.request(a.networkNamespace, "udp", "::1", 81)).toBe("a ::1");
    expect(await parties.requestBriefly(b.networkNamespace, "tcp", "127.0.0.1", 80)).toBeUndefined();
    expect(await parties.requestBriefly(b.networkNamespace, "tcp", a.ipv4, 80)).toBeUndefined();
  });

  test("outgoing traffic is masqueraded with the machine's address", async () => {
    const outside = await parties.addNeighbour();
    const a = await attach("a", 1);
    await parties.serve(outside, 80, "world");
    for (const protocol of protocols) {
      expect(await parties.request(a.networkNamespace, protocol, "10.99.0.2", 80)).toBe("world 10.99.0.1");
      expect(await parties.request(a.networkNamespace, protocol, "fd99::2", 80)).toBe("world fd99::1");
    }
  });

  test("a firewall with a final reject rule lets replicas out once it allows their interfaces", async () => {
    const outside = await parties.addNeighbour();
    const a = await attach("a", 1);
    await parties.serve(outside, 80, "world");
    const request = [a.networkNamespace, "tcp", "10.99.0.2", 80] as const;
    const chain =
      "type filter hook forward priority filter; policy accept; reject with icmpx admin-prohibited;";
    await run("nft", `table inet wall { chain f { ${chain} }; }`);
    expect(await parties.requestBriefly(...request)).toBeUndefined();
    for (const side of ["iifname", "oifname"])
      await run("nft", `insert rule inet wall f ${side} "mstr-*" accept`);
    expect(await parties.request(...request)).toBe("world 10.99.0.1");
    await run("nft", "delete table inet wall");
  });

  test("a replica cannot reach its node's agent or loopback-only listeners", async () => {
    await parties.addNeighbour();
    const a = await attach("a", 1);
    await parties.serve(undefined, agentPort, "agent");
    await parties.serve(undefined, 7500, "node");
    await parties.serve(undefined, 7501, "private", "127.0.0.1");
    await parties.serve(undefined, 7502, "private", "::1");
    const asked = protocols.flatMap((protocol) =>
      [nodeV4, nodeV6, "169.254.1.1"].flatMap((host) =>
        [7500, agentPort, 7501, 7502].map(async (port) => {
          const request = [a.networkNamespace, protocol, host, port] as const;
          const answer = await (port === 7500
            ? parties.request(...request)
            : parties.requestBriefly(...request));
          return answer === undefined ? undefined : `${protocol} ${port} ${answer.split(" ")[0]}`;
        }),
      ),
    );
    const heard = (await Promise.all(asked)).filter((answer) => answer !== undefined);
    expect(heard.toSorted()).toEqual([...repeat("tcp 7500 node", 3), ...repeat("udp 7500 node", 3)]);
    expect(await parties.request(undefined, "tcp", "127.0.0.1", agentPort)).toBe("agent 127.0.0.1");
    // A route that sends 127.0.0.0/8 to the node does not help either.
    await inside(a, "sysctl", "-qw", "net.ipv4.conf.all.route_localnet=1");
    await inside(a, "ip", "route", "del", "local", "127.0.0.0/8", "dev", "lo", "table", "local");
    await inside(a, "ip", "route", "del", "local", "127.0.0.1", "dev", "lo", "table", "local");
    await inside(a, "ip", "route", "add", "127.0.0.1/32", "via", "169.254.1.1", "dev", "eth0", "src", a.ipv4);
    expect(await parties.requestBriefly(a.networkNamespace, "tcp", "127.0.0.1", 7501)).toBeUndefined();
  });

  test("a replica can reach a resolver on the node's loopback, and no other loopback port", async () => {
    const directory = mkdtempSync(join(tmpdir(), "muster-resolver-"));
    const resolverPath = join(directory, "resolv.conf");
    writeFileSync(resolverPath, "nameserver 127.0.0.1\n");
    const fabric = rig.open({ resolverPath });
    const a = await fabric.attach({ id: "a", owner: "shop/a", ipv6: addressOf(1), ports: [] });
    await parties.serve(undefined, 53, "names", "127.0.0.1");
    await parties.serve(undefined, 54, "other", "127.0.0.1");
    for (const protocol of protocols)
      expect(await parties.request(a.networkNamespace, protocol, "169.254.1.1", 53)).toBe("names 127.0.0.1");
    await parties.expectNoResponse(
      protocols.map((protocol) => [a.networkNamespace, protocol, "169.254.1.1", 54]),
    );
    rmSync(directory, { recursive: true });
  });

  test("packets with a spoofed source address are dropped", async () => {
    await parties.addNeighbour();
    const a = await attach("a", 1);
    const b = await attach("b", 2);
    await parties.serve(undefined, 7500, "node");
    await inside(a, "ip", "addr", "add", "10.99.0.77/32", "dev", "eth0");
    await inside(a, "ip", "addr", "add", `${b.ipv6}/128`, "dev", "eth0", "nodad");
    expect(await parties.request(a.networkNamespace, "udp", nodeV4, 7500, { hostname: a.ipv4 })).toBe(
      `node ${a.ipv4}`,
    );
    expect(await parties.request(a.networkNamespace, "udp", nodeV6, 7500, { hostname: a.ipv6 })).toBe(
      `node ${a.ipv6}`,
    );
    await parties.expectNoResponse([
      [a.networkNamespace, "udp", nodeV4, 7500, { hostname: "10.99.0.77" }],
      [a.networkNamespace, "udp", nodeV6, 7500, { hostname: b.ipv6 }],
    ]);
  });

  test("a continuous UDP sender reaches the port's current owner", async () => {
    const outside = await parties.addNeighbour();
    // This endpoint keeps the table alive. Deleting the table would make the kernel drop the conntrack
    // entries anyway.
    const other = await attach("other", 3);
    await parties.serve(outside, 18080, "world");
    const askOut = () =>
      parties.request(other.networkNamespace, "udp", "10.99.0.2", 18080, {
        hostname: other.ipv4,
        port: 4000,
      });
    expect(await askOut()).toBe("world 10.99.0.1");
    // A fixed source port makes all datagrams share one conntrack entry.
    const request = [outside, "udp", nodeV4, 18080, { hostname: "10.99.0.2", port: 4000 }] as const;
    // The client keeps sending, so its conntrack entry never expires.
    const ask = () => parties.request(...request);
    // The flow starts before the port is published.
    expect(await parties.requestBriefly(...request)).toBeUndefined();
    const a = await attach("a", 1, published);
    await parties.serve(a.networkNamespace, 80, "a");
    expect(await ask()).toBe("a 10.99.0.2");
    await rig.fabric.detach("a");
    const program = await parties.serve(undefined, 18080, "node");
    expect(await ask()).toBe("node 10.99.0.2");
    program.stop();
    const b = await attach("b", 2, published);
    await parties.serve(b.networkNamespace, 80, "b");
    expect(await ask()).toBe("b 10.99.0.2");
    // The entry of an outgoing flow to the same port on another machine must stay, because it holds the NAT
    // mapping.
    if (existsSync(connectionsPath))
      expect(readFileSync(connectionsPath, "utf8")).toContain(
        `src=${other.ipv4} dst=10.99.0.2 sport=4000 dport=18080`,
      );
    else console.warn(`not looked at, for this kernel does not show them: ${connectionsPath}`);
  });

  test("only a replica's conntrack entries are deleted, also with the method for kernels before 6.11", async () => {
    const outside = await parties.addNeighbour();
    const [a, b] = [await attach("a", 1, published), await attach("b", 2)];
    await parties.serve(a.networkNamespace, 80, "a");
    await parties.serve(outside, 80, "world");
    const libc = openNetworkCalls();
    const [filter, socket] = [new PacketFilter(libc), new NetlinkSocket(libc, netlinkFamily.netfilter)];
    const addresses = [ipv4Bytes(a.ipv4), ipv6Bytes(a.ipv6), ipv4Bytes(b.ipv4), ipv6Bytes(b.ipv6)];
    /** Returns whether each address appears in the conntrack table. */
    const known = (): readonly boolean[] => {
      const all = Buffer.concat(socket.list("list connections", 0x101, Buffer.alloc(4)));
      return addresses.map((address) => all.includes(address));
    };
    const connect = async (): Promise<void> => {
      expect(await parties.request(outside, "udp", nodeV4, 18080)).toBe("a 10.99.0.2");
      expect(await parties.request(outside, "udp", nodeV6, 18080)).toBe("a fd99::2");
      expect(await parties.request(b.networkNamespace, "udp", "10.99.0.2", 80)).toBe("world 10.99.0.1");
      expect(await parties.request(b.networkNamespace, "udp", "fd99::2", 80)).toBe("world fd99::1");
      expect(known()).toEqual([true, true, true, true]);
    };
    await connect();
    // A direct flow has no DNAT. Only a kernel that can delete by filter removes its entry.
    if (Bun.semver.satisfies(/^\d+\.\d+\.\d+/.exec(release())?.[0] ?? "", ">6.11"))
      expect(await parties.request(undefined, "udp", a.ipv4, 80)).toStartWith("a ");
    filter.deleteReplicaConntrack([a.ipv4, a.ipv6]);
    expect(known()).toEqual([false, false, true, true]);
    await connect();
    using changes = spyOn(NetlinkSocket.prototype, "change");
    changes.mockImplementationOnce((what) => {
      throw new SystemCallError(what, constants.errno.EINVAL);
    });
    filter.deleteReplicaConntrack([a.ipv4, a.ipv6]);
    expect(known()).toEqual([false, false, true, true]);
    socket.close();
    filter.close();
    libc.close();
  });
});
