import * as v from "valibot";
import {
  ArchiveError,
  formatArchiveError,
  relativeComponents,
  TarReader,
} from "../../../linux/tar-reader.ts";
import { tarEnd, tarHeader, tarPadding } from "../../../linux/tar-writer.ts";
import { VolumeError } from "../../../ports/volume-store.ts";
import type { Snapshot, SnapshotRecord } from "../../../model/storage/snapshot.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { CopyControl, LiveCopy, SnapshotStore, VolumeMapping } from "../../../ports/snapshot-store.ts";
import type { Duplex } from "../../../ports/transport.ts";
import type { OwnedVolume } from "../../../ports/volume-copier.ts";
import { jsonLine, JsonLines } from "../json-lines.ts";
import { bytesOf, responseSchema, sentBytesPerMs, stepMs } from "../memory-copier.ts";
import {
  placeholderFile,
  type MemoryFiles,
  type MemorySnapshot,
  type MemoryVolumes,
} from "../memory-volumes.ts";
import { acknowledge } from "../passes/move-process.ts";
import { volumeFailure, wrapErrors } from "../volume-name.ts";
import { directoryOf, entriesOf } from "../../../model/storage/testing/memory-directory.ts";

const filesSchema = v.array(v.tuple([v.string(), v.string()]));

/** Fake snapshot store. Each agent run has its own store; durable state is in `MemoryVolumes`. */
export class MemorySnapshots implements SnapshotStore {
  readonly #volumes: MemoryVolumes;
  readonly #clock: Clock;
  readonly #drafts = new Set<string>();

  constructor(ports: { readonly volumes: MemoryVolumes; readonly clock: Clock }) {
    this.#volumes = ports.volumes;
    this.#clock = ports.clock;
  }

