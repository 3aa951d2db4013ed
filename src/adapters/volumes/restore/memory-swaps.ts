/** Fake swaps. Time passes between any two durable changes, so a simulated crash can separate them. */
import * as v from "valibot";
import { defined } from "../../../model/assert.ts";
import type { SnapshotRecord } from "../../../model/storage/snapshot.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { StagedRestore, SwapSite, VolumeSwaps } from "../../../ports/volume-swaps.ts";
import { parseJson } from "../../../wire/encoding/json.ts";
import { bytesOf, sentBytesPerMs, stepMs } from "../memory-copier.ts";
import type { MemoryFiles, MemorySnapshot, MemoryVolumes } from "../memory-volumes.ts";
import { recordSchema } from "../snapshots/layout.ts";
import { volumeFailure } from "../volume-name.ts";
import { directoryOf, entriesOf } from "../../../model/storage/testing/memory-directory.ts";

/** The part of `MemoryMount` that swaps need. Each file is a block, and an empty block is no file. */
export interface Mount {
  readonly image: { read(block: string): string; filesOf(directory: string): MemoryFiles };
  write(block: string, content: string): Promise<boolean>;
  flush(): Promise<boolean>;
}

export interface MemoryMounts {
  volumeAt(path: string): { readonly mount: Mount } | undefined;
}

interface MemorySwapsPorts {
  readonly volumes: MemoryVolumes;
  readonly disks: MemoryMounts;
  readonly clock: Clock;
}

const filesSchema = v.array(v.tuple([v.string(), v.string()]));
/** `due` has the final content of each directory, because a fake image cannot rename atomically. */
const markerSchema = v.object({ replaced: recordSchema, due: v.array(v.tuple([v.string(), filesSchema])) });
const stagedPath = (id: string, volume: string): string => `.snapshots/${id}/data/${volume}`;
const markerPath = (id: string): string => `.snapshots/${id}/restore.json`;

export class MemorySwaps implements VolumeSwaps {
  readonly #ports: MemorySwapsPorts;

  constructor(ports: MemorySwapsPorts) {
    this.#ports = ports;
  }

  async measure(site: SwapSite, id: string): ReturnType<VolumeSwaps["measure"]> {
    const files = [
      ...(this.#mount(site)?.image.filesOf(`.snapshots/${id}/data`) ??
        this.#draft(id)
          .volumes.values()
          .flatMap((volume) => volume)),
    ];
    return { bytes: bytesOf(files), files: files.length };
  }

  async stage(site: SwapSite, id: string): Promise<void> {
    for (const [volume, files] of this.#draft(id).volumes)
      await this.#write(site, stagedPath(id, volume), files);
  }

  async swap(site: SwapSite, replaced: SnapshotRecord, targets: ReadonlyMap<string, string>): Promise<void> {
    const due = [...targets].flatMap(([volume, directory]) => {
      const staged = stagedPath(replaced.id, volume);
      const target = site.image === undefined ? directory : directory.slice(site.image.length + 1);
      return [
        [staged, entriesOf(this.#read(site, target))],
        [target, entriesOf(this.#read(site, staged))],
      ];
    });
    await this.#setMarker(site, replaced.id, JSON.stringify({ replaced, due }));
    await this.#apply(site, replaced.id);
  }

  async recover(site: SwapSite): Promise<readonly StagedRestore[]> {
    const paths = this.#mount(site)?.image.filesOf(".snapshots") ?? this.#ports.volumes.snapshots;
    const found: StagedRestore[] = [];
    for (const id of new Set(paths.keys().map((path) => path.replace(/\/.*/, ""))))
      found.push(await this.#apply(site, id));
    return found.filter(({ replaced }) => (site.image ?? replaced) !== undefined);
  }

  async copyOut(site: SwapSite, id: string, draft: string): Promise<void> {
    for (const volume of defined(this.#marker(site, id), "the marker").replaced.volumes)
      await this.#write(
        { signal: site.signal },
        stagedPath(draft, volume),
        this.#read(site, stagedPath(id, volume)),
      );
  }

  async clear(site: SwapSite, id: string): Promise<void> {
    await this.#setMarker(site, id, "");
    if (site.image !== undefined) await this.#write(site, `.snapshots/${id}`, new Map());
  }

  async #apply(site: SwapSite, id: string): Promise<StagedRestore> {
    const { replaced, due = [] } = this.#marker(site, id) ?? {};
    if (replaced === undefined) return { id };
    // A killed agent may not have flushed the marker.
    await this.#setMarker(site, id, JSON.stringify({ replaced, due }));
    for (const [path, files] of due) await this.#write(site, path, directoryOf(files));
    await this.#setMarker(site, id, JSON.stringify({ replaced, due: [] }));
    return { id, replaced };
  }

  #marker(site: SwapSite, id: string): v.InferOutput<typeof markerSchema> | undefined {
    const text =
      this.#mount(site)?.image.read(markerPath(id)) ?? this.#ports.volumes.snapshots.get(id)?.marker;
    return parseJson(markerSchema, text ?? "");
  }

  async #setMarker(site: SwapSite, id: string, text: string): Promise<void> {
    await this.#step(site, 0);
    const mount = this.#mount(site);
    if (mount !== undefined) await writeBlocks(mount, [[markerPath(id), text]]);
    else if (text === "") delete this.#ports.volumes.snapshots.get(id)?.marker;
    else this.#draft(id).marker = text;
    await this.#step(site, 0);
  }

  #read(site: SwapSite, path: string): MemoryFiles {
    const { volumes } = this.#ports;
    const [, id = "", , volume = ""] = path.split("/");
    const files =
      this.#mount(site)?.image.filesOf(path) ??
      volumes.filesAt(path) ??
      volumes.snapshots.get(id)?.volumes.get(volume);
    if (files === undefined) throw failure(`${path} is not a directory`);
    return files;
  }

  async #write(site: SwapSite, path: string, content: MemoryFiles): Promise<void> {
    await this.#step(site, bytesOf(content));
    const mount = this.#mount(site);
    if (mount !== undefined) {
      const entries = new Map(entriesOf(content));
      const names = new Set([...new Map(entriesOf(mount.image.filesOf(path))).keys(), ...entries.keys()]);
      return writeBlocks(
        mount,
        [...names].map((name) => [`${path}/${name}`, entries.get(name) ?? ""]),
      );
    }
    const [, id = "", , volume = ""] = path.split("/");
    const files = this.#ports.volumes.filesAt(path);
    if (files === undefined) return void this.#draft(id).volumes.set(volume, content);
    directoryOf(entriesOf(content), files);
  }

  async #step({ signal }: SwapSite, bytes: number): Promise<void> {
    await pause(this.#ports.clock, stepMs + bytes / sentBytesPerMs, signal);
    if (signal.aborted) throw failure(signal.reason);
  }

  #mount({ image }: SwapSite): Mount | undefined {
    if (image === undefined) return undefined;
    const found = this.#ports.disks.volumeAt(`${image}/`);
    if (found === undefined) throw failure(`${image} is not mounted`);
    return found.mount;
  }

  #draft(id: string): MemorySnapshot {
    return defined(this.#ports.volumes.snapshots.get(id), "the draft");
  }
}

async function writeBlocks(mount: Mount, blocks: readonly (readonly [string, string])[]): Promise<void> {
  await Promise.all(blocks.map(([block, content]) => mount.write(block, content)));
  if (!(await mount.flush())) throw failure("Input/output error");
}

function failure(cause: unknown): Error {
  return volumeFailure("the files of a restore cannot be read or written", "", cause);
}
