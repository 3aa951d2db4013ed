/** Tests of recovery after an agent dies while setting up the tunnel. */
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
  /** Returns the tunnel's complete kernel state as text. */
  const kernelState = async ({ fabric, machine }: RigNode): Promise<string> => {
    const commands = [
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
    const outputs = await Promise.all([
      ...commands.map((look) => inside(fabric, ...look.split(" "))),
      inside(machine, "nft", "list", "ruleset"),
    ]);
    // Strip what varies: the index of a recreated device, and the expiry times of entries.
    return outputs
      .join("\n")
      .replace(/^\d+: |@if\d+/gm, "")
      .replace(/\bexpires \S+/g, "");
  };

  test("the next agent reaches a clean state, at whichever step its predecessor died", async () => {
    const [own, second, third] = rig.nodes;
    await own.tunnel.remove();
    const clean = rig.reopen(own);
    await setUp(clean, own, [second]);
    const expected = await kernelState(own);
    await clean.remove();
    const before = await kernelState(own);

    // The setup makes about eighty changes. The seed chooses the changes before which the agent dies.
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
      expect([steps, await kernelState(own)]).toEqual([steps, expected]);
      expect(await next.repair()).toEqual([]);
      await next.remove();
      expect([steps, await kernelState(own)]).toEqual([steps, before]);
    }
    expect(steps).toBeGreaterThan(20);
  });
});
