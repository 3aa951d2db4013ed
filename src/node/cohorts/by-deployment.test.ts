import { expect, test } from "bun:test";
import { groupIdOf } from "../../model/ids.ts";
import { ByDeployment } from "./by-deployment.ts";

const [one, other] = ["1".repeat(32), "2".repeat(32)] as const;
const lineage = "3".repeat(32);

test("groups can be looked up by deployment until they are deleted", () => {
  const groups = new ByDeployment<number>();
  const ids = [groupIdOf(one, 1, lineage), groupIdOf(one, 2, lineage), groupIdOf(other, 1, lineage)] as const;
  for (const [at, id] of ids.entries()) groups.set(id, at);
  groups.set(ids[0], 7);
  expect([groups.of(one), groups.of(other), groups.of(lineage), groups.size]).toEqual([[7, 1], [2], [], 3]);
  expect([groups.delete(ids[0]), groups.delete(ids[0])]).toEqual([true, false]);
  expect([groups.of(one), [...groups.values()]]).toEqual([[1], [1, 2]]);
});
