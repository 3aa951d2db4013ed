import { expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { pause } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { restoreFleet } from "./restore-fleet.ts";
import { ok } from "../../model/outcome.ts";
import { csiStoreName } from "../../model/storage/csi.ts";

const key = { namespace: "shop", name: "web" };
const quiet = (): void => {};
const logger: Logger = { error: quiet, warn: quiet, info: quiet, debug: quiet, child: () => logger };

test("a deployment from a backup is created once, in the next epoch, and is not restored again after its deletion", async () => {
  const node = await createMemoryNode();
  try {
    const { deployments } = node.agent;
    const saved = { epoch: 4, spec: { ...key, replicas: 2, template: singleContainer({ image: "web" }) } };
    expect(await deployments.restore(saved)).toMatchObject({ ok: true, value: { epoch: 5, desired: 2 } });
    expect(await deployments.restore(saved)).toBeUndefined();
    expect((await deployments.delete(key, { requestId: "d" })).ok).toBe(true);
    expect(await deployments.restore(saved)).toBeUndefined();
  } finally {
    await node.close();
  }
});

test("a restored deployment is created even if no node has capacity, unlike a declared one", async () => {
  const node = await createMemoryNode();
  try {
    const { deployments } = node.agent;
    const resources = { cpuMillis: 10 ** 9, memoryBytes: 1, pids: 1, ephemeralBytes: 1 };
    const spec = { ...key, replicas: 1, template: singleContainer({ image: "web", resources }) };
    const declared = await deployments.declare(spec, { requestId: "a", createOnly: true });
    expect(declared).toMatchObject({ ok: false, error: { code: "unplaceable" } });
    expect(await deployments.restore({ epoch: 1, spec })).toMatchObject({ ok: true });
    expect(await deployments.inspect(key)).toMatchObject({ ok: true, value: { running: 0, desired: 1 } });
  } finally {
    await node.close();
  }
});

test("restore keeps quotas, even exceeded or unused ones, and an open namespace stays open", async () => {
  const node = await createMemoryNode();
  try {
    const { deployments, access, quotas, namespaces } = node.agent;
    const ports = { clock: node.world.clock, logger, access, quotas, addSearchAddresses: async () => {} };
    const saved = {
      deployments: [{ epoch: 1, spec: { ...key, replicas: 2, template: singleContainer({ image: "web" }) } }],
      quotas: ["blog", "shop"].map((name) => ({ name, quota: { replicas: 1, storageBytes: 0 } })),
      missing: [],
      addresses: [],
    };
    await restoreFleet(
      {
        ...ports,
        stores: node.agent.stores,
        documents: node.agent.documents,
        restore: (one) => deployments.restore(one),
      },
      saved,
      node.directory,
    );
    // Wait for the leader to publish the cohort record, and with it the namespace.
    for (let polls = 0; polls < 100 && namespaces.open?.length !== 1; polls++) await pause(ports.clock, 100);
    expect(await quotas.namespaces()).toMatchObject([
      { name: "blog", isOpen: false, quota: { replicas: 1, storageBytes: 0 } },
      { name: "shop", isOpen: true, quota: { replicas: 1, storageBytes: 0 }, use: { replicas: 2 } },
    ]);
    expect(await namespaces.set("blog", true)).toMatchObject({ ok: true });
  } finally {
    await node.close();
  }
});

test("a CSI driver is restored after the records of its volumes, and before the stores of its namespace", async () => {
  const node = await createMemoryNode();
  try {
    const order: string[] = [];
    const restore = async ({ name }: { readonly name: string }) => ok(order.push(name));
    const { access, quotas } = node.agent;
    const ports = { clock: node.world.clock, logger, access, quotas, addSearchAddresses: async () => {} };
    const store = { epoch: 1, version: 1, values: [] };
    const driver = singleContainer({ image: "web" }, { csi: { name: "disks" } });
    const saved = {
      deployments: [
        { epoch: 1, spec: { namespace: "storage", name: "disks", replicas: 1, template: driver } },
        { epoch: 1, spec: { ...key, replicas: 1, template: singleContainer({ image: "web" }) } },
      ],
      stores: [
        { ...store, namespace: "storage", name: "settings" },
        { ...store, ...key, name: csiStoreName },
      ],
      missing: [],
      addresses: [],
    };
    await restoreFleet(
      { ...ports, stores: { restore }, documents: { restore }, restore: ({ spec }) => restore(spec) },
      saved,
      node.directory,
    );
    expect(order).toEqual(["web", csiStoreName, "disks", "settings"]);
  } finally {
    await node.close();
  }
});
