/** The fleet-wide part of the image requests: publishing, listing and removing loaded images. */
import type { LoadOptions } from "../../../api/images.ts";
import type { LoadEntry } from "../../../core/directory/kinds/loaded-images.ts";
import {
  allKnown,
  unknownProblem,
  type ListedDeployment,
} from "../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { imagesOf } from "../../../model/deployment/template.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Image, PruneReport, StoredImage } from "../../../model/images/image.ts";
import {
  wasmArchitecture,
  type ImageDistribution,
  type LoadedImage,
  type TagLoad,
} from "../../../model/images/loaded-image.ts";
import { isBuild } from "../../../model/images/load-choice.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { isTag, loadedPins, pinFor, pinnedReference } from "../../../model/images/pin.ts";
import { allNamespaces, isVisibleTo } from "../../../model/images/pull-access.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { pause } from "../../../ports/clock.ts";
import { ImageError, type ImageUse } from "../../../ports/image-store.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { AgentOptions } from "../../options.ts";
import { ImageHolders, type CopyOptions, type ImageHoldersPorts } from "./image-holders.ts";
import { LoadForwarding } from "./load-forwarding.ts";
import { covers, digestReference, isDeleted, runsOn } from "./load-index.ts";
import { LoadRecord, type LoadRecordPorts } from "./load-record.ts";
import { LoadResolver } from "./load-resolver.ts";
import {
  desiredImages,
  historyImages,
  inheritedLoads,
  neededLoads,
  prunableLoads,
  resticImages,
} from "./load-use.ts";
import { locateAll } from "../../fleet/listings.ts";

export type LoadedImagesPorts = Omit<LoadRecordPorts, "recordChanged"> &
  Omit<ImageHoldersPorts, "record" | "resolver" | "assignNamespaces"> & {
    readonly deployments: () => Promise<readonly ListedDeployment[]>;
    /** Returns the images that only the undo of a release needs. */
    readonly releaseImages: (namespace: string) => Promise<readonly string[]>;
  };

type Options = Pick<AgentOptions, "name" | "architecture" | "policy">;

const deleteTimeoutMs = 10_000;
const settlePollMs = 100;

export class LoadedImages {
  readonly #listeners: (() => void)[] = [];
  readonly record: LoadRecord;
  readonly resolver: LoadResolver;
  readonly holders: ImageHolders;
  readonly forwarding: LoadForwarding;
  readonly #ports: LoadedImagesPorts;
  readonly #options: Options;

  constructor(ports: LoadedImagesPorts, options: Options) {
    this.#ports = ports;
    this.#options = options;
    const recordChanged = (): void => {
      this.holders.watch();
      for (const listener of this.#listeners) listener();
    };
    const record = (this.record = new LoadRecord({ ...ports, recordChanged }));
    const resolver = (this.resolver = new LoadResolver({ ...ports, record }, options.architecture));
    const assignNamespaces = (): Promise<void> =>
      this.#assignNamespaces().catch((error: unknown) =>
        ports.logger.debug("cannot assign the loaded images to namespaces yet", { error: String(error) }),
      );
    this.holders = new ImageHolders({ ...ports, record, resolver, assignNamespaces }, options.policy);
    ports.images.grantLoads((reference) => {
      const loads = record.index.loadsOf(reference);
      return loads.length === 0 ? undefined : loads.flatMap(({ namespaces = [allNamespaces] }) => namespaces);
    });
    this.forwarding = new LoadForwarding({
      ...ports,
      refusal: (reference) => this.holders.refusal({ reference }),
      publish: (...args) => this.publish(...args),
    });
    ports.discovery.serve(methods.deleteLoadedImage, ({ bytes }) => bytes > 0);
    ports.peers.handle(methods.deleteLoadedImage, async (_from, { reference, otherTags = [] }) => ({
      bytes: await this.#deleteCopies([reference, ...otherTags]),
    }));
  }

  /** Whether this node gossips `hasLoadedImages`. */
  get isAdvertised(): boolean {
    return this.record.index.entries.length > 0;
  }

  /** A node with protocol 6 would drop a load's namespaces. */
  get recordsNamespaces(): boolean {
    return this.#ports.discovery.behind(7).length === 0;
  }

  /** Calls `listener` after the fleet's record of loaded images has changed. */
  listen(listener: () => void): void {
    this.#listeners.push(listener);
  }

  close(): void {
    this.forwarding.close();
    this.holders.close();
    this.record.close();
  }

