/** The deletion of a namespace with its volumes, while a machine is long away. */
import { expect, test } from "bun:test";
import { agentOf, Previews } from "../network/previews.ts";
import { musterIn } from "./command-line.ts";

test("a deletion and a clone fail while a machine with their data has been dead for over an hour", async () => {
  await using fleet = new Previews(3);
  await fleet.boot();
  const { world } = fleet;
  const to = { world, agent: agentOf(world.node(1)) };
  const db = "{name: db, image: web, mounts: [data:/data], place: {on: [node=n3]}}";
  expect(await musterIn(to, "apply -f - --wait -n pr-1", db)).toMatchObject({ code: 0 });
  expect(await musterIn(to, "volume clone --all pr-1 seed")).toMatchObject({ code: 0 });
  world.powerOff(world.node(3));
  await world.run(65 * 60_000);
  const deletion = ["delete --all --volumes --yes -n pr-1", "pr-1/db on "] as const;
  for (const [words, text] of [deletion, deletion, ["volume clone --all seed pr-2", "seed/db on "]])
    expect(await musterIn(to, words)).toMatchObject({ code: 1, errors: expect.stringContaining(text) });
});
