/**
 * Copies volumes between nodes when a replica is moved. A volume is copied in passes, each of which sends the
 * changes since the previous pass. The copy is stored in the same directory as its deployment's volumes,
 * under a name that no volume can have. The name encodes the copy's whole state, so each state change is one
 * rename, which is atomic on power loss and works on a full disk. MOVE is the ID of the move.
 *
 *     .incoming,VOLUME,MOVE/data    being received; the receiving child is chrooted to the parent of `data`
 *     .whole,VOLUME,MOVE/data       complete, after the last pass
 *     .old,VOLUME,MOVE,AT,TO        the volume's previous data, retired at time AT and moved to node TO
 */
import { lstat, mkdir, rename, rm, rmdir, statfs } from "node:fs/promises";
import { dirname, join } from "node:path";
import { diskUsage } from "../../linux/disk-usage.ts";
import { renameDurably, syncDirectory } from "../../linux/durable-file.ts";
import { KeyedMutex } from "../../model/keyed-mutex.ts";
import { idPattern, type DeploymentId } from "../../model/ids.ts";
import type { Duplex } from "../../ports/transport.ts";
import type {
  IncomingCopy,
  MovingVolume,
  OldCopy,
  OwnedVolume,
  VolumeCopier,
  VolumeSender,
} from "../../ports/volume-copier.ts";
import type { VolumeOwner, VolumeUser } from "../../ports/volume-store.ts";
import {
  isAbandonedOwnerFile,
  ifExists,
  LocalVolumes,
  measureTimeoutMs,
  namesIn,
  ownerOf,
} from "./local-volumes.ts";
import { acknowledge, receivePasses, SendingProcess } from "./passes/move-process.ts";
import { treeName } from "./passes/records.ts";
import { LocalSnapshots } from "./snapshots/local-snapshots.ts";
import { checkVolumePath, volumeFailure, wrapErrors } from "./volume-name.ts";
import { moveDirectory } from "../../linux/move-directory.ts";
import { programOutput } from "../../linux/run-program.ts";
import { volumeDirectory } from "./snapshots/layout.ts";

interface LocalCopierOptions {
  readonly root: string;
  /** Command line that runs `moveMain`. */
  readonly command: readonly string[];
}

type Stage = "incoming" | "whole" | "old";

interface Found {
  readonly stage: Stage;
  readonly path: string;
  readonly copy: OldCopy;
}

/**
 * Prefix of copies that are being deleted. `.removed-` (local-volumes.ts) cannot be reused here, because that
 * prefix also marks temporary directories that are in use while a volume is populated from an image.
 */
const trashPrefix = ".dropped-";
const copyName = /^\.(incoming|whole|old),([^,]+),([^,]+)(?:,(-?\d+),([^,]*))?$/;

export function openVolumes(options: LocalCopierOptions): {
  volumes: LocalVolumes;
  copier: LocalCopier;
  snapshots: LocalSnapshots;
} {
  const volumes = new LocalVolumes(options);
  return { volumes, copier: new LocalCopier({ volumes }, options), snapshots: new LocalSnapshots(options) };
}

class LocalCopier implements VolumeCopier {
  readonly #volumes: LocalVolumes;
  readonly #options: LocalCopierOptions;
  /** Serializes the operations on each move, by move ID. */
  readonly #steps = new KeyedMutex();
  readonly #removals = new KeyedMutex();
  readonly #receiving = new Map<Duplex, { readonly move: string; readonly ended: Promise<unknown> }>();

  constructor(ports: { readonly volumes: LocalVolumes }, options: LocalCopierOptions) {
    this.#volumes = ports.volumes;
    this.#options = options;
  }

