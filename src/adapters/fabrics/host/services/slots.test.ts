import { expect, test } from "bun:test";
import type { OverlayReplica } from "../../../../ports/overlay.ts";
import { arrangeSlots, replicasFor } from "./slots.ts";

const itself = (one: string): string => one;
const arrange = (before: string, wanted: string): string =>
  arrangeSlots([...before], [...wanted], itself).join("");

test("replicas keep their slots, and the last ones move into gaps", () => {
  expect(arrange("", "abc")).toBe("abc");
  expect(arrange("abc", "cbad")).toBe("abcd");
  expect(arrange("abcd", "bcd")).toBe("dbc");
  expect(arrange("abcd", "abc")).toBe("abc");
  expect(arrange("abcd", "xbyd")).toBe("xbyd");
  expect(arrange("abcd", "d")).toBe("d");
  expect(arrange("ab", "")).toBe("");
});

const node = (digit: string): string => digit.repeat(32);
const replicaOn = (digit: string, replica: number): OverlayReplica => ({
  replica,
  node: node(digit),
  ipv6: `fd12:3456::${replica.toString(16)}`,
  ipv4: `10.208.0.${replica}`,
});

test("with more replicas than slots, a node picks its own and a different subset than other nodes", () => {
  const replicas = Array.from({ length: 200 }, (_, index) => replicaOn(index < 10 ? "a" : "c", index));
  const [chosen, others] = [replicasFor(node("a"), replicas), replicasFor(node("b"), replicas)];
  expect([chosen.length, others.length]).toEqual([64, 64]);
  expect(chosen.filter((replica) => replica.node === node("a")).length).toBe(10);
  expect(chosen.filter((replica) => others.includes(replica)).length).toBeLessThan(40);
  expect(replicasFor(node("a"), replicas.toReversed())).toEqual(chosen);
  expect(replicasFor(node("a"), replicas.slice(0, 64))).toEqual(replicas.slice(0, 64));
});
