/** Chooses the references under which an archive's images are added to the image index. */
import { ImageError } from "../../../../ports/image-store.ts";
import { type ImageReference, parseReference } from "../reference.ts";
import type { ArchivedImage } from "./image-archive.ts";

export interface NamedImage {
  readonly image: ArchivedImage;
  readonly reference: ImageReference;
}

/**
 * Returns each image with the references to store it under. `name` is the user's `--name`:
 * - Without `name`, each image keeps its names from the archive.
 * - If `name` has no tag and there are several images, it becomes the repository of all, and each keeps its
 *   own tag.
 * - Otherwise `name` is given to the only image, or to the only unnamed image.
 *
 * `path` is used in error messages. Throws ImageError `bad-reference`.
 */
export function namedImages(
  images: readonly ArchivedImage[],
  path: string,
  name: string | undefined,
): readonly NamedImage[] {
  return namesOf(images, path, name).flatMap(({ image, names }) =>
    names.map((text) => ({ image, reference: parseReference(text) })),
  );
}

function namesOf(
  images: readonly ArchivedImage[],
  path: string,
  name: string | undefined,
): readonly ArchivedNames[] {
  const nameless = images.filter((image) => fullNamesOf(image).length === 0);
  const [first] = nameless;
  if (name === undefined) {
    if (first === undefined) return images.map((image) => ({ image, names: fullNamesOf(image) }));
    throw new ImageError(
      `the image ${first.names[0] ?? first.digest} in ${path} has no repository name: specify a name, as in --name registry.example/app:1`,
      { code: "bad-reference", reference: "", detail: "the archive has no name for it" },
    );
  }
  if (images.length > 1 && !/@sha256:|:[^/]*$/.test(name))
    return images.map((image) => ({ image, names: tagsOf(image).map((tag) => `${name}:${tag}`) }));
  const [imageToName, ...others] = images.length === 1 ? images : nameless;
  if (imageToName === undefined || others.length > 0)
    throw new ImageError(
      `${path} has ${images.length} images, but ${name} can name only one: give a name without a tag, so that each image keeps its own tag`,
      {
        code: "bad-reference",
        reference: name,
        detail: "a tag for several images",
      },
    );
  return images.map((image) => ({ image, names: image === imageToName ? [name] : fullNamesOf(image) }));
}

interface ArchivedNames {
  readonly image: ArchivedImage;
  readonly names: readonly string[];
}

/** Returns the image's names that include a repository, and omits bare tags such as `1.0`. */
function fullNamesOf({ names }: ArchivedImage): readonly string[] {
  return names.filter((name) => /[/:]/.test(name));
}

function tagsOf({ names }: ArchivedImage): readonly string[] {
  return names.length === 0 ? ["latest"] : names.map((name) => name.replace(/^.*[/:]/, ""));
}
