import { afterEach, beforeEach, expect, test } from "bun:test";
import type { DeclareOptions } from "../../src/api/deployments.ts";
import { differences } from "../../src/manifest/differences.ts";
import { parseManifests } from "../../src/applying/manifests.ts";
import { assert, defined } from "../../src/model/assert.ts";
import { parseVersionTag, versionTag } from "../../src/model/deployment/spec-version.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import { withheldSpec } from "../../src/model/permissions/redaction.ts";
import { isolate } from "../workloads/exclusive.ts";
import { agent, bootWorld, closeWorld, log, world } from "./harness.ts";
import { deploymentsIn } from "../../src/model/deployment/declaration.ts";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { isLong } from "../../test/rounds.ts";
import { withoutEmptyReach } from "../../src/model/network/destinations.ts";

const key = { namespace: "default", name: "web" };
let requests = 0;

beforeEach(async () => {
  await bootWorld({
    seed: 3,
    nodes: 3,
    recoverAfterMs: 10_000,
    programOf: ([program]) =>
      program === "/job"
        ? { ...waitingProgram, endsAfterMs: 100 }
        : { ...waitingProgram, ignoresSignals: true },
  });
});
afterEach(closeWorld);

function specOf({
  conf = "first",
  password = "hunter2\n",
  reload = "none",
  ...more
}: Record<string, unknown> = {}): DeploymentSpec {
  const manifest = {
    ...key,
    image: "web",
    configs: { conf: { content: conf }, password: { content: password, secret: true } },
    env: { PASSWORD: { from: "password" } },
    files: [{ path: "/conf", from: "conf", reload }],
    ...more,
  };
  const parsed = parseManifests([{ text: JSON.stringify(manifest) }], "default");
  assert(parsed.ok, JSON.stringify(parsed));
  return defined(deploymentsIn(parsed.value)[0], "a spec");
}

async function valueOf<T>(request: Promise<Outcome<T, unknown>>): Promise<T> {
  const outcome = await world.settle(request, 60_000);
  if (outcome?.ok !== true) throw new Error(JSON.stringify(outcome));
  return outcome.value;
}

const write = () => ({ requestId: `r${++requests}` });
const inspect = () => valueOf(agent().deployments.inspect(key));
const containers = () => world.live.flatMap(({ machine }) => machine.all());
const ids = () => containers().map(({ spec }) => spec.id);
const contents = () => containers().map(({ spec }) => spec.files?.[0]?.content);

async function declare(spec: DeploymentSpec, more: Partial<DeclareOptions> = {}): Promise<boolean> {
  const { changed } = await valueOf(
    agent().deployments.declare(spec, { ...write(), createOnly: false, ...more }),
  );
  await world.run(30_000);
  return changed;
}

test("equal declarations store equal specs, which hide their contents and can be declared again", async () => {
  const other = specOf({ conf: "second", password: "hunter3" });
  await declare(other);
  await declare(specOf());
  const { spec } = await inspect();
  expect(withoutEmptyReach(spec)).toEqual(await valueOf(agent().deployments.sealed(specOf())));
  expect([await declare(specOf()), await declare(spec, { isConfined: true })]).toEqual([false, false]);
  expect(JSON.stringify([spec, differences(spec, other)])).not.toContain("hunter");
  expect(JSON.stringify(withheldSpec(spec))).not.toMatch(/first|muster-sealed/);
  await expect(declare({ ...spec, name: "other" }, { isConfined: true })).rejects.toThrow("forbidden");
});

test.each([
  ["none", []],
  ["SIGHUP", [1, 1]],
])(
  "with reload: %s, a change and its reversal reach the file of the same container",
  async (reload, signals) => {
    await declare(specOf({ reload }));
    const before = ids();
    for (const conf of ["second", "first"]) {
      const basis = defined(parseVersionTag(versionTag(await inspect())), "a version");
      expect(await declare(specOf({ reload, conf }), { basis })).toBe(true);
      expect([ids(), contents()]).toEqual([before, [conf]]);
      await expect(declare(specOf({ reload, conf: "stale" }), { basis })).rejects.toThrow("changed");
    }
    expect(containers()[0]?.signals ?? []).toEqual(signals);
  },
);

test("a changed variable replaces the replica, and an undo restores all configs", async () => {
  await declare(specOf());
  await declare(specOf({ password: "", conf: "second" }));
  expect(containers().map(({ spec }) => spec.env.at(-1))).toEqual(["PASSWORD="]);
  await valueOf(agent().deployments.change(key, write(), { kind: "undo" }));
  await world.run(30_000);
  expect(containers().map(({ spec }) => spec.env.at(-1))).toEqual(["PASSWORD=hunter2\n"]);
  expect(contents()).toEqual(["first"]);
});

