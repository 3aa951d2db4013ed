import { afterEach, beforeEach, expect, test } from "bun:test";
import { networkVolumeNotes } from "../../src/applying/deployments/notes/network-volumes.ts";
import { assert, defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { hasWithheld, withheldSpec } from "../../src/model/permissions/redaction.ts";
import type { SimulatedNode } from "../world/world.ts";
import { agent, bootWorld, closeWorld, world } from "./harness.ts";

const key = { namespace: "default", name: "files" };
const remote = { type: "cifs", device: "//nas/files", options: "username=u,password=hunter2" } as const;
const local = { kind: "volume", volume: "data", target: "/data", readOnly: false } as const;
const spec = {
  ...key,
  replicas: 1,
  template: singleContainer({ image: "web", mounts: [{ ...local, remote }] }),
};

let requests = 0;

beforeEach(async () => {
  await bootWorld({ seed: 3, nodes: 4 });
});
afterEach(closeWorld);

const mounted = (): readonly string[] =>
  world.nodes.filter((node) => node.remoteVolumes.mounted.size > 0).map(({ name }) => name);

function declare(declared: DeploymentSpec, more: { readonly isConfined?: true } = {}) {
  return world.settle(
    agent().deployments.declare(declared, { requestId: `r${++requests}`, createOnly: false, ...more }),
    20_000,
  );
}

async function inspect() {
  const view = await world.settle(agent().deployments.inspect(key), 10_000);
  assert(view?.ok === true, "the deployment exists");
  return view.value;
}

/** Waits until the replica runs on a node other than `not`, and checks that it never runs twice. */
async function runsOn(not?: SimulatedNode): Promise<SimulatedNode> {
  await world.until(() => world.running().some(({ node }) => node !== not), 120_000);
  expect(world.running()).toHaveLength(1);
  const { node } = defined(world.running()[0], "the replica");
  expect(node.name).not.toBe(not?.name ?? "");
  expect(mounted()).toEqual([node.name]);
  return node;
}

test("a replica with a network volume moves after a confirmed power cut and a drain, and a stop unmounts it", async () => {
  await declare(spec);
  const first = await runsOn();
  await world.run(10_000);
  world.powerOff(first);
  await world.settle(agent().fleet.confirmOff(), 30_000);
  const second = await runsOn(first);
  await world.run(10_000);
  await world.settle(agent().fleet.availabilities.set(second.name, "draining"), 5_000);
  await runsOn(second);
  await declare({ ...spec, replicas: 0 });
  expect(await world.until(() => mounted().length === 0, 60_000)).toBe(true);
});

test("only the mount gets the plain options, and applying them again changes nothing", async () => {
  await declare(spec);
  expect([...(await runsOn()).remoteVolumes.mounted.values()]).toEqual([remote]);
  const view = await inspect();
  expect(JSON.stringify(view)).not.toContain("hunter2");
  expect(hasWithheld(withheldSpec(view.spec))).toBe(true);
  for (const again of [spec, view.spec]) {
    expect(await declare(again)).toMatchObject({ ok: true });
    expect((await inspect()).templateHash).toBe(view.templateHash);
  }
});

test("an editor cannot declare a network volume", async () => {
  expect(await declare(spec, { isConfined: true })).toMatchObject({ error: { code: "forbidden" } });
});

test("a replica that no node can mount says why, and starts on the first node that can", async () => {
  for (const node of world.nodes) node.remoteVolumes.refused.add(remote.device);
  await declare(spec);
  await world.run(40_000);
  expect((await inspect()).unplaced.join()).toContain("cifs //nas/files: the server denied access");
  world.node(2).remoteVolumes.refused.clear();
  expect((await runsOn()).name).toBe(world.node(2).name);
});

test("a new agent keeps its replica's mount, and removes an orphaned one", async () => {
  await declare(spec);
  const node = await runsOn();
  const before = await node.remoteVolumes.list();
  world.killAgent(node);
  node.remoteVolumes.mounted.set("orphan", remote);
  node.remoteVolumes.refused.add(remote.device);
  await world.settle(world.startAgent(node), 10_000);
  await world.run(30_000);
  expect(await node.remoteVolumes.list()).toEqual(before);
  expect((await inspect()).replicas).toMatchObject([{ restarts: 0 }]);
});

test("a plan warns when a network volume replaces a local one", () => {
  const before = { ...spec, template: singleContainer({ image: "web", mounts: [local] }) };
  expect(networkVolumeNotes(spec, before)).toEqual([
    { kind: "volume-replaced", volume: "data", wasRemote: false },
  ]);
  expect(networkVolumeNotes(spec, spec)).toEqual([]);
});
