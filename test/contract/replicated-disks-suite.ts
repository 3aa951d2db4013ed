/** The contract of `ReplicatedDisks`, on two machines. */
import { describe, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { ancestorsMax, branchHoldersMax, type CopyMetadata } from "../../src/model/storage/replication.ts";
import {
  blockBytes,
  comparisonBytesMax,
  DamagedFileSystemError,
  pageBytes,
  type LinkTarget,
  type OverwrittenBlocks,
  type ReplicatedDisks,
} from "../../src/ports/replicated-disks.ts";
import { VolumeError } from "../../src/ports/volume-store.ts";
import { waitFor } from "../wait-for.ts";

export type Files = Record<string, string>;

export interface DiskMachine extends AsyncDisposable {
  readonly disks: ReplicatedDisks;
  /** Replaces `disks` with a new adapter on the same state. */
  restartAgent(): void;
  /** Writes and syncs a file in a mounted volume. Returns false after an I/O error. */
  write(directory: string, name: string, text: string): Promise<boolean>;
  /** Reads a file in a mounted volume, past the page cache. Returns undefined after an I/O error. */
  read(directory: string, name: string): Promise<string | undefined>;
  /** Completes the background writes of a mounted volume, behind which a read would wait. */
  settle(directory: string): Promise<void>;
  makePlain(files: Files): string;
  readPlain(directory: string): Files;
  /** Makes the secondary's server silent, or lets it continue. */
  pauseServer(isPaused: boolean): void;
  pauseDaemon(isPaused: boolean): void;
  killDaemon(): Promise<void>;
  failDisk(): Promise<void>;
  fillDisk(): Promise<void>;
  /** Loses the writes that were not flushed to this machine's disk, and ends its mounts and servers. */
  cyclePower(): Promise<void>;
  /** Changes the image as a fault would. `inode` and `content` concern the file `data/early`. */
  damage(kind: "deleted" | "truncated" | "superblock" | "inode" | "content"): Promise<void>;
  /** Returns a function that overwrites the image with its present content. */
  backUpImage(): Promise<() => Promise<unknown>>;
  /** Returns the file `data/early` of an idle copy as a user reads it from the overwritten blocks. */
  readOverwritten(blocks: OverwrittenBlocks): Promise<string | undefined>;
  /** Returns a text that is the same for equal images. */
  imageDigest(): Promise<string>;
}

export const id = `${"d".repeat(32)}-0`;
export const sizeBytes = 16 * 2 ** 20;
export const listener = { address: "127.0.0.1", key: "ab".repeat(32) };
export const metadata: CopyMetadata = {
  deployment: "d".repeat(32),
  namespace: "default",
  name: "db",
  replica: 0,
  volumes: ["data"],
  generation: { lineage: "1".repeat(32), number: 1 },
  state: "consistent",
  writtenMs: 1,
};

const branch = {
  id: "0".repeat(16),
  holders: Array.from({ length: branchHoldersMax }, () => "a".repeat(32)),
};
const generation = { lineage: "b".repeat(40), number: 100_000 };
const last = { node: "a".repeat(32), generation, revision: 10_000_000, writtenMs: 1_800_000_000_000 };
const withLongestAncestry: CopyMetadata = {
  ...metadata,
  ancestry: {
    generation,
    unknownUntil: 1,
    branch,
    ancestors: Array.from({ length: ancestorsMax }, () => ({ ...branch, last, next: 100_001 })),
  },
  chosenOver: ["rejected"],
  divergedIn: generation,
};

/** Returns the message of the VolumeError with which a call rejects. */
export const rejection = async (call: Promise<unknown>): Promise<string> => {
  const error = await call.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  expect(error).toBeInstanceOf(VolumeError);
  return String(error);
};

/** The steps that tests share. `a` starts as the primary, and `b` as the secondary. */
export class DiskPair<Machine extends DiskMachine = DiskMachine> {
  readonly a: Machine;
  readonly b: Machine;
  /** The directory of the volume on `a`. */
  data = "";
  /** Applies to the next `mount` and `link`. */
  writeThrough = false;

  constructor(a: Machine, b: Machine) {
    this.a = a;
    this.b = b;
  }

  async mount(): Promise<void> {
    await this.a.disks.create(id, metadata, sizeBytes, new Map());
    await this.b.disks.create(id, metadata, sizeBytes);
    await this.a.disks.mount(id, "first", { writeThrough: this.writeThrough });
    this.data = await this.a.disks.directory(id, "data");
  }

  async compare(): Promise<void> {
    for (let offset: number | undefined = 0; offset !== undefined;) {
      const { digests, next } = await this.b.disks.digests(id, offset);
      expect(digests.length).toBeLessThanOrEqual(comparisonBytesMax);
      for await (const patch of this.a.disks.differences(id, digests)) {
        expect(patch.length).toBeLessThanOrEqual(comparisonBytesMax);
        await this.b.disks.patch(id, patch);
      }
      offset = next;
    }
  }

  async link(): Promise<LinkTarget> {
    const target = await this.b.disks.serve(
      id,
      this.writeThrough ? { ...listener, writeThrough: true } : listener,
    );
    await this.a.disks.link(id, target);
    return target;
  }

  /** Leaves two current copies with a link. */
  async start(): Promise<LinkTarget> {
    await this.mount();
    await this.compare();
    const target = await this.link();
    await this.a.disks.resync(id, "first");
    return target;
  }

  /** Compares the images as a resync of an intact copy does, and leaves a link. */
  async resyncInFull(): Promise<void> {
    await this.a.disks.unlink(id);
    await this.b.disks.stopServing(id);
    await this.b.disks.writeMetadata(id, { ...metadata, state: "inconsistent" });
    await this.compare();
    await this.link();
    await this.b.disks.writeMetadata(id, metadata);
  }

  /** Lets a resync copy a damaged `data/early` to `b`, and returns the blocks that `b` keeps. */
  async copyDamage(): Promise<OverwrittenBlocks> {
    await this.start();
    await this.write("early");
    await this.a.settle(this.data);
    await this.a.damage("content");
    await this.resyncInFull();
    this.b.restartAgent();
    const listed = await this.b.disks.listOverwritten();
    expect(listed).toMatchObject([{ copy: id, atMs: metadata.writtenMs }]);
    return defined(listed[0], "the overwritten blocks");
  }

  async write(name: string, text = name): Promise<void> {
    expect(await this.a.write(this.data, name, text)).toBe(true);
  }

  /** Starts a write, and resolves once `status` shows that the write waits. */
  async holdWrite(): Promise<{ readonly result: Promise<boolean> }> {
    const result = this.a.write(this.data, "held", "held");
    await this.untilStalled();
    expect(Bun.peek.status(result)).toBe("pending");
    return { result };
  }

  async untilStalled(): Promise<void> {
    let completed: number | undefined;
    let stalledPolls = 0;
    await waitFor("requests wait, and none completes", async () => {
      const status = await this.a.disks.status(id);
      stalledPolls = status?.inFlight !== 0 && status?.completed === completed ? stalledPolls + 1 : 0;
      completed = status?.completed;
      return stalledPolls === 5;
    });
  }

  /** Runs `act` while two writers keep overwriting files. */
  async whileWriting(act: () => Promise<unknown>): Promise<void> {
    const done = new AbortController();
    const keepWriting = async (name: string): Promise<void> => {
      for (let count = 0; !done.signal.aborted; count++)
        await this.write(`${name}${count % 8}`, `${count} `.repeat(2_000));
    };
    await Promise.all([keepWriting("x"), keepWriting("y"), act().finally(() => done.abort())]);
  }

  async expectEqualAfterUnmount(): Promise<void> {
    expect(await this.a.disks.unmount(id)).toBe(true);
    await this.b.disks.stopServing(id);
    expect(await this.b.imageDigest()).toBe(await this.a.imageDigest());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.a[Symbol.asyncDispose](), this.b[Symbol.asyncDispose]()]);
  }
}

