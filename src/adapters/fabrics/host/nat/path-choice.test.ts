import { expect, test } from "bun:test";
import {
  choosePath,
  direct,
  nextHandshakes,
  pathsToProbe,
  rankRelays,
  type Handshakes,
  type Path,
} from "./path-choice.ts";

test("the peer's own relays rank first, and unresponsive relays last", () => {
  expect(rankRelays(["d", "c", "b", "a"], ["c", "gone", "b"], new Set(["c"]))).toEqual(["b", "a", "d", "c"]);
});

test.each<[string, Path, Path[], Path]>([
  ["a new or broken direct path moves to the best relay", direct, [], "a"],
  ["a working relay stays although a better one works", "b", ["a", "b"], "b"],
  ["a reply on the direct path ends relaying", "a", ["a", direct], direct],
  ["a silent relay is replaced by one that replies", "a", ["c"], "c"],
  ["the relay stays while no path replies", "b", [], "b"],
  ["a dead relay is replaced before any new probe", "dead", ["dead", "b"], "b"],
])("%s", (_name, current, replied, expected) => {
  expect(choosePath(current, ["a", "b", "c"], new Set(replied))).toBe(expected);
});

test("the direct path is used when no relay is left", () => {
  expect(choosePath("a", [], new Set(["a"]))).toBe(direct);
});

test("probes of a relayed peer cover every relay in turn, and a punched peer gets one probe", () => {
  const ranked = ["a", "b", "c", "d"];
  expect(pathsToProbe("b", ranked, 0)).toEqual([direct, "b", "a", "c"]);
  expect(pathsToProbe("b", ranked, 1)).toEqual([direct, "b", "a", "d"]);
  expect(pathsToProbe("a", ["a"], 1)).toEqual([direct, "a"]);
  expect(pathsToProbe(direct, ranked, 0)).toEqual([direct]);
});

/** Probes every 2 s for a minute, and returns the seconds at which the handshake restarts. */
function restarts(peer: "reachable" | "outboundOnly", replies: (second: number) => boolean): number[] {
  let state: Handshakes = { attempt: 0 };
  return Array.from({ length: 30 }, (_, index) => 2 * index).filter((second) => {
    const { attempt } = state;
    state = nextHandshakes(state, { peer, hasReplied: replies(second) }, second * 1_000);
    return state.attempt > attempt;
  });
}

test("the handshake with a silent reachable peer restarts at once, and for at most 30 s", () => {
  expect(restarts("reachable", (second) => second < 10 || second > 12)).toEqual([10, 12]);
  expect(restarts("reachable", () => false).at(-1)).toBe(28);
});

test("hole punching restarts at intervals, but not after a short loss", () => {
  expect(restarts("outboundOnly", () => false)).toEqual([6, 18, 30, 42, 54]);
  expect(restarts("outboundOnly", (second) => second % 6 === 0)).toEqual([]);
});
