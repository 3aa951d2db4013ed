import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openVolumes } from "./local-copier.ts";

let root: string;
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "muster-volumes-"));
});
afterEach(() => {
  rmSync(root, { recursive: true });
});

const owner = { deployment: "d".repeat(32), namespace: "shop", name: "db" };
const user = { replica: 0, promise: "p", atMs: 1 };

test("a deployment's directory is removed after its last volume and its last old copy", async () => {
  const { volumes, copier } = openVolumes({ root, command: [] });
  for (const volume of ["data", "moved"]) await volumes.directory(owner, volume, user);
  await copier.setAside({ owner, volume: "moved", move: "m", atMs: 2 });
  await copier.removeLeftovers();
  expect(await volumes.owners()).toMatchObject([{ owner, volumes: ["data"] }]);
  await volumes.remove(owner.deployment, "data");
  await copier.removeLeftovers();
  expect(await copier.oldCopies()).toMatchObject([{ owner }]);
  await copier.removeOld(owner.deployment, "moved");
  expect(readdirSync(root)).toEqual([]);
});

test("an empty directory stays while a volume is being added to it", async () => {
  const { volumes } = openVolumes({ root, command: [] });
  const prepared = Promise.withResolvers<void>();
  const adding = volumes.adding(owner.deployment, async () => {
    await volumes.expect(owner, []);
    prepared.resolve();
    // The first write gives way to a removal that does not wait, and the second then finds no metadata.
    for (const atMs of [1, 2]) await volumes.release(owner.deployment, "data", atMs);
    mkdirSync(join(root, owner.deployment, "data"));
  });
  await prepared.promise;
  await Promise.all([volumes.removeIfEmpty(owner.deployment), adding]);
  expect(await volumes.owners()).toMatchObject([{ owner, volumes: ["data"] }]);
});
