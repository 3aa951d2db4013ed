/** Which image a container gets on this node: that of its version's pin, wherever the tag has gone since. */
import type { BookRecord } from "../../core/keeper/messages.ts";
import { commandName } from "../../model/advice-words.ts";
import type { Image } from "../../model/images/image.ts";
import { isTag, pinnedReference, shortDigest, type Pin } from "../../model/images/pin.ts";
import type { ContainerTemplate } from "../../model/spec.ts";
import { needsImages } from "../../model/template.ts";
import { ImageError, type ImageStore } from "../../ports/image-store.ts";

type Wanted = Pick<ContainerTemplate, "image" | "pull">;

export interface PinnedImage {
  readonly image: Image;
  /** By which it is found again; undefined where the template names a digest itself. */
  readonly pin?: Pin;
}

/** What is here and will do, without asking anybody. */
export async function findPinned(
  images: ImageStore,
  wanted: Wanted,
  pin: Pin | undefined,
): Promise<PinnedImage | undefined> {
  if (pin === undefined) return wanted.pull === "always" ? undefined : findNamed(images, wanted);
  const image = await images.find(pinnedReference(pin));
  if (image !== undefined) return withOrigin(images, image, pin);
  const named = pin.origin === "registry" ? undefined : await findNamed(images, wanted);
  return named?.pin?.origin === "node" ? named : undefined;
}

/** Rejects with ImageError. */
export async function ensurePinned(
  images: ImageStore,
  wanted: Wanted,
  pin: Pin | undefined,
  signal: AbortSignal,
): Promise<PinnedImage> {
  const found = await findPinned(images, wanted, pin);
  if (found !== undefined) return found;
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
      // A machine without a way to the registry runs what it was given by an archive.
      const named = await findNamed(images, wanted);
      if (named !== undefined && (pin.origin === "unknown" || named.pin?.origin === "node")) return named;
      if (error.info.code !== "not-found") throw error;
      if (pin.origin === "registry") throw dropped(pin, error);
    }
  }
  return withPin(images, wanted, await images.ensure(reference, { signal, pull }));
}

/** The book of a release that knew no pins says which images its containers have, and the store where they are from. */
export async function withPins(images: ImageStore, record: BookRecord): Promise<BookRecord> {
  if (record.kind !== "promise" || !needsImages(record.terms.template)) return record;
  const { initContainers, containers } = record.terms.template;
  const all = [...initContainers, ...containers];
  const entries = record.containers.map(async (entry, at) => {
    const wanted = all[at];
    if (wanted === undefined || entry.imageDigest === undefined || entry.pin !== undefined) return entry;
    // What runs is adopted also when the store cannot be read.
    const pin = await pinOf(images, wanted, entry.imageDigest).catch(() => undefined);
    return pin === undefined ? entry : { ...entry, pin };
  });
  return { ...record, containers: await Promise.all(entries) };
}

/** What this node has under the name. */
export async function findNamed(images: ImageStore, wanted: Wanted): Promise<PinnedImage | undefined> {
  const image = await images.find(wanted.image);
  return image === undefined ? undefined : withPin(images, wanted, image);
}

/** What a registry has given is known to be there. */
async function withOrigin(images: ImageStore, image: Image, pin: Pin): Promise<PinnedImage> {
  const own = pin.origin === "unknown" ? await images.pinOf(pin.image, image.digest) : undefined;
  return { image, pin: own?.origin === "registry" ? { ...pin, origin: "registry" } : pin };
}

async function withPin(images: ImageStore, wanted: Wanted, image: Image): Promise<PinnedImage> {
  const pin = await pinOf(images, wanted, image.digest);
  return pin === undefined ? { image } : { image, pin };
}

async function pinOf(images: ImageStore, { image, pull }: Wanted, digest: string): Promise<Pin | undefined> {
  const pin = isTag(image) ? await images.pinOf(image, digest) : undefined;
  return pin !== undefined && pull === "never" ? { ...pin, origin: "node" } : pin;
}

/** No fault of the declaration: another machine may have it still. */
function dropped(pin: Pin, cause: ImageError): ImageError {
  return new ImageError(
    `the registry no longer has the ${pin.image} of this version (${shortDigest(pin.digest)}); ${commandName("restart")} --pull always takes what the tag means now`,
    { code: "not-here", reference: pinnedReference(pin) },
    { cause },
  );
}
