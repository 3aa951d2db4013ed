import { expect, test } from "bun:test";
import type { NodeView } from "../../model/views.ts";
import { NodeEventTracker } from "./node-events.ts";

const nothing = { cpuMillis: 0, memoryBytes: 0 };
const n2: NodeView = {
  ...{ id: "b", name: "n2", status: "alive", addresses: [], version: "0.2.0", architecture: "amd64" },
  ...{ capacity: nothing, free: nothing, labels: {}, self: false, life: 1 },
};

/** Returns the events for a reader that starts at 100 s with `first` and receives a line every 10 s. */
function reported(
  first: Partial<NodeView> | undefined,
  ...later: readonly (Partial<NodeView> | "gone")[]
): string[] {
  const news = new NodeEventTracker();
  return [first, ...later].flatMap((change, at) => {
    if (change === undefined) return [];
    const line =
      change === "gone"
        ? ({ node: "n2", gone: true } as const)
        : { node: "n2", version: "", is: { ...n2, ...change } };
    const events = news.observe(line, { nowMs: 100_000 + at * 10_000, isFirst: at === 0 });
    return events.map(({ kind, cause }) => `${kind}: ${cause}`);
  });
}

test("the initial state produces events only for dead nodes", () => {
  expect(reported({ condition: "cordoned", returnedMs: 5 })).toEqual([]);
  expect(reported({ status: "left" })).toEqual([]);
  expect(reported({ status: "dead" })).toEqual(["dead: n2 is dead"]);
});

test("each state change of a node produces an event", () => {
  const back = { life: 2, returnedMs: 139_900 };
  const steps = [{}, { status: "suspect" }, { status: "dead", heardMs: 128_900 }, back] as const;
  expect(
    reported(undefined, ...steps, { ...back, condition: "cordoned" }, back, { status: "left" }, "gone"),
  ).toEqual([
    "joined: n2 joined",
    "dead: n2 is dead, last heard 1.1 s ago",
    "back: n2 is back, after an agent restart",
    "cordoned: n2 is cordoned, and accepts no new replicas",
    "open: n2 accepts replicas again",
    "left: n2 has left the fleet",
  ]);
  expect(reported({ status: "dead" }, "gone").at(-1)).toBe("forgotten: n2 is no longer listed");
});

test("a death or restart between two watch lines is still reported", () => {
  expect(reported({}, { returnedMs: 105_000 })).toEqual([
    "dead: n2 was dead for a while",
    "back: n2 is back",
  ]);
  expect(reported({}, { life: 2 })).toEqual(["restarted: n2 restarted its agent, version 0.2.0"]);
});

test("another agent's view of the same fleet produces no events", () => {
  expect(reported({ returnedMs: 50_000 }, {}, { returnedMs: 50_400 }, { returnedMs: 90_000 })).toEqual([]);
  expect(reported({}, { returnedMs: 105_000 }, { returnedMs: 105_300 })).toHaveLength(2);
  // An agent that has just started suspects all that it remembers.
  expect(reported({ status: "dead" }, { status: "suspect" }, { status: "dead" })).toHaveLength(1);
  expect(
    reported({ condition: "cordoned" }, { status: "suspect", life: 0 }, { condition: "cordoned" }),
  ).toEqual([]);
});

test("a responsive node whose disk rejects writes is not reported as dead", () => {
  const steps = [
    { status: "suspect", condition: "stalled" },
    { status: "dead", condition: "lost" },
    {},
  ] as const;
  expect(reported({}, ...steps).map((line) => line.split(":")[0])).toEqual(["stalled", "lost", "open"]);
});
