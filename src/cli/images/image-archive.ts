/** `muster image load|save|push`: imports and exports a node's images. */
import { closeSync, openSync, realpathSync, renameSync, rmSync, statSync, writeSync } from "node:fs";
import { resolve } from "node:path";
import { defined } from "../../model/assert.ts";
import { errorMessage } from "../../model/error-message.ts";
import { spool } from "../../server/http/spooled-archive.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { ImageCommand } from "./image-command.ts";
import { formatImage, imagesOf, type ImageResult } from "./image-pull.ts";
import { formatSize } from "./image-format.ts";
import { pipedArchive } from "./archive-input.ts";
import { loadArchive } from "./load-archive.ts";
import { connect, show } from "../root.ts";
import { allNamespaces } from "../../model/images/pull-access.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";

export function registerImageArchives(image: ImageCommand, context: CliContext): void {
  registerLoad(image, context);
  registerSave(image, context);
  registerPush(image, context);
}

function registerLoad(image: ImageCommand, context: CliContext): void {
  image
    .command("load")
    .description(
      "load images for a namespace, on the whole fleet, from an OCI layout (directory or tar), the output of docker save, or a .wasm file",
    )
    .argument("<archive>", "path on this computer, or - for standard input")
    .option("--name <name>", "name for an image that has no name in the archive")
    .option("-A, --all-namespaces", "let every namespace use the images")
    .option("--local", "load the images on this node only")
    .action(async (archive, options, command) => {
      const flags = command.optsWithGlobals();
      if (options.allNamespaces === true && command.getOptionValueSourceWithGlobals("namespace") === "cli")
        throw usageFailure("-A and -n cannot be combined", "use -n for one namespace, or -A for all");
      const client = connect(flags, context);
      const namespace = options.allNamespaces === true ? allNamespaces : flags.namespace;
      const settings = omitUndefined({ name: options.name, local: options.local, namespace });
      await using spooled =
        archive === "-" ? await spool(pipedArchive(context.console), "standard input") : undefined;
      const path = spooled?.path ?? resolve(archive);
      const images = await loadArchive(client, { path, label: archive }, settings, context, flags);
      await show(context, flags, images, (loaded) => loaded.map(formatImage).join(""));
      await printLoadWarnings(images, context);
    });
}

export async function printLoadWarnings(
  images: readonly ImageResult[],
  { console }: CliContext,
): Promise<void> {
  for (const { reference, distribution } of images)
    for (const warning of distribution?.warnings ?? [])
      await console.writeError(`warning: ${reference}: ${warning}\n`);
}

function registerSave(image: ImageCommand, context: CliContext): void {
  image
    .command("save")
    .description("save images to one archive for muster image load, docker load or skopeo")
    .argument("<reference...>", "image name, as listed by muster image ls")
    .option("-o, --output <file>", "file to write (default: standard output, unless it is a terminal)")
    .action(async (references, options, command) => {
      const flags = command.optsWithGlobals();
      const { output } = options;
      if (output === undefined && context.console.terminal !== undefined)
        throw usageFailure("refusing to write an archive to a terminal", "specify a file with --output FILE");
      const signal = context.console.interrupted;
      const pieces = await connect(flags, context).saveImages(references, signal);
      if (output === undefined) {
        for await (const piece of pieces) await context.console.write(piece);
        return;
      }
      const bytes = await writeAtomically(output, pieces, signal);
      await show(context, flags, { path: resolve(output), bytes }, () => `${output}: ${formatSize(bytes)}\n`);
    });
}

function registerPush(image: ImageCommand, context: CliContext): void {
  image
    .command("push")
    .description("push an image from this node to a registry")
    .argument("<reference>", "image name, as listed by muster image ls")
    .argument("[destination]", "target registry, name and tag (default: the image's own name)")
    .action(async (reference, destination, _options, command) => {
      const flags = command.optsWithGlobals();
      const to = destination ?? reference;
      const signal = context.console.interrupted;
      const events = connect(flags, context).pushImage(reference, { destination: to, signal });
      const [pushed] = await imagesOf(events, `pushing ${to}`, context);
      await show(context, flags, defined(pushed, "the image that was pushed"), formatImage);
    });
}

/**
 * Writes the file atomically and returns its length. An existing file stays until the new one is complete. A
 * pipe or device is written directly.
 */
async function writeAtomically(
  path: string,
  pieces: AsyncIterable<Uint8Array>,
  interrupted: AbortSignal,
): Promise<number> {
  const known = statSync(path, { throwIfNoEntry: false });
  const isFile = known?.isFile() ?? true;
  // Resolve a symlink so that the rename replaces the link's target and not the link.
  const real = known === undefined ? path : realpathSync(path);
  const target = isFile ? `${real}.${Bun.randomUUIDv7()}.part` : path;
  try {
    const bytes = await writeChunks(target, isFile ? "wx" : "w", pieces);
    if (isFile) renameSync(target, real);
    return bytes;
  } catch (error) {
    if (isFile) rmSync(target, { force: true });
    if (interrupted.aborted)
      throw new CommandFailure({ code: "interrupted", message: `writing ${path} was interrupted` });
    const detail = errorMessage(error);
    throw new CommandFailure({ code: "internal", message: `${path} could not be written: ${detail}` });
  }
}

async function writeChunks(
  path: string,
  flags: "w" | "wx",
  pieces: AsyncIterable<Uint8Array>,
): Promise<number> {
  const file = openSync(path, flags, 0o600);
  let bytes = 0;
  try {
    for await (const piece of pieces) {
      for (let at = 0; at < piece.length;) at += writeSync(file, piece, at);
      bytes += piece.length;
    }
  } finally {
    closeSync(file);
  }
  return bytes;
}
