/** A registry's image for one architecture, in a fleet that mostly has another. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { DeploymentSpec, Mount } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { apply, memberOn, inspect, leaderOf, runsOn, specOf } from "../large-fleets/harness.ts";
import { bootWorld, closeWorld, world } from "../storage/harness.ts";
import { pushBuild } from "../workloads/moving-tags.ts";

const reason = "amd64-only has no image for linux/arm64; it has linux/amd64";

beforeAll(async () => {
  await bootWorld({ seed: 1, nodes: 1 });
  for (let count = 0; count < 7; count += 1)
    await world.startAgent(Object.assign(world.addNode(), { architecture: "arm64" }));
  await world.run(3_000);
  for (const image of ["amd64-only", "both"]) pushBuild(world, image, 0);
  world.registry.architectures.set("amd64-only", "amd64");
});
afterAll(closeWorld);

const spec = (name: string, image: string, mounts: readonly Mount[] = []): DeploymentSpec =>
  specOf(name, { replicas: 2, template: singleContainer({ image, mounts }) });
const runsOnAmd64 = (name: string) => runsOn(name, [world.node(1), world.node(1)], 40_000);

test.each<[string, Mount[]]>([
  ["web", []],
  ["database", [{ kind: "volume", volume: "data", target: "/data", readOnly: false, perReplica: true }]],
])("the replicas of a new %s deployment move to the node that can run them", async (name, mounts) => {
  await apply(world.node(2), spec(name, "amd64-only", mounts));
  await runsOnAmd64(name);
  expect(JSON.stringify(memberOn(leaderOf(name), name)?.state?.history)).toContain(reason);
});

test("an update moves the replicas to the node that can run the new image", async () => {
  await apply(world.node(2), spec("updated", "both"));
  await apply(world.node(2), spec("updated", "amd64-only"));
  await runsOnAmd64("updated");
});

test("the status gives the reason if no permitted node can run the image, and another image runs at once", async () => {
  await apply(world.node(2), { ...spec("stuck", "amd64-only"), place: { on: ["arch=arm64"] } }, 0);
  await world.run(2_000);
  expect((await inspect(world.node(2), "stuck")).unplaced.join()).toContain(reason);
  await apply(world.node(2), { ...spec("stuck", "both"), place: { on: ["arch=arm64"] } });
});
