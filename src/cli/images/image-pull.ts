/** `muster image pull`, and progress output for long image operations. */
import type { ImageEvent } from "../../api/images.ts";
import { defined } from "../../model/assert.ts";
import type { Image, PullProgress } from "../../model/images/image.ts";
import type { CliContext } from "../terminal/console.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { ImageCommand } from "./image-command.ts";
import { formatSize } from "./image-format.ts";
import { ProgressLine } from "../terminal/progress-line.ts";
import { connect, show } from "../root.ts";
import type { ImageDistribution } from "../../model/images/loaded-image.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { canonicalReference } from "../../model/images/image-name.ts";
import { loadedImagesOf } from "../../client/queries/loaded-images.ts";
import { shortDigest } from "../../model/images/pin.ts";

export function registerImagePull(image: ImageCommand, context: CliContext): void {
  image
    .command("pull")
    .description("pull an image from its registry, or update it if it is already on this node")
    .argument("<reference>", "such as nginx:1.27 or registry.example/app@sha256:...")
    .action(async (reference, _options, command) => {
      const flags = command.optsWithGlobals();
      const signal = context.console.interrupted;
      const client = connect(flags, context);
      const loaded = await loadedImagesOf(client);
      const events = client.pullImage(reference, { pull: "always", signal });
      const [pulled] = await imagesOf(events, `pulling ${reference}`, context);
      await show(context, flags, defined(pulled, "the image that was pulled"), formatImage);
      if (loaded.some((one) => canonicalReference(one.reference) === canonicalReference(reference)))
        await context.console.writeError(
          `note: ${reference} now means the registry's image instead of the loaded one, on all machines\n`,
        );
    });
}

export type ImageResult = Image & { readonly distribution?: ImageDistribution };

export function formatImage({ distribution, ...image }: ImageResult): string {
  const nodes = distribution === undefined ? "" : `  on ${distribution.nodes.join(", ")}`;
  const scope = distribution?.isLocal === true ? " only" : "";
  return `${image.reference}  ${shortDigest(image.digest)}  ${formatSize(image.sizeBytes)}${nodes}${scope}\n`;
}

/** Returns the events' images, and shows progress on a terminal. `next` is the advice after an interruption. */
export async function imagesOf(
  events: AsyncIterable<ImageEvent>,
  what: string,
  context: CliContext,
  next = "completed layers are kept, so the next attempt transfers only the remaining layers",
): Promise<readonly ImageResult[]> {
  const images: ImageResult[] = [];
  const line = new ProgressLine(context);
  try {
    for await (const event of events)
      if (event.kind === "done")
        images.push({ ...event.image, ...omitUndefined({ distribution: event.distribution }) });
      else await line.show(`${what}: ${formatProgress(event.progress)}`);
  } finally {
    await line.clear();
  }
  if (context.console.interrupted.aborted)
    throw new CommandFailure({ code: "interrupted", message: `${what} was interrupted`, next });
  return images;
}

export function formatProgress({ bytes, bytesTotal, layersDone, layersTotal }: PullProgress): string {
  const percent = bytesTotal === 0 ? 100 : Math.floor((bytes / bytesTotal) * 100);
  return `${percent} % of ${formatSize(bytesTotal)}, ${layersDone} of ${layersTotal} layers`;
}
