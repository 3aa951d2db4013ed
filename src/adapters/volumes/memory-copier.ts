import type { DeploymentId } from "../../model/ids.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import type { Duplex } from "../../ports/transport.ts";
import type {
  IncomingCopy,
  MovingVolume,
  OldCopy,
  OwnedVolume,
  PassCounts,
  VolumeCopier,
  VolumeSender,
} from "../../ports/volume-copier.ts";
import type { VolumeUser } from "../../ports/volume-store.ts";
import * as v from "valibot";
import { jsonLine, JsonLines } from "./json-lines.ts";
import type { MemoryFiles, MemoryVolumes } from "./memory-volumes.ts";
import { checkVolumePath, volumeFailure } from "./volume-name.ts";
import { memoryLabels } from "../../model/storage/testing/memory-directory.ts";

const passSchema = v.object({
  written: v.array(v.tuple([v.string(), v.string()])),
  removed: v.array(v.string()),
  isLast: v.boolean(),
  label: v.exactOptional(v.string()),
});
export const responseSchema = v.object({ failure: v.exactOptional(v.string()) });

/**
 * Simulated duration of each operation, so that an agent can die between any two operations. For transfer
 * time, one character of a file counts as one byte.
 */
export const stepMs = 2;
export const sentBytesPerMs = 100;

/**
 * Fake volume copier for simulated machines. Each agent run has its own copier; durable state is in
 * `MemoryVolumes`.
 */
export class MemoryCopier implements VolumeCopier {
  readonly #volumes: MemoryVolumes;
  readonly #clock: Clock;
  readonly #receiving = new Map<Duplex, string>();

  constructor(ports: { readonly volumes: MemoryVolumes; readonly clock: Clock }) {
    this.#volumes = ports.volumes;
    this.#clock = ports.clock;
  }

