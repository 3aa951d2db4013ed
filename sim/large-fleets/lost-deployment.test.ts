/** Deletion of a deployment whose spec was lost with its voters. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { aliasIndexOf, programIndexOf } from "../../src/node/endpoints/index-writer.ts";
import { Directory } from "../../src/node/fleet/directory/directory.ts";
import {
  agentOf,
  apply,
  bootFleet,
  closeWorld,
  codeOf,
  keyOf,
  membersOf,
  nextRequest,
  settled,
  specOf,
  world,
} from "./harness.ts";

afterEach(closeWorld);

test("deleting a lost deployment removes it from the indexes of aliases and routes", async () => {
  using starts = spyOn(Directory.prototype, "start");
  await bootFleet({ nodes: 7 });
  // The file makes the spec too large for the cohort record.
  const files = [{ path: "/large", content: "x".repeat(140_000), mode: 0o644 }];
  const template = singleContainer({ image: "web", files });
  const spec = specOf("web", { replicas: 0, template, aliases: ["www"], programs: { "muster/proxy": {} } });
  await apply(world.node(1), spec);
  expect(await world.until(() => membersOf("web").length === 3, 5_000)).toBe(true);
  const voters = membersOf("web");
  const asked = defined(
    world.nodes.find((node) => !voters.includes(node)),
    "a node outside the cohort",
  );
  const directory = starts.mock.contexts[asked.index - 1] as Directory;
  const { fleet, deployments } = agentOf(asked);
  async function listed(): Promise<readonly string[]> {
    await world.run(1_000);
    const reads = [aliasIndexOf("default"), programIndexOf("muster/proxy")].map((ref) => directory.get(ref));
    return (await settled(Promise.all(reads))).flatMap(({ entries }) =>
      entries.flatMap(({ names = [] }) => names),
    );
  }
  expect(await listed()).toEqual(["www", "default/web"]);

  for (const node of voters) world.powerOff(node);
  await world.run(10_000);
  for (const { id } of voters)
    expect(codeOf(await settled(fleet.forget(id, { ...nextRequest(), force: true }), 60_000))).toBe("ok");
  expect(codeOf(await settled(deployments.delete(keyOf("web"), nextRequest())))).toBe("ok");
  expect(await listed()).toEqual([]);

  await apply(asked, spec);
  expect(await listed()).toEqual(["www", "default/web"]);
});
