/** Contract tests for every volume store. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { VolumeError, type VolumeStore } from "../../src/ports/volume-store.ts";

export interface VolumeStoreHarness {
  readonly volumes: VolumeStore;
  dispose(): Promise<void>;
}

/** A path that exists on no machine. */
export const absentPath = "/there/is/none";

const one = { deployment: "1".repeat(32), namespace: "shop", name: "db" };
const user = { replica: 0, promise: "g/1", atMs: 5 };
const another = { deployment: "2".repeat(32), namespace: "shop", name: "web" };

export function runVolumeStoreSuite(name: string, open: () => Promise<VolumeStoreHarness>): void {
  describe(`volume store: ${name}`, () => {
    let harness: VolumeStoreHarness;
    beforeEach(async () => {
      harness = await open();
    });
    afterEach(() => harness.dispose());

    test("concurrent requests for the same volume return the same directory", async () => {
      const paths = await Promise.all([1, 2, 3].map(() => harness.volumes.directory(one, "data", user)));
      expect(new Set(paths.map(({ path }) => path)).size).toBe(1);
      expect(paths[0]?.path).toStartWith("/");
    });

    test("each deployment and volume has its own directory", async () => {
      const paths = await Promise.all([
        harness.volumes.directory(one, "data", user),
        harness.volumes.directory(one, "Data.2", user),
        harness.volumes.directory(another, "data", user),
      ]);
      expect(new Set(paths.map(({ path }) => path)).size).toBe(3);
    });

    test("volumes are listed with their owners until they are removed", async () => {
      expect(await harness.volumes.list()).toEqual([]);
      await harness.volumes.directory(one, "data", user);
      await harness.volumes.directory(one, "logs", user);
      await harness.volumes.directory(another, "data", user);
      const listed = async () =>
        (await harness.volumes.list()).map(
          ({ owner, volume }) => `${owner.namespace}/${owner.name} ${volume}`,
        );
      expect(await listed()).toEqual(["shop/db data", "shop/db logs", "shop/web data"]);
      expect(await harness.volumes.remove(one.deployment, "data")).toBe(true);
      expect(await harness.volumes.remove(one.deployment, "data")).toBe(false);
      expect(await listed()).toEqual(["shop/db logs", "shop/web data"]);
    });

    test("owners reports which deployments have data here, and when each replica mounted it", async () => {
      expect(await harness.volumes.owners()).toEqual([]);
      const come = (replica: number, promise: string, atMs: number) =>
        harness.volumes.directory(one, "data", { replica, promise, atMs });
      await Promise.all([come(0, "g/1", 5), come(1, "g/2", 7), come(2, "g/3", 8)]);
      expect(await come(0, "g/1", 6)).toMatchObject({ sinceMs: 5 });
      expect(await come(0, "g/4", 9)).toMatchObject({ sinceMs: 9 });
      const uses = [9, 7, 8].map((atMs, replica) => ({ replica, atMs }));
      expect(await harness.volumes.owners()).toEqual([{ owner: one, uses, volumes: ["data"] }]);
      await harness.volumes.remove(one.deployment, "data");
      expect(await harness.volumes.owners()).toEqual([]);
    });

    test("a release updates only that volume's last use, and does not make its data newer than another node's", async () => {
      await harness.volumes.release(one.deployment, "data", 3);
      expect(await harness.volumes.list()).toEqual([]);
      for (const volume of ["data", "logs"])
        await harness.volumes.directory(one, volume, { ...user, atMs: 5 });
      await harness.volumes.release(one.deployment, "data", 9);
      expect((await harness.volumes.list()).map(({ usedAtMs }) => usedAtMs)).toEqual([9, 5]);
      expect(await harness.volumes.owners()).toMatchObject([{ owner: one, uses: [{ atMs: 5 }] }]);
    });

    test("a private volume can become a shared volume, and stays available under its old name", async () => {
      const shared = { deployment: "3".repeat(32), namespace: "shop" };
      expect(await harness.volumes.share(one.deployment, "data", shared)).toBe(false);
      await harness.volumes.directory(one, "data", user);
      await harness.volumes.directory(another, "data", user);
      expect(await harness.volumes.share(one.deployment, "data", shared)).toBe(true);
      const { path } = await harness.volumes.directory(shared, "data", user);
      expect((await harness.volumes.directory(one, "data", user)).path).toBe(path);
      const owners = async () => (await harness.volumes.owners()).map(({ owner }) => owner);
      expect(await owners()).toEqual(expect.arrayContaining([another, shared]));
      expect(await harness.volumes.share(another.deployment, "data", shared)).toBe(false);
      const keyOf = async (id: string) => (await harness.volumes.directoryKeys()).get(`${id}/data`);
      expect(await keyOf(one.deployment)).toBe(`${shared.deployment}/data`);
      expect(await keyOf(another.deployment)).toBe(`${another.deployment}/data`);
      expect(await harness.volumes.remove(shared.deployment, "data")).toBe(true);
      expect(await keyOf(one.deployment)).toBeUndefined();
      expect((await harness.volumes.directory(one, "data", user)).path).not.toBe(path);
      expect(await owners()).toEqual(expect.arrayContaining([one, another]));
    });

    test("lacks returns the host path that is missing", async () => {
      expect(await harness.volumes.firstMissingPath([])).toBeUndefined();
      expect(await harness.volumes.firstMissingPath(["/", "/tmp"])).toBeUndefined();
      expect(await harness.volumes.firstMissingPath(["/", absentPath, "/tmp"])).toBe(absentPath);
    });

    test("an invalid directory name is rejected", async () => {
      for (const volume of ["", ".", "..", "../data", "a/b", "/etc", "a\0b", ".hidden", "x".repeat(65)])
        await expect(harness.volumes.directory(one, volume, user)).rejects.toBeInstanceOf(VolumeError);
      await expect(harness.volumes.remove(one.deployment, "../data")).rejects.toBeInstanceOf(VolumeError);
      await expect(
        harness.volumes.directory({ ...one, deployment: "../../etc" }, "data", user),
      ).rejects.toBeInstanceOf(VolumeError);
    });
  });
}
