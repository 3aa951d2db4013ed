/** Determines which loads the fleet's deployments need, and which may be pruned. */
import type { LoadEntry } from "../../../core/directory/kinds/loaded-images.ts";
import { imagesOf, mainContainer } from "../../../model/deployment/template.ts";
import { pulledName, splitVersion } from "../../../model/images/image-name.ts";
import { isBuild } from "../../../model/images/load-choice.ts";
import { isTag, pinFor, pinnedReference, type Pin } from "../../../model/images/pin.ts";
import type { DeploymentView, FormerVersionView } from "../../../model/views.ts";
import { commandName } from "../../../model/problems/advice-text.ts";
import { ImageError } from "../../../ports/image-store.ts";
import { covers, digestReference, isDeleted, type LoadIndex } from "./load-index.ts";

/** How long a new load may wait for its first deployment. */
const undeployedKeptMs = 60 * 60_000;

/** Returns the images of the current version and a held update, as `NAME@DIGEST` or as an unpinned tag. */
export function desiredImages({ spec, pins, heldUpdate }: DeploymentView): readonly string[] {
  return [...withDigests(imagesOf(spec.template), pins), ...(heldUpdate ? versionImages(heldUpdate) : [])];
}

/** Like `desiredImages`, plus the images of the former versions. */
export function historyImages(view: DeploymentView): readonly string[] {
  return [...desiredImages(view), ...(view.rollout?.former ?? []).flatMap(versionImages)];
}

function versionImages(version: Pick<FormerVersionView, "images" | "allImages" | "pins">): readonly string[] {
  return withDigests(version.allImages ?? version.images.split(" ", 1), version.pins);
}

function withDigests(images: readonly string[], pins: readonly Pin[] = []): readonly string[] {
  return [...pins.map(pinnedReference), ...images.filter((image) => pinFor(pins, image) === undefined)];
}

/** Returns the loads that `references` need, on any architecture. */
export function neededLoads(index: LoadIndex, references: readonly string[]): ReadonlySet<LoadEntry> {
  return index.neededBy(
    references.flatMap((one) => (isTag(one) ? index.heldOf(one).map(digestReference) : one)),
  );
}

/**
 * Returns the loads of protocol 6 that a namespace keeps: the ones that it needs, and each `image load` of their
 * tags. A restart may take such a load, and it stands in for a pinned image that is not available.
 */
export function inheritedLoads(index: LoadIndex, references: readonly string[]): ReadonlySet<LoadEntry> {
  const loads = references.flatMap((one) =>
    index.heldOf(one.replace(/@.*/, "")).filter((load) => !isBuild(load)),
  );
  return neededLoads(index, [...references, ...loads.map(digestReference)]);
}

/** Returns the loaded restic images of a backup add-on, which a deployment names only during a backup. */
export function resticImages(index: LoadIndex, { spec: { template } }: DeploymentView): readonly string[] {
  if (template.labels["muster.program"] !== "backup") return [];
  const given = mainContainer(template).command?.flatMap(
    (word) => /^restic-image=(.+)/.exec(word)?.[1] ?? [],
  );
  const tags = index.entries.map(({ reference }) => reference);
  return given?.length ? given : tags.filter((tag) => tag.includes("restic/restic:"));
}

/**
 * Returns the loads that no version needs. A tag that is still needed also keeps its newest images in that namespace. A recent
 * load stays unless a later load of its repository is needed, because an apply may be about to deploy it.
 * `ageMs` returns a lower bound of a load's age.
 */
export function prunableLoads(
  index: LoadIndex,
  references: readonly string[],
  ageMs: (load: LoadEntry) => number,
): readonly LoadEntry[] {
  const loadedMs = ({ version, loadedAtMs }: LoadEntry): number => Math.max(version, loadedAtMs);
  const repositoryOf = ({ reference }: LoadEntry): string => pulledName(splitVersion(reference).name);
  const needed = [...neededLoads(index, references)];
  const neededOf = Map.groupBy(needed, repositoryOf);
  const loads = index.entries.filter((load) => !isDeleted(load));
  const undeployed = loads.filter(
    (load) =>
      ageMs(load) < undeployedKeptMs &&
      (neededOf.get(repositoryOf(load)) ?? []).every((one) => loadedMs(one) < loadedMs(load)),
  );
  const kept = new Set(
    [...needed, ...undeployed].flatMap((load) => [
      ...index.loadsOf(digestReference(load)),
      ...index.heldOf(load.reference).filter((one) => covers(one, load) || covers(load, one)),
    ]),
  );
  return loads.filter((load) => !kept.has(load));
}

/** Rethrows an error. A full disk has already lost its unused images, so its error names the remaining remedy. */
export function throwWithPruneHint(error: unknown): never {
  if (!(error instanceof ImageError && error.info.code === "disk-full")) throw error;
  const hint = `${commandName("prune-loaded-images")} removes old builds`;
  throw new ImageError(`${error.message}; ${hint}`, error.info, { cause: error });
}
