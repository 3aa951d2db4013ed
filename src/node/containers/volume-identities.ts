/**
 * Gives this node's volumes their identities, and records the plain ones in the node's database, which is not on
 * their disk. See docs/internals/protocols/identity.md.
 */
import * as v from "valibot";
import { volumeKey } from "../../core/moving/move-records.ts";
import { formatMissing } from "../../format/missing-data.ts";
import { commandName } from "../../model/problems/advice-text.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { DeploymentId } from "../../model/ids.ts";
import { KeyedMutex } from "../../model/keyed-mutex.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { newIdentity, type DataIdentity } from "../../model/storage/data-identity.ts";
import type { Entropy } from "../../ports/entropy.ts";
import type { OwnedVolume } from "../../ports/volume-copier.ts";
import type { LabelledDirectory, VolumeLabel, VolumeLabels } from "../../ports/volume-labels.ts";
import type { SwapSite } from "../../ports/volume-swaps.ts";
import { sharedOwner } from "../promises/spec/volume-locations.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../turn/persisted-record.ts";

export interface VolumeIdentitiesPorts extends PersistedRecordPorts {
  readonly labels: VolumeLabels;
  readonly entropy: Entropy;
}

export interface DataState {
  /** Absent for a cache, and on a file system without labels. Of absent data, the recorded identity. */
  readonly identity?: DataIdentity;
  /** The recorded data is not on the disk. With `replaced`, the directory has other data. */
  readonly missing?: "absent" | "replaced";
}

const entrySchema = v.object({
  owner: v.object({ deployment: v.string(), namespace: v.string(), name: v.exactOptional(v.string()) }),
  volume: v.string(),
  identity: v.exactOptional(v.string()),
  /** The label's keys, which include the name that the volume had before it became shared. */
  keys: v.exactOptional(v.array(v.string())),
  /** The identity of the data that a restore may put in place. */
  next: v.exactOptional(v.string()),
  isCache: v.exactOptional(v.literal(true)),
  /** The data comes from a snapshot that editors may read, and no operator-only replica has mounted it since. */
  isForEditors: v.exactOptional(v.literal(true)),
});
type Entry = v.InferOutput<typeof entrySchema>;

/** Stands in `next` until a restore has chosen the identity. No label has this value. */
const unknownIdentity = "unknown";

/** Returns the identity that a directory has under this key. */
export function identityIn(found: LabelledDirectory | undefined, key: string): DataIdentity | undefined {
  return found?.label?.keys.includes(key) === true ? found.label.identity : undefined;
}

export class MissingDataError extends ProblemError {}

export class VolumeIdentities {
  /** This agent has started without a record. */
  isFirstRun = false;
  readonly #ports: VolumeIdentitiesPorts;
  readonly #record: PersistedRecord<readonly Entry[]>;
  readonly #entries = new Map<string, Entry>();
  readonly #locks = new KeyedMutex();
  /** The volumes that are being removed or replaced. */
  readonly #changes = new Set<readonly string[]>();
  /** The identities of the volumes in each mounted image, by the signal of its mount. */
  readonly #mounted = new WeakMap<AbortSignal, ReadonlyMap<string, DataIdentity>>();

