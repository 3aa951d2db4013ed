/** New names and replaced machines leave only state that has a limit. `churn.test.ts` covers repeated operations. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import { watchKinds } from "../../src/model/watch/stream.ts";
import { rounds } from "../../test/rounds.ts";
import { collectionGrowth } from "../checkers/collection-growth.ts";
import { agent, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { replicatedSpec } from "../storage/one-volume.ts";
import { templateOf } from "../workloads/profile.ts";

const count = rounds(2, 8);
let requests = 0;
const options = () => ({ requestId: `r${++requests}`, createOnly: false });
afterEach(closeWorld);

async function done(request: Promise<Outcome<unknown, unknown>>): Promise<void> {
  expect(await world.settle(request, 30_000)).toMatchObject({ ok: true });
}

/**
 * Returns the files in which the agents' tables grow with each round, after their timers have expired.
 * `allowed` has the entries that a round may add to tables whose limit the test does not reach.
 */
async function growingFiles(round: () => Promise<void>, allowed: Record<string, number>): Promise<string[]> {
  const abort = new AbortController();
  const watch = agent().watch.open({ kinds: watchKinds, signal: abort.signal });
  const reading = Array.fromAsync(watch.ok ? watch.value : [], () => undefined);
  const growth = await collectionGrowth(async () => {
    for (let at = 0; at < count; at++) await round();
    for (let hours = 0; hours < 3; hours++) {
      world.skip(2 * 3_600_000);
      await world.run(12_000);
    }
  });
  abort.abort();
  await world.settle(reading, 1_000);
  return [...growth].flatMap(([file, added]) =>
    added >= count * (1 + (allowed[file] ?? 0)) && /^(core|node|model)\//.test(file) ? file : [],
  );
}

test("services, replicated volumes, stores and documents with new names leave only tables with a limit", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  const { deployments, stores, documents, network } = agent();
  // A node without replicas keeps its expired tombstones of promises until its next one.
  const idle = { namespace: "default", name: "idle", replicas: 3, template: templateOf("idle", 0) };
  await done(deployments.declare(idle, options()));
  const round = async (): Promise<void> => {
    const keyOf = (kind: string) => ({ namespace: "default", name: `${kind}-${requests}` });
    const [store, document] = [keyOf("store"), keyOf("document")];
    const service = { ...keyOf("shop"), replicas: 1, template: templateOf("shop", 0) };
    const database = { ...replicatedSpec(), ...keyOf("db") };
    await done(stores.put(store, { key: "k", bytes: Buffer.from("v"), secret: false }, {}, options()));
    await done(documents.put({ ...document, content: "text" }, options()));
    for (const spec of [service, database]) await done(deployments.declare(spec, options()));
    expect(await world.until(() => world.running().length === idle.replicas + 2, 30_000)).toBe(true);
    await done(network.resolve(service.name, "default"));
    for (const spec of [service, database]) await done(deployments.delete(spec, options()));
    await done(stores.delete(store, options()));
    await done(documents.delete(document, options()));
    expect(await world.until(() => world.running().length === idle.replicas, 30_000)).toBe(true);
    await world.run(3_000);
  };
  const allowed = {
    "core/directory/record-store.ts": Infinity, // 10,000 tombstones
    "node/promises/reporter.ts": Infinity, // 1,024 leaders
  };
  expect(await growingFiles(round, allowed)).toEqual([]);
});

test("machines that join, run a replica and leave, leave only tables with a limit", async () => {
  await bootWorld({ seed: 1, nodes: 2 });
  const template = singleContainer({ image: "web" }, { stopTimeoutMs: 100 });
  const web = { namespace: "default", name: "web", replicas: 2, template };
  await done(agent().deployments.declare(web, options()));
  const round = async (): Promise<void> => {
    const node = world.addNode();
    await world.startAgent(node);
    await world.run(2_000);
    await done(agent().deployments.declare({ ...web, replicas: 3 }, options()));
    expect(await world.until(() => world.running().some((one) => one.node === node), 30_000)).toBe(true);
    await world.run(6_000);
    world.leave(node);
    expect(await world.until(() => node.isGone, 60_000)).toBe(true);
    await done(defined(world.node(1).agent, "an agent").deployments.declare(web, options()));
  };
  const allowed = {
    "core/bootstrap/recovery/kept-quorum.ts": 2, // 256 absences
    "core/cohort/leader/report-batcher.ts": Infinity, // 100 removed promises
    "core/cohort/leader/returning-nodes.ts": 1, // 256 unknown nodes
    "core/endpoints/subscriber.ts": 2, // 4,096 absent nodes
    "node/fleet/membership/membership.ts": 2, // 8,192 known nodes
    "node/peers/deadlines.ts": 2, // 1,024 clock readings
  };
  expect(await growingFiles(round, allowed)).toEqual([]);
});
