/** Changes that reach their node after the caller has given up, and errors whose outcome is unknown. */
import { describe, expect, mock, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { refused, type Outcome } from "../../src/model/outcome.ts";
import { outcomeOf, type Problem } from "../../src/model/problems/problem.ts";
import type { Agent } from "../../src/node/agent.ts";
import { pause } from "../../src/ports/clock.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { TransportError, type Transport } from "../../src/ports/transport.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { copyMethod } from "../../src/wire/rpc/streams.ts";
import { agentOf } from "../storage/harness.ts";
import { key, OneVolume, plainSpec } from "../storage/one-volume.ts";
import { isolate } from "../workloads/exclusive.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode } from "../world/world.ts";
import { farLink, type WorldOptions } from "../world/world.ts";

type Result = Outcome<unknown, Problem>;
type Call = Parameters<Transport["call"]>;
type Hook = (send: () => Promise<Uint8Array>, call: Call) => Promise<Uint8Array>;

const web = { namespace: "default", name: "web" };
const store = { namespace: "default", name: "values" };
let requests = 0;
const id = () => ({ requestId: `late-${++requests}` });

/** A fleet with a volume, a deployment and a store. `hook` intercepts the calls between nodes. */
async function start(nodes: number, options: Partial<WorldOptions> = {}) {
  const hooks: { hook?: Hook | undefined } = {};
  const transport = (real: Transport): Transport => ({
    ...real,
    call: (...call) => hooks.hook?.(() => real.call(...call), call) ?? real.call(...call),
  });
  const fleet = await OneVolume.start(plainSpec(), { nodes, doubles: { transport }, ...options });
  const { world } = fleet;
  const settled = async <T>(work: Promise<T>): Promise<T> =>
    defined(await world.settle(work, 60_000), "an answer");
  const first = agentOf(world.node(1));
  const spec = { ...web, replicas: 0, template: templateOf("web", 0) };
  await settled(first.deployments.declare(spec, { ...id(), createOnly: true }));
  await settled(put(first, 0));
  await world.run(3_000);
  const leaderOf = (name: string): SimulatedNode => {
    const leads = (node: SimulatedNode) =>
      agentOf(node)
        .cohorts()
        .some((one) => one.isLeader && one.record.name.includes(name));
    return defined(world.live.find(leads), `a leader of ${name}`);
  };
  const besides = (node: SimulatedNode): Agent =>
    agentOf(
      defined(
        world.live.find((one) => one !== node),
        "another node",
      ),
    );
  return {
    fleet,
    world,
    hooks,
    settled,
    leaderOf,
    besides,
    [Symbol.asyncDispose]: () => fleet[Symbol.asyncDispose](),
  };
}
type Scene = Awaited<ReturnType<typeof start>>;

function put(at: Agent, value: number): Promise<Result> {
  return at.stores.put(store, { key: "k", bytes: Uint8Array.of(value), secret: false }, {}, id());
}

interface Change {
  readonly method: string;
  readonly target: (scene: Scene) => SimulatedNode;
  readonly send: (from: Agent, target: SimulatedNode) => Promise<Result>;
  readonly isApplied: (at: Agent, target: SimulatedNode) => Promise<boolean>;
}

const home = ({ fleet }: Scene): SimulatedNode => fleet.primary;
const changes = {
  scale: {
    method: methods.change.name,
    target: ({ leaderOf }) => leaderOf(web.name),
    send: (from) => from.deployments.scale(web, 1, id()),
    isApplied: (at) => at.deployments.inspect(web).then((view) => view.ok && view.value.desired === 1),
  },
  "store write": {
    method: methods.writeStore.name,
    target: ({ leaderOf }) => leaderOf(store.name),
    send: (from) => put(from, 1),
    isApplied: (at) => at.stores.get(store, "k", {}).then((read) => read.ok && read.value.bytes[0] === 1),
  },
  label: {
    method: methods.labelsAndTaints.name,
    target: home,
    send: (from, { name }) => from.fleet.labelsAndTaints.change(name, { labels: { a: "b" }, taints: {} }),
    isApplied: async (at, target) => at.discovery.known(target.id)?.meta.labels?.["a"] === "b",
  },
  cordon: {
    method: methods.availability.name,
    target: home,
    send: (from, { name }) => from.fleet.availabilities.set(name, "cordoned"),
    isApplied: async (at, target) => at.discovery.known(target.id)?.meta.condition === "cordoned",
  },
  snapshot: {
    method: methods.takeSnapshot.name,
    target: home,
    send: (from) => outcomeOf(from.snapshots.take({ of: key }, {})),
    isApplied: async (at) => (await at.snapshots.list({})).snapshots.length > 0,
  },
  move: {
    method: methods.beginMove.name,
    target: home,
    send: (from) => from.moves.begin(key, {}),
    isApplied: async (at) => (await at.moves.list()).moves.length > 0,
  },
} satisfies Record<string, Change>;

/** Lets each call of a method time out. Returns the functions that send those requests after all. */
function holdBack({ hooks, world }: Scene, method: string): readonly (() => Promise<unknown>)[] {
  const held: (() => Promise<unknown>)[] = [];
  hooks.hook = async (send, [to, name, , { timeoutMs }]) => {
    if (name !== method) return send();
    held.push(() => send().catch(() => undefined));
    await pause(world.clock, timeoutMs);
    throw new TransportError("timed out", { code: "timeout", peer: to.id, timeoutMs });
  };
  return held;
}

function expectUnknown(result: Result): void {
  const { message, next, isOutcomeUnknown } = defined(result.ok ? undefined : result.error, "an error");
  expect(isOutcomeUnknown).toBe(true);
  expect(`${message}; ${next}`).toMatch(/\bmay\b/);
  expect(`${message}; ${next}`).not.toMatch(/nothing was changed|was not created|keep running|; try again/);
}

function expectDefinite(result: Result): void {
  expect(result.ok).toBe(false);
  expect(JSON.stringify(result)).not.toMatch(/isOutcomeUnknown|may have been/);
}

describe.each(Object.entries<Change>(changes))("a %s", (_name, { method, target, send, isApplied }) => {
  test("that arrives after its timeout is dropped, and its repeat is applied", async () => {
    await using scene = await start(3);
    const { world, hooks, settled, besides } = scene;
    const node = target(scene);
    const from = besides(node);
    const held = holdBack(scene, method);
    expectUnknown(await settled(send(from, node)));
    hooks.hook = undefined;
    expect(held).not.toHaveLength(0);
    await settled(Promise.all(held.map((late) => late())));
    await world.run(5_000);
    expect(await settled(isApplied(from, node))).toBe(false);
    expect(await settled(send(from, node))).toMatchObject({ ok: true });
    await world.run(5_000);
    expect(await settled(isApplied(from, node))).toBe(true);
  });
});

test.each([
  ["beyond the timeout", 40_000, 60_000],
  ["until after its connection was reset", 15_000, 5_000],
])("a restore does not replace newer data after its node was paused %s", async (_when, pauseMs, resetMs) => {
  await using scene = await start(3);
  const { fleet, world, hooks, settled, besides } = scene;
  const node = fleet.primary;
  const { snapshots } = besides(node);
  const { id: taken } = await settled(snapshots.take({ of: key }, {}));
  await world.run(5_000);
  hooks.hook = (send, [to, name]) => {
    if (name !== methods.restoreSnapshot.name) return send();
    world.stopAgent(node, pauseMs);
    const reset = new TransportError("reset", { code: "unreachable", peer: to.id });
    return Promise.race([send(), pause(world.clock, resetMs).then(() => Promise.reject(reset))]);
  };
  const snapshot = { namespace: key.namespace, node: node.id, id: taken };
  expectUnknown(await settled(outcomeOf(snapshots.restore({ snapshot, into: key, replace: true }, {}))));
  await fleet.write("newer");
  await world.run(40_000);
  expect(fleet.files()).toContain("newer");
});

test.each(["has exited", "has restarted"])("a restore fails at once if its node's agent %s", async (fate) => {
  await using scene = await start(3);
  const { fleet, world, hooks, settled, besides } = scene;
  const node = fleet.primary;
  const { snapshots } = besides(node);
  const { id: taken } = await settled(snapshots.take({ of: key }, {}));
  await world.run(5_000);
  hooks.hook = async (send, [to, name]) => {
    if (name !== methods.restoreSnapshot.name) return send();
    world.killAgent(node);
    if (fate === "has restarted") await world.startAgent(node);
    throw new TransportError("reset", { code: "unreachable", peer: to.id });
  };
  const snapshot = { namespace: key.namespace, node: node.id, id: taken };
  const startedAt = world.clock.now();
  expectUnknown(await settled(outcomeOf(snapshots.restore({ snapshot, into: key, replace: true }, {}))));
  expect(world.clock.now() - startedAt).toBeLessThan(2_000);
});

test("a file copy does not begin after its node was paused beyond the timeout", async () => {
  const copyIn = mock<ContainerRuntime["copyIn"]>(async () => {});
  const transport = (real: Transport): Transport => ({
    ...real,
    open(...stream) {
      if (stream[1] === copyMethod) scene.world.stopAgent(node, 10_000);
      return real.open(...stream);
    },
  });
  const runtime = (real: ContainerRuntime): ContainerRuntime => Object.assign(real, { copyIn });
  await using scene: Scene = await start(3, { doubles: { transport, runtime } });
  const node = scene.fleet.primary;
  const archive = new Blob(["late"]).stream();
  const result = await scene.settled(scene.besides(node).containers.copyIn(key, {}, { path: "/", archive }));
  await scene.world.run(15_000);
  expect(copyIn).not.toHaveBeenCalled();
  expectUnknown(result);
});

test("a paused follower does not forward an old change over a newer one", async () => {
  await using scene = await start(3);
  const { world, hooks, settled, leaderOf } = scene;
  const leader = leaderOf(web.name);
  const [from, follower] = world.live.filter((node) => node !== leader);
  hooks.hook = (send, [to, name]) => {
    if (name !== methods.change.name) return send();
    if (to.id === leader.id)
      return Promise.reject(new TransportError("refused", { code: "refused", peer: to.id }));
    if (to.id === follower?.id && !follower.life.isStopped) world.stopAgent(follower, 8_000);
    return send();
  };
  expectUnknown(await settled(changes.scale.send(agentOf(defined(from, "a follower")))));
  hooks.hook = undefined;
  expect(follower?.life.isStopped).toBe(true);
  expect(await settled(agentOf(leader).deployments.scale(web, 2, id()))).toMatchObject({ ok: true });
  await world.run(10_000);
  expect(await settled(agentOf(leader).deployments.inspect(web))).toMatchObject({ value: { desired: 2 } });
});

test("a config is not removed for a client that left during the last lookup", async () => {
  await using scene = await start(3);
  const { world, hooks, settled, besides, leaderOf } = scene;
  const config = { ...web, kind: "config" } as const;
  await settled(agentOf(world.node(1)).configs.set(config, { content: "a", again: false }, id()));
  await world.run(3_000);
  const { configs } = besides(leaderOf("config"));
  let lookups = 0;
  hooks.hook = (send, [, name]) => ((lookups += Number(name === methods.appliedRequests.name)), send());
  expectDefinite(await settled(configs.remove(config, { ...id(), isGivenUp: async () => lookups >= 2 })));
  expect(await settled(configs.content(config, undefined))).toMatchObject({ ok: true });
});

test("the data of a deleted deployment is not abandoned for a client that has left", async () => {
  await using scene = await start(3);
  const { fleet, world, settled } = scene;
  const node = fleet.primary;
  await fleet.delete();
  world.destroy(node);
  await world.run(20_000);
  const { deployments } = scene.besides(node);
  const forget = (isGone: boolean): Promise<Result> =>
    deployments.forgetData(key, node.name, { ...id(), isGivenUp: async () => isGone });
  expectDefinite(await settled(outcomeOf(forget(true))));
  expect(await settled(forget(false))).toMatchObject({ ok: true });
});

test("a change that expires behind a slow disk write is not proposed", async () => {
  await using scene = await start(1);
  const { world, settled } = scene;
  const node = world.node(1);
  const { syncMs } = node;
  node.syncMs = [10_000, 10_000];
  void put(agentOf(node), 2);
  await world.run(100);
  node.syncMs = syncMs;
  expectUnknown(await settled(changes.scale.send(agentOf(node))));
  await world.run(15_000);
  expect(await settled(changes.scale.isApplied(agentOf(node)))).toBe(false);
});

test("a client that leaves during the retries ends them", async () => {
  await using scene = await start(3);
  const { hooks, settled, besides, leaderOf } = scene;
  const from = besides(leaderOf(web.name));
  let isGone = false;
  hooks.hook = (send, [to, name]) => {
    if (name !== methods.change.name || isGone) return send();
    isGone = true;
    return Promise.reject(new TransportError("refused", { code: "refused", peer: to.id }));
  };
  expectDefinite(await settled(from.deployments.scale(web, 1, { ...id(), isGivenUp: async () => isGone })));
  expect(await settled(changes.scale.isApplied(from))).toBe(false);
});

test("a change is not sent for a client that left while the agent prepared it", async () => {
  await using scene = await start(2);
  const { fleet, world, settled } = scene;
  const gone = { isGivenUp: async () => true };
  const node = fleet.primary;
  const label = { labels: { a: "b" }, taints: {} };
  for (const from of world.nodes.map(agentOf)) {
    const results = [
      outcomeOf(from.snapshots.take({ of: key }, gone)),
      from.moves.begin(key, gone),
      from.containers.restart(key, 0, undefined, gone),
      outcomeOf(from.fleet.labelsAndTaints.change(node.name, label, gone)),
      outcomeOf(from.fleet.availabilities.set(node.name, "cordoned", gone)),
      outcomeOf(from.access.add({ name: "ann", role: "viewer" }, { by: "root", ...gone })),
      outcomeOf(from.quotas.set(key.namespace, { replicas: 9 }, gone)),
      outcomeOf(from.namespaces.set(key.namespace, true, gone)),
      outcomeOf(from.deployments.recover(key, false, gone)),
      from.configs.set({ ...web, kind: "config" }, { content: "a", again: false }, { ...id(), ...gone }),
      outcomeOf(from.fleet.leave(node.name, { force: true, forget: false, ...gone })),
    ];
    for (const result of await settled(Promise.all(results))) expectDefinite(result);
  }
  await world.run(5_000);
  for (const { isApplied } of [changes.snapshot, changes.move, changes.label, changes.cordon])
    expect(await settled(isApplied(agentOf(node), node))).toBe(false);
});

describe.each(["scale", "store write"] as const)("the error of a %s", (name) => {
  const { target, send } = changes[name];

  test("admits doubt if the only voter dies before its response arrives", async () => {
    await using scene = await start(2);
    const { world, hooks, settled, besides } = scene;
    const node = target(scene);
    hooks.hook = async (call, [to, method]) => {
      const response = await call();
      if (method !== changes[name].method) return response;
      world.killAgent(node);
      throw new TransportError("reset", { code: "unreachable", peer: to.id });
    };
    expectUnknown(await settled(send(besides(node))));
  });

  test("admits no doubt if the only voter was dead before", async () => {
    await using scene = await start(2);
    const node = target(scene);
    const from = scene.besides(node);
    scene.world.killAgent(node);
    await scene.world.run(100);
    expectDefinite(await scene.settled(send(from)));
  });

  test("admits doubt if the leader loses its quorum with the change in its log", async () => {
    await using scene = await start(3);
    const node = target(scene);
    const { world, settled } = scene;
    for (const member of agentOf(node).cohorts()) {
      const change = member.change.bind(member);
      spyOn(member, "change").mockImplementation((...request) => (isolate(world, node), change(...request)));
    }
    expectUnknown(await settled(send(agentOf(node))));
  });
});

test("a refusal after an attempt with an unknown outcome still admits doubt", async () => {
  await using scene = await start(1);
  const refusal: Problem = {
    code: "conflict",
    message: "web was not created; nothing was changed",
    next: "try again",
  };
  const response = agentOf(scene.world.node(1)).writes.run("web", {}, async ({ deadline }) => {
    deadline.noteUnknownOutcome();
    return refused(refusal);
  });
  expectUnknown(await scene.settled(response));
});

test("writes to a store in a row need one call each, also with an RTT of 400 ms", async () => {
  await using scene = await start(3, { link: farLink(400) });
  const { world, hooks, settled, besides, leaderOf } = scene;
  const from = besides(leaderOf(store.name));
  await world.run(20_000);
  expect(await settled(put(from, 1))).toMatchObject({ ok: true });
  const calls: Call[] = [];
  hooks.hook = (send, call) => (calls.push(call), send());
  for (const value of [2, 3, 4]) {
    await world.run(2_000);
    expect(await settled(put(from, value))).toMatchObject({ ok: true });
  }
  // The monitor of wall clocks also reads clocks, with another timeout.
  const writes = calls.filter(([, name]) => name === methods.writeStore.name);
  const timeouts = writes.map(([, , , { timeoutMs }]) => timeoutMs);
  expect(writes).toHaveLength(3);
  expect(
    calls.filter(([, name, , { timeoutMs }]) => name === methods.clock.name && timeouts.includes(timeoutMs)),
  ).toEqual([]);
});