test("a rollback restores the files of the replicas that kept running", async () => {
  await declare(specOf());
  const before = ids();
  await declare(specOf({ conf: "second", image: "job" }));
  await world.run(60_000);
  expect((await inspect()).rollout?.failure).toBeDefined();
  expect([ids(), contents()]).toEqual([before, ["first"]]);
});

test("a changed file does not run a finished job again", async () => {
  await declare(specOf({ image: "job", job: {} }));
  const { job } = await inspect();
  expect(JSON.stringify(job)).toContain('"result":"ok"');
  await declare(specOf({ image: "job", job: {}, conf: "second" }));
  expect((await inspect()).job).toEqual(job);
});

test("configs change with two of three machines off, and the change survives their return", async () => {
  await declare(specOf({ replicas: 3, conf: "x".repeat(200_000) }));
  const others = world.nodes.slice(1);
  for (const node of others) world.powerOff(node);
  await world.run(120_000);
  await declare(specOf({ replicas: 3, conf: "second" }));
  expect(contents()).toEqual(["second", "second", "second"]);
  for (const node of others) await world.startAgent(node);
  await world.run(120_000);
  expect(contents()).toEqual(["second", "second", "second"]);
});

test("replicas start on one node although their configs together exceed a message", async () => {
  await declare(specOf({ replicas: 18, conf: "x".repeat(1_000_000), place: { on: ["node=n2"] } }));
  expect(world.running()).toHaveLength(18);
});

test("a secret is refused as the name of the program, and is not quoted", async () => {
  await declare(specOf({ expand: true, entrypoint: ["$(PASSWORD)"] }));
  const view = JSON.stringify(await inspect());
  expect(view).toContain("cannot contain a secret");
  expect(view).not.toContain("hunter");
});

test("scratch directories are removed after a deletion that their node missed, and so are orphans", async () => {
  await declare(specOf({ mounts: [{ scratch: "work", target: "/work" }] }));
  const { node } = defined(world.running()[0], "the replica");
  await node.scratch.directory("orphan", { name: "work" });
  expect(await node.scratch.list()).toHaveLength(2);
  world.powerOff(node);
  await world.run(30_000);
  await valueOf(agent().deployments.change(key, write(), { kind: "delete" }));
  await world.startAgent(node);
  await world.run(120_000);
  for (const { scratch } of world.nodes) expect(await scratch.list()).toEqual([]);
});

test("a config that is reverted while the agent is down after an unfinished reload reaches the file", async () => {
  const startDeclare = (conf: string) =>
    valueOf(
      agent().deployments.declare(specOf({ conf, reload: "SIGHUP", place: { on: ["node=n3"] } }), {
        ...write(),
        createOnly: false,
      }),
    );
  // The reload of a container that has just started stays unfinished until the signal is repeated.
  for (const conf of ["first", "second"]) {
    await startDeclare(conf);
    await world.run(2_000);
    expect(contents()).toEqual([conf]);
  }
  const before = ids();
  world.killAgent(world.node(3));
  await startDeclare("first");
  await world.startAgent(world.node(3));
  await world.run(20_000);
  expect([ids(), contents(), containers()[0]?.signals]).toEqual([before, ["first"], [1, 1]]);
});

test("the log of a deployment with large configs stays short", async () => {
  for (let count = 0; count < 12; count++) {
    const spec = specOf({ replicas: 0, conf: `${count}`.padEnd(140_000, "x") });
    await valueOf(agent().deployments.declare(spec, { ...write(), createOnly: false }));
  }
  const { id } = defined(agent().cohorts()[0], "a member");
  const stored = await world.settle(defined(world.node(1).store, "a store").readLog(id), 1_000);
  expect(stored?.length).toBeLessThan(6);
});

test.if(isLong).each([
  ["document", (text: string) => ({ document: text })],
  ["configs", (text: string) => ({ conf: text })],
  ["large configs", (text: string) => ({ conf: text.padEnd(140_000, "x") })],
  ["aliases", (text: string) => ({ aliases: [{ name: text, ports: ["80:8080"] }] })],
])("a minority's change of only %s is adopted, or else reported as a conflict", async (_field, fieldsOf) => {
  const versionOf = (text: string) => specOf({ replicas: 3, ...fieldsOf(text) });
  await declare(versionOf("first"));
  for (const hasConflict of [false, true]) {
    isolate(world, world.node(1));
    await world.run(30_000);
    await declare(versionOf(`minority-${hasConflict}`));
    const winner = versionOf(hasConflict ? "majority" : "minority-false");
    const { deployments } = defined(world.node(2).agent, "an agent");
    if (hasConflict) await valueOf(deployments.declare(winner, { ...write(), createOnly: false }));
    world.net.healAll();
    await world.run(60_000);
    expect(withoutEmptyReach((await inspect()).spec)).toEqual(await valueOf(deployments.sealed(winner)));
    expect(contents()).toEqual(Array(3).fill(winner.template.ownConfigs?.[0]?.content));
    expect(log.some((line) => line.includes("conflict: a change"))).toBe(hasConflict);
  }
});
