/** The storage quota of a namespace, with volumes that outlive their deployments, snapshots and dead nodes. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { outcomeOf } from "../../src/model/problems/problem.ts";
import type { SnapshotOperation } from "../../src/model/storage/snapshot.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { muster } from "./command-line.ts";
import { agent, agentOf, bootWorld, closeWorld, codeOf, world } from "./harness.ts";
import { data, key, plainSpec, replicatedSpec } from "./one-volume.ts";
import { isLong } from "../../test/rounds.ts";
import { MemorySnapshots } from "../../src/adapters/volumes/snapshots/memory-snapshots.ts";

afterEach(closeWorld);

const gi = 2 ** 30;
const editor = { isConfined: true } as const;
let requests = 0;
const options = () => ({ requestId: `r${requests++}`, createOnly: false });
const ask = async <T>(request: Promise<T>): Promise<T> =>
  defined(await world.settle(request, 30_000), "an answer");
const use = async () => (await ask(agent().quotas.namespaces()))[0]?.use;
const sized = (name: string, size: number): DeploymentSpec => ({
  ...replicatedSpec([{ ...data, perReplica: true }]),
  name,
  storageBytes: size * gi,
});

async function start(storageBytes: number, more: { readonly viewSize?: number } = {}): Promise<void> {
  await bootWorld({ seed: 1, nodes: 3, ...more });
  expect(codeOf(await ask(agent().quotas.set("default", { storageBytes })))).toBe("ok");
}

async function change(request: Promise<Parameters<typeof codeOf>[0]>): Promise<string> {
  const code = codeOf(await ask(request));
  if (code === "ok") await world.run(3_000);
  return code;
}

const declare = (spec: DeploymentSpec) => change(agent().deployments.declare(spec, options()));
const scale = (replicas: number) => change(agent().deployments.scale(key, replicas, options()));

function fill(bytes: number, name = "db"): void {
  for (const { volumes } of world.nodes)
    volumes.files(deploymentIdOf("default", name), "data")?.set("a", "x".repeat(bytes));
}

/** Returns `done`, or the code of the problem. */
async function result(request: Promise<SnapshotOperation>): Promise<string> {
  const begun = await ask(outcomeOf(request));
  if (!begun.ok) return begun.error.code;
  await world.run(3_000);
  const { stage, problem } = await ask(agent().snapshots.operation(begun.value));
  return problem?.code ?? stage;
}

const views = isLong ? [{}, { viewSize: 16 }] : [{}];

test.each(views)("copies count until they are removed, and only once (%j)", async (view) => {
  await start(4 * gi, view);
  expect([await declare(sized("db", 1)), await scale(3), await scale(2), await scale(0)]).toEqual([
    "ok",
    "over-quota",
    "ok",
    "ok",
  ]);
  expect([await declare(sized("other", 1)), await scale(2)]).toEqual(["over-quota", "ok"]);
  await change(agent().deployments.delete(key, options()));
  expect(await use()).toMatchObject({ replicas: 0, storageBytes: 4 * gi });
  expect(await declare(sized("other", 1))).toBe("over-quota");
  for (const node of world.nodes) await ask(outcomeOf(agentOf(node).volumes.remove(key, "data.1")));
  expect(await declare(sized("other", 1))).toBe("ok");
});

test("apply counts a shared volume, and pruning frees no storage", async () => {
  await start(3 * gi);
  const volume = (name: string): string => `{volume: ${name}, application: a, copies: 2, storage: 1Gi}`;
  expect(await muster("apply -f - --wait", volume("uploads"))).toMatchObject({ code: 0 });
  expect((await muster("plan -f - --prune --application a", volume("more"))).errors).toContain(
    "storage: volume:more asks for 2Gi more, with 2Gi in use (volume:uploads 2Gi) and a quota of 3Gi",
  );
  expect((await muster("namespace quota default --replicas 5")).out).toBe(
    "default: replicas 0 of 5, storage 2Gi of 3Gi\n",
  );
  expect((await muster("namespace quota default --storage none")).out).toBe("default: replicas 0 of 5\n");
});

test("a rollback to a version with copies needs quota", async () => {
  await start(2 * gi);
  await declare({ ...replicatedSpec(), storageBytes: gi });
  await declare(plainSpec());
  await world.run(15_000);
  await ask(agent().quotas.set("default", { storageBytes: gi }));
  expect((await muster("rollout undo db")).errors).toContain("storage: db asks for 2Gi more");
});

test("concurrent requests to different nodes do not exceed the quota", async () => {
  await start(4 * gi);
  const declareOn = async (nodes: readonly number[], size: number) =>
    (
      await ask(
        Promise.all(
          nodes.map((at) =>
            agentOf(world.node(at)).deployments.declare(sized(`db${requests}`, size), options()),
          ),
        ),
      )
    ).map(codeOf);
  expect(await declareOn([1, 2], 0.5)).toEqual(["ok", "ok"]);
  expect(await declareOn([1, 2, 3], 1)).toContain("over-quota");
  expect((await use())?.storageBytes).toBeLessThanOrEqual(4 * gi);
});

