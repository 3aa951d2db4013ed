/** `muster image ...`: manages the images of the node that serves the request. */
import type { ImageDetails, PruneReport, StoredImage } from "../../model/images/image.ts";
import type { CliContext } from "../terminal/console.ts";
import { registerImageArchives } from "./image-archive.ts";
import { createImageCommand, type ImageCommand } from "./image-command.ts";
import { registerImagePull } from "./image-pull.ts";
import { formatSize } from "./image-format.ts";
import { connect, type Program, show } from "../root.ts";
import { formatFacts, formatTable } from "../terminal/table.ts";
import { formatAge } from "../../format/duration.ts";
import type { LoadedImage } from "../../model/images/loaded-image.ts";
import { loadedImagesOf } from "../../client/queries/loaded-images.ts";
import { shortDigest } from "../../model/images/pin.ts";

export function registerImage(program: Program, context: CliContext): void {
  const image = createImageCommand(program);
  registerQueries(image, context);
  registerImagePull(image, context);
  registerImageArchives(image, context);
  registerRemovals(image, context);
}

function registerQueries(image: ImageCommand, context: CliContext): void {
  image
    .command("ls")
    .description("list the images on this node, and the images loaded for the fleet")
    .option("--loaded", "list only the images loaded for the fleet")
    .action(async (options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      if (options.loaded === true) return show(context, flags, await client.loadedImages(), formatLoaded);
      const images = await client.images();
      const loaded = await loadedImagesOf(client);
      const below = loaded.length === 0 ? "" : `\n${formatLoaded(loaded)}`;
      await show(context, flags, images, (local) => formatImages(local) + below);
    });
  image
    .command("inspect")
    .description("show an image's command, layers and metadata")
    .argument("<reference>", "image name, as listed by muster image ls")
    .action(async (reference, _options, command) => {
      const flags = command.optsWithGlobals();
      await show(context, flags, await connect(flags, context).image(reference), formatDetails);
    });
}

function registerRemovals(image: ImageCommand, context: CliContext): void {
  image
    .command("rm")
    .description("remove unused images by name: a pulled image from this node, a loaded image from the fleet")
    .argument("<reference...>", "image name, as listed by muster image ls")
    .action(async (references, _options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const reports: PruneReport[] = [];
      const failures: unknown[] = [];
      for (const reference of references)
        await client.removeImage(reference).then(
          (report) => reports.push(report),
          (error: unknown) => failures.push(error),
        );
      const together = {
        images: reports.flatMap(({ images }) => images),
        bytes: reports.reduce((sum, { bytes }) => sum + bytes, 0),
      };
      // Print the successful removals before reporting the first failure.
      if (reports.length > 0) await show(context, flags, together, formatReport);
      if (failures.length > 0) throw failures[0];
    });
  image
    .command("prune")
    .description("remove dangling image data that no image name refers to")
    .option(
      "--all",
      "remove every image that no deployment on this node needs, except the fleet's copies of loaded images",
    )
    .option(
      "--loaded",
      "also remove, from the whole fleet, the loaded images that no deployment runs or can roll back to",
    )
    .action(async (options, command) => {
      const flags = command.optsWithGlobals();
      const report = await connect(flags, context).pruneImages({ all: false, ...options });
      await show(context, flags, report, formatReport);
      if (options.loaded === true && report.images.length === 0 && flags.json !== true)
        await context.console.writeError(
          "note: the remaining loaded images are new, in use, or kept for rollbacks; muster image rm removes an image that only a rollback needs\n",
        );
    });
}

function formatImages(images: readonly StoredImage[]): string {
  const byName = images.toSorted((a, b) => (a.reference < b.reference ? -1 : 1));
  return formatTable(
    ["IMAGE", "DIGEST", "SIZE", "PULLED", "STATUS"],
    byName.map((image) => [
      image.reference,
      shortDigest(image.digest),
      formatSize(image.sizeBytes),
      image.pulledAtMs === 0 ? "" : `${formatAge(Date.now() - image.pulledAtMs)} ago`,
      [
        image.isInUse ? "in use" : "unused",
        ...(image.isStandby ? ["standby"] : image.isReplaced ? ["replaced"] : []),
      ].join(", "),
    ]),
  );
}

function formatLoaded(images: readonly LoadedImage[]): string {
  return formatTable(
    ["LOADED IMAGE", "DIGEST", "SIZE", "ARCHITECTURE", "NAMESPACES", "KEPT ON"],
    images
      .toSorted((a, b) => (a.reference < b.reference ? -1 : 1))
      .map(({ reference, digest, sizeBytes, architecture, namespaces = ["*"], nodes }) => [
        reference,
        shortDigest(digest),
        formatSize(sizeBytes),
        architecture,
        namespaces.join(", ") || "none",
        nodes.length === 0 ? "no running machine" : nodes.join(", "),
      ]),
  );
}

function formatDetails(image: ImageDetails): string {
  const { config } = image;
  const args = [...config.entrypoint, ...config.command].map((word) => JSON.stringify(word)).join(" ");
  const labels = Object.entries(image.labels).map(([name, value]) => `${name}=${value}`);
  const facts: [string, string][] = [
    ["image", image.reference],
    ["digest", image.digest],
    ["platform", image.platform],
    ["created", image.created ?? ""],
    ["size", formatSize(image.sizeBytes)],
    ["runs", args],
    ["user", config.user === "" ? "root" : config.user],
    ["directory", config.workingDirectory === "" ? "/" : config.workingDirectory],
    ["stop signal", config.stopSignal ?? "SIGTERM"],
    ["ports", image.exposedPorts.join(", ")],
    ["health check", formatHealthCheck(image)],
    ["volumes", (config.volumes ?? []).join(", ")],
    ["labels", labels.join(", ")],
    ...config.env.map((line): [string, string] => ["environment", line]),
  ];
  const table = formatTable(
    ["LAYER", "UNPACKED", "SIZE"],
    image.layerDetails.map(({ digest, diffId, sizeBytes }) => [
      shortDigest(digest),
      shortDigest(diffId),
      formatSize(sizeBytes),
    ]),
  );
  return `${formatFacts(facts)}\n${table}`;
}

function formatHealthCheck({ healthCheck }: ImageDetails): string {
  if (healthCheck === undefined) return "";
  return healthCheck.command.map((word) => JSON.stringify(word)).join(" ");
}

function formatReport({ images, bytes }: PruneReport): string {
  const lines = images.map((reference) => `removed ${reference}\n`);
  return `${lines.join("")}${formatSize(bytes)} freed\n`;
}