  /** Makes an image that this node has just loaded available to the fleet, unless `local` is set. */
  async publish(
    image: Image,
    options: LoadOptions & CopyOptions,
    signal: AbortSignal,
  ): Promise<ImageDistribution> {
    const { clock, membership } = this.#ports;
    const { reference, digest, sizeBytes } = image;
    const { local = false, build = false, namespace } = options;
    if (local) return this.#keepLocal(reference, []);
    if (!digestReference(image).endsWith(digest))
      return this.#keepLocal(reference, [
        "other machines cannot fetch the image by this name; load it under a tag",
      ]);
    while (!membership.isSettled && !signal.aborted) await pause(clock, settlePollMs);
    signal.throwIfAborted();
    const architecture = image.config.isWasm === true ? wasmArchitecture : this.#options.architecture;
    const owners = namespace !== undefined && this.recordsNamespaces ? { namespaces: [namespace] } : {};
    const load = { reference, digest, architecture, sizeBytes, ...owners };
    const entry = await this.record.add(load, build, () => this.#pinnedImages());
    await this.record.setOverridden(reference, false);
    const { nodes, failures } = await this.holders.replicate(entry, options);
    return {
      isLocal: false,
      nodes: this.#namesOf(nodes),
      warnings: [...failures, ...this.#missingVariants(entry)],
    };
  }

  async list(namespaces?: readonly string[]): Promise<readonly LoadedImage[]> {
    await this.record.catchUp();
    const { index } = this.record;
    const current = index.current().filter((entry) => isVisibleTo(entry, namespaces));
    const shown = (load: LoadEntry): Pick<TagLoad, "namespaces"> =>
      omitUndefined({
        namespaces: load.namespaces?.filter((one) => isVisibleTo({ namespaces: [one] }, namespaces)),
      });
    const ids = current.flatMap(({ holders }) => holders);
    const { rows } = await locateAll(this.#ports.discovery, ids);
    const alive = rows.filter(({ status }) => status === "alive");
    const images = current.map(async (entry) => {
      const { reference, digest, architecture, sizeBytes, holders } = entry;
      const loads = await this.resolver.loadsOf(reference, namespaces);
      return {
        reference,
        digest,
        architecture,
        sizeBytes,
        ...shown(entry),
        loadedAtMs: isBuild(entry) ? entry.version : entry.loadedAtMs,
        ...(loads[0] === undefined || isBuild(loads[0]) ? {} : { pinDigest: loads[0].digest }),
        loads: loads.map((load) => ({ digest: load.digest, loadedAtMs: load.loadedAtMs, ...shown(load) })),
        nodes: alive.flatMap(({ id, name }) => (holders.includes(id) ? [name] : [])).toSorted(),
      };
    });
    return Promise.all(images);
  }

  /** Makes the tag refer to its registry again. Versions that have pinned the loaded image keep it. */
  async withdraw(tag: string): Promise<void> {
    await this.record.read();
    if (this.record.index.currentOf(tag).length > 0)
      await this.record.withdraw(this.record.index.loadsOf(tag));
  }

  /** Removes a loaded tag, or a replaced load by its digest, from the fleet. Returns undefined for other images. */
  async remove(reference: string): Promise<PruneReport | undefined> {
    const { images } = this.#ports;
    await this.record.read();
    if (this.record.isOverridden(reference)) {
      const report = (await images.find(reference)) && (await images.remove(reference));
      await this.record.setOverridden(reference, false);
      if (report !== undefined) return report;
    }
    if (this.record.index.currentOf(reference).length === 0) {
      const replaced = await this.#unusedReplaced(reference);
      if (replaced.length > 0) return { images: [reference], bytes: await this.#removeLoads(replaced) };
      this.#refuseHeld(reference);
      // A script may remove the tag on each machine in turn, and its first command has deleted all copies.
      const wasLoaded = this.record.index.loadsOf(reference)[0]?.isRemoved === true;
      return wasLoaded && (await images.find(reference)) === undefined ? { images: [], bytes: 0 } : undefined;
    }
    await this.#refuseUsed(reference);
    // After `pull: always`, this node's tag may refer to the registry's image.
    const local = await images.find(reference);
    const isPulled =
      local !== undefined && (await images.pinOf(reference, local.digest))?.origin === "registry";
    const pulledBytes = isPulled ? (await images.remove(reference)).bytes : 0;
    const bytes = await this.#removeLoads(this.record.index.loadsOf(reference));
    return { images: [reference], bytes: bytes + pulledBytes };
  }

  /** Removes the loads that no version of a deployment needs from the fleet. */
  async prune(): Promise<PruneReport> {
    await this.record.read();
    const needed = await this.#pinnedImages();
    const { index } = this.record;
    const unneeded = prunableLoads(index, needed, (load) => this.record.knownForMs(load));
    // The removal of such a load would hide an older current one. Without holders, it is an ordinary unused image.
    const hiding = unneeded.filter((load) => index.hiddenBy(load).some((one) => !unneeded.includes(one)));
    for (const load of hiding) await this.record.setHolders(load, []);
    const loads = unneeded.filter((load) => !hiding.includes(load));
    const names = loads.map((load) => (index.isCurrent(load) ? load.reference : digestReference(load)));
    return { images: [...new Set(names)], bytes: await this.#removeLoads(loads) };
  }

  /**
   * Adds the images that this node holds for the fleet, and those that it runs for pins of other architectures.
   * A replaced load that a rollback needs is in no registry, so even a full disk keeps it.
   */
  protect(use: ImageUse): ImageUse {
    const withVariants = (references: Iterable<string>): readonly string[] =>
      [...references].flatMap((reference) => {
        const [load] = this.record.index.loadsOf(reference);
        const own = load && this.resolver.ownVariant(load);
        return own === undefined || own === load ? [reference] : [reference, digestReference(own)];
      });
    const { index } = this.record;
    const kept = withVariants(use.kept ?? []);
    const replaced = kept.filter((one) =>
      index.loadsOf(one).some((load) => !isDeleted(load) && !index.isCurrent(load)),
    );
    const held = this.#copies().map(digestReference);
    return { ...use, references: [...withVariants(use.references), ...held, ...replaced], kept };
  }

  /**
   * Corrects the store's view of local images. A copy for the fleet is in use only if `use` lists it, and an
   * image is replaced if a newer one was loaded on another node.
   */
  withStatus(images: readonly StoredImage[], use: ImageUse): readonly StoredImage[] {
    const { index } = this.record;
    const held = new Set(this.#copies().map(({ digest }) => digest));
    const named = [...use.references, ...(use.kept ?? [])].flatMap((one) => index.loadsOf(one).slice(0, 1));
    const used = new Set([...use.digests, ...named.map((load) => this.resolver.ownVariant(load)?.digest)]);
    return images.map((image) => {
      const { reference, digest } = image;
      const current = index.currentOf(reference).filter((entry) => runsOn(entry, this.#options.architecture));
      const isOutdated =
        current.length > 0 &&
        current.every((one) => one.digest !== digest) &&
        !this.record.isOverridden(reference);
      const isInUse = image.isInUse && (!held.has(digest) || used.has(digest));
      return { ...image, isInUse, isReplaced: image.isReplaced || isOutdated };
    });
  }

  /** A holder also keeps replaced loads until a prune, because it cannot see whether a release needs them. */
  #copies(): readonly LoadEntry[] {
    return this.record.index.entries.filter(({ holders }) => holders.includes(this.#ports.peers.self));
  }

  async #keepLocal(reference: string, warnings: readonly string[]): Promise<ImageDistribution> {
    await this.record.catchUp();
    await this.record.setOverridden(reference, true);
    return { isLocal: true, nodes: [this.#options.name], warnings };
  }

  /** Returns a warning for each architecture of the fleet that has no image of this name. */
  #missingVariants(load: LoadEntry): readonly string[] {
    const current = this.record.index.currentOf(load.reference, (one) => covers(one, load));
    const unfit = this.#ports
      .fleet()
      .alive.filter((node) => !current.some((one) => runsOn(one, node.architecture)));
    return [...new Set(unfit.map(({ architecture }) => architecture))].map(
      (architecture) =>
        `${architecture} machines cannot run the image; to use them, load a build for ${architecture} under the same name`,
    );
  }

  #namesOf(nodes: readonly NodeId[]): readonly string[] {
    return nodes.map((id) => this.#ports.membership.member(id)?.name ?? id).toSorted();
  }

  #refuseHeld(reference: string): void {
    const loads = this.record.index.loadsOf(reference);
    const held = this.holders.held().find((entry) => loads.includes(entry));
    if (held === undefined) return;
    throw new ProblemError({
      code: "conflict",
      message: `this node keeps ${reference} as one of the fleet's copies of ${held.reference}`,
      next: `to remove the image from the fleet, remove ${held.reference}`,
    });
  }

  /** Returns all deployments. Rejects unless each leader responds, because another member's state may be old. */
  async #views(consequence: string): Promise<readonly DeploymentView[]> {
    const views = allKnown(await this.#ports.deployments(), consequence);
    const stale = views.find(({ freshness }) => freshness.source !== "steward");
    if (stale !== undefined) throw new ProblemError(unknownProblem(stale, consequence));
    return views;
  }

  /** Returns the images that any version of a deployment or any release needs, by namespace. */
  async #pinnedByNamespace(): Promise<ReadonlyMap<string, readonly string[]>> {
    const views = await this.#views("Muster cannot determine which loaded images it needs");
    const ofView = (view: DeploymentView) => [
      ...historyImages(view),
      ...resticImages(this.record.index, view),
    ];
    const images = new Map<string, readonly string[]>();
    // Only the list of a single namespace fails if it is incomplete.
    for (const [namespace, own] of Map.groupBy(views, (view) => view.namespace))
      images.set(namespace, [...own.flatMap(ofView), ...(await this.#ports.releaseImages(namespace))]);
    return images;
  }

  async #pinnedImages(): Promise<readonly string[]> {
    return [...(await this.#pinnedByNamespace()).values()].flat();
  }

  /** Once all nodes have protocol 7, a holder limits the loads of protocol 6 to the namespaces that use them. */
  async #assignNamespaces(): Promise<void> {
    const isOpen = ({ namespaces }: LoadEntry): boolean => namespaces === undefined;
    if (!this.#copies().some(isOpen) || !this.recordsNamespaces) return;
    const pinned = [...(await this.#pinnedByNamespace())];
    const { index } = this.record;
    const users = pinned.map(([namespace, images]) => ({ namespace, loads: inheritedLoads(index, images) }));
    await this.record.setNamespaces(index.entries.filter(isOpen), (load) =>
      users.flatMap(({ namespace, loads }) => (loads.has(load) ? namespace : [])).toSorted(),
    );
  }

  /** Returns the loads of `NAME@DIGEST` if they are replaced, and at most a rollback needs them. */
  async #unusedReplaced(reference: string): Promise<readonly LoadEntry[]> {
    const { index } = this.record;
    const loads = isTag(reference) ? [] : index.loadsOf(reference).filter((load) => !isDeleted(load));
    if (loads.length === 0 || loads.some((one) => index.hiddenBy(one).length > 0)) return [];
    const views = await this.#views(`Muster cannot determine whether it needs ${reference}`);
    const needed = neededLoads(index, views.flatMap(desiredImages));
    return loads.some((one) => needed.has(one)) ? [] : loads;
  }

  async #refuseUsed(tag: string): Promise<void> {
    const views = allKnown(
      await this.#ports.deployments(),
      `Muster cannot determine whether it needs ${tag}`,
    );
    const { index } = this.record;
    const loads = new Set(index.loadsOf(tag));
    const users = views.filter(({ spec, pins, heldUpdate }) =>
      [...imagesOf(spec.template), ...loadedPins(heldUpdate?.pins).map(pinnedReference)].some(
        (image) =>
          pinFor(pins, image)?.origin !== "registry" && index.loadsOf(image).some((one) => loads.has(one)),
      ),
    );
    if (users.length === 0) return;
    throw new ProblemError({
      code: "conflict",
      message: `the loaded image ${tag} is in use by ${users.map(deploymentName).join(", ")}`,
      ...advise`delete or change those deployments first; ${{ kind: "pull-image" }} switches the name back to its registry`,
    });
  }

  /** Marks loads as removed, deletes their copies on the reachable nodes, and returns the bytes freed. */
  async #removeLoads(loads: readonly LoadEntry[]): Promise<number> {
    const [reference, ...otherTags] = new Set(loads.map((load) => load.reference));
    if (reference === undefined) return 0;
    // On a full disk, the record can be stored only after the images are gone.
    const isStored = await this.record.remove(loads).then(
      () => true,
      () => false,
    );
    const ownBytes = await this.#deleteCopies([reference, ...otherTags]);
    if (!isStored) await this.record.remove(loads);
    const selection = { statuses: ["alive"], timeoutMs: deleteTimeoutMs } as const;
    const { rows } = await this.#ports.discovery.query(
      methods.deleteLoadedImage,
      { reference, otherTags },
      selection,
    );
    return rows.reduce((sum, { response }) => sum + response.bytes, ownBytes);
  }

  /** Deletes this node's unused images of the tags' removed loads, and returns the number of bytes freed. */
  async #deleteCopies(tags: readonly string[]): Promise<number> {
    const { images } = this.#ports;
    const { index } = this.record;
    const loads = new Set(tags.flatMap((tag) => index.loadsOf(tag)));
    let bytes = 0;
    for (const { reference, digest } of await images.list()) {
      const tag = index.loadsOf(reference).find((entry) => loads.has(entry))?.reference;
      if (tag === undefined || !this.resolver.isRemoved({ image: tag, digest })) continue;
      try {
        bytes += (await images.remove(reference)).bytes;
      } catch (error) {
        if (!(error instanceof ImageError)) throw error;
      }
    }
    return bytes;
  }
}