  async sizeOf(volume: OwnedVolume): Promise<number | undefined> {
    return sizeAt(this.#volumePathOf(volume));
  }

  async freeBytes(): Promise<number> {
    const { root } = this.#options;
    return wrapErrors("the free disk space cannot be measured", "", async () => {
      const { bavail, bsize } = (await ifExists(statfs(root))) ?? (await statfs(dirname(root)));
      return bavail * bsize;
    });
  }

  send(volume: OwnedVolume, stream: Duplex): VolumeSender {
    const args = [...this.#options.command, "send", this.#volumePathOf(volume)];
    return new SendingProcess(stream, { words: args, volume: volume.volume });
  }

  async receive(copy: MovingVolume, stream: Duplex): Promise<void> {
    const received = this.#receive(copy, stream);
    this.#receiving.set(stream, { move: copy.move, ended: received.catch(() => {}) });
    const result = wrapErrors(`volume ${copy.volume} cannot be received`, copy.volume, () => received);
    try {
      await acknowledge(
        stream,
        result.finally(() => this.#receiving.delete(stream)),
      );
    } finally {
      void this.removeLeftovers().catch(() => {});
    }
  }

  async #receive(copy: MovingVolume, stream: Duplex): Promise<void> {
    const [path, completedCopy] = [this.#pathOf("incoming", copy), this.#pathOf("whole", copy)];
    if ((await ifExists(lstat(path))) !== undefined || (await ifExists(lstat(completedCopy))) !== undefined)
      throw new Error(`this node already has a copy of volume ${copy.volume} from the same move`);
    await this.#createIncoming(copy.owner, path);
    try {
      await receivePasses([...this.#options.command, "receive", path], stream);
      await renameDurably(path, completedCopy);
    } catch (error) {
      await discard(path);
      throw error;
    }
  }

  #createIncoming(owner: VolumeOwner, path: string): Promise<void> {
    return this.#volumes.adding(owner.deployment, async () => {
      await this.#volumes.expect(owner, []);
      await mkdir(path, { mode: 0o700 });
    });
  }

  receiveDraft(move: string, draft: string, volumes: ReadonlyMap<string, OwnedVolume>): Promise<void> {
    const { root } = this.#options;
    return wrapErrors("the restored volumes cannot be stored", "", async () => {
      for (const [name, volume] of volumes) {
        const path = this.#pathOf("incoming", { ...volume, move });
        await this.#createIncoming(volume.owner, path);
        await rename(await volumeDirectory(root, draft, name), join(path, treeName));
      }
      await programOutput(["sync", "-f", root]);
      for (const volume of volumes.values())
        await renameDurably(
          this.#pathOf("incoming", { ...volume, move }),
          this.#pathOf("whole", { ...volume, move }),
        );
    });
  }

  async incoming(): Promise<readonly IncomingCopy[]> {
    return (await this.#found("incoming", "whole")).map(({ stage, copy: { move, owner, volume } }) => ({
      move,
      owner,
      volume,
      isWhole: stage === "whole",
    }));
  }

  takeIntoUse(move: string, users: readonly VolumeUser[], atMs: number): Promise<void> {
    return this.#steps.run(move, async () => {
      const copies = (await this.#found("incoming", "whole")).filter(({ copy }) => copy.move === move);
      const part = copies.find(({ stage }) => stage !== "whole")?.copy.volume;
      if (part !== undefined)
        throw volumeFailure(`volume ${part} cannot be used`, part, "its copy is incomplete");
      for (const { path, copy } of copies)
        await wrapErrors(`the received copy cannot replace volume ${copy.volume}`, copy.volume, async () => {
          const place = this.#volumePathOf(copy);
          const tree = join(path, treeName);
          // The data has already been renamed into place, and power failed before this empty directory was
          // removed.
          if ((await ifExists(lstat(tree))) === undefined) return rmdir(path);
          if (users.length > 0) await this.#volumes.expect(copy.owner, users);
          const existing = await ifExists(lstat(place));
          if (existing?.isSymbolicLink() === true) await rm(place);
          else if (existing !== undefined) await rename(place, this.#oldPathOf({ ...copy, atMs }));
          await renameDurably(tree, place);
          await rmdir(path);
        });
    });
  }

  adopt(volume: MovingVolume, directory: string, user: VolumeUser): Promise<void> {
    const adopt = async (): Promise<void> => {
      if ((await ifExists(lstat(directory))) === undefined) return;
      const place = this.#volumePathOf(volume);
      await this.#volumes.expect(volume.owner, [user]);
      await this.setAside({ ...volume, atMs: Math.round(user.atMs) });
      await moveDirectory(directory, place);
    };
    return wrapErrors(`the container's files cannot be moved to volume ${volume.volume}`, volume.volume, () =>
      this.#volumes.adding(volume.owner.deployment, adopt),
    );
  }

