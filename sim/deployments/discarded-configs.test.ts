/** After a wrong confirmation, both sides of a partition set a secret. Every replica ends with the store's value. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { ContainerTemplate } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { configPollIntervalMs } from "../../src/node/configs/config-poller.ts";
import { OneVolume } from "../storage/one-volume.ts";
import { isolate } from "../workloads/exclusive.ts";
import type { World } from "../world/world.ts";

const namespace = "default";
const containers: Readonly<Record<string, Partial<ContainerTemplate>>> = {
  variable: { env: { PW: { from: "pw" }, CONF: { from: "conf" } } },
  file: { files: [{ path: "/pw", mode: 0o644, from: "pw" }] },
  reloaded: { files: [{ path: "/conf", mode: 0o644, from: "conf", reload: "SIGHUP" }] },
};

function valuesIn(world: World): readonly (string | undefined)[] {
  return world.nodes
    .flatMap(({ machine }) => machine.all())
    .filter(({ status }) => status.phase === "running")
    .flatMap(({ spec }) => [
      ...spec.env.flatMap((one) => /^(?:PW|CONF)=(.*)/.exec(one)?.[1] ?? []),
      ...(spec.files ?? [])
        .filter(({ path }) => ["/pw", "/conf"].includes(path))
        .map(({ content }) => content),
    ]);
}

test.each([
  [1, [1, 3]],
  [2, [3, 1]],
])("seed %d: after writes on the nodes %p, no replica keeps a discarded value", async (seed, writers) => {
  await using fleet = await OneVolume.empty({ nodes: 3, seed, recoverAfterMs: 5_000 });
  const { world } = fleet;
  let requests = 0;
  const options = () => ({ requestId: `r${++requests}`, createOnly: false });
  const agent = (index: number) => defined(world.node(index).agent, "an agent");
  const succeed = async (request: Promise<{ readonly ok: boolean }>): Promise<void> =>
    expect(await world.settle(request, 30_000)).toMatchObject({ ok: true });
  const set = async (index: number, content: string): Promise<void> => {
    for (const [kind, name] of [
      ["secret", "pw"],
      ["config", "conf"],
    ] as const)
      await succeed(
        agent(index).configs.set({ kind, namespace, name }, { content, again: false }, options()),
      );
    await world.run(30_000);
  };
  await world.run(13_000);
  await set(1, "old");
  for (const [name, container] of Object.entries(containers)) {
    const template = singleContainer({ image: "web", ...container }, { stopTimeoutMs: 100 });
    await succeed(agent(1).deployments.declare({ namespace, name, replicas: 3, template }, options()));
  }
  await world.run(15_000);
  isolate(world, world.node(3));
  await world.run(20_000);
  await succeed(agent(3).fleet.confirmOff());
  for (const [at, index] of writers.entries()) await set(index, `value ${at}`);
  world.net.healAll();
  await world.run(150_000);

  const stored = await world.settle(agent(1).configs.content({ namespace, name: "conf" }, undefined), 5_000);
  expect(valuesIn(world)).toEqual(Array(12).fill(stored?.ok === true ? stored.value.content : "no response"));
});

test("a deployment returns to the store's older version if the store has lost the newer one", async () => {
  await using fleet = await OneVolume.empty({ nodes: 1, seed: 1 });
  const { world } = fleet;
  const { configs, deployments, stores } = defined(world.node(1).agent, "an agent");
  const key = { kind: "config", namespace, name: "conf" } as const;
  const set = (content: string) =>
    world.settle(configs.set(key, { content, again: false }, { requestId: content }), 5_000);
  await set("kept");
  await set("lost");
  for (const container of [{ env: { CONF: { from: "conf" } } }, containers["reloaded"]]) {
    const name = container?.env === undefined ? "reloaded" : "variable";
    const spec = { namespace, name, replicas: 1, template: singleContainer({ image: "web", ...container }) };
    await world.settle(deployments.declare(spec, { requestId: name, createOnly: true }), 5_000);
  }
  await world.run(10_000);
  expect(valuesIn(world)).toEqual(["lost", "lost"]);
  await world.settle(stores.remove({ namespace, name: "config" }, "conf@2", {}, { requestId: "rm" }), 5_000);
  await world.run(configPollIntervalMs + 30_000);
  expect(valuesIn(world)).toEqual(["kept", "kept"]);
  await set("next");
  await world.run(30_000);
  expect(valuesIn(world)).toEqual(["next", "next"]);
});
