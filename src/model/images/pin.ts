/** Image pins. A tag can move at any time, so a pin fixes its digest for one version of a deployment. */
import type { ContainerTemplate, ReplicaTemplate } from "../deployment/spec.ts";
import { needsImages } from "../deployment/template.ts";

/**
 * The origin of a pinned image. `registry`: every node can pull the image by digest. `node`: the image came
 * from an archive, or no registry may be queried. Other nodes fetch the image if it was loaded for the fleet,
 * and otherwise use their own image of that name.
 * `unknown`: the image was stored by a release that did not record origins.
 */
export const pinOrigins = ["registry", "node", "unknown"] as const;

export interface Pin {
  /** The image name as it appears in the template. */
  readonly image: string;
  /**
   * The digest that the tag resolved to. For a multi-platform image, this is the digest of the OCI index,
   * which all CPU architectures share.
   */
  readonly digest: string;
  readonly origin: (typeof pinOrigins)[number];
}

/** The result of resolving a tag at its registry. */
export interface ResolvedTag {
  readonly image: string;
  /** Undefined if the tag was not resolved. */
  readonly digest?: string;
  /** Set if the fleet also has a loaded image with this tag. */
  readonly isLoaded?: true;
  /** The human-readable reason why the tag was not resolved. */
  readonly message?: string;
}

export function isTag(image: string): boolean {
  return !image.includes("@");
}

/** Returns the containers whose image is a tag, init containers first. */
export function taggedOf(template: ReplicaTemplate): readonly ContainerTemplate[] {
  if (!needsImages(template)) return [];
  return [...template.initContainers, ...template.containers].filter(({ image }) => isTag(image));
}

/** Maximum number of tags in one request to a node. */
export const tagsPerRequestMax = 1_024;

/**
 * Returns the tags that may be resolved at their registry. With `isAlways`, returns only those with `pull:
 * always`.
 */
export function tagsToResolve(template: ReplicaTemplate, isAlways: boolean): readonly string[] {
  const selected = taggedOf(template).filter(({ pull }) => (isAlways ? pull === "always" : pull !== "never"));
  return [...new Set(selected.map(({ image }) => image))];
}

export function pinFor(pins: readonly Pin[] | undefined, image: string): Pin | undefined {
  return pins?.find((pin) => pin.image === image);
}

export function loadedPins(pins: readonly Pin[] = []): readonly Pin[] {
  return pins.filter(({ origin }) => origin === "node");
}

/** Returns the first pin for each image. */
export function distinctPins(pins: readonly Pin[]): readonly Pin[] {
  return pins.filter(({ image }, at) => pins.findIndex((pin) => pin.image === image) === at);
}

/** Returns a `pins` field to spread into an object, or no field if there are no pins. */
export function pinsField(pins: readonly Pin[] | undefined): { readonly pins?: readonly Pin[] } {
  return pins === undefined || pins.length === 0 ? {} : { pins };
}

export function pinnedReference({ image, digest }: Pick<Pin, "image" | "digest">): string {
  return isTag(image) ? `${image}@${digest}` : image;
}

/** Returns the image's name with the digest of its pin, if it has one. */
export function referenceWith(pins: readonly Pin[] | undefined, image: string): string {
  const pin = pinFor(pins, image);
  return pin === undefined ? image : pinnedReference(pin);
}

/** Shortens a digest to 12 digits, which is enough to tell two apart. */
export function shortDigest(digest: string): string {
  return digest.replace("sha256:", "").slice(0, 12);
}

/** Returns whether each tag that both lists pin has the same digest in both. */
export function haveSameDigests(some: readonly Pin[] = [], others: readonly Pin[] = []): boolean {
  return some.every(({ image, digest }) => (pinFor(others, image)?.digest ?? digest) === digest);
}
