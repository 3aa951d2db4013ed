/** Reads the summaries of an apply's images, each once. */
import type { MusterClient } from "../../client/muster-client.ts";
import type { ImageSummary } from "../../model/images/image.ts";
import { hasCode } from "../../model/problems/problem.ts";

const readTimeoutMs = 4_000;

/** Resolves to undefined if the image cannot be read in time. */
export type ImageReader = (
  reference: string,
  namespace: string,
) => Promise<ImageSummary | "not-found" | undefined>;

export function imageReader(client: MusterClient): ImageReader {
  const reads = new Map<string, ReturnType<ImageReader>>();
  const read: ImageReader = (reference, namespace) =>
    client
      .withTimeout(readTimeoutMs)
      .imagePorts(reference, namespace)
      .catch((error: unknown) => (hasCode(error, "not-found") ? "not-found" : undefined));
  return (...args) => reads.getOrInsertComputed(args.join(), () => read(...args));
}
