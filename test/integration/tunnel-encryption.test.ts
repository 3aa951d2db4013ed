/** Tests of the WireGuard tunnel. They use the kernel module if available, and wireguard-go otherwise. */
import { afterEach, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PeerTable } from "../../src/adapters/fabrics/host/peers/peer-table.ts";
import type { Tunnel } from "../../src/adapters/fabrics/host/tunnel/tunnel.ts";
import { parseAdvertisedKey } from "../../src/adapters/fabrics/host/wireguard/wireguard-key.ts";
import { encryptionOffReason } from "../../src/model/network/encryption.ts";
import type { OverlayPeer } from "../../src/ports/overlay.ts";
import { rounds } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, networkPrograms, wireguardPrograms } from "./machine-needs.ts";
import { deployment, inside, ip, makeTunnelRig, nft, type RigNode, type TunnelRig } from "./tunnel-rig.ts";

describe.if(canRun("WireGuard tunnel encryption", [...networkPrograms, ...wireguardPrograms()]))(
  "the WireGuard tunnel",
  () => {
    let rig: TunnelRig;
    let directory = "";
    let opened: Tunnel[] = [];
    beforeEach(() => {
      directory = mkdtempSync(join(tmpdir(), "muster-wireguard-"));
    });
    afterEach(async () => {
      // Removing a device makes its wireguard-go process exit and clean up /var/run.
      for (const tunnel of opened) await tunnel.remove();
      opened = [];
      await rig.dispose();
      rmSync(directory, { recursive: true });
    });

    /** The long timeout keeps a late reply on a busy machine from counting as lost. */
    const ping = (from: RigNode, address: string, waitSeconds = 120): Promise<boolean> =>
      inside(from.inside, "busybox", "ping", "-c", "1", "-W", `${waitSeconds}`, address).then(
        () => true,
        () => false,
      );
    /**
     * Returns the sequence numbers of lost pings. Each ping waits for the previous reply, so that no queue
     * overflows.
     */
    const lostDuring = async (from: RigNode, address: string, work: () => Promise<void>) => {
      const words = ["nsenter", `--net=/run/netns/${from.inside}`, "busybox", "ping", "-A", address];
      const output = Bun.file(join(directory, "pings"));
      const pinging = Bun.spawn(words, { stdout: output });
      const answered = async (): Promise<readonly number[]> =>
        [...(await Bun.file(output.name ?? "").text()).matchAll(/ seq=(\d+) /g)].map(([, one]) =>
          Number(one),
        );
      const untilMore = async (): Promise<void> => {
        const before = (await answered()).length;
        await waitFor("pings get replies", async () => (await answered()).length > before || undefined);
      };
      try {
        await untilMore();
        await work();
        await untilMore();
      } finally {
        pinging.kill("SIGKILL");
      }
      const seen = new Set(await answered());
      const last = seen.values().reduce((a, b) => Math.max(a, b));
      return Array.from({ length: last }, (_, number) => number).filter((number) => !seen.has(number));
    };
    const wireguardPeers = async (node: RigNode): Promise<readonly string[]> =>
      (await inside(node.fabric, "wg", "show", `${node.machine.slice(0, 6)}w${node.number}`, "endpoints"))
        .trim()
        .split("\n");
    /** Restarts a node's agent with encryption support. */
    const upgrade = async (node: RigNode): Promise<Tunnel> => restart(node, "on");
    const restart = async (node: RigNode, use: "auto" | "on" | "off"): Promise<Tunnel> => {
      node.tunnel.close();
      const tunnel = rig.reopen(node, undefined, {
        link: `${node.machine.slice(0, 6)}w${node.number}`,
        use,
        keyPath: join(directory, `key-${node.number}`),
      });
      opened.push(tunnel);
      await tunnel.join(node.place);
      return tunnel;
    };
    const exchangePeers = async (
      tunnels: readonly Tunnel[],
      marks: Partial<OverlayPeer> = {},
    ): Promise<void> => {
      const peers = rig.nodes.map((node, index) => {
        const peer = { ...node.peer, ...marks };
        const key = tunnels[index]?.state().key;
        return key === undefined ? peer : { ...peer, key };
      });
      for (const tunnel of tunnels) {
        await tunnel.setPeers(peers);
        tunnel.setReplicas(
          deployment,
          rig.nodes.map(({ replica }) => replica),
        );
        tunnel.settled();
      }
    };

    /**
     * Waits until the condition holds for all tunnels. Meanwhile they do an agent's periodic work: they probe
     * unresponsive peers again (a peer that learns a key late does not respond at first), and report a device
     * that could not be created earlier.
     */
    const untilAll = (what: string, tunnels: readonly Tunnel[], condition: (tunnel: Tunnel) => boolean) =>
      waitFor(what, async () => {
        if (tunnels.every(condition)) return true;
        const keys = tunnels.map((tunnel) => tunnel.state().key).join();
        for (const tunnel of tunnels) await tunnel.repair();
        if (tunnels.map((tunnel) => tunnel.state().key).join() !== keys) await exchangePeers(tunnels);
        return undefined;
      });
    const allEncrypted = (tunnels: readonly Tunnel[]): Promise<true> =>
      untilAll("all traffic is encrypted", tunnels, (tunnel) => tunnel.state().encryption === "wireguard");

    test("machines switch to WireGuard one by one without packet loss", async () => {
      rig = await makeTunnelRig(6);
      await rig.connect();
      const [first, second, third] = rig.nodes;
      const tunnels = rig.nodes.map(({ tunnel }) => tunnel);
      const lost: string[] = [];
      const over = new AbortController();
      const watching = (async () => {
        while (!over.signal.aborted)
          for (const address of [second.replica.ipv6, third.replica.ipv4])
            if (!(await ping(first, address))) lost.push(address);
      })();
      for (const [index, node] of rig.nodes.entries()) {
        tunnels[index] = await upgrade(node);
        await exchangePeers(tunnels);
        if (node !== third) expect(tunnels[0]?.state().encryption).not.toBe("wireguard");
      }
      await allEncrypted(tunnels);
      over.abort();
      await watching;
      expect(lost).toEqual([]);

      // Block plain traffic, to prove that everything uses WireGuard.
      for (const { machine } of rig.nodes)
        await nft(
          machine,
          "table inet shut { chain in { type filter hook prerouting priority -400; udp dport 7441 drop; }; }",
        );
      for (const from of rig.nodes)
        for (const to of rig.nodes) {
          expect(await ping(from, to.replica.ipv6)).toBe(true);
          expect(await ping(from, to.replica.ipv4)).toBe(true);
        }
      for (const tunnel of tunnels) expect(tunnel.state()).toMatchObject({ mtuBytes: 1_350, problems: [] });
      expect(statSync(join(directory, "key-1")).mode & 0o777).toBe(0o600);
    });

    const required = { needsEncryption: true } as const;
    /** Counts the plain VXLAN packets that a machine sends from now on. */
    const countPlain = async ({ machine }: RigNode): Promise<() => Promise<number>> => {
      await nft(
        machine,
        "table inet count { chain out { type filter hook output priority 0; udp dport 7441 counter; }; }",
      );
      return async () =>
        Number(/packets (\d+)/.exec(await inside(machine, "nft", "list", "table", "inet", "count"))?.[1]);
    };

    test("a node that needs encryption sends no plain packet to a keyless or blocked peer, and accepts none", async () => {
      rig = await makeTunnelRig(4);
      await rig.connect();
      const [first, second, third] = rig.nodes;
      const tunnels = [await restart(first, "auto"), await upgrade(second), third.tunnel] as const;
      const port = parseAdvertisedKey(tunnels[1].key ?? "")?.port;
      await nft(
        second.machine,
        `table inet shut { chain in { type filter hook input priority 0; udp dport ${port} drop; }; }`,
      );
      const peers = [
        { ...second.peer, ...required, key: tunnels[1].key ?? "" },
        { ...third.peer, ...required },
      ];
      await tunnels[0].setPeers(peers);
      tunnels[0].setReplicas(deployment, [second.replica, third.replica]);
      const sent = await countPlain(first);
      const received = async () =>
        /Icmp6InEchos\s+(\d+)/.exec(await inside(first.inside, "cat", "/proc/net/snmp6"))?.[1];
      const before = await received();
      const expectClosed = async (): Promise<void> => {
        const pings = [second, third].flatMap((other) => [
          ping(first, other.replica.ipv6, 1),
          ping(first, other.replica.ipv4, 1),
          ping(other, first.replica.ipv6, 1),
        ]);
        expect(await Promise.all(pings)).not.toContain(true);
        expect([await sent(), await received()]).toEqual([0, before]);
      };
      await expectClosed();
      expect(tunnels[0].state()).toMatchObject({
        plain: [],
        problems: [expect.stringMatching(/node-3 needs WireGuard .*wireguard-tools.*--encryption off/)],
      });

      await inside(first.fabric, "ip", "link", "del", `${first.machine.slice(0, 6)}w1`);
      await tunnels[0].repair();
      tunnels[0].close();
      opened = opened.filter((one) => one !== tunnels[0]);
      await (await restart(first, "auto")).setPeers(peers);
      await expectClosed();
      // The fabric needs no table of the host to drop plain packets.
      await nft(first.machine, "delete table inet muster-test");
      await expectClosed();
    });

    test("a node with encryption off uses WireGuard only while a peer needs it", async () => {
      rig = await makeTunnelRig(4);
      const [first, second] = rig.nodes;
      const start = async (): Promise<readonly Tunnel[]> => {
        for (const tunnel of opened.splice(0)) tunnel.close();
        return Promise.all(rig.nodes.map((node) => restart(node, "off")));
      };
      let tunnels = await start();
      await exchangePeers(tunnels);
      expect(tunnels[0]?.state()).toMatchObject({ key: undefined, mtuBytes: 1_450 });
      // The first exchange starts WireGuard, and the second distributes the keys.
      await exchangePeers(tunnels, required);
      await exchangePeers(tunnels, required);
      const sent = await countPlain(first);
      expect(await ping(first, second.replica.ipv6)).toBe(true);
      tunnels = await start();
      expect(await ping(first, second.replica.ipv6)).toBe(true);
      await exchangePeers(tunnels, required);
      expect(await sent()).toBe(0);

      tunnels = await start();
      await exchangePeers(tunnels);
      await exchangePeers(tunnels);
      expect(await ping(first, second.replica.ipv6)).toBe(true);
      await tunnels[0]?.repair();
      expect(tunnels[0]?.state()).toMatchObject({ key: undefined, mtuBytes: 1_450, problems: [] });
      expect(await tunnels[0]?.repair()).toEqual([]);
    });

    test("a node with encryption off names the setting and regains its MTU after a peer that needs WireGuard has left", async () => {
      rig = await makeTunnelRig(4);
      const [first, second, third] = rig.nodes;
      const [one, other] = [await restart(first, "off"), await restart(second, "off")];
      const leaving = await upgrade(third);
      const plain = [first.peer, second.peer];
      const strict = { ...third.peer, ...required, key: leaving.key ?? "" };
      using recorded = spyOn(PeerTable.prototype, "recordMeasurement");
      await one.setPeers([strict]);
      await leaving.setPeers([{ ...first.peer, ...required, key: one.key ?? "" }]);
      await untilAll("the encrypted path works", [one], () => one.paths()[0]?.roundTripMs !== undefined);
      // The second node does not reply yet, so the first node's MTU shrinks while it probes that path.
      await one.setPeers(plain);
      await one.setPeers([...plain, strict]);
      await other.setPeers(plain);
      const isMeasured = () =>
        recorded.mock.calls.some(([found]) =>
          [...found].some(([{ node }, bytes]) => node === second.peer.node && bytes),
        );
      await untilAll("the path to the second node is measured", [one], isMeasured);
      expect(one.state().mtuBytes).toBe(1_370);
      await one.setPeers(plain);
      expect(one.state()).toMatchObject({ mtuBytes: 1_450, plain: [{ reason: encryptionOffReason }] });
    });

    test("no packet between two machines is lost while a third joins and leaves, and their agents restart", async () => {
      rig = await makeTunnelRig(6);
      const tunnels = await Promise.all(rig.nodes.map(upgrade));
      await exchangePeers(tunnels);
      await allEncrypted(tunnels);
      const [first, second] = rig.nodes;
      const pair = [first, second].map(({ peer }, index) => ({
        ...peer,
        key: tunnels[index]?.state().key ?? "",
      }));
      const lost = await lostDuring(first, second.replica.ipv6, async () => {
        for (let round = 0; round < rounds(4, 10); round += 1) {
          for (const tunnel of tunnels.slice(0, 2)) await tunnel.setPeers(pair);
          expect(await wireguardPeers(first)).toHaveLength(1);
          if (round % 3 === 0) {
            for (const [index, node] of [first, second].entries()) {
              tunnels[index]?.close();
              opened = opened.filter((one) => one !== tunnels[index]);
              tunnels[index] = await upgrade(node);
            }
          }
          await exchangePeers(tunnels);
          expect(await wireguardPeers(first)).toHaveLength(2);
        }
      });
      expect(lost).toEqual([]);
    });

    test("a device is updated with its node's current key and a peer's current address", async () => {
      rig = await makeTunnelRig(4);
      const before = await Promise.all(rig.nodes.map(upgrade));
      await exchangePeers(before);
      await allEncrypted(before);
      const [first, second, third] = rig.nodes;
      for (const tunnel of before) tunnel.close();
      opened = [];
      rmSync(join(directory, "key-2"));
      const after = await Promise.all(rig.nodes.map(upgrade));
      await exchangePeers(after);
      expect(after[1]?.state().key).not.toBe(before[1]?.state().key);
      expect(await ping(first, second.replica.ipv6)).toBe(true);

      const key = after[2]?.state().key ?? "";
      // The third node's packets would make WireGuard roam back to the old address.
      await after[2]?.remove();
      await after[0]?.setPeers([{ ...third.peer, key, address: "10.77.0.33" }]);
      const { publicKey, port } = parseAdvertisedKey(key) ?? {};
      expect(await wireguardPeers(first)).toEqual([`${publicKey}\t10.77.0.33:${port}`]);
    });

    test("an intermediate link that drops large packets is detected", async () => {
      rig = await makeTunnelRig(6);
      // This MTU passes unencrypted packets of the size that WireGuard can carry over a 1,500-byte link.
      await ip(rig.kernel, "link set p2 mtu 1450");
      const tunnels = await Promise.all(rig.nodes.map(upgrade));
      await exchangePeers(tunnels);
      // WireGuard pads to a multiple of 16 bytes.
      await untilAll("the tunnel's packets fit", tunnels, (tunnel) => {
        const { encryption, mtuBytes } = tunnel.state();
        return encryption === "wireguard" && mtuBytes <= 1_300 && mtuBytes > 1_284;
      });
    });

    test("a blocked WireGuard port is reported", async () => {
      rig = await makeTunnelRig(4);
      const tunnels = await Promise.all(rig.nodes.map(upgrade));
      await exchangePeers(tunnels);
      await allEncrypted(tunnels);
      const [first, second] = rig.nodes;
      const port = parseAdvertisedKey(tunnels[1]?.state().key ?? "")?.port;
      await nft(
        second.machine,
        `table inet shut { chain in { type filter hook input priority 0; udp dport ${port} drop; }; }`,
      );
      const way = await waitFor("the peer is unresponsive", async () => {
        await tunnels[0]?.measure();
        const found = tunnels[0]?.state().paths.find(({ node }) => node === second.place.node);
        return found?.roundTripMs === undefined ? found : undefined;
      });
      expect(way).toMatchObject({ address: "10.77.0.2", port });
      expect(await ping(first, second.replica.ipv6, 1)).toBe(false);
    });

    test("a restarted agent keeps encryption, and a deleted device is restored", async () => {
      rig = await makeTunnelRig(4);
      const start = () => Promise.all(rig.nodes.map(upgrade));
      const before = await start();
      await exchangePeers(before);
      await allEncrypted(before);
      for (const tunnel of before) expect(tunnel.state()).toMatchObject({ mtuBytes: 1_370, problems: [] });
      const keys = before.map((tunnel) => tunnel.state().key);
      for (const tunnel of before) tunnel.close();
      opened = [];
      const after = await start();
      await exchangePeers(after);
      expect(after.map((tunnel) => tunnel.state().key)).toEqual(keys);
      expect(after.map((tunnel) => tunnel.state().encryption)).toEqual([
        "wireguard",
        "wireguard",
        "wireguard",
      ]);

      const [first, second] = rig.nodes;
      await inside(first.fabric, "ip", "link", "del", `${first.machine.slice(0, 6)}w1`);
      expect(await ping(first, second.replica.ipv6, 1)).toBe(false);
      expect(await after[0]?.repair()).toEqual(["the WireGuard link was gone"]);
      expect(await ping(first, second.replica.ipv6)).toBe(true);
      expect(await after[0]?.repair()).toEqual([]);

      await inside(first.fabric, "ip", "link", "set", `${first.machine.slice(0, 6)}w1`, "down");
      await after[0]?.repair();
      expect(await inside(first.fabric, "ip", "link", "show", "up")).toContain(
        `${first.machine.slice(0, 6)}w1`,
      );
      await waitFor("packets pass again", () => ping(first, second.replica.ipv6, 1));
    });
  },
);
