/** The conversion between a replica's plain volumes and its image, when a spec adds or removes `copies`. */
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { localVolumeMountsOf, sharedVolumesOf, volumeName } from "../../model/deployment/template.ts";
import type { NodeId } from "../../model/ids.ts";
import { removeVolumeCommand } from "../../model/problems/advice-text.ts";
import type { CopyMetadata } from "../../model/storage/replication.ts";
import type { VolumeOwner, VolumeStore } from "../../ports/volume-store.ts";
import { sharedOwner } from "../promises/spec/volume-locations.ts";
import { copyIdOf, type LocalCopies, type Slot } from "./local-copies.ts";
import type { ReplicationPorts } from "./replication-ports.ts";
import { checkImport, userStopOf } from "./plain-users.ts";

/** Returns the names of the replica's volumes with data, as they appear in an image or on a node. */
export function volumeNamesOf({ template, replica }: PromiseTerms): readonly string[] {
  const mounts = localVolumeMountsOf(template).filter(({ cache }) => cache !== true);
  return [...new Set(mounts.map((mount) => volumeName(mount, replica)))];
}

/** Returns which of these volumes are plain volumes on this node, and when a replica began to use them. */
export async function plainVolumesOf(
  store: VolumeStore,
  { deployment }: Pick<Slot, "deployment">,
  volumes: readonly string[],
): Promise<{ readonly names: readonly string[]; readonly sinceMs?: number }> {
  if (volumes.length === 0) return { names: [] };
  const data = (await store.owners()).find(({ owner }) => owner.deployment === deployment);
  const names = volumes.filter((volume) => data?.volumes.includes(volume) === true);
  if (data === undefined || names.length === 0) return { names };
  return { names, sinceMs: Math.max(...data.uses.map(({ atMs }) => atMs)) };
}

/**
 * Returns when a replica began to use this node's plain volumes of a slot, or undefined if there are none.
 * Beside a copy, a shared volume does not count, because it may be another deployment's.
 */
export async function plainSinceMs(
  store: VolumeStore,
  owner: Pick<VolumeOwner, "deployment" | "namespace">,
  volumes: readonly string[],
  copy: CopyMetadata | undefined,
): Promise<number | undefined> {
  const names = volumes.filter((volume) => copy?.volumes.includes(volume) ?? true);
  const shared = copy === undefined ? names.map((volume) => sharedOwner(owner.namespace, volume)) : [];
  for (const one of [owner, ...shared]) {
    const { sinceMs } = await plainVolumesOf(store, one, names);
    if (sinceMs !== undefined) return sinceMs;
  }
  return undefined;
}

/** The plain volumes that have a replica's data. */
export interface Sources {
  readonly own: readonly string[];
  /** The namespace's shared volumes with the names of the other volumes. */
  readonly shared: readonly { readonly volume: string; readonly node: NodeId }[];
}

export class PlainVolumes {
  readonly #ports: ReplicationPorts;
  readonly #copies: LocalCopies;
  readonly #terms: PromiseTerms;
  readonly #owner: VolumeOwner;

  constructor(ports: ReplicationPorts, copies: LocalCopies, terms: PromiseTerms) {
    this.#ports = ports;
    this.#copies = copies;
    this.#terms = terms;
    this.#owner = { deployment: terms.deployment, namespace: terms.namespace, name: terms.name };
  }

