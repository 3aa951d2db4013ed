/** B4 under crashes. Each round crashes later in a restore: by 1 ms in the long run, which is less than any step. */
import { expect, test } from "bun:test";
import { isLong } from "../../test/rounds.ts";
import { kinds, layouts, RestoredFleet } from "./restore-harness.ts";

const faults = ["a killed agent", "a power cut", "a failover"] as const;
const cases = isLong
  ? kinds.flatMap((kind) =>
      faults.slice(0, kind.includes("plain") ? 2 : 3).map((fault) => [fault, kind] as const),
    )
  : ([
      ["a killed agent", "plain"],
      ["a failover", "replicated"],
    ] as const);

test.each([...cases])("%s during a restore leaves %s volumes all old or all new", async (fault, kind) => {
  const specs = layouts[kind];
  await using rig = await RestoredFleet.start(specs);
  const { fleet } = rig;
  const { world } = fleet;
  const replaced: string[] = [];
  let present = "v1";
  let round = 0;
  for (let isDone = false; !isDone; round++) {
    const node = fleet.primary;
    const next = `v${round + 2}`;
    const begun = await rig.begin(next);
    if (!isLong && round > 0) await rig.reach(begun, "swapping");
    await world.run(round * (isLong ? 1 : 13));
    isDone = fleet.lines.some((line) => line.includes("restore finished") && line.includes(begun.id));
    fleet.lines.length = 0;
    if (fault === "a killed agent") world.killAgent(node);
    else world.powerOff(node);
    if (fault === "a failover") await fleet.replaced(undefined);
    await world.settle(world.startAgent(node), 10_000);
    await world.run(3_000);
    const version = await rig.serves(specs);
    expect(version).toBeOneOf(isDone ? [next] : [present, next]);
    if (version === next) replaced.push(present);
    present = version;
    await rig.isClean();
    expect(rig.saved()).toEqual(replaced.toSorted());
    expect(round).toBeLessThan(500);
  }
  // Some crashes came before the marker, and some between the marker and the end.
  expect(replaced.length).toBeWithin(2, round);
});
