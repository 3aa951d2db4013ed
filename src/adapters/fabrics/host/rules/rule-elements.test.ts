import { expect, test } from "bun:test";
import { ruleElements } from "./rule-elements.ts";
import { openSenders, ruleSets } from "./rule-table.ts";

test("a replica gets its namespace's network ID, and without one is guarded and reaches nothing", () => {
  const elements = ruleElements({
    guests: ["shop", "lost"].map((namespace, at) => ({
      owner: `${namespace}/web,0`,
      ipv4: `10.0.0.${at + 1}`,
      ipv6: `fd00::${at + 1}`,
    })),
    networkIdOf: (namespace) => (namespace === "shop" ? 7 : undefined),
    openNamespaces: ["shop", "lost"],
    privateDeployments: new Set(),
    services: [],
  });
  const keysOf = (set: string): readonly string[] => [...(elements.get(set)?.keys() ?? [])];
  expect([...(elements.get(ruleSets.sender[0]) ?? [])]).toEqual([
    ["0a000001", "07000040"],
    ["0a000002", "00000840"],
  ]);
  expect(keysOf(ruleSets.guarded[0])).toEqual(["0a000001", "0a000002"]);
  expect(keysOf(ruleSets.reached[0])).toEqual(["070008400a000001", "070000400a000001"]);
  expect([keysOf(openSenders), keysOf(ruleSets.open[0])]).toEqual([["07000040"], ["0a000001"]]);
});