  async sizeOf({ owner, volume }: OwnedVolume): Promise<number | undefined> {
    return bytesOf(this.#volumes.files(owner.deployment, volume) ?? []);
  }

  async freeBytes(): Promise<number> {
    return this.#volumes.capacityBytes;
  }

  send({ owner, volume }: OwnedVolume, stream: Duplex): VolumeSender {
    const responses = new JsonLines(stream.incoming, responseSchema);
    let sent: MemoryFiles = new Map();
    const pass = async (isLast: boolean): Promise<PassCounts> => {
      const files = this.#volumes.files(owner.deployment, volume);
      if (files === undefined) throw new Error("this machine has no such volume");
      const written = [...files].filter(([name, text]) => sent.get(name) !== text);
      const removed = [...sent.keys()].filter((name) => !files.has(name));
      sent = new Map(files);
      const sentBytes = bytesOf(written);
      await pause(this.#clock, stepMs + sentBytes / sentBytesPerMs);
      await stream.write(jsonLine({ written, removed, isLast, label: memoryLabels.get(files) }));
      const { failure } = await responses.next();
      if (failure !== undefined) throw new Error(`on the target node: ${failure}`);
      sender.sentBytes += sentBytes;
      return { readBytes: sentBytes, sentBytes, files: sent.size, bytes: bytesOf(sent) };
    };
    const sender = {
      sentBytes: 0,
      pass: ({ isLast }: { readonly isLast: boolean }) =>
        pass(isLast).catch((error: unknown) => {
          stream.abort();
          throw volumeFailure(`volume ${volume} cannot be copied`, volume, error);
        }),
      close: () => stream.abort(),
    };
    return sender;
  }

  async receive(copy: MovingVolume, stream: Duplex): Promise<void> {
    const { incoming } = this.#volumes;
    const passes = new JsonLines(stream.incoming, passSchema, Infinity);
    const entry = { ...copy, isWhole: false, files: new Map<string, string>() };
    this.#receiving.set(stream, copy.move);
    try {
      checkVolumePath(copy.owner.deployment, copy.volume);
      if (incoming.has(keyOf(copy))) throw new Error("this node already has a copy for this volume move");
      incoming.set(keyOf(copy), entry);
      while (!entry.isWhole) {
        const { written, removed, isLast, label } = await passes.next();
        await this.#step();
        if (!this.#receiving.has(stream)) throw new Error("it was dropped");
        for (const name of removed) entry.files.delete(name);
        for (const [name, text] of written) entry.files.set(name, text);
        if (bytesOf(entry.files) > this.#volumes.capacityBytes) throw new Error("the disk is full");
        if (label !== undefined && this.#volumes.storesLabels) memoryLabels.set(entry.files, label);
        entry.isWhole = isLast;
        await stream.write(jsonLine({})).catch(() => {});
      }
    } catch (error) {
      await this.#step();
      if (incoming.get(keyOf(copy)) === entry) incoming.delete(keyOf(copy));
      const failure = volumeFailure(`volume ${copy.volume} cannot be received`, copy.volume, error);
      await stream.write(jsonLine({ failure: failure.message })).catch(() => {});
      throw failure;
    } finally {
      this.#receiving.delete(stream);
      await stream.finish().catch(() => {});
    }
  }

  async receiveDraft(move: string, draft: string, volumes: ReadonlyMap<string, OwnedVolume>): Promise<void> {
    for (const [name, volume] of volumes) {
      await this.#step();
      const directories = this.#volumes.snapshots.get(draft)?.volumes;
      const files = directories?.get(name);
      if (files === undefined)
        throw volumeFailure("the restored volumes cannot be stored", name, `the draft has no volume ${name}`);
      directories?.delete(name);
      this.#volumes.incoming.set(keyOf({ ...volume, move }), { ...volume, move, isWhole: true, files });
    }
  }

  async incoming(): Promise<readonly IncomingCopy[]> {
    return [...this.#volumes.incoming.values()].map(({ files: _files, ...copy }) => copy);
  }

  async takeIntoUse(move: string, users: readonly VolumeUser[], atMs: number): Promise<void> {
    const { incoming } = this.#volumes;
    const copies = [...incoming.values()].filter((copy) => copy.move === move);
    const part = copies.find(({ isWhole: isComplete }) => !isComplete);
    if (part !== undefined)
      throw volumeFailure(`volume ${part.volume} cannot be used`, part.volume, "its copy is incomplete");
    for (const copy of copies) {
      const { owner, volume, files } = copy;
      await this.#step();
      if (!incoming.delete(keyOf(copy))) continue;
      const existing = this.#volumes.files(owner.deployment, volume);
      if (existing !== undefined)
        this.#volumes.old.set(keyOf(copy), { move, owner, volume, atMs, files: existing });
      this.#volumes.put({ owner, volume }, files, users, atMs);
    }
  }

  async adopt(volume: MovingVolume, directory: string, user: VolumeUser): Promise<void> {
    const files = this.#volumes.outside.get(directory);
    if (files === undefined) return;
    await this.setAside({ ...volume, atMs: Math.round(user.atMs) });
    this.#volumes.put(volume, files, [user], user.atMs);
    this.#volumes.outside.delete(directory);
  }

  async drop(move: string): Promise<void> {
    await this.#step();
    for (const [stream, of] of this.#receiving) {
      if (of !== move) continue;
      this.#receiving.delete(stream);
      stream.abort();
    }
    for (const [key, copy] of this.#volumes.incoming)
      if (copy.move === move) this.#volumes.incoming.delete(key);
  }

  async setAside(old: OldCopy): Promise<void> {
    checkVolumePath(old.owner.deployment, old.volume);
    await this.#step();
    const files = this.#volumes.files(old.owner.deployment, old.volume);
    if (files === undefined || this.#volumes.old.has(keyOf(old))) return;
    this.#volumes.old.set(keyOf(old), { ...old, files });
    await this.#volumes.remove(old.owner.deployment, old.volume);
  }

  async oldCopies(): Promise<readonly OldCopy[]> {
    return [...this.#volumes.old.values()].map(({ files: _files, ...old }) => old);
  }

  async sizeOfOld(old: MovingVolume): Promise<number | undefined> {
    return bytesOf(this.#volumes.old.get(keyOf(old))?.files ?? []);
  }

  async removeOld(deployment: DeploymentId, volume: string, move?: string): Promise<boolean> {
    checkVolumePath(deployment, volume);
    const found = [...this.#volumes.old.values()].filter(
      (old) =>
        old.owner.deployment === deployment && old.volume === volume && (move ?? old.move) === old.move,
    );
    for (const old of found) this.#volumes.old.delete(keyOf(old));
    return found.length > 0;
  }

  async removeLeftovers(): Promise<void> {}

  #step(): Promise<void> {
    return pause(this.#clock, stepMs);
  }
}

function keyOf({ move, owner, volume }: MovingVolume): string {
  return `${owner.deployment}/${volume}/${move}`;
}

export function bytesOf(files: Iterable<readonly [string, string]>): number {
  return [...files].reduce((sum, [, text]) => sum + text.length, 0);
}
