/** The list of loaded images, for commands that also work without it. */
import { canonicalReference } from "../../model/images/image-name.ts";
import type { LoadedImage, TagLoad } from "../../model/images/loaded-image.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { MusterClient } from "../muster-client.ts";

/** Returns no images if the agent refuses the request, as an agent of an earlier release does. */
export async function loadedImagesOf(client: MusterClient): Promise<readonly LoadedImage[]> {
  return client.loadedImages().catch((error: unknown) => {
    if (error instanceof ProblemError) return [];
    throw error;
  });
}

/** Returns the loads of a tag, newest first. */
export function loadsOfTag(loaded: readonly LoadedImage[], tag: string): readonly TagLoad[] {
  const image = loaded.find(({ reference }) => canonicalReference(reference) === canonicalReference(tag));
  if (image?.loads !== undefined) return image.loads;
  return image?.pinDigest === undefined ? [] : [{ digest: image.pinDigest, loadedAtMs: image.loadedAtMs }];
}
