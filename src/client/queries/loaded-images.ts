/** The list of loaded images, for commands that also work without it. */
import type { LoadedImage } from "../../model/images/loaded-image.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { MusterClient } from "../muster-client.ts";

/** Returns no images if the agent refuses the request, as an agent of an earlier release does. */
export async function loadedImagesOf(client: MusterClient): Promise<readonly LoadedImage[]> {
  return client.loadedImages().catch((error: unknown) => {
    if (error instanceof ProblemError) return [];
    throw error;
  });
}