  async list(): Promise<readonly Snapshot[]> {
    return [...this.#volumes.snapshots.values()].flatMap(({ record }) => record ?? []);
  }

  async room(): Promise<number> {
    const { snapshots, capacityBytes } = this.#volumes;
    return [...snapshots.values()].reduce((left, { volumes }) => left - sizeOf(volumes), capacityBytes);
  }

  async directory(id: string): Promise<string | undefined> {
    return this.#volumes.snapshots.has(id) ? `/snapshots/${id}` : undefined;
  }

  async hasReflinks(): Promise<boolean> {
    return this.#volumes.hasReflinks;
  }

  async findVolume({ owner, volume }: OwnedVolume): ReturnType<SnapshotStore["findVolume"]> {
    const path = `/volumes/${(await this.#volumes.directoryKeys()).get(`${owner.deployment}/${volume}`)}`;
    const files = this.#volumes.filesAt(path);
    return files && { path, isDiscarded: files.has(placeholderFile) };
  }

  async measureVolumes(volumes: readonly OwnedVolume[]): Promise<number> {
    let sum = 0;
    for (const volume of volumes) sum += bytesOf((await this.#liveFiles(volume)) ?? []);
    return sum;
  }

  async discardVolume(_draft: string, volume: OwnedVolume): Promise<void> {
    await pause(this.#clock, stepMs);
    const files = await this.#liveFiles(volume);
    files?.clear();
    files?.set(placeholderFile, "");
  }

  async #liveFiles(volume: OwnedVolume): Promise<MemoryFiles | undefined> {
    return this.#volumes.filesAt((await this.findVolume(volume))?.path ?? "");
  }

  async createDraft(id: string): Promise<{ readonly directory: string; readonly scratch: string }> {
    await pause(this.#clock, stepMs);
    if (!this.#isLeftover(id)) throw failure("the directory already exists");
    this.#drafts.add(id);
    this.#volumes.snapshots.set(id, { volumes: new Map() });
    return { directory: `/snapshots/${id}`, scratch: `/snapshots/${id}/scratch` };
  }

  addEmpty(draft: string, volume: string): Promise<void> {
    return this.#fill(draft, new Map([[volume, new Map()]]));
  }

  async copyVolumes(
    draft: string,
    volumes: ReadonlyMap<string, OwnedVolume>,
    control: CopyControl,
  ): Promise<LiveCopy> {
    const copies = new Map<string, MemoryFiles>();
    // Time passes between two volumes, so a writer that is not frozen makes the copies inconsistent.
    const pass = async (): Promise<void> => {
      for (const [name, volume] of volumes) {
        const files = await this.#liveFiles(volume);
        if (files === undefined) throw failure("this machine has no such volume");
        await this.#copy(copies, name, files, control);
      }
    };
    return { pass, lastPass: pass, complete: () => this.#fill(draft, copies), close: async () => {} };
  }

  async copySnapshot(
    draft: string,
    from: string,
    mapping: VolumeMapping,
    control: CopyControl,
  ): Promise<void> {
    const copies = new Map<string, MemoryFiles>();
    for (const [name, files] of this.#mapped(from, mapping)) await this.#copy(copies, name, files, control);
    await this.#fill(draft, copies);
  }

  async moveSnapshot(draft: string, from: string, mapping: VolumeMapping): Promise<void> {
    const moved = this.#mapped(from, mapping);
    if (this.#entry(from).marker !== undefined) throw failure("a restore still needs the snapshot");
    this.#volumes.snapshots.delete(from);
    await this.#fill(draft, moved);
  }

  send(id: string, volume: string, stream: Duplex): Promise<void> {
    return wrapErrors(`volume ${volume} cannot be copied`, volume, async () => {
      await stream.write(jsonLine([...this.#finishedFiles(id, volume)]));
      const response = await new JsonLines(stream.incoming, responseSchema).next();
      if (response.failure !== undefined) throw new Error(`on the target node: ${response.failure}`);
    }).finally(() => stream.abort());
  }

  receive(draft: string, volume: string, stream: Duplex, control: CopyControl): Promise<void> {
    control.signal.addEventListener("abort", () => stream.abort());
    const received = wrapErrors(`volume ${volume} cannot be received`, volume, async () => {
      control.signal.throwIfAborted();
      const files = new Map(await new JsonLines(stream.incoming, filesSchema, Infinity).next());
      const copies = new Map<string, MemoryFiles>();
      await this.#copy(copies, volume, files, control);
      await this.#fill(draft, copies);
    });
    return acknowledge(stream, received);
  }

  /** Keeps only the regular files. */
  async unpack(
    draft: string,
    volume: string,
    archive: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    const files: MemoryFiles = new Map();
    this.#entry(draft).volumes.set(volume, files);
    let name: string | undefined;
    const reader = new TarReader(
      {
        entry({ kind, path }) {
          name = relativeComponents(path).join("/");
          if (kind === "file") files.set(name, "");
        },
        data: (chunk) =>
          files.set(name ?? "", `${files.get(name ?? "")}${Buffer.from(chunk).toString("latin1")}`),
        entryEnd() {},
      },
      { isVolume: true },
    );
    const read = async (): Promise<void> => {
      for await (const chunk of archive) reader.push(chunk);
      reader.end();
      if (name === undefined) throw new ArchiveError("", "the archive has no entries");
    };
    await new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason));
      read().then(resolve, reject);
    }).catch((error: unknown) => {
      throw error instanceof ArchiveError
        ? new VolumeError(formatArchiveError(error), { code: "bad-archive" })
        : failure(error);
    });
    return [];
  }

  async *pack(id: string, volume: string, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const files = this.#finishedFiles(id, volume);
    yield tarHeader({ kind: "directory", path: "./", mode: 0o755, sizeBytes: 0 });
    for (const [name, text] of files) {
      if (signal.aborted) throw failure(signal.reason);
      const data = Buffer.from(text, "latin1");
      yield Buffer.concat([
        tarHeader({ kind: "file", path: `./${name}`, sizeBytes: data.length }),
        data,
        tarPadding(data.length),
      ]);
    }
    yield tarEnd;
  }

  async finish(record: SnapshotRecord): Promise<Snapshot> {
    await pause(this.#clock, stepMs);
    const entry = this.#entry(record.id);
    const emptyVolumes = record.volumes.filter((volume) => filesOf(entry, volume).size === 0);
    entry.record = {
      ...record,
      bytes: sizeOf(entry.volumes),
      ...(emptyVolumes.length > 0 && { emptyVolumes }),
    };
    return entry.record;
  }

  async remove(id: string): Promise<void> {
    await pause(this.#clock, stepMs);
    this.#drafts.delete(id);
    if (this.#volumes.snapshots.get(id)?.marker === undefined) this.#volumes.snapshots.delete(id);
  }

  async removeLeftovers(): Promise<void> {
    for (const id of this.#volumes.snapshots.keys())
      if (this.#isLeftover(id)) this.#volumes.snapshots.delete(id);
  }

  #isLeftover(id: string): boolean {
    const entry = this.#volumes.snapshots.get(id);
    return !this.#drafts.has(id) && entry?.record === undefined && entry?.marker === undefined;
  }

  async #copy(
    copies: Map<string, MemoryFiles>,
    name: string,
    files: MemoryFiles,
    control: CopyControl,
  ): Promise<void> {
    const changed = [...files].filter(([file, text]) => copies.get(name)?.get(file) !== text);
    copies.set(name, directoryOf(entriesOf(files)));
    await pause(this.#clock, stepMs + bytesOf(changed) / sentBytesPerMs, control.signal);
    if (control.signal.aborted) throw failure(control.signal.reason);
    if (sizeOf(copies) > (await this.room())) throw failure("the disk is full");
    control.progress(sizeOf(copies));
  }

  async #fill(draft: string, copies: ReadonlyMap<string, MemoryFiles>): Promise<void> {
    await pause(this.#clock, stepMs);
    for (const [name, files] of copies) this.#entry(draft).volumes.set(name, files);
  }

  #mapped(id: string, mapping: VolumeMapping): ReadonlyMap<string, MemoryFiles> {
    return new Map([...mapping].map(([name, source]) => [name, this.#finishedFiles(id, source)]));
  }

  #finishedFiles(id: string, volume: string): MemoryFiles {
    const entry = this.#entry(id);
    if (entry.record === undefined) throw failure("this node has no such snapshot");
    return filesOf(entry, volume);
  }

  #entry(id: string): MemorySnapshot {
    const entry = this.#volumes.snapshots.get(id);
    if (entry === undefined) throw failure("this node has no such snapshot");
    return entry;
  }
}

function filesOf({ volumes }: MemorySnapshot, volume: string): MemoryFiles {
  const files = volumes.get(volume);
  if (files === undefined) throw failure(`the snapshot has no directory for volume ${volume}`);
  return files;
}

function sizeOf(volumes: ReadonlyMap<string, MemoryFiles>): number {
  return [...volumes.values()].reduce((sum, files) => sum + bytesOf(files), 0);
}

function failure(cause: unknown): Error {
  return volumeFailure("the snapshot's files cannot be read or written", "", cause);
}
