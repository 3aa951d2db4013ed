/** Contract tests for every volume copier. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import type { MovingVolume, OwnedVolume, VolumeCopier } from "../../src/ports/volume-copier.ts";
import { VolumeError, type VolumeStore } from "../../src/ports/volume-store.ts";
import { streamPair } from "./stream-pair.ts";

export interface CopierMachine {
  readonly volumes: VolumeStore;
  readonly copier: VolumeCopier;
  /** Returns the copier of a restarted agent. */
  restarted(): VolumeCopier;
  /** Writes files, creating the volume if needed. A file whose content is undefined is removed. */
  write(volume: OwnedVolume, files: Readonly<Record<string, string | undefined>>): Promise<void>;
  read(volume: OwnedVolume): Promise<Record<string, string>>;
  /** Creates a directory outside the volume store, and returns its path. */
  writeOutside(files: Readonly<Record<string, string>>): string;
  dispose(): Promise<void>;
}

const owner = { deployment: "1".repeat(32), namespace: "shop", name: "db" };
const data = { move: "g/1,a", owner, volume: "data" };
const user = { replica: 0, promise: "g/7", atMs: 70 };

/** Connects two copiers. `received` resolves to whether the copy completed. */
export function connect(from: VolumeCopier, to: VolumeCopier, copy: MovingVolume) {
  const [near, far] = streamPair();
  const received = to.receive(copy, far).then(
    () => true,
    () => false,
  );
  return { sender: from.send(copy, near), received };
}

export function runVolumeCopierSuite(name: string, open: () => CopierMachine): void {
  describe(`volume copier: ${name}`, () => {
    let source: CopierMachine;
    let target: CopierMachine;
    beforeEach(async () => {
      [source, target] = [open(), open()];
      await source.write(data, { a: "one", b: "two" });
    });
    afterEach(() => Promise.all([source.dispose(), target.dispose()]));

    const copyCompletely = async (copy: MovingVolume): Promise<void> => {
      const { sender, received } = connect(source.copier, target.copier, copy);
      await sender.pass({ isLast: true });
      sender.close();
      expect(await received).toBe(true);
    };

    test("each pass sends only changes, and the copy becomes a volume only after takeIntoUse", async () => {
      const large = "x".repeat(100_000);
      await source.write(data, { large });
      expect(await source.copier.sizeOf(data)).toBeGreaterThan(large.length);
      expect(await target.copier.freeBytes()).toBeGreaterThan(0);
      const { sender, received } = connect(source.copier, target.copier, data);
      const first = await sender.pass({ isLast: false });
      expect(first).toMatchObject({ files: 3, bytes: 100_006, readBytes: 100_006 });
      expect(sender.sentBytes).toBeGreaterThan(large.length);
      expect(await target.copier.incoming()).toEqual([{ ...data, isWhole: false }]);
      await expect(target.copier.takeIntoUse(data.move, [], 1)).rejects.toBeInstanceOf(VolumeError);

      await source.write(data, { a: "1", b: undefined, c: "three" });
      const last = await sender.pass({ isLast: true });
      expect(last).toMatchObject({ files: 3, bytes: 100_006 });
      expect(last.sentBytes).toBeLessThan(2_000);
      sender.close();
      expect(await received).toBe(true);
      expect(await target.volumes.owners()).toEqual([]);

      const next = target.restarted();
      expect(await next.incoming()).toEqual([{ ...data, isWhole: true }]);
      await Promise.all([1, 2].map(() => next.takeIntoUse(data.move, [user], 1)));
      await next.drop(data.move);
      expect(await target.read(data)).toEqual({ a: "1", c: "three", large });
      expect(await target.volumes.owners()).toEqual([
        { owner, volumes: ["data"], uses: [{ replica: 0, atMs: 70 }] },
      ]);
      expect([await next.incoming(), await next.oldCopies()]).toEqual([[], []]);
    });

    test("a volume of the same name is set aside, not overwritten", async () => {
      await target.write(data, { stale: "kept" });
      await copyCompletely(data);
      await target.copier.takeIntoUse(data.move, [], 9);
      expect(await target.read(data)).toEqual({ a: "one", b: "two" });
      expect(await target.copier.oldCopies()).toEqual([{ ...data, atMs: 9 }]);
    });

    test("a copy cancelled from either side leaves nothing behind", async () => {
      const closed = connect(source.copier, target.copier, data);
      await closed.sender.pass({ isLast: false });
      closed.sender.close();
      expect(await closed.received).toBe(false);
      expect(await target.copier.incoming()).toEqual([]);

      const dropped = connect(source.copier, target.copier, data);
      await dropped.sender.pass({ isLast: false });
      await target.copier.drop(data.move);
      expect(await target.copier.incoming()).toEqual([]);
      await expect(dropped.sender.pass({ isLast: true })).rejects.toBeInstanceOf(VolumeError);
      expect(await dropped.received).toBe(false);
      expect(await source.read(data)).toEqual({ a: "one", b: "two" });
    });

    test("a complete copy is kept until its own move drops it", async () => {
      await copyCompletely(data);
      const again = connect(source.copier, target.copier, data);
      await expect(again.sender.pass({ isLast: true })).rejects.toThrow("already has a copy");
      await target.copier.drop("another");
      expect(await target.copier.incoming()).toEqual([{ ...data, isWhole: true }]);
      await target.restarted().drop(data.move);
      expect(await target.copier.incoming()).toEqual([]);
    });

    test("a missing volume is not sent, and a name with path traversal is rejected", async () => {
      const { sender, received } = connect(source.copier, target.copier, { ...data, volume: "none" });
      await expect(sender.pass({ isLast: true })).rejects.toThrow("no such volume");
      expect(await received).toBe(false);
      const refused = target.copier.receive({ ...data, volume: "../data" }, streamPair()[0]);
      await expect(refused).rejects.toBeInstanceOf(VolumeError);
    });

    test("an adopted directory becomes the volume once, and the former volume becomes an old copy", async () => {
      const directory = source.writeOutside({ live: "three" });
      for (const { copier } of [source, target]) await copier.adopt(data, `${directory}-missing`, user);
      expect([await source.copier.oldCopies(), await target.volumes.owners()]).toEqual([[], []]);
      await source.copier.adopt(data, directory, user);
      await source.restarted().adopt({ ...data, move: "again" }, directory, user);
      expect(await source.read(data)).toEqual({ live: "three" });
      expect(await source.copier.oldCopies()).toEqual([{ ...data, atMs: user.atMs }]);
      await target.copier.adopt(data, target.writeOutside({ live: "four" }), user);
      expect(await target.volumes.owners()).toEqual([
        { owner, volumes: ["data"], uses: [{ replica: 0, atMs: 70 }] },
      ]);
    });

    test("a volume is set aside once for each move, and its old copy stays until it is removed", async () => {
      const old = { ...data, movedTo: "n2", atMs: 5 };
      await source.copier.setAside(old);
      expect(await source.volumes.owners()).toEqual([]);
      await source.write(data, { back: "again" });
      await source.restarted().setAside({ ...old, atMs: 6 });
      expect(await source.read(data)).toEqual({ back: "again" });
      expect(await source.copier.oldCopies()).toEqual([old]);
      expect(await source.copier.sizeOfOld(old)).toBeGreaterThan(0);
      expect(await source.copier.removeOld(owner.deployment, "data", "another")).toBe(false);
      expect(await source.copier.removeOld(owner.deployment, "data")).toBe(true);
      await source.copier.removeLeftovers();
      expect(await source.copier.oldCopies()).toEqual([]);
      expect(await source.read(data)).toEqual({ back: "again" });
    });
  });
}
