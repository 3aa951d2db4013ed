/** All nodes respond slowly to a request for offers, as happens when they all do the same work for it. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { ownImage } from "../../src/model/images/own-image.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { pause } from "../../src/ports/clock.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

const key = { namespace: "default", name: "web" };

/**
 * Declares a deployment of `image` in a three-node fleet whose image stores run `first` before each lookup.
 */
async function declared(image: string, first: (world: World) => Promise<void>) {
  const world: World = new World({
    ...{ seed: 1, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults },
    doubles: {
      images: (images) => {
        const find = images.find.bind(images);
        return Object.assign(images, { find: (name: string) => first(world).then(() => find(name)) });
      },
    },
  });
  try {
    await world.boot();
    await world.run(3_000);
    const { deployments } = defined(world.node(1).agent, "an agent");
    const template = templateOf("web", 0);
    const containers = template.containers.map((container) => ({ ...container, image }));
    const spec = { ...key, replicas: 3, template: { ...template, containers } };
    const requestedAt = world.clock.now();
    const outcome = await world.settle(
      deployments.declare(spec, { requestId: "r", createOnly: true }),
      20_000,
    );
    const tookMs = world.clock.now() - requestedAt;
    const cohort = await world.settle(deployments.cohort(key), 5_000);
    expect(world.failures).toEqual([]);
    return { outcome, tookMs, members: cohort?.ok === true ? cohort.value.members.length : 0 };
  } finally {
    await world.close();
  }
}

test("an offer does not wait for its node to build the built-in image", async () => {
  const { outcome, tookMs, members } = await declared(ownImage, ({ clock }) => pause(clock, 10_000));
  expect(outcome).toMatchObject({ ok: true });
  expect(tookMs).toBeLessThan(100);
  expect(members).toBe(3);
});

test("if all nodes respond late, the request is repeated and all join the cohort", async () => {
  const { outcome, members } = await declared("web", ({ clock }) => pause(clock, 1_500));
  expect(outcome).toMatchObject({ ok: true, value: { notes: [] } });
  expect(members).toBe(3);
});

test.each([
  ["is unresponsive", ({ clock }: World) => pause(clock, 10_000), "no answer within 3200 ms"],
  [
    "fails",
    () => Promise.reject(new Error("the image store cannot be used")),
    "the image store cannot be used",
  ],
])("if every image store %s, no cohort is created and the error gives the cause", async (_, first, cause) => {
  const { outcome, tookMs, members } = await declared("web", first);
  expect(outcome).toMatchObject({
    error: { code: "unreachable", message: expect.stringContaining(cause), next: expect.any(String) },
  });
  expect(tookMs).toBeLessThan(4_000);
  expect(members).toBe(0);
});