export function runReplicatedDisksSuite(name: string, setup: () => Promise<DiskPair>): void {
  const scenario = (
    title: string,
    body: (pair: DiskPair, a: DiskMachine, b: DiskMachine) => Promise<void>,
  ): void =>
    test(title, async () => {
      await using pair = await setup();
      await body(pair, pair.a, pair.b);
    });

  describe(`replicated disks contract: ${name}`, () => {
    scenario("a copy keeps its metadata and size until it is removed", async (_, a) => {
      expect(await a.disks.list()).toEqual([]);
      await a.disks.create(id, metadata, sizeBytes);
      expect(await rejection(a.disks.create(id, metadata, sizeBytes))).toContain("already exists");
      const changed = { ...withLongestAncestry, checkpoint: "c", peer: "e".repeat(32) };
      await a.disks.writeMetadata(id, changed);
      await a.disks.reserve(id, 2 * sizeBytes);
      await a.disks.reserve(id, sizeBytes);
      await rejection(a.disks.reserve(id, 2 ** 42));
      await rejection(a.disks.create("huge", metadata, 2 ** 42));
      a.restartAgent();
      expect(await a.disks.list()).toEqual([
        { id, metadata: changed, sizeBytes: 2 * sizeBytes, revision: expect.any(Number) },
      ]);
      await a.disks.setAside(id, 7, { expires: true });
      await a.disks.remove(id);
      const [old] = await a.disks.list();
      expect(old).toMatchObject({ metadata: changed, setAsideMs: 7, expires: true });
      await a.disks.remove(old?.id ?? "");
      expect(await a.disks.list()).toEqual([]);
      expect(await a.disks.capacity()).toEqual({ freeBytes: expect.any(Number) });
    });

    scenario(
      "an image without a file system does not mount, and undoing nothing succeeds",
      async (_, { disks }) => {
        await disks.create(id, metadata, sizeBytes);
        await rejection(disks.mount(id, "first"));
        await rejection(disks.directory(id, "data"));
        for (const one of [id, "unknown"]) {
          await disks.unlink(one);
          await disks.abort(one);
          await disks.stopServing(one);
          expect(await disks.unmount(one)).toBe(false);
          expect(await disks.status(one)).toBeUndefined();
        }
      },
    );

    scenario(
      "a write-through mount outlives its agent, and its writes wait for the link",
      async (pair, a, b) => {
        pair.writeThrough = true;
        expect(await pair.start()).toMatchObject({ writeThrough: true });
        a.restartAgent();
        expect(await a.disks.status(id)).toMatchObject({ isWriteThrough: true });
        b.pauseServer(true);
        const { result } = await pair.holdWrite();
        b.pauseServer(false);
        expect(await result).toBe(true);
        await pair.expectEqualAfterUnmount();
      },
    );

    scenario(
      "a write-through mount flushes again once it links to an ordinary server",
      async (pair, a, b) => {
        pair.writeThrough = true;
        await pair.mount();
        await pair.compare();
        a.restartAgent();
        pair.writeThrough = false;
        await pair.whileWriting(() => pair.link());
        await a.disks.resync(id, "first");
        expect(await a.disks.status(id)).not.toHaveProperty("isWriteThrough");
        await b.disks.writeMetadata(id, metadata);
        await pair.write("synced");
        await b.cyclePower();
        await b.disks.mount(id, "second");
        expect(await b.read(await b.disks.directory(id, "data"), "synced")).toBe("synced");
      },
    );

    scenario(
      "syncing an idle volume causes no I/O, and syncing an aborted mount fails",
      async (pair, a, b) => {
        await pair.start();
        await pair.write("file");
        await a.settle(pair.data);
        await a.disks.syncFileSystem(id);
        b.pauseServer(true);
        await a.disks.syncFileSystem(id);
        await a.disks.abort(id);
        await rejection(a.disks.syncFileSystem(id));
      },
    );

    scenario("plain volumes move into an image, and out again after an abort", async (_, a) => {
      await rejection(
        a.disks.create(id, metadata, sizeBytes, new Map([["data", `${a.makePlain({})}/missing`]])),
      );
      await a.disks.create(id, metadata, sizeBytes, new Map([["data", a.makePlain({ old: "1" })]]));
      await a.disks.mount(id, "first");
      await a.write(await a.disks.directory(id, "data"), "new", "2");
      const target = a.makePlain({ stale: "3" });
      const into = new Map([["data", target]]);
      expect(await rejection(a.disks.extract(id, into))).toContain("in use");
      expect(await rejection(a.disks.remove(id))).toContain("in use");
      expect(await rejection(a.disks.serve(id, listener))).toContain("in use");
      await a.disks.abort(id);
      await a.disks.unmount(id);
      await a.disks.extract(id, into);
      expect(a.readPlain(target)).toEqual({ old: "1", new: "2" });
    });

    scenario(
      "a comparison and a resync make the images equal under concurrent writes",
      async (pair, a, b) => {
        await pair.mount();
        await b.disks.remove(id);
        await b.disks.create(
          id,
          metadata,
          sizeBytes,
          new Map([["data", b.makePlain({ other: "z".repeat(200_000) })]]),
        );
        await pair.write("early");
        await pair.whileWriting(async () => {
          await a.disks.addCheckpoint(id, "compare");
          await pair.compare();
          await pair.link();
          await a.disks.resync(id, "compare");
        });
        await pair.expectEqualAfterUnmount();
      },
    );

    scenario("a resync sends the writes since its checkpoint, under concurrent writes", async (pair, a) => {
      await pair.start();
      await pair.write("large", "z".repeat(5e6));
      await a.disks.addCheckpoint(id, "second");
      await a.disks.dropCheckpointsBefore(id, "second");
      await a.disks.unlink(id);
      await pair.write("alone");
      await a.disks.addCheckpoint(id, "third");
      await pair.link();
      await rejection(a.disks.resync(id, "first"));
      expect(await a.disks.resync(id, "second")).toBeWithin(1, 5e6);
      await pair.whileWriting(async () => {
        await a.disks.unlink(id);
        await pair.link();
        await a.disks.resync(id, "third");
      });
      expect((await a.disks.status(id))?.checkpoints).toEqual(["second", "third"]);
      await pair.expectEqualAfterUnmount();
    });

    scenario(
      "a silent secondary holds writes but not reads, and a new agent adopts the link",
      async (pair, a, b) => {
        await pair.start();
        await pair.write("early");
        await a.settle(pair.data);
        b.pauseServer(true);
        expect(await a.read(pair.data, "early")).toBe("early");
        const held = await pair.holdWrite();
        a.restartAgent();
        b.restartAgent();
        await a.disks.mount(id, "first");
        await a.disks.addCheckpoint(id, "second");
        expect(await a.disks.status(id)).toMatchObject({
          link: "connected",
          checkpoints: ["first", "second"],
        });
        expect(await b.disks.isServing(id)).toBe(true);
        b.pauseServer(false);
        expect(await held.result).toBe(true);
        await pair.expectEqualAfterUnmount();
      },
    );

    scenario(
      "a restarted secondary leaves the link broken, and writes wait until unlink",
      async (pair, a, b) => {
        await pair.start();
        await b.disks.stopServing(id);
        expect(await b.disks.isServing(id)).toBe(false);
        const target = await b.disks.serve(id, listener);
        const held = await pair.holdWrite();
        await waitFor("the link is broken", async () => (await a.disks.status(id))?.link === "broken");
        await rejection(a.disks.link(id, target));
        a.restartAgent();
        await a.disks.unlink(id);
        expect(await held.result).toBe(true);
        expect((await a.disks.status(id))?.link).toBe("none");
        expect(await a.disks.status(id)).not.toHaveProperty("failure");
        expect(await a.disks.unmount(id)).toBe(false);
      },
    );

    scenario("unlink interrupts a resync and an unmount, and neither reports success", async (pair, a, b) => {
      await pair.mount();
      await pair.link();
      b.pauseServer(true);
      const resync = rejection(a.disks.resync(id, "first"));
      const unmount = a.disks.unmount(id);
      await pair.untilStalled();
      await a.disks.unlink(id);
      await resync;
      expect(await unmount).toBe(false);
      expect(await a.disks.status(id)).toBeUndefined();
    });

    scenario(
      "abort fails a waiting write, and the secondary has the acknowledged ones",
      async (pair, a, b) => {
        await pair.start();
        await pair.write("acknowledged");
        b.pauseServer(true);
        const held = await pair.holdWrite();
        await a.disks.abort(id);
        expect(await held.result).toBe(false);
        expect(await a.write(pair.data, "later", "later")).toBe(false);
        expect(await a.disks.unmount(id)).toBe(false);
        await b.disks.stopServing(id);
        b.pauseServer(false);
        await b.disks.mount(id, "promoted");
        expect(await b.read(await b.disks.directory(id, "data"), "acknowledged")).toBe("acknowledged");
      },
    );

    scenario("a link with a wrong key fails and leaves the mount usable", async (pair, a, b) => {
      await pair.mount();
      const target = await b.disks.serve(id, listener);
      await rejection(a.disks.link(id, { ...target, key: "cd".repeat(32) }));
      expect((await a.disks.status(id))?.link).toBe("none");
      await rejection(a.disks.resync(id, "first"));
      await pair.write("alone");
      await pair.link();
    });

    scenario("a failed local read never comes from the link, and status names the disk", async (pair, a) => {
      await pair.start();
      await pair.write("early");
      await a.failDisk();
      expect(await a.read(pair.data, "early")).toBeUndefined();
      expect(await a.write(pair.data, "late", "late")).toBe(false);
      a.restartAgent();
      expect((await a.disks.status(id))?.failure?.source).toBe("disk");
      expect(await a.disks.unmount(id)).toBe(false);
    });

    scenario("a failed disk of the secondary breaks the link, and fails no write", async (pair, a, b) => {
      await pair.start();
      await b.failDisk();
      const held = await pair.holdWrite();
      await waitFor("the link is broken", async () => (await a.disks.status(id))?.link === "broken");
      await rejection(b.disks.writeMetadata(id, metadata));
      await a.disks.unlink(id);
      expect(await held.result).toBe(true);
      expect(await a.disks.status(id)).not.toHaveProperty("failure");
    });

    scenario(
      "a resync that two attempts and a power cut have left unfinished is undone",
      async (pair, a, b) => {
        await pair.start();
        await pair.write("early");
        await a.disks.unlink(id);
        await b.disks.stopServing(id);
        const before = await b.imageDigest();
        await b.disks.writeMetadata(id, { ...metadata, state: "inconsistent" });
        for (const text of ["x", "y"]) {
          await b.disks.stopServing(id);
          b.restartAgent();
          await pair.write("early", text.repeat(4e5));
          await pair.compare();
          await pair.link();
          await pair.whileWriting(() => a.disks.resync(id, "first"));
          await a.disks.unlink(id);
        }
        await b.cyclePower();
        expect(await b.imageDigest()).not.toBe(before);
        expect((await b.disks.list())[0]?.beforeResync).toEqual(metadata);
        await b.disks.undoResync(id);
        expect(await b.imageDigest()).toBe(before);
        expect((await b.disks.list())[0]?.metadata).toEqual(metadata);
        expect(await b.disks.listOverwritten()).toEqual([]);
      },
    );

    scenario(
      "overwritten blocks outlast later writes and resyncs, and end with their copy",
      async (pair, a, b) => {
        const first = await pair.copyDamage();
        await a.disks.unlink(id);
        await pair.write("later", "z".repeat(4e5));
        await a.settle(pair.data);
        await pair.resyncInFull();
        await a.disks.resync(id, "first");
        await pair.expectEqualAfterUnmount();
        await b.cyclePower();
        const [, second] = await b.disks.listOverwritten();
        expect(second?.atMs).toBe(first.atMs + 1);
        await b.disks.removeOverwritten(defined(second, "the second resync's blocks"));
        expect(await b.readOverwritten(first)).toBe("early");
        await b.disks.setAside(id, 5);
        expect(await b.disks.listOverwritten()).toEqual([{ ...first, copy: `${id}.old-5` }]);
        await b.disks.remove(`${id}.old-5`);
        expect(await b.disks.listOverwritten()).toEqual([]);
      },
    );

    scenario(
      "overwritten blocks count as free space, and give way to a copy that fits",
      async (pair, _, b) => {
        const blocks = await pair.copyDamage();
        await b.disks.stopServing(id);
        const capacity = await b.disks.capacity();
        const limitBytes = sizeBytes + ("missing" in capacity ? 0 : capacity.freeBytes);
        await rejection(b.disks.reserve(id, 2 * limitBytes));
        expect(await b.disks.listOverwritten()).toEqual([blocks]);
        await b.disks.reserve(id, limitBytes - blockBytes / 2);
        expect(await b.disks.listOverwritten()).toEqual([]);
      },
    );

    scenario("the end of a resync keeps the link, and drops the earlier state", async (pair, a, b) => {
      await pair.mount();
      await b.disks.writeMetadata(id, { ...metadata, state: "inconsistent" });
      await pair.whileWriting(async () => {
        await pair.compare();
        await pair.link();
        await a.disks.resync(id, "first");
        await b.disks.writeMetadata(id, metadata);
      });
      await b.disks.undoResync(id);
      await b.fillDisk();
      await pair.write("large", "z".repeat(2e6));
      await pair.expectEqualAfterUnmount();
    });

    scenario(
      "a full disk takes metadata and probes, and refuses a resync of an intact copy",
      async (_, a) => {
        await a.disks.create(id, metadata, sizeBytes);
        await a.disks.writeMetadata(id, metadata);
        await a.fillDisk();
        await a.disks.probe(id);
        await a.disks.writeMetadata(id, withLongestAncestry);
        await a.disks.writeMetadata(id, { ...metadata, state: "inconsistent" });
        expect(await rejection(a.disks.serve(id, listener))).toContain("free space");
        await a.disks.undoResync(id);
        expect((await a.disks.list())[0]?.metadata).toEqual(withLongestAncestry);
      },
    );

    scenario("a write waits for both of two links, and either link can end alone", async (pair, a, b) => {
      await using others = await setup();
      const next = new DiskPair(a, others.b);
      await pair.start();
      await next.b.disks.create(id, metadata, sizeBytes);
      await pair.whileWriting(async () => {
        await next.compare();
        await next.link();
        await a.disks.resync(id, "first");
      });
      expect(await a.disks.status(id)).toMatchObject({ link: "connected", nextLink: "connected" });
      for (const only of ["older", "newer"] as const) {
        b.pauseServer(true);
        const held = await pair.holdWrite();
        a.restartAgent();
        await a.disks.unlink(id, only);
        expect(await held.result).toBe(true);
        await a.disks.unlink(id, only);
        b.pauseServer(false);
        if (only === "older") await pair.link();
      }
      await next.expectEqualAfterUnmount();
    });

    scenario("a restored or truncated image is refused until it is accepted", async (_, a) => {
      await a.disks.create(id, metadata, sizeBytes, new Map());
      const restore = await a.backUpImage();
      await a.disks.writeMetadata(id, metadata);
      expect(await a.disks.check(id)).toBeUndefined();
      await restore();
      await rejection(a.disks.writeMetadata(id, metadata));
      await rejection(a.disks.mount(id, "first"));
      expect((await a.disks.check(id))?.kind).toBe("replaced");
      await a.disks.acceptImage(id);
      expect(await a.disks.check(id)).toBeUndefined();
      await a.damage("truncated");
      await rejection(a.disks.writeMetadata(id, metadata));
      expect((await a.disks.check(id))?.kind).toBe("lost");
    });

    scenario("a deleted image is the source of a resync until its mount ends", async (pair, a, b) => {
      await pair.mount();
      await pair.write("early");
      await a.damage("deleted");
      a.restartAgent();
      expect((await a.disks.check(id))?.kind).toBe("unlinked");
      await a.disks.writeMetadata(id, metadata);
      await pair.compare();
      await a.disks.unmount(id);
      expect((await a.disks.check(id))?.kind).toBe("lost");
      await a.disks.setAside(id, 7);
      expect(await a.disks.list()).toEqual([]);
      await b.disks.mount(id, "promoted");
      expect((await b.disks.status(id))?.isUnused).toBe(true);
      expect(await b.read(await b.disks.directory(id, "data"), "early")).toBe("early");
      expect((await b.disks.status(id))?.isUnused).toBeUndefined();
    });

    scenario("a mount repairs a damaged file system only on request", async (_, a) => {
      await a.disks.create(id, metadata, sizeBytes, new Map([["data", a.makePlain({ early: "1" })]]));
      await a.damage("inode");
      await expect(a.disks.mount(id, "first")).rejects.toThrow(DamagedFileSystemError);
      await expect(a.disks.mount(id, "first")).rejects.toThrow(DamagedFileSystemError);
      await a.disks.mount(id, "first", { repairs: true });
    });

    scenario(
      "an image without a superblock fails its check while in use, and its next mount",
      async (pair, a, b) => {
        await pair.start();
        await a.settle(pair.data);
        const restore = await b.backUpImage();
        for (const one of [a, b]) await one.damage("superblock");
        expect(await rejection(a.disks.check(id))).toContain("superblock");
        expect((await b.disks.check(id))?.kind).toBe("lost");
        await restore();
        expect((await b.disks.check(id))?.kind).toBe("lost");
        await b.disks.stopServing(id);
        await b.damage("superblock");
        expect(await b.disks.check(id)).toBeUndefined();
        await expect(b.disks.mount(id, "second")).rejects.toThrow(DamagedFileSystemError);
      },
    );

    scenario("a probe waits for a hung daemon, and not for a silent link", async (pair, a, b) => {
      await pair.start();
      b.pauseServer(true);
      const held = await pair.holdWrite();
      await a.disks.probe(id);
      const drained = a.disks.drain(id);
      await pair.untilStalled();
      await a.disks.probe(id);
      expect(Bun.peek.status(drained)).toBe("pending");
      b.pauseServer(false);
      await Promise.all([held.result, drained]);
      a.pauseDaemon(true);
      const probe = a.disks.probe(id);
      await pair.holdWrite();
      expect(Bun.peek.status(probe)).toBe("pending");
      await a.disks.abort(id);
      await probe;
    });

    scenario("a comparison of linked copies names the file with a changed block", async (pair, a, b) => {
      await pair.start();
      await pair.write("early");
      await pair.write("neighbour");
      await a.settle(pair.data);
      await b.damage("content");
      const offsets: number[] = [];
      for (let offset: number | undefined = 0; offset !== undefined;) {
        const { digests, next } = await b.disks.digests(id, offset, pageBytes);
        offsets.push(...(await a.disks.mismatches(id, digests)).keys());
        offset = next;
      }
      expect(await a.disks.filesAt(id, offsets)).toEqual(["data/early"]);
    });

    scenario("status reports a dead daemon, and the next mount has the data", async (pair, a) => {
      await pair.mount();
      await pair.write("early");
      await a.killDaemon();
      expect((await a.disks.status(id))?.failure?.source).toBe("other");
      await rejection(a.disks.directory(id, "data"));
      await a.disks.unmount(id);
      await a.disks.mount(id, "second");
      expect((await a.disks.status(id))?.checkpoints).toEqual(["second"]);
      expect(await a.read(pair.data, "early")).toBe("early");
    });

    scenario(
      "a mount links to a much larger secondary, and grows at the latest when mounted again",
      async (pair, a, b) => {
        const largerBytes = 17 * sizeBytes;
        await pair.mount();
        await pair.write("early");
        for (const { disks } of [b, a]) await disks.reserve(id, largerBytes);
        await pair.compare();
        await pair.link();
        await a.disks.resync(id, "first");
        const hasGrown = await a.disks.grow(id);
        expect((await a.disks.usage(id))?.sizeBytes).toBe(hasGrown ? largerBytes : sizeBytes);
        expect(await a.disks.unmount(id)).toBe(true);
        await a.disks.mount(id, "second");
        const usage = await a.disks.usage(id);
        expect(usage?.sizeBytes).toBe(largerBytes);
        expect(usage?.usedBytes).toBeLessThan(largerBytes / 4);
        expect(await a.read(pair.data, "early")).toBe("early");
        await pair.link();
        await a.disks.resync(id, "second");
        await pair.expectEqualAfterUnmount();
      },
    );
  });
}
