import { expect, test } from "bun:test";
import * as v from "valibot";
import { defined } from "../src/model/assert.ts";
import { protocolVersions } from "../src/model/protocol.ts";
import { singleContainer } from "../src/model/template.ts";
import { logDefaults } from "../src/node/log-options.ts";
import { decodeAs } from "../src/wire/codec.ts";
import { knownNamespacesSchema } from "../src/wire/directory.ts";
import { lanLink, World, type SimulatedNode } from "./world/world.ts";

const mounts = [
  { kind: "volume", volume: "data", target: "/data", readOnly: false, shared: true },
  { kind: "volume", volume: "own", target: "/own", readOnly: false },
] as const;
const spec = {
  namespace: "shop",
  name: "web",
  replicas: 1,
  template: singleContainer({ image: "web", mounts }),
};

const oldForms = ["charter in charter", "index in entries", "known as pairs"];
const newForms = [
  ...["charter", "data-places", "index"].map((kind) => `${kind} in entries`),
  "known as entries",
  ...["namespaces", "volume-home"].map((kind) => `${kind} in entries`),
];

/** The kinds of record on a node's disk with the field that has their content, and the form of the namespaces that it remembers. */
async function formsOn(world: World, node: SimulatedNode): Promise<readonly string[]> {
  const store = defined(node.store, "a store");
  const rows = defined(await world.settle(store.scan("directory"), 1_000), "rows");
  const known = defined(await world.settle(store.get("node", "known-namespaces"), 1_000), "namespaces");
  const forms = rows.map(({ key, value }) => {
    const record = decodeAs(v.looseObject({ kind: v.string() }), value);
    expect(key).toStartWith(`${record.kind}:`);
    return `${record.kind} in ${"charter" in record ? "charter" : "entries"}`;
  });
  const isPairs = decodeAs(knownNamespacesSchema, known).every((one) => Array.isArray(one));
  return [...new Set([...forms, `known as ${isPairs ? "pairs" : "entries"}`])].toSorted();
}

test("records are stored in the old form until the last machine is upgraded, be it dead, and a late machine is served", async () => {
  const world = new World({ seed: 1, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  const [first, second, last] = [world.node(1), world.node(2), world.node(3)];
  const restartAs = async (versions: readonly [number, number]): Promise<void> => {
    last.protocolVersions = versions;
    await world.startAgent(last);
    await world.run(20_000);
  };
  const namespacesAt = async ({ agent }: SimulatedNode) =>
    world.settle(defined(agent, "an agent").namespaces.list(), 5_000);
  try {
    last.protocolVersions = [protocolVersions[0], 2];
    await world.boot();
    const { deployments, namespaces } = defined(first.agent, "an agent");
    expect(
      await world.settle(deployments.declare(spec, { requestId: "r", createOnly: false }), 10_000),
    ).toMatchObject({ ok: true });
    await world.run(10_000);
    world.killAgent(last);
    await world.run(20_000);
    for (const node of [first, second]) expect(await formsOn(world, node)).toEqual(oldForms);

    await restartAs(protocolVersions);
    for (const node of world.nodes) expect(await formsOn(world, node)).toEqual(newForms);
    expect(await namespacesAt(last)).toEqual([{ name: "shop", isOpen: false, deployments: 1 }]);

    world.killAgent(last);
    await restartAs([protocolVersions[0], 2]);
    await world.settle(namespaces.set("shop", true), 5_000);
    await world.run(1_000);
    expect(await formsOn(world, second)).not.toContain("namespaces in entries");
    for (const node of world.nodes)
      expect(await namespacesAt(node)).toEqual([{ name: "shop", isOpen: true, deployments: 1 }]);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});
