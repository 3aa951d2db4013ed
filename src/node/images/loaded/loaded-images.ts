/** The fleet-wide part of the image requests: publishing, listing and removing loaded images. */
import type { LoadOptions } from "../../../api/images.ts";
import type { LoadEntry } from "../../../core/directory/kinds/loaded-images.ts";
import { allKnown, type ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { imagesOf } from "../../../model/deployment/template.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Image, PruneReport, StoredImage } from "../../../model/images/image.ts";
import {
  wasmArchitecture,
  type ImageDistribution,
  type LoadedImage,
} from "../../../model/images/loaded-image.ts";
import { isTag, pinFor, pinnedReference } from "../../../model/images/pin.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { pause } from "../../../ports/clock.ts";
import { ImageError, type ImageUse } from "../../../ports/image-store.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { AgentOptions } from "../../options.ts";
import { ImageHolders, type CopyOptions, type ImageHoldersPorts } from "./image-holders.ts";
import { LoadForwarding } from "./load-forwarding.ts";
import { digestReference, runsOn } from "./load-index.ts";
import { LoadRecord, type LoadRecordPorts } from "./load-record.ts";
import { LoadResolver } from "./load-resolver.ts";
import { locateAll } from "../../fleet/listings.ts";

export type LoadedImagesPorts = Omit<LoadRecordPorts, "recordChanged"> &
  Omit<ImageHoldersPorts, "record" | "resolver"> & {
    readonly deployments: () => Promise<readonly ListedDeployment[]>;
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
    this.holders = new ImageHolders({ ...ports, record, resolver }, options.policy);
    this.forwarding = new LoadForwarding({
      ...ports,
      refusal: (reference) => this.holders.refusal({ reference }),
      publish: (image, build, signal) => this.publish(image, { build }, signal),
    });
    ports.discovery.serve(methods.deleteLoadedImage, ({ bytes }) => bytes > 0);
    ports.peers.handle(methods.deleteLoadedImage, async (_from, { reference }) => ({
      bytes: await this.#deleteCopies(reference),
    }));
  }

  /** Whether this node gossips `hasLoadedImages`. */
  get isAdvertised(): boolean {
    return this.record.index.entries.length > 0;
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
    const { local = false, build = false } = options;
    if (local) return this.#keepLocal(reference, []);
    if (!digestReference(image).endsWith(digest))
      return this.#keepLocal(reference, [
        "other machines cannot fetch the image by this name; load it under a tag",
      ]);
    while (!membership.isSettled && !signal.aborted) await pause(clock, settlePollMs);
    signal.throwIfAborted();
    const architecture = image.config.isWasm === true ? wasmArchitecture : this.#options.architecture;
    const entry = await this.record.add({ reference, digest, architecture, sizeBytes }, build, () =>
      this.#pinnedImages(),
    );
    await this.record.setOverridden(reference, false);
    const { nodes, failures } = await this.holders.replicate(entry, options);
    return {
      isLocal: false,
      nodes: this.#namesOf(nodes),
      warnings: [...failures, ...this.#missingVariants(entry)],
    };
  }

  async list(): Promise<readonly LoadedImage[]> {
    await this.record.catchUp();
    const { index } = this.record;
    const ids = index.current().flatMap(({ holders }) => holders);
    const { rows } = await locateAll(this.#ports.discovery, ids);
    const alive = rows.filter(({ status }) => status === "alive");
    return index.current().map(({ reference, digest, architecture, sizeBytes, loadedAtMs, holders }) => ({
      reference,
      digest,
      architecture,
      sizeBytes,
      loadedAtMs,
      ...(this.record.isOverridden(reference)
        ? {}
        : { pinDigest: index.currentOf(reference)[0]?.digest ?? digest }),
      nodes: alive.flatMap(({ id, name }) => (holders.includes(id) ? [name] : [])).toSorted(),
    }));
  }

  /** Makes the tag refer to its registry again. Versions that have pinned the loaded image keep it. */
  async withdraw(tag: string): Promise<void> {
    await this.record.read();
    if (this.record.index.currentOf(tag).length > 0) await this.record.remove(tag);
  }

  /** Removes a loaded tag and its copies from the fleet. Returns undefined if the tag is not loaded. */
  async remove(reference: string): Promise<PruneReport | undefined> {
    const { discovery, images } = this.#ports;
    await this.record.read();
    if (this.record.isOverridden(reference)) {
      const report = (await images.find(reference)) && (await images.remove(reference));
      await this.record.setOverridden(reference, false);
      if (report !== undefined) return report;
    }
    if (this.record.index.currentOf(reference).length === 0) {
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
    await this.record.remove(reference);
    const selection = { statuses: ["alive"], timeoutMs: deleteTimeoutMs } as const;
    const { rows } = await discovery.query(methods.deleteLoadedImage, { reference }, selection);
    return {
      images: [reference],
      bytes: rows.reduce((sum, { response }) => sum + response.bytes, pulledBytes),
    };
  }

  /** Adds the images that this node holds for the fleet, and those that it runs for pins of other architectures. */
  protect(use: ImageUse): ImageUse {
    const withVariants = (references: Iterable<string>): readonly string[] =>
      [...references].flatMap((reference) => {
        const [load] = this.record.index.loadsOf(reference);
        const own = load && this.resolver.ownVariant(load);
        return own === undefined || own === load ? [reference] : [reference, digestReference(own)];
      });
    const references = [...withVariants(use.references), ...this.holders.held().map(digestReference)];
    return { ...use, references, kept: withVariants(use.kept ?? []) };
  }

  /**
   * Corrects the store's view of local images. A copy for the fleet is in use only if `use` lists it, and an
   * image is replaced if a newer one was loaded on another node.
   */
  withStatus(images: readonly StoredImage[], use: ImageUse): readonly StoredImage[] {
    const { index } = this.record;
    const held = new Set(this.holders.held().map(({ digest }) => digest));
    const named = [...use.references, ...(use.kept ?? [])].flatMap((one) => index.loadsOf(one).slice(0, 1));
    const used = new Set([...use.digests, ...named.map((load) => this.resolver.ownVariant(load)?.digest)]);
    return images.map((image) => {
      const { reference, digest } = image;
      const current = index.currentOf(reference).find((entry) => runsOn(entry, this.#options.architecture));
      const isOutdated =
        current !== undefined && current.digest !== digest && !this.record.isOverridden(reference);
      const isInUse = image.isInUse && (!held.has(digest) || used.has(digest));
      return { ...image, isInUse, isReplaced: image.isReplaced || isOutdated };
    });
  }

  async #keepLocal(reference: string, warnings: readonly string[]): Promise<ImageDistribution> {
    await this.record.catchUp();
    await this.record.setOverridden(reference, true);
    return { isLocal: true, nodes: [this.#options.name], warnings };
  }

  /** Returns a warning for each architecture of the fleet that has no image of this name. */
  #missingVariants({ reference }: LoadEntry): readonly string[] {
    const current = this.record.index.currentOf(reference);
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

  /** Returns the images that the current and retained versions of all deployments name by digest. */
  async #pinnedImages(): Promise<readonly string[]> {
    const views = allKnown(
      await this.#ports.deployments(),
      "Muster cannot determine which old load to forget",
    );
    return views.flatMap((view) => [
      ...imagesOf(view.spec.template).filter((image) => !isTag(image)),
      ...[view, ...(view.rollout?.former ?? [])].flatMap(({ pins = [] }) => pins.map(pinnedReference)),
    ]);
  }

  async #refuseUsed(tag: string): Promise<void> {
    const views = allKnown(
      await this.#ports.deployments(),
      `Muster cannot determine whether it needs ${tag}`,
    );
    const { index } = this.record;
    const loads = new Set(index.loadsOf(tag));
    const users = views.filter(({ spec, pins }) =>
      imagesOf(spec.template).some(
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

  /** Deletes this node's unused images of a removed tag, and returns the number of bytes freed. */
  async #deleteCopies(tag: string): Promise<number> {
    const { images } = this.#ports;
    const loads = new Set(this.record.index.loadsOf(tag));
    let bytes = 0;
    for (const { reference, digest } of await images.list()) {
      const isOfTag = this.record.index.loadsOf(reference).some((entry) => loads.has(entry));
      if (!isOfTag || !this.resolver.isRemoved({ image: tag, digest })) continue;
      try {
        bytes += (await images.remove(reference)).bytes;
      } catch (error) {
        if (!(error instanceof ImageError)) throw error;
      }
    }
    return bytes;
  }
}
