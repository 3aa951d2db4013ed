/** Stores snapshots beside the plain volumes (layout.ts). */
import { lstat, chmod, mkdir, mkdtemp, readdir, readFile, rename, rm, statfs } from "node:fs/promises";
import { dirname, join } from "node:path";
import * as v from "valibot";
import { diskUsage } from "../../../linux/disk-usage.ts";
import { syncDirectory, writeDurably } from "../../../linux/durable-file.ts";
import { programOutput } from "../../../linux/run-program.ts";
import { KeyedMutex } from "../../../model/keyed-mutex.ts";
import { snapshotIdPattern, type Snapshot, type SnapshotRecord } from "../../../model/storage/snapshot.ts";
import type { CopyControl, LiveCopy, SnapshotStore, VolumeMapping } from "../../../ports/snapshot-store.ts";
import type { Duplex } from "../../../ports/transport.ts";
import type { OwnedVolume } from "../../../ports/volume-copier.ts";
import { parseJson } from "../../../wire/encoding/json.ts";
import { packWith, unpackWith } from "../archives/archive-process.ts";
import { ifExists } from "../local-volumes.ts";
import { LocalCopy, type CopiedTree } from "../passes/local-copy.ts";
import { acknowledge, receivePasses, SendingProcess } from "../passes/move-process.ts";
import { treeName } from "../passes/records.ts";
import { checkVolumePath, volumeFailure, wrapErrors } from "../volume-name.ts";
import {
  recordSchema,
  snapshotIds,
  snapshotPaths,
  volumeDirectory,
  snapshotsDirectory,
  volumePath,
} from "./layout.ts";
import { discardDirectory, findVolume, probeReflinks } from "./live-files.ts";

/**
 * The reserve for live volumes. By default, image pulls stop when less than both 5 % and 10 GiB are free, so
 * snapshots stop earlier.
 */
const reserveShare = 0.1;
const reserveBytesMax = 16 * 2 ** 30;
const inodeReserveShare = 0.05;
/** Deleting many files can take minutes, so `remove` lets the rest continue in the background. */
const removeWaitMs = 10_000;
const measureTimeoutMs = 3_600_000;
const emptyDirectoriesMax = 1_000;
const emptyDirectoryBytesMax = 64 * 1024;

const storedSchema = v.object({
  ...recordSchema.entries,
  bytes: v.number(),
  emptyVolumes: v.exactOptional(v.array(v.string())),
});

export class LocalSnapshots implements SnapshotStore {
  readonly #root: string;
  readonly #command: readonly string[];
  /** The drafts that this agent has created. */
  readonly #drafts = new Set<string>();
  /** Serializes the changes of each snapshot. */
  readonly #changes = new KeyedMutex();

  /** `command` runs `moveMain`. */
  constructor(options: { readonly root: string; readonly command: readonly string[] }) {
    this.#root = options.root;
    this.#command = options.command;
  }

