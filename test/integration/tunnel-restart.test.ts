/** Agents that die while they set up the tunnel, and those that come after them. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import type { Tunnel } from "../../src/adapters/fabrics/host/tunnel/tunnel.ts";
import { createRng } from "../../src/core/rng.ts";
import { runSeed } from "../rounds.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { deployment, inside, makeTunnelRig, type RigNode, type TunnelRig } from "./tunnel-rig.ts";

describe.if(canRun("the tunnel after a crash", networkPrograms))("the tunnel after a crash", () => {
  let rig: TunnelRig;
  beforeEach(async () => {
    rig = await makeTunnelRig();
  });
  afterEach(async () => {
    await rig.dispose();
  });

  const setUp = async (tunnel: Tunnel, own: RigNode, others: readonly RigNode[]): Promise<void> => {
    await tunnel.join(own.place);
    await tunnel.setPeers(others.map(({ peer }) => peer));
    tunnel.setReplicas(
      deployment,
      others.map(({ replica }) => replica),
    );
    tunnel.settled();
  };
  /** All that the kernel has of it, in words. */
  const remains = async ({ fabric, machine }: RigNode): Promise<string> => {
    const looks = [
      "ip -o -d link show type vxlan",
      "ip addr show",
      "ip route show table all",
      "ip -6 route show table all",
      "ip rule",
      "ip -6 rule",
      "ip neigh show nud permanent",
      "bridge fdb show",
      "nft list ruleset",
    ];
    const said = await Promise.all([
      ...looks.map((look) => inside(fabric, ...look.split(" "))),
      inside(machine, "nft", "list", "ruleset"),
    ]);
    // A device that was made again has another number, and the kernel says how long it keeps some entries.
    return said
      .join("\n")
      .replace(/^\d+: |@if\d+/gm, "")
      .replace(/\bexpires \S+/g, "");
  };

  test("whatever an agent had done when it died, the next one is whole and leaves nothing of it", async () => {
    const [own, second, third] = rig.nodes;
    await own.tunnel.remove();
    const clean = rig.reopen(own);
    await setUp(clean, own, [second]);
    const expected = await remains(own);
    await clean.remove();
    const before = await remains(own);

    // The setup makes some eighty changes. The seed chooses before which of them the agent dies.
    const stride = 10;
    let steps = createRng(runSeed).int(stride);
    for (let isKilled = true; isKilled; steps += stride) {
      const victim = rig.reopen(own, steps);
      isKilled = await setUp(victim, own, [second, third]).then(
        () => false,
        (error: unknown) => {
          expect(String(error)).toContain("killed");
          return true;
        },
      );
      const next = rig.reopen(own);
      await setUp(next, own, [second]);
      expect([steps, await remains(own)]).toEqual([steps, expected]);
      expect(await next.repair()).toEqual([]);
      await next.remove();
      expect([steps, await remains(own)]).toEqual([steps, before]);
    }
    expect(steps).toBeGreaterThan(20);
  });
});