test("the quota of a pattern sums equally named volumes, also of concurrent requests and deleted deployments", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await ask(agent().quotas.set("pr-*", { storageBytes: 5 * gi }));
  const declareOn = (at: number, namespace: string) =>
    agentOf(world.node(at)).deployments.declare({ ...sized("db", 1), namespace }, options());
  expect(await change(declareOn(1, "pr-0"))).toBe("ok");
  await change(agent().deployments.delete({ namespace: "pr-0", name: "db" }, options()));
  const codes = (await ask(Promise.all([1, 2, 3].map((at) => declareOn(at, `pr-${at}`))))).map(codeOf);
  expect(codes.filter((code) => code === "ok").length).toBeLessThanOrEqual(1);
  if (!codes.includes("ok")) expect(await change(declareOn(1, "pr-1"))).toBe("ok");
  expect(await use()).toMatchObject({ storageBytes: 4 * gi, deployments: [{ name: "pr-0/db" }, {}] });
  expect([await change(declareOn(2, "pr-4")), await change(declareOn(2, "prod"))]).toEqual([
    "over-quota",
    "ok",
  ]);
});

test("the quota of a pattern counts the snapshots of all its namespaces", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await ask(agent().quotas.set("pr-*", { storageBytes: 1_500 }));
  const results: string[] = [];
  for (const namespace of ["prod", "pr-1", "pr-2"]) {
    await declare({ ...plainSpec(), namespace });
    for (const { volumes } of world.nodes)
      volumes.files(deploymentIdOf(namespace, "db"), "data")?.set("a", "x".repeat(1_000));
    results.push(await result(agent().snapshots.take({ of: { ...key, namespace } }, editor)));
  }
  expect(results).toEqual(["done", "done", "over-quota"]);
});

test("snapshots and operations in progress count, and a plain volume does not", async () => {
  await start(2_500);
  await declare(plainSpec());
  fill(1_000);
  expect(await result(agent().snapshots.take({ of: key }, editor))).toBe("done");
  const begun = await ask(
    agent().snapshots.beginImport({ of: key, name: "a", atMs: 0, volumes: ["data"], bytes: 9_000 }, {}),
  );
  expect(await result(agent().snapshots.take({ of: key }, {}))).toBe("over-quota");
  await result(agent().snapshots.cancel(begun, {}));
  expect(await result(agent().snapshots.take({ of: key }, editor))).toBe("done");
  expect(await result(agent().snapshots.take({ of: key }, editor))).toBe("over-quota");
  expect(await result(agent().snapshots.take({ of: key, ignoreQuota: true }, editor))).toBe("forbidden");
});

test("a snapshot that outgrows the quota during its copy is discarded", async () => {
  await start(500);
  await declare(plainSpec());
  expect(
    await result(
      agent()
        .snapshots.take({ of: key }, editor)
        .finally(() => fill(1_000)),
    ),
  ).toBe("over-quota");
  expect(await use()).toMatchObject({ storageBytes: 0 });
});

test("a full quota and a dead node block neither a backup nor an operator's restore", async () => {
  await start(1_500);
  await declare({ ...plainSpec(), place: { on: ["node=n1"] } });
  await declare({ ...plainSpec(), name: "clone", replicas: 0 });
  fill(1_000);
  const snapshot = await ask(agent().snapshots.take({ of: key }, editor));
  await world.run(3_000);
  const restore = { snapshot, into: key, replace: true };
  expect(await result(agent().snapshots.restore({ snapshot, into: { ...key, name: "clone" } }, {}))).toBe(
    "over-quota",
  );
  await ask(agent().quotas.set("default", { storageBytes: 2_500, replicas: 9 }));
  fill(2_000);
  expect(await result(agent().snapshots.restore(restore, editor))).toBe("over-quota");
  world.powerOff(world.node(3));
  await world.run(10_000);
  expect(await use()).toMatchObject({ storageUnreachable: ["n3"] });
  expect([await declare(sized("other", 1)), await declare({ ...plainSpec(), name: "web" })]).toEqual([
    "no-quorum",
    "ok",
  ]);
  expect(await result(agent().snapshots.take({ of: key, ignoreQuota: true }, {}))).toBe("done");
  expect(await result(agent().snapshots.restore(restore, {}))).toBe("done");
});

test("with a dead node, the snapshots on the other nodes decide whether a snapshot fits", async () => {
  await start(1_500);
  await declare({ ...plainSpec(), place: { on: ["node=n1"] } });
  fill(1_000);
  world.powerOff(world.node(3));
  await world.run(10_000);
  const take = () => result(agent().snapshots.take({ of: key }, editor));
  expect([await take(), await take()]).toEqual(["done", "over-quota"]);
});

test("a hung disk refuses more storage, and blocks no later request", async () => {
  await start(4 * gi);
  {
    using _hung = spyOn(MemorySnapshots.prototype, "list").mockReturnValue(new Promise(() => {}));
    expect(await declare(sized("db", 1))).toBe("no-quorum");
  }
  expect(await declare(sized("db", 1))).toBe("ok");
});
