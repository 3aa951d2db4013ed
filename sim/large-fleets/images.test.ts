/** Loaded images, between nodes that do not know each other. */
import { afterEach, expect, test } from "bun:test";
import { memoryArchive } from "../../src/adapters/images/memory-image-store.ts";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { isLong } from "../../test/rounds.ts";
import {
  agentOf,
  apply,
  areFarApart,
  bootFleet,
  closeWorld,
  settled,
  specOf,
  strangerOf,
  strangersOf,
  world,
} from "./harness.ts";

afterEach(closeWorld);

test.if(isLong)(
  "a loaded image keeps holders that are no neighbours, and runs on machines outside their views",
  async () => {
    await bootFleet();
    const loader = world.node(1);
    const reader = strangerOf(loader);
    const config = { entrypoint: ["/app"], command: [], workingDirectory: "/", user: "", env: [] };
    const archive = memoryArchive(
      ["app", "b", "c", "d", "e", "f"].map((reference) => ({
        reference,
        config: { ...config, env: [reference] },
      })),
    );
    await settled(Array.fromAsync(agentOf(loader).images.load(archive, { local: false })), 60_000);
    const holders = async () =>
      (await settled(agentOf(reader).images.loaded())).map(({ nodes }) =>
        world.nodes.filter(({ name }) => nodes.includes(name)),
      );
    const first = await holders();
    expect(first.map(({ length }) => length)).toEqual([3, 3, 3, 3, 3, 3]);
    expect(first.some((nodes) => nodes.some((a) => nodes.some((b) => areFarApart(a, b))))).toBe(true);
    const names = (all: typeof first) => all.map((nodes) => nodes.map(({ name }) => name));

    world.powerOff(loader);
    await world.run(15_000);
    const survivors = names(first.map((nodes) => nodes.filter((node) => node !== loader)));
    expect(names(await holders())).toEqual(survivors.map((kept) => expect.arrayContaining(kept)));
    expect((await holders()).map(({ length }) => length)).toEqual([3, 3, 3, 3, 3, 3]);
    const loaded = await settled(agentOf(reader).images.loaded());
    const outside = (names: readonly string[]) =>
      strangersOf(...world.nodes.filter(({ name }) => names.includes(name)))[0];
    const distant = defined(
      loaded.find(({ nodes }) => outside(nodes) !== undefined),
      "an image",
    );
    const stranger = defined(outside(distant.nodes), "a stranger");
    const template = singleContainer({ image: distant.reference });
    await apply(reader, specOf("app", { template, place: { on: [`node=${stranger.name}`] } }));
    await settled(agentOf(reader).images.remove(loaded.find((one) => one !== distant)?.reference ?? ""));
    expect(await holders()).toHaveLength(5);
  },
);
