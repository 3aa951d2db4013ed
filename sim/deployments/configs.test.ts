/**
 * New versions of a secret and of a reloaded config during node failures. Deployments that use them are
 * updated, others are untouched, and a bad version is rolled back.
 */
import { expect, test } from "bun:test";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import type { ContainerTemplate } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { Agent } from "../../src/node/agent.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { configPollIntervalMs } from "../../src/node/configs/config-poller.ts";
import { seeds } from "../../test/rounds.ts";
import { lanLink, World } from "../world/world.ts";

const namespace = "default";
const containers: Readonly<Record<string, Partial<ContainerTemplate>>> = {
  user: { env: { PW: { from: "pw" } } },
  reader: { files: [{ path: "/conf", mode: 0o644, from: "conf", reload: "SIGHUP" }] },
  other: {},
};

test.each(seeds(2, 30))(
  "seed %d: each version reaches its consumers, and the bad version stays rolled back",
  async (seed) => {
    const rng = createRng(seed);
    let badStarts = 0;
    const world = new World({
      ...{ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults },
      programOf(_args, spec) {
        if (spec?.env.includes("PW=bad") !== true) return { ...waitingProgram, ignoresSignals: true };
        badStarts += 1;
        return { ...waitingProgram, endsAfterMs: 10, exitCode: 1 };
      },
    });
    let requests = 0;
    const ask = async <T>(
      request: (
        agent: Agent,
        options: { requestId: string },
      ) => Promise<{ ok: true; value: T } | { ok: false }>,
    ): Promise<T> => {
      for (let attempt = 0; attempt < 80; attempt += 1) {
        const agent = defined(world.live[0]?.agent, "an agent");
        const response = await world.settle(request(agent, { requestId: `r${++requests}` }), 10_000);
        if (response?.ok === true) return response.value;
        await world.run(250);
      }
      throw new Error("no node responds");
    };
    const set = (name: "pw" | "conf", content: string) =>
      ask((agent, options) =>
        agent.configs.set(
          { kind: name === "pw" ? "secret" : "config", namespace, name },
          { content, again: false },
          options,
        ),
      );
    const declare = (name: string) => {
      const template = singleContainer({ image: "web", ...containers[name] }, { stopTimeoutMs: 100 });
      return ask((agent, options) =>
        agent.deployments.declare(
          { namespace, name, replicas: 2, template },
          { ...options, createOnly: false },
        ),
      );
    };
    const of = (name: string) =>
      world.nodes
        .flatMap(({ machine }) => machine.all())
        .filter(({ spec, status }) => spec.hostname.startsWith(`${name}-`) && status.phase === "running");
    const passwords = () =>
      of("user")
        .map(({ spec }) => spec.env.at(-1))
        .join();
    const confs = () =>
      of("reader")
        .map(({ spec }) => spec.files?.[0]?.content)
        .join();
    const ids = () => [...of("reader"), ...of("other")].map(({ spec }) => spec.id);
    const until = async (seen: () => string, wanted: string): Promise<void> => {
      await world.until(() => seen() === wanted, configPollIntervalMs + 60_000, 500);
      expect(seen()).toBe(wanted);
    };
    /** Injects a fault before the change or while it is in progress. */
    const underFault = async (change: () => Promise<unknown>): Promise<void> => {
      const victim = world.node(1 + rng.int(3));
      const isBefore = rng.int(2) === 0;
      if (!isBefore) await change();
      await world.run(rng.int(300));
      if (rng.int(2) === 0) world.powerOff(victim);
      else world.killAgent(victim);
      if (isBefore) await change();
      await world.run(rng.int(8_000));
      await world.startAgent(victim);
      await world.run(20_000);
    };

    await world.boot();
    await set("pw", "one");
    await set("conf", "a");
    for (const name of Object.keys(containers)) await declare(name);
    await world.run(15_000);
    const before = ids();
    await set("pw", "two");
    await set("conf", "b");
    await until(passwords, "PW=two,PW=two");
    expect([confs(), ids(), of("reader").map(({ signals }) => signals)]).toEqual(["b,b", before, [[1], [1]]]);

    await underFault(() => set("pw", "three").then(() => set("conf", "c")));
    await until(passwords, "PW=three,PW=three");
    await until(confs, "c,c");
    await world.run(60_000);

    await underFault(() => set("pw", "bad"));
    await until(() => `${badStarts > 0}`, "true");
    await world.run(60_000);
    await until(passwords, "PW=three,PW=three");
    const view = await ask((agent) => agent.deployments.inspect({ namespace, name: "user" }));
    expect(view.spec.template.configs).toMatchObject([{ version: 3, declined: { version: 4 } }]);
    const starts = badStarts;
    const isDeclaredAgain = seed % 2 === 0;
    if (isDeclaredAgain) expect((await declare("user")).changed).toBe(false);

    // A node that is alone restarts its promised replicas with the reloaded config.
    const holder = defined(
      world.nodes.find(({ machine }) => machine.all().some((one) => of("reader").includes(one))),
      "a replica's node",
    );
    for (const node of world.nodes) world.powerOff(node);
    await world.startAgent(holder);
    await world.until(() => confs() !== "", 2_000);
    expect(confs()).toMatch(/^c(,c)?$/);
    for (const node of world.nodes) if (node !== holder) await world.startAgent(node);
    await world.run(30_000);
    await until(passwords, "PW=three,PW=three");
    expect(badStarts).toBe(starts);

    const running = of("user").map(({ spec }) => spec.id);
    await ask((agent, options) => agent.configs.undo({ kind: "secret", namespace, name: "pw" }, 3, options));
    await world.run(10_000);
    const repaired = await ask((agent) => agent.deployments.inspect({ namespace, name: "user" }));
    expect([repaired.rollout?.failure, of("user").map(({ spec }) => spec.id)]).toEqual([undefined, running]);

    await set("pw", "five");
    await until(passwords, "PW=five,PW=five");
    await world.close();
    expect(world.failures).toEqual([]);
  },
);

test("a leader that missed the notification finds a new version within ten minutes", async () => {
  const world = new World({ seed: 1, nodes: 1, link: lanLink, runtimeFailures: 0, log: logDefaults });
  await world.boot();
  const { configs, deployments, stores } = defined(world.node(1).agent, "an agent");
  const given = { content: "one", again: false };
  await world.settle(
    configs.set({ kind: "config", namespace, name: "pw" }, given, { requestId: "set" }),
    5_000,
  );
  const template = singleContainer({ image: "web", ...containers["user"] });
  const spec = { namespace, name: "user", replicas: 1, template };
  await world.settle(deployments.declare(spec, { requestId: "declare", createOnly: true }), 5_000);
  await world.run(5_000);
  // Write the version without a notification, like a node that dies right after its write.
  const bytes = Buffer.from(`{"setMs":${Math.round(world.clock.wallMs())}}\ntwo`);
  const value = { key: "pw@2", bytes, secret: false };
  await world.settle(stores.put({ namespace, name: "config" }, value, {}, { requestId: "put" }), 5_000);
  const seen = () =>
    world
      .node(1)
      .machine.all()
      .map((one) => one.spec.env.at(-1));
  await world.run(configPollIntervalMs - 30_000);
  expect(seen()).toEqual(["PW=one"]);
  await world.run(60_000);
  expect(seen()).toEqual(["PW=two"]);
  await world.close();
});
