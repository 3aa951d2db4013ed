/** Grants and quotas for a pattern of namespaces, with requests to many nodes, partitions and mixed releases. */
import { expect, test } from "bun:test";
import { caughtUpWithinMs } from "../../src/node/fleet/directory/fleet-record.ts";
import { agentOf, Previews } from "../network/previews.ts";
import { musterIn } from "../storage/command-line.ts";
import { isLong } from "../../test/rounds.ts";

const grant = (namespaces: readonly string[]) => ({ name: "ci", role: "editor", namespaces }) as const;
const byRoot = { by: "root" };

test("after a partition, grants intersect and the widest quota applies", async () => {
  await using fleet = new Previews(3);
  await fleet.boot();
  const [near, far] = [fleet.world.node(1), fleet.world.node(3)];
  fleet.setIsolated(far, true);
  await fleet.must(agentOf(near).access.add(grant(["pr-*", "seed"]), byRoot));
  await fleet.must(agentOf(far).access.add(grant(["pr-1*", "pr-2", "prod"]), byRoot));
  await fleet.must(agentOf(near).quotas.set("pr-*", { replicas: 1 }));
  await fleet.must(agentOf(far).quotas.set("pr-1*", { replicas: 5 }));
  fleet.setIsolated(far, false);
  await fleet.world.run(2 * caughtUpWithinMs);
  for (const node of fleet.world.nodes) {
    expect(agentOf(node).access.current()).toMatchObject([{ namespaces: ["pr-1*", "pr-2"] }]);
    expect(await fleet.ask(fleet.declare("pr-10", node, 2))).toMatchObject({ error: { code: "over-quota" } });
  }
});

const views = isLong ? [{}, { viewSize: 16 }] : [{}];

test.each(views)("removed previews are freed, and their quota stays (%j)", async (view) => {
  await using fleet = new Previews(3, view);
  await fleet.boot();
  const { quotas } = agentOf(fleet.world.node(1));
  await fleet.must(quotas.set("pr-*", { replicas: 1 }));
  for (const [at, node] of fleet.world.nodes.entries()) {
    await fleet.must(fleet.declare(`pr-${at}`, node));
    expect(await fleet.ask(fleet.declare("pr-late"))).toMatchObject({ error: { code: "over-quota" } });
    const to = { world: fleet.world, agent: agentOf(node) };
    for (const words of ["secret set key -", "delete --all --volumes --yes"])
      expect(await musterIn(to, `${words} -n pr-${at}`, "a")).toMatchObject({ code: 0 });
  }
  await fleet.free();
  expect(fleet.existing()).toEqual([""]);
  expect(await fleet.ask(quotas.namespaces())).toMatchObject([{ name: "pr-*", use: { replicas: 0 } }]);
  await fleet.must(fleet.declare("pr-0"));
  expect(await fleet.ask(fleet.declare("pr-1", fleet.world.node(2)))).toMatchObject({ ok: false });
});

test("a restored quota of a pattern creates no namespace", async () => {
  await using fleet = new Previews(1);
  await fleet.boot();
  const saved = [{ name: "pr-*", quota: { replicas: 0 } }];
  await fleet.ask(
    agentOf(fleet.world.node(1))
      .quotas.restore(saved, new Set())
      .then(() => true),
  );
  expect(fleet.existing()).toEqual([""]);
  expect(await fleet.ask(fleet.declare("pr-1"))).toMatchObject({ error: { code: "over-quota" } });
});
