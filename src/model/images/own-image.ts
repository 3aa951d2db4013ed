/**
 * The image that each node builds from its own executable. A manifest calls it `muster`. A spec uses a name
 * that no registry image can have, so `muster` in a stored spec still means Docker Hub's image. The name is
 * not a tag, so it is never pinned or resolved.
 */
export const ownImage = "muster@node";

const written = "muster";

/** Converts a manifest's `image` to the name in a spec. */
export function imageMeantBy(text: string): string {
  return text === written ? ownImage : text;
}

/** The inverse of `imageMeantBy`. */
export function imageAsWritten(image: string): string {
  return image === ownImage ? written : ofRegistry(image);
}

/** Converts a name from a source that only knows registry images, such as a Compose file. */
export function ofRegistry(image: string): string {
  return image === written ? `docker.io/library/${written}` : image;
}
