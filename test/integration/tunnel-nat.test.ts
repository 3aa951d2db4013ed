/** Tests of the tunnel through NAT. Node 1 is reachable, and nodes 2 and 3 are behind routers. */
import { afterEach, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Tunnel } from "../../src/adapters/fabrics/host/tunnel/tunnel.ts";
import { defined } from "../../src/model/assert.ts";
import type { OverlayPeer, UdpEndpoint } from "../../src/ports/overlay.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, networkPrograms, wireguardPrograms } from "./machine-needs.ts";
import { deployment, inside, ip, makeTunnelRig, nft, type RigNode, type TunnelRig } from "./tunnel-rig.ts";

describe.if(canRun("the tunnel through NAT", [...networkPrograms, ...wireguardPrograms()]))(
  "the tunnel through NAT",
  () => {
    let rig: TunnelRig;
    let directory = "";
    let endpoints: ReadonlyMap<string, UdpEndpoint>;
    const tunnels = new Map<RigNode, Tunnel>();
    const tunnelOf = (node: RigNode): Tunnel => defined(tunnels.get(node), "the node's tunnel");
    const linkOf = (node: RigNode): string => `${node.machine.slice(0, 10)}w${node.number}`;

    afterEach(async () => {
      for (const tunnel of tunnels.values()) await tunnel.remove();
      tunnels.clear();
      await rig.dispose();
      rmSync(directory, { recursive: true });
    });

    /** Moves the machine's link into a new router, and returns the router's namespace. */
    const addRouter = async ({ machine, number }: RigNode, masquerade = "masquerade"): Promise<string> => {
      const router = await rig.addNamespace(`nat${number}`, { "ipv4/ip_forward": "1" });
      await ip(
        machine,
        `link set eth0 netns ${router}`,
        `link add eth0 type veth peer name lan netns ${router}`,
      );
      await ip(
        router,
        `addr add 10.77.0.${number}/24 dev eth0`,
        "link set eth0 up",
        "addr add 192.168.1.1/24 dev lan",
        "link set lan up",
      );
      await ip(
        machine,
        "addr add 192.168.1.2/24 dev eth0",
        "link set eth0 up",
        "route add default via 192.168.1.1",
      );
      await nft(
        router,
        `table ip home {
      chain out { type nat hook postrouting priority 100; oifname "eth0" ${masquerade}; }
      chain in { type filter hook input priority 0; iifname "eth0" drop; }
      chain through { type filter hook forward priority 0; }
    }`,
      );
      return router;
    };
    const startAgent = async (node: RigNode, use: "on" | "auto" = "on"): Promise<void> => {
      (tunnels.get(node) ?? node.tunnel).close();
      const keyPath = join(directory, `key-${node.number}`);
      tunnels.set(node, rig.reopen(node, undefined, { link: linkOf(node), use, keyPath }));
      await tunnelOf(node).join(node.place);
    };
    const configure = async (node: RigNode): Promise<void> => {
      const peers = rig.nodes.map((other): OverlayPeer => {
        const peer = { ...other.peer, key: defined(tunnelOf(other).state().key, "a key") };
        if (other.number === 1) return { ...peer, nat: "local" };
        if (node.number === 1) return { ...peer, address: "", nat: "remote" };
        return { ...peer, address: "", nat: "both", endpoints: [endpoints.get(peer.node) ?? []].flat() };
      });
      await tunnelOf(node).setPeers(peers);
      tunnelOf(node).setReplicas(
        deployment,
        rig.nodes.map(({ replica }) => replica),
      );
      tunnelOf(node).settled();
    };
    const start = async <T>(wire: (nodes: TunnelRig["nodes"]) => Promise<T>): Promise<T> => {
      directory = mkdtempSync(join(tmpdir(), "muster-nat-"));
      endpoints = new Map();
      rig = await makeTunnelRig(4);
      const wired = await wire(rig.nodes);
      for (const node of rig.nodes) await startAgent(node);
      for (const node of rig.nodes) await configure(node);
      return wired;
    };
    const exchangeEndpoints = async (): Promise<void> => {
      endpoints = (await tunnelOf(rig.nodes[0]).wireguardEndpoints()).learned;
      for (const node of rig.nodes) await configure(node);
    };
    /** Sends one packet of the full MTU between two replicas. */
    const ping = (from: RigNode, to: RigNode, waitSeconds: number): Promise<boolean> =>
      inside(from.inside, "busybox", "ping", "-c1", "-s1252", `-W${waitSeconds}`, to.replica.ipv4).then(
        () => true,
        () => false,
      );
    const pathOf = (from: RigNode, to: RigNode): string | undefined => {
      const path = tunnelOf(from)
        .paths()
        .find(({ node }) => node === to.place.node);
      return path && (path.relay?.name ?? "punched");
    };
    /** Runs the agents' periodic work until all replicas reach each other, and the homes use `path`. */
    const untilPath = (path: string) =>
      waitFor(`the path between the homes is ${path}`, async () => {
        for (const tunnel of tunnels.values()) await tunnel.repair();
        const [relay, a, b] = rig.nodes;
        if (pathOf(a, b) !== path || pathOf(b, a) !== path) return undefined;
        return (
          (await Promise.all([ping(relay, a, 1), ping(relay, b, 1), ping(a, b, 1)])).every(Boolean) ||
          undefined
        );
      });

    test("auto starts wireguard-go only for an outbound-only peer that has WireGuard", async () => {
      directory = mkdtempSync(join(tmpdir(), "muster-nat-"));
      rig = await makeTunnelRig(4);
      const [reachable, home] = rig.nodes;
      for (const node of rig.nodes) await startAgent(node, "auto");
      const keyOf = (node: RigNode) => tunnelOf(node).state().key;
      // The key exists from the start if the kernel has WireGuard.
      const before = keyOf(reachable);
      const peer = { ...home.peer, address: "", nat: "remote" } as const;
      await tunnelOf(reachable).setPeers([peer]);
      expect(keyOf(reachable)).toBe(before);
      await tunnelOf(home).setPeers([{ ...reachable.peer, nat: "local" }]);
      await tunnelOf(reachable).setPeers([{ ...peer, key: defined(keyOf(home), "a key") }]);
      expect(keyOf(reachable)).toBeDefined();
    });

    test("relays between homes with random ports through a host that forwards nothing, and sends no plain VXLAN", async () => {
      await start(async ([relay, a, b]) => {
        for (const home of [a, b]) await addRouter(home, "masquerade fully-random");
        await nft(
          relay.machine,
          `table inet host {
        chain forward { type filter hook forward priority 0; policy drop; }
        chain in { type filter hook prerouting priority -400; udp dport 7441 counter; }
        chain out { type filter hook output priority 0; udp dport 7441 counter; }
      }`,
        );
      });
      const [relay, a, b] = rig.nodes;
      await untilPath("node-1");
      await exchangeEndpoints();
      for (const node of rig.nodes) {
        await startAgent(node);
        await configure(node);
        expect(await ping(a, b, 120)).toBe(true);
      }
      expect((await tunnelOf(relay).wireguardEndpoints()).learned).toEqual(endpoints);
      expect([...endpoints.values()].map(({ address }) => address)).toEqual(["10.77.0.2", "10.77.0.3"]);
      const rules = await inside(relay.machine, "nft", "list", "ruleset");
      expect(rules.match(/counter packets \d+/g)).toEqual(["counter packets 0", "counter packets 0"]);
      expect(rules).not.toContain("elements");
    });

    test.if(isLong)(
      "moves to a punched path without loss, keeps it across a restart, and falls back when it breaks",
      async () => {
        const [router] = await start(([, a, b]) => Promise.all([addRouter(a), addRouter(b)]));
        const [, a, b] = rig.nodes;
        await untilPath("node-1");
        const moved = new AbortController();
        const pinging = (async () => {
          while (!moved.signal.aborted) expect(await ping(a, b, 120)).toBe(true);
        })();
        await exchangeEndpoints();
        await untilPath("punched");
        const destinations = () => inside(a.fabric, "bridge", "fdb", "show");
        const before = await destinations();
        await startAgent(a);
        await configure(a);
        expect(await destinations()).toBe(before);
        moved.abort();
        await pinging;
        await nft(router, "add rule ip home through ip daddr 10.77.0.3 drop");
        await untilPath("node-1");
        await nft(router, "flush chain ip home through");
        await untilPath("punched");
      },
    );

    for (const lineBytes of [1_400, 1_360, 1_280])
      test.if(isLong)(
        `TCP and full-size packets pass after a home's MTU shrinks to ${lineBytes}`,
        async () => {
          await start(([, a, b]) => Promise.all([addRouter(a), addRouter(b)]));
          const [relay, a, b] = rig.nodes;
          await untilPath("node-1");
          // The switch drops larger packets without an ICMP error. A veth allows 4 more bytes, for a VLAN tag.
          await ip(rig.kernel, `link set p2 mtu ${lineBytes - 4}`);
          const server = ["busybox", "nc", "-ll", "-p", "80", "-e", "head", "-c", "100000", "/dev/zero"];
          for (const node of rig.nodes)
            Bun.spawn(["nsenter", `--net=/run/netns/${node.inside}`, ...server], { stdout: "ignore" });
          const pairs = [
            [relay, a],
            [a, relay],
            [a, b],
            [b, a],
          ] as const;
          for (const [from, { replica }] of pairs)
            for (const address of [replica.ipv4, replica.ipv6]) {
              const read = () =>
                inside(from.inside, "busybox", "nc", "-w", "120", address, "80").catch(() => undefined);
              expect(await waitFor(`${address} responds`, read)).toHaveLength(100_000);
            }
          const untilFragmented = (count: number) =>
            waitFor(`${count} paths are fragmented`, async () => {
              for (const tunnel of tunnels.values()) await tunnel.repair();
              const routes = await Promise.all(rig.nodes.map(({ fabric }) => inside(fabric, "ip", "route")));
              return routes.join().split("dev vxf").length - 1 === count;
            });
          await untilFragmented(pairs.length);
          for (const [from, { replica }] of pairs)
            for (const address of [replica.ipv4, replica.ipv6])
              await inside(from.inside, "busybox", "ping", "-c1", "-s1380", "-W120", address);
          for (const tunnel of tunnels.values()) expect(await tunnel.repair()).toEqual([]);
          expect(rig.nodes.flatMap((node) => tunnelOf(node).state().problems)).toEqual([]);
          await ip(rig.kernel, "link set p2 mtu 1500");
          await untilFragmented(0);
        },
      );

    test.if(isLong)("punches again after a home's outside address changes", async () => {
      const [router] = await start(([, a, b]) => Promise.all([addRouter(a), addRouter(b)]));
      await untilPath("node-1");
      await exchangeEndpoints();
      await untilPath("punched");
      await ip(router, "addr del 10.77.0.2/24 dev eth0", "addr add 10.77.0.22/24 dev eth0");
      await untilPath("node-1");
      await exchangeEndpoints();
      expect(endpoints.get(rig.nodes[1].place.node)?.address).toBe("10.77.0.22");
      await untilPath("punched");
    });

    test.if(isLong)(
      "reconnects to a relay behind one-to-one NAT that has lost its sessions and endpoints",
      async () => {
        await start(async ([relay, a, b]) => {
          const [cloud] = await Promise.all([addRouter(relay), addRouter(a), addRouter(b)]);
          await nft(
            cloud,
            `table ip cloud { chain in { type nat hook prerouting priority -100; iifname "eth0" dnat to 192.168.1.2; }; }`,
          );
        });
        const [relay] = rig.nodes;
        await untilPath("node-1");
        await ip(relay.fabric, `link del ${linkOf(relay)}`);
        await untilPath("node-1");
        expect((await tunnelOf(relay).wireguardEndpoints()).learned.size).toBe(2);
      },
    );
  },
);