  constructor(ports: VolumeIdentitiesPorts) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "volumes",
      schema: v.array(entrySchema),
      subject: "this node's volumes",
    });
  }

  /** Must resolve before any other call. */
  async start(): Promise<void> {
    const stored = await this.#record.read();
    this.isFirstRun = stored === undefined;
    for (const entry of stored ?? []) this.#entries.set(volumeKey(entry), entry);
  }

  close(): void {
    this.#record.close();
  }

  /** Returns the plain volumes with data that this node has, or should have. */
  recorded(): readonly OwnedVolume[] {
    return [...this.#entries.values()].flatMap(({ owner, volume, isCache }) =>
      isCache ? [] : { owner, volume },
    );
  }

  /** Returns the volume that a mount leads to. A deployment's own name leads to a volume that has become shared. */
  resolve(volume: OwnedVolume): OwnedVolume {
    const key = volumeKey(volume);
    if (this.#entries.has(key)) return volume;
    const shared = this.#entries.get(
      volumeKey({ ...volume, owner: sharedOwner(volume.owner.namespace, volume.volume) }),
    );
    return shared?.keys?.includes(key) === true ? shared : volume;
  }

  /** Compares a plain volume with its record. A directory without an identity gets one, and is recorded. */
  check({ owner, volume }: OwnedVolume): Promise<DataState> {
    const key = volumeKey({ owner, volume });
    return this.#locks.run(key, async () => {
      const { labels, entropy } = this.#ports;
      const entry = this.#entries.get(key);
      if (entry?.isCache === true || this.#changes.values().some((keys) => keys.includes(key))) return {};
      const site = { deployment: owner.deployment };
      const found = (await labels.read(site, [volume])).get(volume);
      let identity = identityIn(found, key);
      const missing = entry && missingOf(entry, found, identity);
      if (missing !== undefined || found === undefined)
        return omitUndefined({ identity: missing === "absent" ? entry?.identity : identity, missing });
      let keys = found.label?.keys;
      if (identity === undefined) {
        const label = { identity: newIdentity(entropy, { isAdopted: found.hasFiles }), keys: [key] };
        // A full disk must not block access to existing data. The next check tries again.
        const isStored = await labels.write(site, new Map([[volume, label]])).catch(() => false);
        [identity, keys] = isStored ? [label.identity, label.keys] : [undefined, undefined];
      }
      const next = entry?.next === identity ? undefined : entry?.next;
      const kept = { keys: keys && [...keys], next, isForEditors: entry?.isForEditors };
      const current = { owner, volume, ...omitUndefined({ identity, ...kept }) };
      if (!Bun.deepEquals(this.#entries.get(key), current)) await this.#save(key, current);
      return omitUndefined({ identity });
    });
  }

  /** Runs `change`, which removes or replaces these volumes on purpose, and records what it leaves. */
  async changing<T>(volumes: readonly OwnedVolume[], change: () => Promise<T>): Promise<T> {
    const keys = volumes.map(volumeKey);
    this.#changes.add(keys);
    try {
      for (const key of keys) await this.#locks.run(key, () => this.#save(key, undefined));
      return await change();
    } finally {
      this.#changes.delete(keys);
      // The periodic check repeats a failed one.
      for (const volume of volumes) await this.check(volume).catch(() => {});
    }
  }

  /** Rejects with MissingDataError if the data of one of the volumes is missing. */
  async refuseMissing(volumes: Iterable<OwnedVolume>): Promise<void> {
    for (const volume of volumes) {
      const { missing } = await this.check(this.resolve(volume));
      if (missing !== undefined)
        throw new MissingDataError({
          code: "conflict",
          message: formatMissing(volume.volume, missing),
          next: `mount its disk, restore a backup, or abandon the data with ${commandName("forget-data")}`,
        });
    }
  }

  /** Drops the record of missing data, so that the volume starts with what its disk has. */
  async forget(volume: OwnedVolume): Promise<void> {
    if ((await this.check(volume)).missing !== undefined) await this.changing([volume], async () => {});
  }

  /** Records a volume that is known to have existed. */
  assume({ owner, volume }: OwnedVolume): Promise<void> {
    const key = volumeKey({ owner, volume });
    return this.#locks.run(key, () => this.#save(key, this.#entries.get(key) ?? { owner, volume }));
  }

  /** Called before a mount. A directory does not show whether it is a cache, which may go missing. */
  async declare(
    { owner, volume }: OwnedVolume,
    { isCache, isOperatorOnly }: { readonly isCache: boolean; readonly isOperatorOnly?: boolean },
  ): Promise<void> {
    const key = volumeKey({ owner, volume });
    if (isOperatorOnly === true) await this.markForEditors(this.resolve({ owner, volume }), false);
    return this.#locks.run(key, async () => {
      if (isCache !== (this.#entries.get(key)?.isCache ?? false))
        await this.#save(key, isCache ? { owner, volume, isCache } : undefined);
    });
  }

  /** Returns whether editors may copy and replace the volume's data while no deployment declares it. */
  isForEditors(volume: OwnedVolume): boolean {
    return this.#entries.get(volumeKey(volume))?.isForEditors === true;
  }

  markForEditors(volume: OwnedVolume, isForEditors: boolean): Promise<void> {
    const key = volumeKey(volume);
    return this.#locks.run(key, async () => {
      const entry = this.#entries.get(key);
      if (entry === undefined || this.isForEditors(volume) === isForEditors) return;
      const { isForEditors: _before, ...rest } = entry;
      await this.#save(key, { ...rest, ...(isForEditors && { isForEditors }) });
    });
  }

  /** Lets a restore replace the volume's data with data of this identity. */
  expect(volume: OwnedVolume, next: DataIdentity): Promise<void> {
    const key = volumeKey(volume);
    return this.#locks.run(key, async () => {
      const entry = this.#entries.get(key);
      if (entry !== undefined) await this.#save(key, { ...entry, next });
    });
  }

  /** Called before a directory is created, which must not count as the missing data while it is empty. */
  async keepMissing(volume: OwnedVolume): Promise<void> {
    const { identity, missing } = await this.check(volume);
    if (missing === undefined || identity !== undefined) return;
    if (this.#entries.get(volumeKey(volume))?.next === undefined) await this.expect(volume, unknownIdentity);
  }

  /** Called when a deployment's own name has led to a shared volume, whose label may lack that name. */
  async link(own: OwnedVolume): Promise<void> {
    if (this.resolve(own) !== own) return;
    const shared = { ...own, owner: sharedOwner(own.owner.namespace, own.volume) };
    await this.convert(shared, own.owner.deployment);
    await this.check(shared);
  }

  /** Keeps a plain volume's identity valid under the owner that a conversion will give it. */
  async convert(source: OwnedVolume, to: DeploymentId): Promise<void> {
    const { owner, volume } = source;
    const { identity, missing } = await this.check(source);
    if (identity === undefined || missing !== undefined) return;
    const label = { identity, keys: [volumeKey(source), `${to}/${volume}`] };
    await this.#ports.labels.write({ deployment: owner.deployment }, new Map([[volume, label]]));
  }

  /** Returns the identities of existing directories in a mounted image, which get one if they have none. */
  async checkImage(
    site: Required<SwapSite>,
    deployment: DeploymentId,
    volumes: readonly string[],
  ): Promise<ReadonlyMap<string, DataIdentity>> {
    const { labels, entropy } = this.#ports;
    const identities = new Map<string, DataIdentity>();
    const added = new Map<string, VolumeLabel>();
    for (const [volume, found] of await labels.read(site, volumes)) {
      const key = `${deployment}/${volume}`;
      const known = identityIn(found, key);
      const identity = known ?? newIdentity(entropy, { isAdopted: found.hasFiles });
      identities.set(volume, identity);
      if (known === undefined) added.set(volume, { identity, keys: [key] });
    }
    if (added.size > 0 && !(await labels.write(site, added))) return new Map();
    this.#mounted.set(site.signal, new Map([...(this.#mounted.get(site.signal) ?? []), ...identities]));
    return identities;
  }

  /** Returns the result of the latest `checkImage`. Makes no system call. */
  inImage({ signal }: Required<SwapSite>, volume: string): DataIdentity | undefined {
    return this.#mounted.get(signal)?.get(volume);
  }

  async #save(key: string, entry: Entry | undefined): Promise<void> {
    if (entry !== undefined) this.#entries.set(key, entry);
    else if (!this.#entries.delete(key)) return;
    await this.#persist();
  }

  /** Never rejects, because volumes must start and be removable while the database cannot be written. */
  async #persist(): Promise<void> {
    const latest = (): readonly Entry[] => [...this.#entries.values()];
    await this.#record.save(latest()).catch(() => this.#record.saveInBackground(latest));
  }
}

function missingOf(
  entry: Entry,
  found: LabelledDirectory | undefined,
  identity: DataIdentity | undefined,
): DataState["missing"] {
  if (found === undefined) return "absent";
  if (identity !== undefined && identity === entry.next) return undefined;
  // An empty directory may be the placeholder of a restore that has failed.
  if (entry.identity === undefined) return entry.next === undefined || found.hasFiles ? undefined : "absent";
  if (identity === entry.identity) return undefined;
  return found.hasFiles ? "replaced" : "absent";
}
