/** Injects each fault before and after each CSI call, during the first mount, an update and a takeover. */
import { expect, test } from "bun:test";
import { CsiError } from "../../src/ports/csi.ts";
import { isLong, seeds } from "../../test/rounds.ts";
import type { SimulatedNode } from "../world/world.ts";
import { CsiFleet, dbSpec } from "./csi-harness.ts";

const outageMs = 25_000;
const othersOf = ({ world }: CsiFleet, node: SimulatedNode): readonly SimulatedNode[] =>
  world.live.filter((one) => one !== node);

const faults: Record<string, (fleet: CsiFleet, node: SimulatedNode) => void> = {
  "the machine loses power": (fleet, node) => fleet.powerOff(node),
  "the agent is killed": ({ world }, node) => world.killAgent(node),
  "the agent is paused": ({ world }, node) => world.stopAgent(node, outageMs),
  "the machine is cut off": (fleet, node) =>
    othersOf(fleet, node).forEach(({ host }) => fleet.world.net.cut(node.host, host)),
  "the other machines lose power": (fleet, node) =>
    othersOf(fleet, node).forEach((one) => fleet.powerOff(one)),
  "all machines lose power": (fleet) => fleet.world.live.forEach((one) => fleet.powerOff(one)),
  "the driver fails": () => {
    throw new CsiError("unknown", "the driver crashed");
  },
};

const callsByPhase = {
  "the first mount": ["create", "attach", "stage", "publish"],
  "an update": ["unpublish", "unstage", "detach"],
  "a takeover": ["detach", "attach", "stage", "publish"],
};

const cases = Object.entries(callsByPhase).flatMap(([phase, calls]) =>
  calls.flatMap((call) =>
    ["before", "after"].flatMap((when) =>
      Object.entries(faults).map(([fault, inject]) => ({ phase, call, when, fault, inject })),
    ),
  ),
);

for (const seed of seeds(1, 2))
  for (const [index, { phase, call, when, fault, inject }] of cases.entries()) {
    if (!isLong && index % 13 !== 0) continue;
    test(`a volume is never attached twice if ${fault} ${when} ${call} in ${phase} (seed ${seed})`, async () => {
      await using fleet = new CsiFleet(seed * 1_000 + index);
      const { world } = fleet;
      await fleet.boot({ fences: true });
      const unattached = new Set<string>();
      world.afterEvent = () => {
        for (const { name } of fleet.holders) if (fleet.attached.join() !== name) unattached.add(name);
      };
      await fleet.declare(dbSpec());
      const first = phase === "the first mount" ? undefined : await fleet.holder();
      if (first !== undefined) await world.run(2_000);
      let isInjected = false;
      fleet.onCall = (node, ...at) => {
        if (isInjected || at[0] !== call || at[1] !== when) return;
        isInjected = true;
        inject(fleet, node);
      };
      if (phase === "an update") await fleet.declare(dbSpec({ target: "/other" }));
      else if (first !== undefined) fleet.powerOff(first);
      await fleet.until("the fault is injected", () => isInjected);
      if (first !== undefined && phase === "a takeover") await world.startAgent(first);
      // With even seeds, machines return within the lease.
      await world.run(seed % 2 === 0 ? 1_000 : outageMs);
      world.net.healAll();
      for (const node of world.nodes) if (node.agent === undefined) await world.startAgent(node);
      await world.run(outageMs);
      await fleet.until(
        "only the replica's mounts remain",
        () => fleet.holders.length === 1 && fleet.mountCount === 2,
      );
      expect(fleet.attached).toEqual([[(await fleet.holder()).name]]);
      expect([...fleet.storage.state.violations, ...unattached, ...world.failures]).toEqual([]);
    });
  }
