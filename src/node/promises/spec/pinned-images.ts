/**
 * Selects a container's image on this node. If the deployment's version has a pin, the pinned digest is used
 * even if the tag now points to another image. A pin's `origin` says whether the image came from a registry
 * or was loaded on a node from an archive.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { PromiseTableRecord } from "../../../core/supervisor/promises/records.ts";
import { commandName, reloadImageCommand } from "../../../model/problems/advice-text.ts";
import type { Image } from "../../../model/images/image.ts";
import { isTag, pinnedReference, shortDigest, type Pin } from "../../../model/images/pin.ts";
import type { ContainerTemplate, DeploymentSpec } from "../../../model/deployment/spec.ts";
import { needsImages } from "../../../model/deployment/template.ts";
import { ImageError, type ImageStore } from "../../../ports/image-store.ts";
import type { NodeId } from "../../../model/ids.ts";
import { isRegistryFailure, type PeerImages } from "../../images/peer-images.ts";
import { digestReference } from "../../images/loaded/load-index.ts";
import type { LoadResolver } from "../../images/loaded/load-resolver.ts";
import { throwWithPruneHint } from "../../images/loaded/load-use.ts";
import { mayUseImage, type PullAccess } from "../../../model/images/pull-access.ts";
import { loginsOf } from "../../../model/storage/config-set.ts";
import type { FileSeal } from "../../identity/file-seal.ts";

type Images = Pick<ImageStore, "find" | "ensure" | "pinOf">;
type Wanted = Pick<ContainerTemplate, "image" | "pull">;

export interface PinnedImage {
  readonly image: Image;
  /** The pin that identifies the image. Undefined if the template itself specifies a digest. */
  readonly pin?: Pin;
}

export interface ImageSources {
  readonly images: Images;
  readonly loads: LoadResolver;
  readonly namespace: string;
  /** Whether new images are standby copies. */
  readonly isStandby?: boolean;
}

export interface ImageSourcePorts extends Omit<ImageSources, "namespace"> {
  readonly peerImages: Pick<PeerImages, "ensure">;
  readonly seal: FileSeal;
}

type Puller = Pick<DeploymentSpec, "namespace" | "template">;

export function pullAccessOf({ namespace, template }: Puller, seal: FileSeal): PullAccess {
  const logins = loginsOf(template).map(({ registry = "", content }) => {
    const [user = "", ...rest] = (seal.open(content) ?? "").split(":");
    return { registry, user, password: rest.join(":") };
  });
  return { namespace, logins };
}

/**
 * Returns the sources as one deployment sees them: with its logins, and without other namespaces' images.
 * `holders` are asked before the registry.
 */
export function sourcesFor(
  { images, loads, peerImages, seal }: ImageSourcePorts,
  puller: Puller,
  {
    holders = [],
    isStandby = false,
  }: { readonly holders?: readonly NodeId[]; readonly isStandby?: boolean } = {},
): ImageSources {
  return {
    loads,
    isStandby,
    namespace: puller.namespace,
    images: {
      find: (reference) =>
        images.find(reference).then((one) => (one && mayUseImage(one, puller.namespace) ? one : undefined)),
      ensure: async (reference, options) => {
        for (const { content } of loginsOf(puller.template)) seal.requireKeyOf(content);
        return peerImages.ensure(
          reference,
          { ...options, isStandby, access: pullAccessOf(puller, seal) },
          holders,
        );
      },
      pinOf: (tag, digest) => images.pinOf(tag, digest),
    },
  };
}

/** Returns whether `ensurePinned` would download nothing. */
export async function hasPinned(
  sources: ImageSources,
  wanted: Wanted,
  pin: Pin | undefined,
): Promise<boolean> {
  if (asksRegistry(wanted, pin)) return false;
  const { images, loads, namespace } = sources;
  const load = await loads.resolve(wanted.image, [namespace], pin);
  if (load === undefined) return (await findPinned(sources, wanted, pin)) !== undefined;
  const own = loads.ownVariant(load);
  return own !== undefined && (await images.find(digestReference(own))) !== undefined;
}

