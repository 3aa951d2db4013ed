/** Tests of the tunnel's MTU over links that silently drop large packets. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Clock } from "../../src/ports/clock.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { shortTimerClock } from "./short-timer-clock.ts";
import { inside, ip, makeTunnelRig, nft, type RigNode, type TunnelRig } from "./tunnel-rig.ts";

const megabyte = 1_000_000;

/** Replicas never receive "packet too big" errors, as behind many firewalls. */
const deaf = `table inet deaf {
  chain in { type filter hook input priority filter; policy accept;
    icmp type destination-unreachable drop
    icmpv6 type packet-too-big drop
  }
}`;

describe.if(canRun("packet sizes of the tunnel", networkPrograms))("the tunnel's MTU", () => {
  let rig: TunnelRig;
  let directory = "";
  let data = "";
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "muster-tunnel-"));
    data = join(directory, "data");
    writeFileSync(data, Buffer.alloc(megabyte, "x"));
  });
  afterEach(async () => {
    await rig.dispose();
    rmSync(directory, { recursive: true });
  });

  const setUp = async (family: 4 | 6, clock?: Clock): Promise<void> => {
    rig = await makeTunnelRig(family, clock);
    for (const { inside: replica, fabric, machine } of rig.nodes) {
      await nft(replica, deaf);
      // The replica's MTU exceeds the tunnel's, as for a replica that also has external traffic.
      await ip(replica, "link set eth0 mtu 1500");
      await ip(fabric, "link set r0 mtu 1500");
      // GSO packets would pass a virtual link regardless of its MTU.
      await ip(machine, "link set eth0 gso_max_segs 1");
      const server = ["busybox", "nc", "-ll", "-p", "80", "-e", "/bin/cat", data];
      Bun.spawn(["nsenter", `--net=/run/netns/${replica}`, ...server], {
        stdio: ["ignore", "ignore", "ignore"],
      });
    }
  };
  const fetchFrom = async (from: RigNode, to: RigNode): Promise<void> => {
    for (const address of [to.replica.ipv6, to.replica.ipv4]) {
      const received = await waitFor(`${from.inside} reads from ${address}`, () =>
        inside(from.inside, "busybox", "nc", "-w", "120", address, "80").catch((error: unknown) => {
          if (String(error).includes("refused")) return undefined;
          throw error;
        }),
      );
      expect(received).toHaveLength(megabyte);
    }
  };

  for (const family of [6, 4] as const)
    for (const bytes of isLong ? [1_500, 1_450, 1_400] : [1_500, 1_400])
      test(`a megabyte passes in both directions over links with MTU ${bytes} on IPv${family}`, async () => {
        await setUp(family);
        for (const { machine, number } of rig.nodes) {
          await ip(machine, `link set eth0 mtu ${bytes}`);
          await ip(rig.kernel, `link set p${number} mtu ${bytes}`);
        }
        await rig.connect();
        const [first, second] = rig.nodes;
        expect(first.tunnel.state()).toMatchObject({
          mtuBytes: bytes - (family === 6 ? 70 : 50),
          problems: [],
        });
        await fetchFrom(first, second);
        await fetchFrom(second, first);
      });

  test("the MTU comes from the NIC that reaches the peers, not from the default route", async () => {
    await setUp(6);
    const [first, second, third] = rig.nodes;
    await ip(
      first.machine,
      "link add card1 type bridge",
      "link set card1 mtu 1280 up",
      "addr add 10.66.0.1/24 dev card1",
      "route add default via 10.66.0.2",
    );
    await ip(second.machine, "link set eth0 mtu 1450", "route add default via fd77::1 dev eth0 mtu 1500");
    await ip(third.machine, "route add fd77::1 dev eth0 mtu 1400");
    await rig.connect();
    expect(first.tunnel.state()).toMatchObject({ mtuBytes: 1_430, problems: [] });
    expect(second.tunnel.state()).toMatchObject({ mtuBytes: 1_380, problems: [] });
    expect(third.tunnel.state()).toMatchObject({ mtuBytes: 1_330, problems: [] });
  });

  test("an intermediate link that drops large packets is detected", async () => {
    await setUp(6, shortTimerClock(150));
    await ip(rig.kernel, "link set p2 mtu 1400");
    await rig.connect();
    const [first, second, third] = rig.nodes;
    await waitFor("the tunnel's packets fit", async () => {
      // A peer that missed the first probe is probed again.
      for (const { tunnel } of rig.nodes) await tunnel.repair();
      return rig.nodes.every(({ tunnel }) => tunnel.state().mtuBytes === 1_330);
    });
    await fetchFrom(first, second);
    await fetchFrom(second, third);
  });

  test("an intermediate link whose MTU shrinks later is detected", async () => {
    await setUp(6, shortTimerClock(150));
    await rig.connect();
    const [first, second] = rig.nodes;
    await fetchFrom(first, second);
    await ip(rig.kernel, "link set p2 mtu 1400");
    await waitFor("the tunnel's packets fit", async () => {
      for (const { tunnel } of [first, second]) await tunnel.repair();
      return [first, second].every(({ tunnel }) => tunnel.state().mtuBytes === 1_330) ? true : undefined;
    });
    await fetchFrom(first, second);
  });

  test("a link with too small an MTU is reported, and other links still work", async () => {
    await setUp(4);
    const [first, second, third] = rig.nodes;
    await ip(second.machine, "link set eth0 mtu 1279");
    await rig.connect();
    const { problems } = second.tunnel.state();
    expect(problems).toContain(
      "the path to node-1 (10.77.0.1) has an MTU of 1279 bytes: raise it to at least 1280, or advertise an address on another link",
    );
    await fetchFrom(first, third);
  });
});
