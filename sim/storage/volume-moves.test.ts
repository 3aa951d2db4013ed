/**
 * Moves volumes under continuous writes, with power loss and partitions at each step. No replica may run on a
 * volume that lacks earlier writes.
 */
import { expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import { isOver, type MoveRequest, type MoveView } from "../../src/model/storage/volume-move.ts";
import { deploymentName, type DeploymentSpec, type Mount } from "../../src/model/deployment/spec.ts";
import { incidentsOf } from "../../src/format/timeline/incidents.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { jobDefaults } from "../../src/model/jobs/job.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import type { Agent } from "../../src/node/agent.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { VolumeDataChecker } from "../checkers/volume-data.ts";
import { copiesOfSharedVolumes } from "../checkers/shared-volumes.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";
import type { Transport } from "../../src/ports/transport.ts";

const namespace = "shop";
const own: Mount = { kind: "volume", volume: "data", target: "/data", readOnly: false };
const shared: Mount = { ...own, volume: "files", target: "/files", shared: true };

function specOf(name: string, mounts: readonly Mount[], more: Partial<DeploymentSpec> = {}): DeploymentSpec {
  return { namespace, name, replicas: 1, template: singleContainer({ image: "web", mounts }), ...more };
}

const db = specOf("db", [own]);
const exclusive = specOf("db", [own], { guarantee: "exclusive" });
const sharers = [specOf("db", [own, shared]), specOf("web", [shared], { replicas: 2 })];

class Fleet implements AsyncDisposable {
  readonly world: World;
  readonly rows: VolumeDataChecker;
  /** Called with each line of the trace. */
  onLine: (line: string) => void = () => undefined;
  /** Calls of this method are dropped. */
  lostMethod = "";
  readonly #specs: readonly DeploymentSpec[];
  #requests = 0;

  private constructor(specs: readonly DeploymentSpec[], seed: number, nodes: number) {
    const trace = (line: string): void => this.onLine(line);
    const transport = (real: Transport): Transport => {
      const call = real.call.bind(real);
      real.call = async (to, method, ...rest) => {
        if (method === this.lostMethod) throw new Error("lost");
        return call(to, method, ...rest);
      };
      return real;
    };
    this.world = new World({
      seed,
      nodes,
      link: lanLink,
      runtimeFailures: 0,
      log: logDefaults,
      trace,
      doubles: { transport },
    });
    this.rows = new VolumeDataChecker(this.world, specs);
    this.#specs = specs;
  }

  static async running(specs: readonly DeploymentSpec[], seed = 1, nodes = 3): Promise<Fleet> {
    const fleet = new Fleet(specs, seed, nodes);
    await fleet.world.boot();
    for (const spec of specs) await fleet.declare(spec);
    await fleet.untilRunning();
    await fleet.world.run(500);
    return fleet;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.world.close();
  }

  async ask<T>(ask: (agent: Agent, requestId: string) => Promise<T>): Promise<T> {
    const agent = defined(this.world.live[0]?.agent, "an agent");
    return defined(await this.world.settle(ask(agent, `r${++this.#requests}`), 30_000), "an answer");
  }

  async declare(spec: DeploymentSpec): Promise<void> {
    const response = await this.ask((agent, requestId) =>
      agent.deployments.declare(spec, { requestId, createOnly: false }),
    );
    assert(response.ok, JSON.stringify(response));
  }

  scale(name: string, replicas: number) {
    return this.ask((agent, requestId) =>
      agent.deployments.scale({ namespace, name }, replicas, { requestId }),
    );
  }

  async untilRunning(): Promise<void> {
    const runs = (spec: DeploymentSpec): boolean => this.on(spec.name).length === spec.replicas;
    assert(await this.world.until(() => this.#specs.every(runs), 120_000), "all replicas run");
  }

  on(name: string): readonly SimulatedNode[] {
    const all = this.world
      .running()
      .filter(({ deployment }) => deployment === deploymentName({ namespace, name }));
    return all.toSorted((a, b) => a.replica - b.replica).map(({ node }) => node);
  }

  /** The node on which `db` runs, and the two other nodes. */
  get ends(): { from: SimulatedNode; to: SimulatedNode; third: SimulatedNode } {
    const from = defined(this.on("db")[0], "the machine of db");
    const [to, third] = this.world.nodes.filter((node) => node !== from);
    return { from, to: defined(to, "a target"), third: defined(third, "a third machine") };
  }

  begin(request: Partial<MoveRequest>) {
    return this.ask((agent) =>
      agent.moves.begin({ namespace, ...(request.volume ? {} : { name: "db" }), ...request }, {}),
    );
  }

  async begun(request: Partial<MoveRequest>): Promise<MoveView> {
    const response = await this.begin(request);
    assert(response.ok, JSON.stringify(response));
    return response.value;
  }

  async ended({ id, from }: MoveView): Promise<MoveView> {
    for (let polls = 0; polls < 1_000; polls++) {
      const view = (await this.ask((agent) => agent.moves.list(from))).moves.find((one) => one.id === id);
      if (view !== undefined && isOver(view)) return view;
      await this.world.run(100);
    }
    throw new Error("the move does not end");
  }

  async move(request: Partial<MoveRequest>): Promise<MoveView> {
    const view = await this.ended(await this.begun(request));
    await this.world.run(1_000);
    return view;
  }

  /** Runs until a node begins the given step of a move, and slightly longer. */
  async untilStep(step: string): Promise<void> {
    this.rows.pauseMs = 2;
    assert(await this.world.until(() => this.steps.has(step), 20_000, 1), `a move comes to ${step}`);
    await this.world.run(this.world.rng.next() * 6);
    this.world.clock.at(this.world.clock.now() + 300, () => (this.rows.pauseMs = 50));
  }

  readonly steps = new Set<string>();

  watchSteps(): void {
    this.steps.clear();
    this.onLine = (line) =>
      void this.steps.add(/running a volume move step.*"step":"([\w-]+)"/.exec(line)?.[1] ?? "");
  }

  /**
   * Checks that all replicas run on one complete copy of the data, and that only old copies remain elsewhere.
   */
  async expectIntact(label = ""): Promise<void> {
    await this.untilRunning();
    await this.world.run(6_000);
    const { nodes, failures } = this.world;
    // A target that polled the source just before its return polls again after 8 s.
    await this.world.until(() => nodes.every(({ volumes }) => volumes.incoming.size === 0), 3_000);
    await this.untilRunning();
    const lists = await Promise.all(nodes.map(({ volumes }) => volumes.list()));
    const names = lists.flat().map(({ owner, volume }) => `${owner.deployment}/${volume}`);
    expect({
      label,
      faults: [...this.rows.faults, ...failures, ...(await copiesOfSharedVolumes(nodes))],
      copies: names.length,
      incoming: nodes.flatMap(({ volumes }) => [...volumes.incoming.keys()]),
      moves: (await this.ask((agent) => agent.moves.list())).moves.filter((one) => !isOver(one)),
    }).toEqual({ label, faults: [], copies: new Set(names).size, incoming: [], moves: [] });
  }
}

test("data moves to another node and back, the history records it, and a new deployment with the same name finds it", async () => {
  await using fleet = await Fleet.running([db]);
  const { from, to } = fleet.ends;
  expect(await fleet.move({ to: to.name })).toMatchObject({ stage: "moved", volumes: ["db/data"] });
  expect(fleet.on("db")).toEqual([to]);
  const events = await fleet.ask(async (agent) => {
    const all = await agent.deployments.events(db, {
      follow: false,
      sinceIndex: 0,
      signal: new AbortController().signal,
    });
    return all.ok ? Array.fromAsync(all.value) : [];
  });
  const names = (id: string): string => fleet.world.nodes.find((node) => node.id === id)?.name ?? "";
  expect(incidentsOf(events, names).at(-1)).toMatchObject({
    kind: "move",
    isBad: false,
    headline: `the data of replica 0 moved from ${from.name} to ${to.name}`,
  });
  await fleet.move({ to: from.name });
  expect(fleet.on("db")).toEqual([from]);
  await fleet.move({});
  const { from: last } = fleet.ends;
  expect(last).not.toBe(from);
  await fleet.ask((agent, requestId) => agent.deployments.delete(db, { requestId }));
  await fleet.world.run(3_000);
  await fleet.declare(db);
  await fleet.expectIntact();
  expect(fleet.on("db")).toEqual([last]);
});

test("moving a shared volume moves all deployments that mount it, even stopped ones, and reruns no completed replica", async () => {
  await using fleet = await Fleet.running(sharers);
  const { from, to } = fleet.ends;
  await fleet.scale("db", 0);
  await fleet.declare(
    specOf("once", [], {
      template: singleContainer({ image: "web", mounts: [shared] }, { restart: "never" }),
    }),
  );
  assert(await fleet.world.until(() => fleet.on("once").length === 1, 5_000), "the run begins");
  const move = await fleet.begun({ volume: "files", to: to.name });
  await fleet.world.run(5_000);
  expect((await fleet.ask((agent) => agent.moves.list())).moves).toMatchObject([
    { stage: "waiting", reason: "a run of shop/once is active" },
  ]);
  const run = defined(
    from.machine.all().find(({ spec }) => spec.labels["muster.deployment"] === "shop/once"),
    "the run",
  );
  from.machine.end(run.spec.id, 0);
  expect(await fleet.ended(move)).toMatchObject({ stage: "moved", volumes: ["files", "db/data"] });
  // After the restart the old node sends its report again, which must not move the data's location back.
  fleet.world.killAgent(from);
  await fleet.world.startAgent(from);
  await fleet.scale("db", 1);
  await fleet.expectIntact();
  expect([...fleet.on("db"), ...fleet.on("web"), ...fleet.on("once")]).toEqual([to, to, to]);
  const once = await fleet.ask((agent) => agent.deployments.inspect({ namespace, name: "once" }));
  expect(once).toMatchObject({ value: { homes: [{ node: to.id }], replicas: [{ phase: "completed" }] } });
});

test("a run that is due while a move has stopped the replicas starts on the target with its only try", async () => {
  await using fleet = await Fleet.running([specOf("db", [shared])]);
  const { to } = fleet.ends;
  const template = singleContainer({ image: "job", command: ["0"], mounts: [shared] });
  const copy = specOf("copy", [], { template, job: { ...jobDefaults, schedule: "@yearly", tries: 1 } });
  await fleet.declare(copy);
  const begin = () =>
    fleet.ask((agent, requestId) => agent.deployments.steerRun(copy, { kind: "begin-run" }, { requestId }));
  await begin();
  await fleet.world.run(20_000);
  fleet.watchSteps();
  const move = await fleet.begun({ volume: "files", to: to.name });
  await fleet.untilStep("stop");
  // The source holds the volume until the target has decided.
  fleet.lostMethod = methods.takeMove.name;
  await begin();
  await fleet.world.run(2_000);
  fleet.lostMethod = "";
  expect(await fleet.ended(move)).toMatchObject({ stage: "moved" });
  await fleet.world.run(20_000);
  expect(await fleet.ask((agent) => agent.deployments.inspect(copy))).toMatchObject({
    value: { job: { last: { number: 2, result: "ok", tries: 1, nodes: [to.id] } } },
  });
});

test("replicas with per-replica volumes move one at a time, even to a node that has another replica", async () => {
  await using fleet = await Fleet.running([specOf("db", [{ ...own, perReplica: true }], { replicas: 2 })]);
  const [first, second] = fleet.on("db").map(({ name }) => name);
  expect(await fleet.begin({})).toMatchObject({ error: { code: "invalid-request" } });
  expect(await fleet.move({ replica: 0, to: `${second}` })).toMatchObject({ volumes: ["db/data.0"] });
  expect(await fleet.move({ replica: 1, to: `${first}` })).toMatchObject({ volumes: ["db/data.1"] });
  expect(fleet.on("db").map(({ name }) => name)).toEqual([`${second}`, `${first}`]);
  await fleet.expectIntact();
});

test("an unsuitable target, a slow copy, a cancellation or a deletion aborts a move before any replica stops", async () => {
  await using fleet = await Fleet.running([db]);
  const { from, to, third } = fleet.ends;
  const promises = () =>
    fleet.world.running().map(({ promise, node }) => `${promise} ${node.machine.all()[0]?.spec.id}`);
  const before = promises();
  const refusal = async (request: Partial<MoveRequest>) => {
    const response = await fleet.begin(request);
    return response.ok ? "" : response.error.message;
  };
  expect(await refusal({ to: from.name })).toContain("already");
  expect(await refusal({ to: "n9" })).toBe("no node is named n9");
  to.volumes.capacityBytes = 21_000;
  expect(await refusal({ to: to.name })).toContain("of free disk space");
  await fleet.declare({ ...db, place: { on: [`node!=${to.name}`] } });
  expect(await refusal({ to: to.name })).toContain(`with node=${to.name}`);
  expect(await fleet.move({ withinMs: 1 })).toMatchObject({ stage: "given-up", toName: third.name });
  const move = await fleet.begun({});
  expect((await fleet.begun({ to: third.name })).id).toBe(move.id);
  expect(await refusal({ to: to.name })).toContain("is already moving");
  const removal = third.agent?.volumes.remove(db, "data").catch(String);
  expect(await fleet.ask(async () => removal)).toContain("is moving");
  expect(await fleet.ask((agent) => agent.moves.cancel(move, {}))).toMatchObject({
    value: { stage: "given-up" },
  });
  await fleet.expectIntact();
  expect(promises()).toEqual(before);
  const last = await fleet.begun({});
  await fleet.ask((agent, requestId) => agent.deployments.delete(db, { requestId }));
  expect(await fleet.ended(last)).toMatchObject({ stage: "given-up" });
});

test("a cohort that misses a move finds the data through the source's refusal, and starts empty there once the data is abandoned", async () => {
  await using fleet = await Fleet.running([db]);
  const { from } = fleet.ends;
  const view = await fleet.ask((agent) => agent.deployments.inspect(db));
  const to = defined(
    fleet.world.nodes.find((node) => node !== from && view.ok && node.id !== view.value.steward),
    "a target",
  );
  fleet.watchSteps();
  await fleet.begun({ to: to.name });
  await fleet.untilStep("stop");
  fleet.lostMethod = "cohort.change";
  await fleet.expectIntact();
  expect(fleet.on("db")).toEqual([to]);
  fleet.lostMethod = "";
  await fleet.declare({ ...db, place: { on: [`node=${from.name}`] } });
  fleet.world.powerOff(to);
  await fleet.world.run(8_000);
  await fleet.ask((agent, requestId) => agent.deployments.forgetData(db, to.name, { requestId }));
  await fleet.untilRunning();
  expect(fleet.on("db")).toEqual([from]);
});

test("a shared volume does not move while the leader of a stopped deployment that mounts it is unresponsive", async () => {
  await using fleet = await Fleet.running([specOf("db", [own, shared])], 1, 5);
  const view = await fleet.ask((agent) => agent.deployments.inspect(db));
  const [from, to] = fleet.world.nodes.filter(
    ({ id }) => view.ok && view.value.voters?.includes(id) === false,
  );
  assert(from !== undefined && to !== undefined, "two machines do not vote");
  await fleet.scale("db", 0);
  expect(await fleet.move({ to: from.name })).toMatchObject({ stage: "moved" });
  fleet.lostMethod = methods.view.name;
  expect(await fleet.begin({ volume: "files", to: to.name })).toMatchObject({
    error: { code: "no-steward", message: expect.stringContaining("no leader of shop/db responds") },
  });
});

test("a replica whose own volume was left behind waits for it, and does not start on an empty one", async () => {
  const spec = specOf("db", [own, shared]);
  await using fleet = await Fleet.running([spec]);
  const { from, to } = fleet.ends;
  await fleet.ask((agent, requestId) => agent.deployments.delete(db, { requestId }));
  await fleet.world.run(3_000);
  expect(await fleet.move({ volume: "files", to: to.name })).toMatchObject({ volumes: ["files"] });
  await fleet.declare(spec);
  await fleet.world.run(10_000);
  expect(fleet.on("db")).toEqual([]);
  const advice = `its volume data is here, but its shared volume has moved to ${to.name}; run muster volume move db --to ${to.name} -n shop`;
  expect(await fleet.ask((agent) => agent.deployments.inspect(db))).toMatchObject({
    value: { homes: [{ node: from.id }], unplaced: [expect.stringContaining(advice)] },
  });
  expect(await fleet.move({ to: to.name })).toMatchObject({ stage: "moved", volumes: ["db/data"] });
  await fleet.expectIntact();
  expect(fleet.on("db")).toEqual([to]);
});

const steps = [
  "announce",
  "pass",
  "check",
  "stop",
  "last-pass",
  "decide",
  "install",
  "tell",
  "set-aside",
  "let-go",
];

test("no row is lost when any nodes lose power or their agents are killed, at any step of a move", async () => {
  for (const seed of seeds(4, 240)) {
    await using fleet = await Fleet.running([sharers, [db], [exclusive]][seed % 3] ?? [], seed);
    const { world } = fleet;
    const { from, to, third } = fleet.ends;
    // The offset makes the few seeds of a normal run hit the steps around the decision.
    const step = defined(steps[(seed + 3) % steps.length], "a step");
    const struck = defined(
      [[from], [to], [from], [to], [from, to], [third], world.nodes][world.rng.int(7)],
      "victims",
    );
    fleet.watchSteps();
    await fleet.begun({ to: to.name });
    await fleet.untilStep(step);
    for (const node of struck)
      if (world.rng.next() < 0.3) world.killAgent(node);
      else world.powerOff(node);
    for (const node of struck.toSorted(() => world.rng.next() - 0.5)) {
      await world.run(world.rng.next() < 0.5 ? 100 : world.rng.next() * 20_000);
      await world.startAgent(node);
    }
    const label = `seed ${seed}: ${struck.map(({ name }) => name).join()} at ${step}`;
    await fleet.expectIntact(label);
    expect([label, (await fleet.move({})).stage]).toEqual([label, "moved"]);
    await fleet.untilRunning();
    expect([...fleet.rows.faults]).toEqual([]);
  }
});

test("no row is lost when the fleet is partitioned during a move and cohorts recover from quorum loss on either side", async () => {
  for (const seed of seeds(1, 120)) {
    await using fleet = await Fleet.running(seed % 2 === 0 ? sharers : [db], seed, 5);
    const { world } = fleet;
    const { from, to, third } = fleet.ends;
    const step = defined(steps[(seed + 4) % steps.length], "a step");
    const side = defined([[from], [to], [from, to], [from, third], [to, third]][world.rng.int(5)], "a side");
    fleet.watchSteps();
    await fleet.begun({ to: to.name });
    await fleet.untilStep(step);
    for (const a of side) for (const b of world.nodes) if (!side.includes(b)) world.net.cut(a.id, b.id);
    await world.run(world.rng.next() < 0.3 ? 3_000 : 30_000);
    world.net.healAll();
    await world.run(15_000);
    await fleet.expectIntact(`seed ${seed}: ${side.map(({ name }) => name).join()} at ${step}`);
  }
});
