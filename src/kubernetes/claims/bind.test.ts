import { expect, onTestFinished, spyOn, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { readChangeContext, readNamespace } from "../objects/snapshot.ts";
import { object } from "../translate/testing/objects.ts";
import { Binder } from "./bind.ts";

test("while a machine that may have its data is down, a claim binds only a PersistentVolume that is reserved for it", async () => {
  const node = await createMemoryNode();
  onTestFinished(() => node.close());
  const client = new MusterClient(node.socketPath);
  spyOn(client, "allVolumes").mockResolvedValue({ nodes: [], unreachable: ["n2"] });
  const bind = async (more: string) => {
    const objects = [
      object(
        "PersistentVolume",
        "disk",
        `spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /srv}, ${more}}`,
      ),
      object(
        "PersistentVolumeClaim",
        "data",
        "spec: {accessModes: [ReadWriteOnce], volumeName: disk, resources: {requests: {storage: 1Gi}}}",
      ),
    ];
    return new Binder(client, await readChangeContext(client, objects)).bind(
      await readNamespace(client, "shop"),
      objects,
    );
  };
  const { changed, diagnostics } = await bind("");
  expect([...changed.values()]).toEqual([{ isUnused: true }]);
  expect(diagnostics[0]?.message).toContain("may have data on n2");
  const reserved = await bind("claimRef: {namespace: shop, name: data}");
  expect([...reserved.changed.values()]).toMatchObject([{ hostVolumes: [{ name: "disk" }] }]);
});
