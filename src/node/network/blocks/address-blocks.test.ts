import { expect, test } from "bun:test";
import type { Ipv4Range } from "../../../model/network/ipv4-range.ts";
import { usualBlocks } from "../../../model/fleet/member.ts";
import { isInBlock, formatBlock, chooseBlock, defaultRange } from "./address-blocks.ts";

const node = "00000000000000000000000000000000";
const none = (): boolean => false;
const range = (a: number, b: number, c: number, size: number) => ({
  base: a * 2 ** 24 + b * 2 ** 16 + c * 2 ** 8,
  size,
});

/** Returns all blocks that a node would choose, in order. */
function allOf(avoided: readonly Ipv4Range[], within = defaultRange): readonly number[] {
  const claimed = new Set<number>();
  let block = chooseBlock(node, none, { range: within, avoided });
  while (block !== undefined) {
    claimed.add(block);
    block = chooseBlock(node, (one) => claimed.has(one), { range: within, avoided });
  }
  return [...claimed];
}

test("a block is 512 addresses of 10.208.0.0/12", () => {
  expect([0, 1, 127, 128, usualBlocks - 1].map(formatBlock)).toEqual([
    "10.208.0.0/23",
    "10.208.2.0/23",
    "10.208.254.0/23",
    "10.209.0.0/23",
    "10.223.254.0/23",
  ]);
  const blockOf = (ipv4: string) =>
    [...Array(2 * usualBlocks).keys()].find((block) => isInBlock(ipv4, block));
  expect(["10.208.1.255", "10.209.0.1", "10.223.255.9", "10.224.0.1", "fd00::1"].map(blockOf)).toEqual([
    0,
    128,
    usualBlocks - 1,
    usualBlocks,
    undefined,
  ]);
});

test("a node can choose every block except the reserved ones", () => {
  const all = allOf([]);
  expect(all).toHaveLength(usualBlocks - 2 * 128);
  expect(all.map(formatBlock).filter((text) => /^10\.(210|223)\./.test(text))).toEqual([]);
});

test("blocks that overlap a host route are skipped", () => {
  const office = range(10, 212, 7, 256);
  expect(allOf([office]).map(formatBlock)).not.toContain("10.212.6.0/23");
  expect(allOf([office])).toHaveLength(usualBlocks - 2 * 128 - 1);
});

test("a custom range has its own blocks, even if it starts below the default range", () => {
  expect(allOf([], range(172, 20, 0, 1_024)).map(formatBlock)).toEqual(["172.20.0.0/23", "172.20.2.0/23"]);
  const wide = allOf([], range(10, 192, 0, 2 ** 21));
  expect(wide).toHaveLength(2 * usualBlocks - 2 * 128);
  expect(wide.filter((block) => isInBlock(formatBlock(block).replace("/23", ""), block))).toEqual([...wide]);
});

test("different nodes start at different blocks", () => {
  const nodes = Array.from({ length: 100 }, (_, index) =>
    Bun.hash(`${index}`).toString(16).padStart(32, "a"),
  );
  expect(
    new Set(nodes.map((id) => chooseBlock(id, none, { range: defaultRange, avoided: [] }))).size,
  ).toBeGreaterThan(90);
});
