/** Tests of a firewall that starts to block tunnel packets between machines, on the real kernel. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { tunnelDefaults } from "../../src/adapters/fabrics/host/tunnel/tunnel.ts";
import type { OverlayPath } from "../../src/ports/overlay.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { inside, makeTunnelRig, nft, type RigNode, type TunnelRig } from "./tunnel-rig.ts";

const { port } = tunnelDefaults;

describe.if(canRun("the tunnel behind a firewall", networkPrograms))("the tunnel behind a firewall", () => {
  let rig: TunnelRig;
  beforeEach(async () => {
    rig = await makeTunnelRig(4);
  });
  afterEach(async () => {
    await rig.dispose();
  });

  /** Returns the state of the path from `from` to `to`, after one round of an agent's periodic checks. */
  const pathOf = async (from: RigNode, to: RigNode): Promise<OverlayPath | undefined> => {
    for (const { tunnel } of rig.nodes) await tunnel.repair();
    await from.tunnel.measure();
    return from.tunnel.state().paths.find(({ node }) => node === to.place.node);
  };

  test("both ends detect the block, and one learns that only one direction is blocked", async () => {
    await rig.connect();
    const [first, second, third] = rig.nodes;
    for (const to of [second, third])
      await waitFor("the path is measured", async () => {
        const way = await pathOf(first, to);
        return way?.roundTripMs !== undefined && way.roundTripMs < 1_000;
      });

    await nft(
      third.machine,
      `table inet shut { chain in { type filter hook input priority 0; udp dport ${port} drop; }; }`,
    );
    await waitFor("the blocked direction is known", async () => {
      const there = await pathOf(first, third);
      return there !== undefined && there.roundTripMs === undefined && there.isHeard ? there : undefined;
    });
    const back = await waitFor("the other end gets no reply either", async () => {
      const way = await pathOf(third, first);
      return way !== undefined && way.roundTripMs === undefined ? way : undefined;
    });
    expect(back).toMatchObject({ address: "10.77.0.1", port, isHeard: false });
    expect((await pathOf(first, second))?.roundTripMs).toBeNumber();

    await inside(third.machine, "nft", "delete", "table", "inet", "shut");
    await waitFor("the peer responds again", async () => (await pathOf(first, third))?.roundTripMs);
  });
});
