/** The `VolumeMounter` for snapshots. The runtime binds the directory, so the mounter only checks and counts uses. */
import { basename } from "node:path/posix";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import type { VolumeMount } from "../../model/deployment/template.ts";
import type { PromiseId } from "../../model/ids.ts";
import { snapshotMountsOf } from "../../model/storage/snapshot-mount.ts";
import type { DataRef } from "../../model/storage/snapshot.ts";
import type { SnapshotStore } from "../../ports/snapshot-store.ts";
import { MachineMountError, type VolumeMounter } from "../promises/mounts/volume-mounter.ts";

export interface SnapshotMounterPorts {
  readonly snapshots: Pick<SnapshotStore, "list" | "directory">;
  /** Returns the data of an import that still accepts writes. */
  readonly importOf: (id: string) => DataRef | undefined;
  /** Returns the volumes of an upload. */
  readonly liveDirectoriesOf: (id: string) => ReadonlyMap<string, string> | undefined;
  /** Returns whether a removal or a restore is about to delete the snapshot. */
  readonly isRemoving: (id: string) => boolean;
}

export class SnapshotMounter implements VolumeMounter {
  readonly #ports: SnapshotMounterPorts;
  readonly #uses = new Map<PromiseId, readonly string[]>();

  constructor(ports: SnapshotMounterPorts) {
    this.#ports = ports;
  }

  isMounted(id: string): boolean {
    return this.#uses.values().some((ids) => ids.includes(id));
  }

  async mount(terms: PromiseTerms): Promise<void> {
    const mayRun = this.#uses.has(terms.id);
    // The use counts before the checks, so that no removal can begin after them.
    this.#addUses(terms);
    try {
      for (const mount of snapshotMountsOf(terms.template)) await this.directory(terms, mount);
    } catch (error) {
      if (!mayRun) this.#uses.delete(terms.id);
      throw error;
    }
  }

  async directory(
    { namespace }: PromiseTerms,
    { snapshot: id, readOnly, target }: VolumeMount,
  ): Promise<string | undefined> {
    if (id === undefined) return undefined;
    const { snapshots, importOf, liveDirectoriesOf, isRemoving } = this.#ports;
    const finished = isRemoving(id) ? undefined : (await snapshots.list()).find((one) => one.id === id);
    const live = liveDirectoriesOf(id);
    const directory = live === undefined ? await snapshots.directory(id) : live.get(basename(target));
    if (directory === undefined || (finished?.of ?? importOf(id))?.namespace !== namespace)
      throw new MachineMountError(
        `this node has no snapshot ${id} of the namespace ${namespace}: check the ID, and place the job on the snapshot's node`,
      );
    if ((finished ?? live) !== undefined && !readOnly)
      throw new Error(`the snapshot ${id} is finished and cannot change: set readOnly on its mount`);
    return directory;
  }

  /** I/O on the node's own disk cannot be aborted. */
  async abort(): Promise<void> {}

  async unmount({ id }: PromiseTerms): Promise<void> {
    this.#uses.delete(id);
  }

  async retain(promises: readonly PromiseTerms[]): Promise<void> {
    for (const terms of promises) this.#addUses(terms);
  }

  #addUses({ id, template }: PromiseTerms): void {
    const ids = snapshotMountsOf(template).map(({ snapshot }) => snapshot);
    if (ids.length > 0) this.#uses.set(id, ids);
  }
}
