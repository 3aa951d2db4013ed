import { expect, test } from "bun:test";
import type { NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ancestorsMax, type Ancestry } from "../../model/storage/replication.ts";
import { ancestryOf, splitOf, withHolders, withNewBranch } from "./ancestry.ts";
import type { ReportedCopy } from "./start.ts";

type Copy = ReportedCopy & { readonly node: NodeId };

const generationOf = (number: number) => ({ lineage: "l", number });
const fresh: Copy = { node: "a", generation: generationOf(0), state: "consistent" };
let branches = 0;

function alone(copy: Copy, number = copy.generation.number + 1): Copy {
  const last = { node: copy.node, generation: copy.generation, revision: 5, writtenMs: 1_000 * number };
  const generation = generationOf(number);
  const ancestry = withNewBranch(ancestryOf(copy), { generation, id: `b${++branches}`, last });
  return { ...copy, generation, ancestry };
}

function holding(source: Copy, target: NodeId, before?: Copy): Ancestry | undefined {
  const own = ancestryOf(source);
  return own && withHolders(own, { source: source.node, target, targetBranch: before?.ancestry?.branch.id });
}

/** Returns the source and the target after a resync. */
function resync(source: Copy, target: NodeId, before?: Copy): readonly [Copy, Copy] {
  const after = { ...source, ...omitUndefined({ ancestry: holding(source, target, before) }) };
  return [after, { ...after, node: target, peer: source.node, peerRevision: 5 }];
}

/** Returns the copy after 0.4.0 has stored a generation, which leaves the ancestry as it is. */
function advancedByOldRelease(copy: Copy, number: number): Copy {
  return { ...copy, generation: generationOf(number) };
}

test("a copy that has continued alone is no ancestor of another that has, whatever their numbers", () => {
  const [a, b] = resync(alone(fresh), "b");
  let restored = alone(b);
  for (let starts = 0; starts < 3 * ancestorsMax; starts++) {
    expect(splitOf(restored, alone(a))).toEqual({ atMs: 2_000 });
    expect(splitOf(restored, a)).toBeUndefined();
    restored = alone(restored);
  }
  expect(restored.ancestry?.ancestors).toHaveLength(ancestorsMax);
});

test("a copy that has stayed on a branch for longer than the source knows is no ancestor", () => {
  const [a, b] = resync(alone(fresh), "b");
  const source = alone(alone(alone(a)));
  const generation = generationOf(2);
  const later = {
    ...b,
    generation,
    ...omitUndefined({ ancestry: b.ancestry && { ...b.ancestry, generation } }),
  };
  expect([b, later, { ...b, peerRevision: 6 }].map((one) => splitOf(source, one) !== undefined)).toEqual([
    false,
    true,
    true,
  ]);
});

test("an absent copy stays known through any number of resyncs, also of failed ones to itself", () => {
  const [first, away] = resync(alone(fresh), "b");
  let a = first;
  let c: Copy | undefined;
  for (let round = 0; round < 3 * ancestorsMax; round++) {
    [a, c] = resync(alone(a), "c", c);
    [a] = resync(alone(a), "b", away);
  }
  expect([splitOf(a, away), splitOf(a, c)]).toEqual([undefined, undefined]);
});

test("a list that 0.4.0 has not extended raises no alarm on either side", () => {
  const [a, b] = resync(alone(fresh), "b");
  const ahead = alone(a);
  // Release 0.4.0 has resynced this copy from `ahead`, and has then continued alone on it.
  const downgraded = advancedByOldRelease(b, 3);
  expect(splitOf(downgraded, ahead)).toBeUndefined();
  expect(splitOf(alone(downgraded), ahead)).toBeUndefined();
  expect(splitOf(alone(ahead), advancedByOldRelease(b, 2))).toBeUndefined();
  expect(splitOf(alone(alone(downgraded)), alone(downgraded))).toBeDefined();
});

test("a copy that a user has chosen is reported to a source of the rejected lineage", () => {
  const other = { ...fresh, generation: { lineage: "new", number: 1 } };
  expect(splitOf(alone(fresh), other)).toBeUndefined();
  expect(splitOf(alone(fresh), { ...other, chosenOver: ["l"] })).toBeDefined();
});
