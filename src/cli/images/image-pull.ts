/** `muster image pull`, and progress output for long image operations. */
import type { ImageEvent } from "../../api/images.ts";
import { defined } from "../../model/assert.ts";
import type { Image, PullProgress } from "../../model/images/image.ts";
import type { CliContext } from "../terminal/console.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { ImageCommand } from "./image-command.ts";
import { formatSize, shortDigest } from "./image-format.ts";
import { ProgressLine } from "../terminal/progress-line.ts";
import { connect, show } from "../root.ts";

export function registerImagePull(image: ImageCommand, context: CliContext): void {
  image
    .command("pull")
    .description("pull an image from its registry, or update it if it is already on this node")
    .argument("<reference>", "such as nginx:1.27 or registry.example/app@sha256:...")
    .action(async (reference, _options, command) => {
      const flags = command.optsWithGlobals();
      const signal = context.console.interrupted;
      const events = connect(flags, context).pullImage(reference, { pull: "always", signal });
      const [pulled] = await imagesOf(events, `pulling ${reference}`, context);
      await show(context, flags, defined(pulled, "the image that was pulled"), formatImage);
    });
}

export function formatImage(image: Image): string {
  return `${image.reference}  ${shortDigest(image.digest)}  ${formatSize(image.sizeBytes)}\n`;
}

/** Consumes all events and returns the resulting images. Shows a progress line on a terminal. */
export async function imagesOf(
  events: AsyncIterable<ImageEvent>,
  what: string,
  context: CliContext,
): Promise<readonly Image[]> {
  const images: Image[] = [];
  const line = new ProgressLine(context);
  try {
    for await (const event of events)
      if (event.kind === "done") images.push(event.image);
      else await line.show(`${what}: ${formatProgress(event.progress)}`);
  } finally {
    await line.clear();
  }
  if (context.console.interrupted.aborted)
    throw new CommandFailure({
      code: "interrupted",
      message: `${what} was interrupted`,
      next: "completed layers are kept, so the next attempt transfers only the remaining layers",
    });
  return images;
}

function formatProgress({ bytes, bytesTotal, layersDone, layersTotal }: PullProgress): string {
  const percent = bytesTotal === 0 ? 100 : Math.floor((bytes / bytesTotal) * 100);
  return `${percent} % of ${formatSize(bytesTotal)}, ${layersDone} of ${layersTotal} layers`;
}
