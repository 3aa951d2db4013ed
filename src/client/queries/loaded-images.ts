/** The list of loaded images, for commands that also work without it. */
import { canonicalReference } from "../../model/images/image-name.ts";
import type { LoadedImage, TagLoad } from "../../model/images/loaded-image.ts";
import { mayUseImage } from "../../model/images/pull-access.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { MusterClient } from "../muster-client.ts";

/** Returns no images if the agent refuses the request. */
export async function loadedImagesOf(client: MusterClient): Promise<readonly LoadedImage[]> {
  return (await client.loadedImages().catch(ignoreRefusal)) ?? [];
}

/** Returns the loads of a tag that a namespace may use, newest first. */
export function loadsOfTag(
  loaded: readonly LoadedImage[],
  tag: string,
  namespace: string,
): readonly TagLoad[] {
  const image = loaded.find(({ reference }) => canonicalReference(reference) === canonicalReference(tag));
  if (image?.loads !== undefined) return image.loads.filter((load) => mayUseImage(load, namespace));
  return image?.pinDigest === undefined ? [] : [{ digest: image.pinDigest, loadedAtMs: image.loadedAtMs }];
}
