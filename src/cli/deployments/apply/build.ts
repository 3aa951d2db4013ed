/** The first half of `apply --build`: builds the images of Compose services, and loads them into the fleet. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import type { Declared } from "../../../applying/declared.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { loadedImagesOf, loadsOfTag } from "../../../client/queries/loaded-images.ts";
import { deploymentsIn } from "../../../model/deployment/declaration.ts";
import { canonicalReference } from "../../../model/images/image-name.ts";
import { pinnedReference, taggedOf } from "../../../model/images/pin.ts";
import { mayUseImage } from "../../../model/images/pull-access.ts";
import type { LoadedImage } from "../../../model/images/loaded-image.ts";
import { ignoreRefusal, ProblemError } from "../../../model/problems/problem.ts";
import {
  buildImage,
  findBuilder,
  makeBuildDirectory,
  type BuilderName,
  type BuiltImage,
} from "../../images/builder.ts";
import { printLoadWarnings } from "../../images/image-archive.ts";
import { loadArchive } from "../../images/load-archive.ts";
import { formatImage } from "../../images/image-pull.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import type { ImageBuild } from "../../../manifest/compose/services/service-context.ts";

/** `namespaces` are those of the deployments that use the image. */
type NeededBuild = ImageBuild & { readonly namespaces: readonly string[] };
type BuildResult = BuiltImage & { readonly image: string; readonly namespace: string };

interface LoadedBuild {
  readonly image: string;
  readonly digest: string;
}