  async drop(move: string): Promise<void> {
    await this.#steps.run(move, async () => {
      for (const [stream, { move: of, ended }] of this.#receiving) {
        if (of !== move) continue;
        stream.abort();
        await ended;
      }
      for (const { path, copy } of await this.#found("incoming", "whole"))
        if (copy.move === move)
          await wrapErrors(`the copy of volume ${copy.volume} cannot be deleted`, copy.volume, () =>
            discard(path),
          );
    });
    await this.removeLeftovers();
  }

  setAside(old: OldCopy): Promise<void> {
    return this.#steps.run(old.move, () =>
      wrapErrors(`volume ${old.volume} cannot be renamed to keep it as an old copy`, old.volume, async () => {
        const place = this.#volumePathOf(old);
        const [done] = await this.#oldOf(old.owner.deployment, old.volume, old.move);
        if (done !== undefined) await syncDirectory(dirname(place));
        else if ((await ifExists(lstat(place)))?.isDirectory() === true)
          await renameDurably(place, this.#oldPathOf(old));
      }),
    );
  }

  async oldCopies(): Promise<readonly OldCopy[]> {
    return (await this.#found("old")).map(({ copy }) => copy);
  }

  async sizeOfOld({ owner, volume, move }: MovingVolume): Promise<number | undefined> {
    const [old] = await this.#oldOf(owner.deployment, volume, move);
    return old === undefined ? 0 : sizeAt(old.path);
  }

  async removeOld(deployment: DeploymentId, volume: string, move?: string): Promise<boolean> {
    const found = await this.#oldOf(deployment, volume, move);
    for (const { path } of found)
      await wrapErrors(`the old copy of volume ${volume} cannot be removed`, volume, () => discard(path));
    await this.removeLeftovers();
    return found.length > 0;
  }

  removeLeftovers(): Promise<void> {
    return this.#removals.run("", () =>
      wrapErrors("leftover volume files cannot be removed", "", async () => {
        for (const parent of await this.#parents()) {
          for (const name of await namesIn(parent.path))
            if (name.startsWith(trashPrefix) || (await isAbandonedOwnerFile(parent.path, name)))
              await rm(join(parent.path, name), { recursive: true, force: true });
          await this.#volumes.removeIfEmpty(parent.deployment);
        }
      }),
    );
  }

  async #oldOf(deployment: DeploymentId, volume: string, move?: string): Promise<readonly Found[]> {
    checkVolumePath(deployment, volume);
    return (await this.#found("old")).filter(
      ({ copy }) =>
        copy.owner.deployment === deployment && copy.volume === volume && (move ?? copy.move) === copy.move,
    );
  }

  #found(...stages: readonly Stage[]): Promise<readonly Found[]> {
    return wrapErrors("copies of volumes cannot be listed", "", async () => {
      const found: Found[] = [];
      for (const parent of await this.#parents())
        for (const name of await namesIn(parent.path)) {
          const [, stageName, volume = "", move = "", atMs = "0", movedTo = ""] = copyName.exec(name) ?? [];
          const stage = stages.find((one) => one === stageName);
          if (stage === undefined) continue;
          const path = join(parent.path, name);
          const owner = await ownerOf(parent.path, parent.deployment);
          const to = movedTo === "" ? {} : { movedTo: decodeURIComponent(movedTo) };
          found.push({
            stage,
            path,
            copy: { owner, volume, move: decodeURIComponent(move), atMs: Number(atMs), ...to },
          });
        }
      return found;
    });
  }

  async #parents(): Promise<readonly { readonly deployment: DeploymentId; readonly path: string }[]> {
    const { root } = this.#options;
    const ids = (await namesIn(root)).filter((name) => idPattern.test(name));
    return ids.map((deployment) => ({ deployment, path: join(root, deployment) }));
  }

  #volumePathOf({ owner, volume }: OwnedVolume): string {
    checkVolumePath(owner.deployment, volume);
    return join(this.#options.root, owner.deployment, volume);
  }

  #pathOf(stage: Stage, copy: MovingVolume): string {
    return join(
      dirname(this.#volumePathOf(copy)),
      `.${stage},${copy.volume},${encodeURIComponent(copy.move)}`,
    );
  }

  #oldPathOf(old: OldCopy): string {
    return `${this.#pathOf("old", old)},${Math.round(old.atMs)},${encodeURIComponent(old.movedTo ?? "")}`;
  }
}

async function sizeAt(path: string): Promise<number | undefined> {
  return (await diskUsage([path], measureTimeoutMs)).get(path);
}

/** Renames a copy to a trash name, so that it disappears immediately. Its files are deleted later. */
async function discard(path: string): Promise<void> {
  await ifExists(renameDurably(path, join(dirname(path), `${trashPrefix}${Bun.randomUUIDv7()}`)));
}