/** Returns the pinned image, from this node, other nodes or its registry. Rejects with ImageError. */
export async function ensurePinned(
  sources: ImageSources,
  wanted: Wanted,
  pin: Pin | undefined,
  signal: AbortSignal,
): Promise<PinnedImage> {
  if (asksRegistry(wanted, pin))
    return pullPinned(sources, wanted, pin, signal).catch(async (error: unknown) => {
      if (!isRegistryFailure(error)) throwWithPruneHint(error);
      const loaded = await ensureLoaded(sources, wanted, pin, signal);
      if (loaded === undefined) throw error;
      return loaded;
    });
  return (
    (await ensureLoaded(sources, wanted, pin, signal)) ??
    (await findPinned(sources, wanted, pin)) ??
    (await pullPinned(sources, wanted, pin, signal).catch((error: unknown) =>
      throwWithHint(sources, wanted, error),
    ))
  );
}

/** Rethrows the error of a pull. If only other namespaces have loaded the image, says how to load it for this one. */
async function throwWithHint(
  { loads, namespace }: ImageSources,
  { image }: Wanted,
  error: unknown,
): Promise<never> {
  const all = await loads.loadsOf(image, undefined);
  const isForeign = all.length > 0 && !all.some((load) => mayUseImage(load, namespace));
  if (!(isForeign && error instanceof ImageError)) throwWithPruneHint(error);
  const command = reloadImageCommand(image, namespace);
  const message = `${image} is not loaded for the namespace ${namespace}; an operator can load it with ${command}`;
  throw new ImageError(`${error.message}; ${message}`, error.info, { cause: error });
}

function asksRegistry({ image, pull }: Wanted, pin: Pin | undefined): boolean {
  return pin === undefined && pull === "always" && isTag(image);
}

/** Returns the image if it was loaded for the fleet. */
async function ensureLoaded(
  sources: ImageSources,
  wanted: Wanted,
  pin: Pin | undefined,
  signal: AbortSignal,
): Promise<PinnedImage | undefined> {
  const { loads, namespace } = sources;
  const load = await loads.resolve(wanted.image, [namespace], pin);
  if (load === undefined) return undefined;
  // A machine of another architecture may have loaded its own image of that name.
  const named = loads.ownVariant(load) === undefined ? await findNamed(sources, wanted) : undefined;
  if (named?.pin?.origin === "node") return named;
  const image = { ...(await loads.ensure(load, signal, sources.isStandby)), reference: wanted.image };
  return isTag(wanted.image)
    ? { image, pin: { image: wanted.image, digest: load.digest, origin: "node" } }
    : { image };
}

/** Returns a suitable local image, without contacting a registry. */
async function findPinned(
  sources: ImageSources,
  wanted: Wanted,
  pin: Pin | undefined,
): Promise<PinnedImage | undefined> {
  const { images } = sources;
  if (pin === undefined) return wanted.pull === "always" ? undefined : findNamed(sources, wanted);
  const image = await images.find(pinnedReference(pin));
  if (image !== undefined) return withOrigin(images, image, pin);
  const named = pin.origin === "registry" ? undefined : await findNamed(sources, wanted);
  return named?.pin?.origin === "node" ? named : undefined;
}

