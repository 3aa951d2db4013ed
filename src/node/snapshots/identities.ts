/** The identities of the data in snapshots and restores (docs/internals/protocols/identity.md). */
import { omitUndefined } from "../../model/omit-undefined.ts";
import {
  isAdopted,
  newIdentity,
  type DataIdentities,
  type DataIdentity,
} from "../../model/storage/data-identity.ts";
import { matchesData, type SnapshotRecord } from "../../model/storage/snapshot.ts";
import type { Entropy } from "../../ports/entropy.ts";
import type { VolumeMapping } from "../../ports/snapshot-store.ts";
import type { VolumeLabel, VolumeLabels } from "../../ports/volume-labels.ts";
import { volumeKey } from "../../core/moving/move-records.ts";
import type { SwapSite } from "../../ports/volume-swaps.ts";
import { identityIn, type VolumeIdentities } from "../containers/volume-identities.ts";
import type { VolumePlace } from "../promises/spec/volume-locations.ts";
import type { Data, Origin } from "./steps.ts";

export interface IdentitiesPorts {
  readonly identities: VolumeIdentities;
  readonly labels: VolumeLabels;
  readonly entropy: Entropy;
}

/** Returns the field for the description of plain volumes that are read without a draft. */
export async function liveIdentities(
  ports: IdentitiesPorts,
  data: Data,
): Promise<Pick<SnapshotRecord, "identities">> {
  const found: [string, DataIdentity | undefined][] = [];
  for (const [name, place] of data.volumes)
    found.push([name, (await ports.identities.check(ports.identities.resolve(place))).identity]);
  return fieldOf(found);
}

/** Returns the field for the record of a draft that has a copy of the data. */
export async function identitiesInDraft(
  { labels }: IdentitiesPorts,
  data: Data,
  draft: string,
): Promise<Pick<SnapshotRecord, "identities">> {
  const found = await labels.read({ draft }, [...data.volumes.keys()]);
  return fieldOf(
    [...data.volumes].map(([name, place]) => [name, identityIn(found.get(name), keyOf(data, place))]),
  );
}

export function originsOf(
  snapshot: Pick<SnapshotRecord, "of" | "shared" | "identities">,
  data: Data,
  mapping: VolumeMapping,
): ReadonlyMap<string, Origin> {
  const { of, shared = [], identities = {} } = snapshot;
  const originOf = (name: string, source: string): Origin => {
    const wasShared = of.name === undefined || shared.includes(source);
    const isShared = data.volumes.get(name)?.owner.name === undefined;
    const isSameOwner =
      matchesData(of, data.ref) || (wasShared && isShared && of.namespace === data.ref.namespace);
    const identity = Object.hasOwn(identities, source) ? identities[source] : undefined;
    return { ...omitUndefined({ identity }), isSameName: isSameOwner && name === source };
  };
  return new Map([...mapping].map(([name, source]) => [name, originOf(name, source)]));
}

/** Returns the identity of restored data. `target` is the identity of the data that it replaces. */
function restoredIdentity(
  entropy: Entropy,
  { identity, isSameName }: Origin,
  { target, hasFiles }: { readonly target: DataIdentity | undefined; readonly hasFiles: boolean },
): DataIdentity {
  if (identity !== undefined && (isSameName || identity === target)) return identity;
  // A fork, or a reset to empty volumes, continues no earlier data.
  if (!isSameName || !hasFiles) return newIdentity(entropy, { isAdopted: false });
  return target !== undefined && isAdopted(target) ? target : newIdentity(entropy, { isAdopted: true });
}

/**
 * Labels the draft of a restore, whose directories may carry any label. Returns the field for the record of the
 * replaced data. `image` is the mounted image of replicated volumes that exist.
 */
export async function labelDraft(
  ports: IdentitiesPorts,
  data: Data,
  draft: string,
  image?: Required<SwapSite>,
): Promise<Pick<SnapshotRecord, "identities">> {
  const { identities, labels, entropy } = ports;
  const found = await labels.read({ draft }, [...data.volumes.keys()]);
  const names = [...data.volumes.values()].map(({ volume }) => volume);
  const inImage = image && data.slot && (await identities.checkImage(image, data.slot.deployment, names));
  const replaced: [string, DataIdentity | undefined][] = [];
  for (const [name, place] of data.volumes) {
    const key = keyOf(data, place);
    const plain = data.slot === undefined ? identities.resolve(place) : undefined;
    const state = plain && (await identities.check(plain));
    const target = inImage?.get(place.volume) ?? state?.identity;
    const origin = data.origins?.get(name) ?? { isSameName: false };
    const identity = restoredIdentity(entropy, origin, {
      target,
      hasFiles: found.get(name)?.hasFiles === true,
    });
    const label: VolumeLabel = { identity, keys: [...new Set([key, plain ? volumeKey(plain) : key])] };
    if ((await labels.write({ draft }, new Map([[name, label]]))) && plain)
      await identities.expect(plain, identity);
    replaced.push([name, state?.missing === "absent" ? undefined : target]);
  }
  return fieldOf(replaced);
}

/** Records the identities of the data that a restore has swapped in. Never rejects, because the next mount does too. */
export async function confirmRestored(
  { identities }: IdentitiesPorts,
  { slot, volumes }: Data,
  image?: Required<SwapSite>,
): Promise<void> {
  const places = [...volumes.values()];
  await Promise.allSettled(
    image && slot
      ? [
          identities.checkImage(
            image,
            slot.deployment,
            places.map(({ volume }) => volume),
          ),
        ]
      : // On a disk without labels, the restored data does not match the record.
        places.map((place) => identities.forget(identities.resolve(place))),
  );
}

/** Replicated volumes belong to the owner of their image, even if their mounts say `shared`. */
function keyOf({ slot }: Data, { key, volume }: VolumePlace): string {
  return slot === undefined ? key : `${slot.deployment}/${volume}`;
}

function fieldOf(entries: readonly (readonly [string, DataIdentity | undefined])[]): {
  readonly identities?: DataIdentities;
} {
  const known = entries.flatMap(([name, identity]) =>
    identity === undefined ? [] : [[name, identity] as const],
  );
  return known.length === 0 ? {} : { identities: Object.fromEntries(known) };
}