/** Returns the digest to pin for each canonical image name. Loads nothing unless every build succeeds. */
export async function buildImages(
  client: MusterClient,
  declared: Declared,
  builderName: BuilderName | undefined,
  context: CliContext,
): Promise<ReadonlyMap<string, string>> {
  const builds = neededBuilds(declared);
  const digests = new Map<string, string>();
  if (builds.length === 0) {
    await context.console.writeError("note: nothing to build: no selected service has a build section\n");
    return digests;
  }
  if ((await client.self()).role !== "operator")
    throw new ProblemError({
      code: "forbidden",
      message: "--build needs the operator role, because it loads images onto the machines",
      next: "push the images to a registry, and apply without --build",
    });
  const runnable = await runnableBuilds(client, builds, context);
  const builder = await findBuilder(builderName, context);
  const ownDigests = new Set<string>();
  const directory = makeBuildDirectory(builder);
  try {
    const results: BuildResult[] = [];
    for (const build of runnable)
      for (const architecture of build.architectures) {
        const { image } = build;
        await context.console.writeError(
          `building ${image} for linux/${architecture} with ${builder.name}\n`,
        );
        const folder = join(directory, String(results.length));
        const built = await buildImage(builder, build, { architecture, folder }, context);
        results.push(...build.namespaces.map((namespace) => ({ image, namespace, ...built })));
      }
    for (const { image, digest } of await loadResults(client, results, context)) {
      digests.set(canonicalReference(image), digest);
      ownDigests.add(digest);
    }
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
  const images = await loadedImagesOf(client);
  for (const { reference, architecture, ...owners } of images) {
    const build = runnable.find(({ image }) => canonicalReference(image) === canonicalReference(reference));
    const namespace = build?.namespaces.find((one) => mayUseImage(owners, one));
    if (build === undefined || namespace === undefined) continue;
    // The newest load selects the images of all architectures, but it may belong to a concurrent apply.
    const load = loadsOfTag(images, reference, namespace).find(({ digest }) => ownDigests.has(digest));
    if (load === undefined) continue;
    digests.set(canonicalReference(reference), load.digest);
    if (!build.architectures.includes(architecture))
      await context.console.writeError(
        `warning: ${architecture} machines run an earlier build of ${build.image} until you build it for linux/${architecture}\n`,
      );
  }
  return digests;
}

/** Exports each image ID once, and only if the fleet lacks the image under one of its names. */
async function loadResults(
  client: MusterClient,
  results: readonly BuildResult[],
  context: CliContext,
): Promise<readonly LoadedBuild[]> {
  const { console } = context;
  const inFleet = await loadedImagesOf(client);
  const done: LoadedBuild[] = [];
  const archives = new Map<string, string>();
  const toLoad: (readonly [image: string, path: string, namespace: string])[] = [];
  for (const result of results) {
    const { image, id, namespace } = result;
    const digest = await presentDigest(client, inFleet, result);
    if (digest === undefined) {
      const path = archives.get(id) ?? (await result.exportArchive());
      archives.set(id, path);
      toLoad.push([image, path, namespace]);
    } else {
      done.push({ image, digest });
      await console.writeError(`${image} is unchanged, and the fleet has it\n`);
    }
  }
  const warned = new Set<string>();
  for (const [at, [image, path, namespace]] of toLoad.entries()) {
    const loaded = await loadArchive(
      client,
      { path, label: image },
      { name: image, namespace, build: true },
      context,
    );
    await console.writeError(loaded.map((one) => `loaded ${formatImage(one)}`).join(""));
    done.push(...loaded.map(({ digest }) => ({ image, digest })));
    // An earlier load would warn about the architectures that are still to come.
    if (toLoad[at + 1]?.[0] === image || warned.has(path)) continue;
    warned.add(path);
    await printLoadWarnings(loaded, context);
  }
  return done;
}

/** Returns the digest of the tag's newest load, if that load is this image and the connected node has it. */
async function presentDigest(
  client: MusterClient,
  inFleet: readonly LoadedImage[],
  { image, id, namespace }: BuildResult,
): Promise<string | undefined> {
  const [newest] = loadsOfTag(inFleet, image, namespace);
  if (newest === undefined) return undefined;
  const details = await client.image(pinnedReference({ image, digest: newest.digest })).catch(ignoreRefusal);
  return details?.digest === newest.digest && [details.id, details.digest].includes(id)
    ? newest.digest
    : undefined;
}

/** Drops the platforms that no running machine has, because such a machine must load the image. */
async function runnableBuilds(
  client: MusterClient,
  builds: readonly NeededBuild[],
  { console }: CliContext,
): Promise<readonly NeededBuild[]> {
  const nodes = await client.reachableNodes();
  const isPresent = (wanted: string): boolean =>
    nodes.some(
      ({ status, architecture }) => architecture === wanted && (status === "alive" || status === "suspect"),
    );
  for (const { image, architectures } of builds) {
    if (!architectures.some(isPresent))
      throw new ProblemError({
        code: "unplaceable",
        message: `cannot load ${image}: no running machine has the architecture ${architectures.join(" or ")}`,
        next: "add the platform of your machines to build.platforms",
      });
    for (const absent of architectures.filter((one) => !isPresent(one)))
      await console.writeError(
        `note: skipping linux/${absent} for ${image}: no running machine has that architecture\n`,
      );
  }
  return builds.map((build) => ({ ...build, architectures: build.architectures.filter(isPresent) }));
}

/** Returns one build for each image that a selected deployment uses, in the order of `depends_on`. */
function neededBuilds({ declarations, composed }: Declared): readonly NeededBuild[] {
  const users = (image: string): readonly string[] =>
    deploymentsIn(declarations)
      .filter(({ template }) => taggedOf(template).some((one) => canonicalReference(one.image) === image))
      .map(({ namespace }) => namespace);
  const needed = new Map<string, { readonly service: string; readonly build: ImageBuild }>();
  for (const { name: service } of composed?.specs ?? []) {
    const build = composed?.builds.get(service);
    if (build === undefined) continue;
    const image = canonicalReference(build.image);
    if (users(image).length === 0) continue;
    const first = needed.get(image) ?? { service, build };
    if (!Bun.deepEquals({ ...first.build, image }, { ...build, image }))
      throw usageFailure(
        `${first.service} and ${service} both build ${build.image}, with different settings`,
        "give one of them another image name",
      );
    needed.set(image, first);
  }
  return [...needed].map(([image, { build }]) => ({ ...build, namespaces: [...new Set(users(image))] }));
}