  async own(volumes: readonly string[]): Promise<readonly string[]> {
    return (await plainVolumesOf(this.#ports.volumes, this.#owner, volumes)).names;
  }

  async sources(volumes: readonly string[]): Promise<Sources> {
    const { volumeLocations, peers } = this.#ports;
    const own = await this.own(volumes);
    await this.#ports.identities.refuseMissing(
      this.#placesOf(
        volumes,
        volumes.filter((name) => !own.includes(name)),
      ),
    );
    const shared = [];
    // Only the name of a per-replica volume has a dot, and such a volume was never shared.
    for (const volume of volumes.filter((name) => !own.includes(name) && !name.includes("."))) {
      const home = await volumeLocations.of(`${this.#terms.namespace}/${volume}`);
      if (home?.isMade === true && home.node !== peers.self) shared.push({ volume, node: home.node });
      else if (await this.#hasShared(volume)) shared.push({ volume, node: peers.self });
    }
    return { own, shared };
  }

  /** Creates the first copy of a new lineage from the sources, which must all be on this node. */
  async import(sources: Sources, lineage: string, sizeBytes: number): Promise<CopyMetadata> {
    const { deployment, namespace, name, replica } = this.#terms;
    const sharedSources = sources.shared.map(({ volume }) => volume);
    const places = this.#placesOf(sources.own, sharedSources);
    const content = new Map<string, string>();
    for (const { owner, volume } of places) content.set(volume, await this.#directory(owner, volume));
    for (const place of this.#placesOf([], sharedSources))
      await this.#ports.identities.convert(place, deployment);
    const fields = {
      deployment,
      namespace,
      name,
      replica,
      volumes: volumeNamesOf(this.#terms),
      generation: { lineage, number: 0 },
      state: "consistent" as const,
      ...(content.size === 0
        ? { wasEmpty: true as const }
        : { conversion: "importing" as const, sharedSources }),
    };
    await checkImport(this.#ports, this.#terms, sharedSources, sizeBytes);
    // A replica of an earlier spec reaches a shared volume under the deployment's own name too.
    const used = this.#placesOf([...sources.own, ...sharedSources], sharedSources);
    const stopUsers = userStopOf(this.#ports, this.#terms, used);
    this.#ports.mountCopying(this.#terms.id);
    // From `create` on, `checkBorrowed` keeps new replicas away.
    return this.settle(await this.#copies.create(fields, sizeBytes, content, stopUsers));
  }

  /** Completes an import, or undoes an unfinished export. The plain volumes become old copies. */
  async settle(metadata: CopyMetadata): Promise<CopyMetadata> {
    const { conversion, volumes, sharedSources = [], namespace, writtenMs } = metadata;
    if (conversion !== "importing" && conversion !== "exporting") return metadata;
    const { volumeLocations, peers } = this.#ports;
    // Other deployments must find the image before they can miss the plain volumes.
    await this.#copies.register(metadata);
    await this.#setAside(await this.own(volumes), sharedSources);
    for (const volume of sharedSources) await volumeLocations.abandon(`${namespace}/${volume}`, peers.self);
    const change = { conversion: undefined, sharedSources: undefined, writtenMs };
    return this.#copies.update(copyIdOf(metadata), change);
  }

  /** Writes all volumes of the image to the deployment's own plain volumes. */
  async extract(metadata: CopyMetadata): Promise<void> {
    const { disks, volumes: store } = this.#ports;
    const id = copyIdOf(metadata);
    if (metadata.conversion !== "exporting") await this.#setAside(await this.own(metadata.volumes), []);
    await this.#copies.update(id, { conversion: "exporting" });
    const into = new Map<string, string>();
    for (const volume of metadata.volumes) {
      // Also removes the symlink of a volume that was once shared, which may lead to another deployment's data.
      await store.remove(metadata.deployment, volume);
      into.set(volume, await this.#directory(this.#owner, volume));
    }
    this.#ports.mountCopying(this.#terms.id);
    await this.#ports.identities.changing(this.#placesOf(metadata.volumes, []), () =>
      disks.extract(id, into),
    );
  }

  /** Turns the extracted volumes into shared volumes, where the template asks for that. */
  async share(metadata: CopyMetadata): Promise<void> {
    const { deployment, namespace } = this.#terms;
    const wanted = sharedVolumesOf(this.#terms);
    for (const volume of await this.own(metadata.volumes)) {
      if (!wanted.includes(`${namespace}/${volume}`)) continue;
      if (!(await this.#ports.volumes.share(deployment, volume, sharedOwner(namespace, volume))))
        throw new Error(
          `volume ${volume} cannot become shared, because the namespace already has a shared volume of that name; add copies again, or delete the shared volume and its data with ${removeVolumeCommand({ namespace }, volume)}`,
        );
    }
  }

  async #setAside(own: readonly string[], shared: readonly string[]): Promise<void> {
    const { copier, clock, entropy } = this.#ports;
    const old = { move: `copies-${entropy.bytes(8).toHex()}`, atMs: Math.round(clock.wallMs()) };
    for (const place of this.#placesOf(own, shared)) await copier.setAside({ ...place, ...old });
  }

  #placesOf(own: readonly string[], shared: readonly string[]): { owner: VolumeOwner; volume: string }[] {
    return [
      ...own.map((volume) => ({ owner: this.#owner, volume })),
      ...shared.map((volume) => ({ owner: sharedOwner(this.#terms.namespace, volume), volume })),
    ];
  }

  async #hasShared(volume: string): Promise<boolean> {
    const owner = sharedOwner(this.#terms.namespace, volume);
    return (await plainVolumesOf(this.#ports.volumes, owner, [volume])).names.length > 0;
  }

  async #directory(owner: VolumeOwner, volume: string): Promise<string> {
    const { volumes, clock } = this.#ports;
    const user = { replica: this.#terms.replica, promise: this.#terms.id, atMs: clock.wallMs() };
    return (await volumes.directory(owner, volume, user)).path;
  }
}