async function pullPinned(
  sources: ImageSources,
  wanted: Wanted,
  pin: Pin | undefined,
  signal: AbortSignal,
): Promise<PinnedImage> {
  const { images } = sources;
  const { image: reference, pull } = wanted;
  if (pin !== undefined && pin.origin !== "node") {
    try {
      return await withOrigin(
        images,
        await images.ensure(reference, { signal, pull, digest: pin.digest }),
        pin,
      );
    } catch (error) {
      if (!(error instanceof ImageError) || signal.aborted) throw error;
      // The pull failed. Fall back to the image with the same name if that image was loaded from an
      // archive, or if the pin's origin is unknown. This lets a node run without access to the registry.
      const loaded = await ensureLoaded(sources, wanted, undefined, signal).catch(() => undefined);
      const named = loaded ?? (await findNamed(sources, wanted));
      if (named !== undefined && (pin.origin === "unknown" || named.pin?.origin === "node")) return named;
      if (error.info.code !== "not-found") throw error;
      if (pin.origin === "registry") throw pinnedImageGoneError(pin, error);
    }
  }
  // `findPinned` has rejected a local image of that name if the image comes from a build or a removed load.
  const isLeftOver =
    (await images.find(reference)) !== undefined && (await findNamed(sources, wanted)) === undefined;
  if (isLeftOver && pull === "never")
    throw new ImageError(`the loaded image ${reference} was removed, or was built for other deployments`, {
      code: "not-here",
      reference,
    });
  return withPin(
    images,
    wanted,
    await images.ensure(reference, { signal, pull: isLeftOver ? "always" : pull }),
  );
}

/**
 * Adds the pins that a stored promise lacks. The record has the image digests, but only the image store knows where
 * each image came from, so a migration cannot do this.
 */
export async function withPins(images: Images, record: PromiseTableRecord): Promise<PromiseTableRecord> {
  if (record.kind !== "promise" || !needsImages(record.terms.template)) return record;
  const { initContainers, containers } = record.terms.template;
  const all = [...initContainers, ...containers];
  const entries = record.containers.map(async (entry, at) => {
    const wanted = all[at];
    if (wanted === undefined || entry.imageDigest === undefined || entry.pin !== undefined) return entry;
    // Errors are ignored, because running containers must be adopted even if the image store is unreadable.
    const pin = await pinOf(images, wanted, entry.imageDigest).catch(() => undefined);
    return pin === undefined ? entry : { ...entry, pin };
  });
  return { ...record, containers: await Promise.all(entries) };
}

/** Returns the local image that has the wanted name, unless it comes from a build or a removed load. */
export async function findNamed(
  { images, loads, namespace }: ImageSources,
  wanted: Wanted,
): Promise<PinnedImage | undefined> {
  const image = await images.find(wanted.image);
  if (image === undefined || !mayUseImage(image, namespace)) return undefined;
  const local = { image: wanted.image, digest: image.digest };
  const isHidden =
    isTag(wanted.image) && (loads.isRemoved(local) || (await loads.needsPin(local, [namespace])));
  if (isHidden && (await images.pinOf(wanted.image, image.digest))?.origin === "node") return undefined;
  return withPin(images, wanted, image);
}

/**
 * Returns the image with its pin. If the pin's origin is `unknown` and this node pulled the image from a
 * registry, the origin becomes `registry`.
 */
async function withOrigin(images: Images, image: Image, pin: Pin): Promise<PinnedImage> {
  const own = pin.origin === "unknown" ? await images.pinOf(pin.image, image.digest) : undefined;
  return { image, pin: own?.origin === "registry" ? { ...pin, origin: "registry" } : pin };
}

async function withPin(images: Images, wanted: Wanted, image: Image): Promise<PinnedImage> {
  const pin = await pinOf(images, wanted, image.digest);
  return pin === undefined ? { image } : { image, pin };
}

async function pinOf(images: Images, { image, pull }: Wanted, digest: string): Promise<Pin | undefined> {
  const pin = isTag(image) ? await images.pinOf(image, digest) : undefined;
  return pin !== undefined && pull === "never" ? { ...pin, origin: "node" } : pin;
}

/**
 * Returns the error for a pinned image that the registry has deleted. The code `not-here` blames the node
 * instead of the spec, because another node may still have the image.
 */
function pinnedImageGoneError(pin: Pin, cause: ImageError): ImageError {
  return new ImageError(
    causeText("pinned-image-gone", {
      image: pin.image,
      digest: shortDigest(pin.digest),
      command: commandName("restart"),
    }),
    { code: "not-here", reference: pinnedReference(pin) },
    { cause },
  );
}