  list(): Promise<readonly Snapshot[]> {
    return wrapErrors("snapshots cannot be listed", "", async () => {
      const found: Snapshot[] = [];
      for (const id of await snapshotIds(this.#root)) {
        const text = await readFile(snapshotPaths(this.#root, id).record, "utf8").catch(() => "");
        const snapshot = parseJson(storedSchema, text);
        if (snapshot?.id === id) found.push(snapshot);
      }
      return found;
    });
  }

  room(): Promise<number> {
    return wrapErrors("the free disk space cannot be measured", "", async () => {
      const { bavail, blocks, bsize, files, ffree } =
        (await ifExists(statfs(this.#root))) ?? (await statfs(dirname(this.#root)));
      if (ffree < files * inodeReserveShare) return -1;
      return bavail * bsize - Math.min(Math.floor(blocks * reserveShare) * bsize, reserveBytesMax);
    });
  }

  async directory(id: string): Promise<string | undefined> {
    if (!snapshotIdPattern.test(id)) return undefined;
    const { data } = snapshotPaths(this.#root, id);
    return (await wrapErrors("the snapshot cannot be read", "", () => exists(data))) ? data : undefined;
  }

  /** Probes each time, because another disk may have been mounted meanwhile. */
  hasReflinks(): Promise<boolean> {
    return this.#changes.run("", async () => {
      const directory = snapshotsDirectory(this.#root);
      await mkdir(directory, { mode: 0o700 }).catch(() => {});
      return probeReflinks(directory);
    });
  }

  findVolume(volume: OwnedVolume): ReturnType<SnapshotStore["findVolume"]> {
    return wrapErrors(`volume ${volume.volume} cannot be read`, volume.volume, () =>
      findVolume(this.#root, volume),
    );
  }

  measureVolumes(volumes: readonly OwnedVolume[]): Promise<number> {
    return wrapErrors("the volumes cannot be measured", "", async () => {
      let sum = 0;
      for (const volume of volumes) {
        const { path } = (await findVolume(this.#root, volume)) ?? {};
        if (path !== undefined) sum += await sizeOf(path);
      }
      return sum;
    });
  }

  discardVolume(draft: string, volume: OwnedVolume): Promise<void> {
    return this.#change(draft, `the files of volume ${volume.volume} cannot be deleted`, async () => {
      const found = await findVolume(this.#root, volume);
      if (found?.isDiscarded === false)
        await discardDirectory(found.path, snapshotPaths(this.#root, draft).scratch);
    });
  }

  createDraft(id: string): Promise<{ readonly directory: string; readonly scratch: string }> {
    return this.#change(id, "the snapshot cannot be created", async () => {
      const { top, data, scratch } = snapshotPaths(this.#root, id);
      await mkdir(dirname(top), { recursive: true, mode: 0o700 });
      if (await this.#isLeftover(id)) await this.#discard(id);
      for (const path of [top, data, scratch]) await mkdir(path);
      this.#drafts.add(id);
      return { directory: data, scratch };
    });
  }

  addEmpty(draft: string, volume: string): Promise<void> {
    return wrapErrors(`volume ${volume} cannot be created`, volume, async () => {
      const path = volumePath(this.#root, draft, volume);
      await mkdir(path);
      await chmod(path, 0o777);
    });
  }

  copyVolumes(
    draft: string,
    volumes: ReadonlyMap<string, OwnedVolume>,
    control: CopyControl,
  ): Promise<LiveCopy> {
    return wrapErrors("the volumes cannot be copied", "", async () => {
      const trees: CopiedTree[] = [];
      for (const [name, { owner, volume }] of volumes) {
        checkVolumePath(owner.deployment, volume);
        trees.push({
          from: join(this.#root, owner.deployment, volume),
          ...(await this.#target(draft, name)),
        });
      }
      return new LocalCopy(this.#command, trees, control);
    });
  }

  copySnapshot(draft: string, from: string, mapping: VolumeMapping, control: CopyControl): Promise<void> {
    return this.#read(from, async () => {
      const trees: CopiedTree[] = [];
      for (const [name, source] of mapping)
        trees.push({
          from: await volumeDirectory(this.#root, from, source),
          ...(await this.#target(draft, name)),
        });
      const copy = new LocalCopy(this.#command, trees, control);
      try {
        await copy.lastPass();
        await copy.complete();
      } finally {
        await copy.close();
      }
    });
  }

  moveSnapshot(draft: string, from: string, mapping: VolumeMapping): Promise<void> {
    return this.#change(from, "the snapshot cannot be moved", async () => {
      const { top, record, marker } = snapshotPaths(this.#root, from);
      await this.#checkFinished(from);
      if (await exists(marker)) throw new Error("a restore still needs the snapshot");
      const renames: [string, string][] = [];
      for (const [name, source] of mapping)
        renames.push([await volumeDirectory(this.#root, from, source), volumePath(this.#root, draft, name)]);
      // The record goes first, so that a power loss leaves no snapshot that lacks a volume.
      await rm(record);
      await syncDirectory(top);
      for (const [source, target] of renames) await rename(source, target);
      await this.#discard(from);
    });
  }

  async send(id: string, volume: string, stream: Duplex): Promise<void> {
    try {
      await this.#read(id, async () => {
        const words = [...this.#command, "send", await volumeDirectory(this.#root, id, volume)];
        await new SendingProcess(stream, { words, volume }).pass({ isLast: true });
      });
    } finally {
      stream.abort();
    }
  }

  async receive(draft: string, volume: string, stream: Duplex, control: CopyControl): Promise<void> {
    const abort = (): void => stream.abort();
    control.signal.addEventListener("abort", abort);
    const received = wrapErrors(`volume ${volume} cannot be received`, volume, async () => {
      control.signal.throwIfAborted();
      const { staging, to } = await this.#target(draft, volume);
      await receivePasses([...this.#command, "receive", staging], stream, control.progress);
      await rename(join(staging, treeName), to);
    });
    await acknowledge(stream, received).finally(() => control.signal.removeEventListener("abort", abort));
  }

  unpack(
    draft: string,
    volume: string,
    archive: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    return wrapErrors("the archive cannot be unpacked", volume, async () => {
      await this.addEmpty(draft, volume);
      return unpackWith([...this.#command, "unpack", volumePath(this.#root, draft, volume)], archive, signal);
    });
  }

  async *pack(id: string, volume: string, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    try {
      await this.#checkFinished(id);
      yield* packWith([...this.#command, "pack", await volumeDirectory(this.#root, id, volume)], signal);
    } catch (error) {
      throw volumeFailure(`volume ${volume} cannot be exported`, volume, error);
    }
  }

  finish(record: SnapshotRecord): Promise<Snapshot> {
    const { id } = record;
    return this.#change(id, `snapshot ${record.name} cannot be saved`, async () => {
      const paths = snapshotPaths(this.#root, id);
      const emptyVolumes: string[] = [];
      for (const volume of record.volumes) {
        const directory = await volumeDirectory(this.#root, id, volume);
        // A path can be too long, or not UTF-8.
        if (!(await hasFiles(directory).catch(() => true))) emptyVolumes.push(volume);
      }
      await deleteTree(paths.scratch);
      await programOutput(["sync", "-f", paths.top]);
      const snapshot = {
        ...record,
        bytes: await sizeOf(paths.data),
        ...(emptyVolumes.length > 0 && { emptyVolumes }),
      };
      await writeDurably(paths.record, JSON.stringify(snapshot));
      this.#drafts.delete(id);
      return snapshot;
    });
  }

  remove(id: string): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#change(id, "the snapshot cannot be removed", async () => {
        this.#drafts.delete(id);
        if (await exists(snapshotPaths(this.#root, id).marker)) return;
        await this.#discard(id, () => setTimeout(resolve, removeWaitMs).unref());
      }).then(resolve, reject);
    });
  }

  removeLeftovers(): Promise<void> {
    return wrapErrors("unfinished snapshots cannot be removed", "", async () => {
      for (const id of await snapshotIds(this.#root))
        await this.#changes.run(id, async () => {
          if (await this.#isLeftover(id)) await this.#discard(id);
        });
    });
  }

  async #isLeftover(id: string): Promise<boolean> {
    const { marker, record } = snapshotPaths(this.#root, id);
    return !this.#drafts.has(id) && !(await exists(marker)) && !(await exists(record));
  }

  /** Deletes the record first, so that an interrupted removal leaves a draft. */
  async #discard(id: string, onUnlisted?: () => void): Promise<void> {
    const { top, record } = snapshotPaths(this.#root, id);
    if (!(await exists(top))) return;
    await rm(record, { force: true });
    await syncDirectory(top);
    onUnlisted?.();
    await deleteTree(top);
  }

  async #target(draft: string, volume: string): Promise<Omit<CopiedTree, "from">> {
    const to = volumePath(this.#root, draft, volume);
    return { volume, to, staging: await mkdtemp(join(snapshotPaths(this.#root, draft).scratch, "copy-")) };
  }

  async #checkFinished(id: string): Promise<void> {
    if (!(await exists(snapshotPaths(this.#root, id).record)))
      throw new Error("this node has no such snapshot");
  }

  #read(id: string, work: () => Promise<void>): Promise<void> {
    return wrapErrors("the snapshot cannot be copied", "", () => this.#checkFinished(id).then(work));
  }

  #change<T>(id: string, what: string, work: () => Promise<T>): Promise<T> {
    return this.#changes.run(id, () => wrapErrors(what, "", work));
  }
}

async function sizeOf(path: string): Promise<number> {
  const bytes = (await diskUsage([path], measureTimeoutMs)).get(path);
  if (bytes === undefined) throw new Error(`du cannot measure ${path}`);
  return bytes;
}

async function exists(path: string): Promise<boolean> {
  return (await ifExists(lstat(path))) !== undefined;
}

/** Returns false only for a small tree of nothing but directories, so the agent never reads a large one. */
async function hasFiles(root: string): Promise<boolean> {
  const directories = [root];
  for (const path of directories) {
    if (directories.length > emptyDirectoriesMax || (await lstat(path)).size > emptyDirectoryBytesMax)
      return true;
    const entries = await readdir(path, { withFileTypes: true });
    if (entries.some((entry) => !entry.isDirectory())) return true;
    directories.push(...entries.map(({ name }) => join(path, name)));
  }
  return false;
}

/** Uses a child process, because fs.rm would occupy one of the agent's few I/O threads until the end. */
async function deleteTree(path: string): Promise<void> {
  await programOutput(["rm", "-rf", "--", path]);
}
