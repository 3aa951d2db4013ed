/**
 * The image that each node builds from its own Muster executable. The image is named `muster` in a manifest,
 * and `muster@node` in a stored spec. `muster@node` cannot be the name of a registry image, and is not a tag,
 * so it is never pinned or resolved. Plain `muster` in a stored spec means Docker Hub's image.
 */
export const ownImage = "muster@node";

/** The command of an idle container. */
export const pauseSubcommand = "internal-pause";

const written = "muster";

/** Converts a manifest's `image` to the name in a spec. */
export function imageFromManifest(text: string): string {
  return text === written ? ownImage : text;
}

/** The inverse of `imageFromManifest`. */
export function imageAsWritten(image: string): string {
  return image === ownImage ? written : asRegistryImage(image);
}

/**
 * Returns a name that unambiguously refers to a registry image: `muster` becomes Docker Hub's full name. Used
 * for sources that only know registry images, such as Compose files.
 */
export function asRegistryImage(image: string): string {
  return image === written ? `docker.io/library/${written}` : image;
}
