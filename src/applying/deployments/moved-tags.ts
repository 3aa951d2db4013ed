/**
 * Detects image tags that point to a different digest than the running one, and decides which of them an
 * update pulls.
 */
import {
  distinctPins,
  loadedPins,
  pinFor,
  shortDigest,
  taggedOf,
  tagsPerRequestMax,
  tagsToResolve,
  type Pin,
  type ResolvedTag,
} from "../../model/images/pin.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { ApplyOptions } from "../kind.ts";
import type { MovedTag, Note } from "../note.ts";
import { hasSecrets } from "../../model/container/secret-file.ts";
import { hasWithheld } from "../../model/permissions/redaction.ts";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import { canonicalReference } from "../../model/images/image-name.ts";
import { chooseLoad, isBuild, withHeldPins } from "../../model/images/load-choice.ts";
import type { LoadedImage } from "../../model/images/loaded-image.ts";
import { loadedImagesOf, loadsOfTag } from "../../client/queries/loaded-images.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { Key } from "../declared.ts";
import { loginsOf } from "../../model/storage/config-set.ts";

type PullOptions = Pick<ApplyOptions, "pull" | "built">;
type ChosenImage = ResolvedTag & Pick<Pin, "origin">;

export interface MovedTags {
  /** The digests to send with the write. */
  readonly pins: readonly Pin[];
  /** The pinned tags whose new digest differs from the digest in the deployment's current version. */
  readonly moved: readonly MovedTag[];
  readonly notes: readonly Note[];
}

/** Resolves the tags of specs for `plan` and `apply`. `views` has the existing deployments by name. */
export async function tagsOfSpecs(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  views: ReadonlyMap<string, DeploymentView>,
  options: PullOptions,
): Promise<(spec: DeploymentSpec) => MovedTags> {
  const tagged = specs.filter(({ template }) => tagsToResolve(template, false).length > 0);
  const currentPinsOf = (spec: DeploymentSpec): readonly Pin[] => views.get(deploymentName(spec))?.pins ?? [];
  // Returns the tags that the deployment has pinned from a registry. Excludes images that were loaded from an
  // archive, which no registry knows.
  const running = (spec: DeploymentSpec): readonly string[] =>
    tagsToResolve(spec.template, false).filter(
      (tag) => (pinFor(currentPinsOf(spec), tag)?.origin ?? "node") !== "node",
    );
  const builtDigest = (image: string): string | undefined => options.built?.get(canonicalReference(image));
  const imagesOf = (spec: DeploymentSpec): readonly string[] =>
    [...tagsToPull(spec, options), ...running(spec)].filter((image) => builtDigest(image) === undefined);
  const responses = await resolveTags(client, tagged, imagesOf, options);
  const loaded = await loadedImagesFor(client, responses, specs.flatMap(currentPinsOf));
  const results = new Map<string, MovedTags>();
  for (const spec of specs) {
    const view = views.get(deploymentName(spec));
    const pulled = tagsToPull(spec, options);
    // The agent has no logins of a new deployment yet, so its first replica resolves a private tag.
    const isFirstLogin = view === undefined && loginsOf(spec.template).length > 0;
    const resolved = responses.filter(
      ({ image, digest }) => imagesOf(spec).includes(image) && !(isFirstLogin && digest === undefined),
    );
    const own = chooseImages(
      spec,
      resolved,
      pulled,
      (image) => builtDigest(image) ?? loadedDigest(loaded, image, spec, view),
    );
    const loadedTags = own.flatMap(({ image, origin }) => (origin === "node" ? [image] : []));
    // A loaded image is deployed only with a new version.
    const takesLoaded =
      loadedTags.length > 0 && (options.pull !== undefined || (await changesTemplate(client, spec, view)));
    const wanted = [
      ...pulled,
      ...loadedTags.filter((image) => takesLoaded || builtDigest(image) !== undefined),
    ];
    results.set(
      deploymentName(spec),
      withSkippedLoads(compareDigests(own, wanted, currentPinsOf(spec)), loaded, spec),
    );
  }
  return (spec) => results.get(deploymentName(spec)) ?? compareDigests([], [], []);
}

export async function changesTemplate(
  client: MusterClient,
  spec: DeploymentSpec,
  view: DeploymentView | undefined,
): Promise<boolean> {
  if (view === undefined) return true;
  const { template } = await comparable(client, spec, view.spec);
  return templateHashOf(template) !== templateHashOf(view.spec.template);
}

/** Returns `spec` in the form in which the caller reads `deployed`: with its secrets sealed, and masked for a deployer. */
export async function comparable(
  client: MusterClient,
  spec: DeploymentSpec,
  deployed: DeploymentSpec | undefined,
): Promise<DeploymentSpec> {
  return hasSecrets(spec.template) || (deployed && hasWithheld(deployed)) ? client.sealed(spec) : spec;
}

/** Returns the fleet's loaded images. Sends a request only if one of the tags or pins may refer to one. */
async function loadedImagesFor(
  client: MusterClient,
  responses: readonly ResolvedTag[],
  pins: readonly Pin[],
): Promise<readonly LoadedImage[]> {
  const isNeeded =
    responses.some(({ isLoaded }) => isLoaded === true) || pins.some(({ origin }) => origin === "node");
  return isNeeded ? loadedImagesOf(client) : [];
}

/** Returns the loaded image for a new spec. The agent chooses among builds for a tag that has no pin yet. */
export function loadedDigest(
  loaded: readonly LoadedImage[],
  image: string,
  { namespace }: Key,
  view: DeploymentView | undefined,
): string | undefined {
  const [loads, history] = [loadsOfTag(loaded, image, namespace), withHeldPins(view ?? {})];
  if (pinFor(history.pins, image) === undefined && isBuild(loads[0])) return undefined;
  return chooseLoad(image, loads, history);
}

/** Adds a note for each tag whose last `image load` is not deployed because of a rollback. */
function withSkippedLoads(tags: MovedTags, loaded: readonly LoadedImage[], { namespace }: Key): MovedTags {
  const notes = loadedPins(tags.pins).flatMap(({ image, digest }): Note[] => {
    const [last] = loadsOfTag(loaded, image, namespace);
    if (last === undefined || isBuild(last) || last.digest === digest) return [];
    return [{ kind: "load-skipped", image, before: shortDigest(digest), after: shortDigest(last.digest) }];
  });
  return { ...tags, notes: [...tags.notes, ...notes] };
}

/** Prefers the registry's image for the tags in `pulled`, and a loaded image for the spec's other tags. */
function chooseImages(
  { template }: DeploymentSpec,
  responses: readonly ResolvedTag[],
  pulled: readonly string[],
  loadedDigestOf: (image: string) => string | undefined,
): readonly ChosenImage[] {
  return [...new Set(taggedOf(template).map(({ image }) => image))].flatMap((image): ChosenImage[] => {
    const response = responses.find((one) => one.image === image);
    const pulledResponse = pulled.includes(image) ? response : undefined;
    const digest = pulledResponse?.digest === undefined ? loadedDigestOf(image) : undefined;
    if (digest !== undefined) return [{ ...pulledResponse, image, digest, origin: "node" }];
    return response === undefined ? [] : [{ ...response, origin: "registry" }];
  });
}

/** Resolves tags for restarts. If a registry does not respond, the current digest is kept. */
export async function tagsOfRestarts(
  client: MusterClient,
  views: readonly DeploymentView[],
  options: PullOptions,
): Promise<(view: DeploymentView) => MovedTags> {
  const responses = await resolveTags(
    client,
    views.map(({ spec }) => spec),
    (spec) => tagsToPull(spec, options),
    options,
  );
  const loaded =
    options.pull !== undefined
      ? await loadedImagesOf(client)
      : await loadedImagesFor(
          client,
          responses,
          views.flatMap(({ pins = [] }) => pins),
        );
  return (view) => {
    const { spec, pins: held = [] } = view;
    const pulled = tagsToPull(spec, options);
    const resolved = responses.filter(({ image }) => pulled.includes(image));
    const own = chooseImages(spec, resolved, pulled, (image) => {
      const loads = loadsOfTag(loaded, image, spec.namespace);
      const takesNewest = options.pull !== undefined && pinFor(held, image)?.origin !== "registry";
      return takesNewest ? loads[0]?.digest : chooseLoad(image, loads, view);
    });
    const tags = compareDigests(
      own,
      own.map(({ image }) => image),
      held,
    );
    const kept = own.flatMap(({ image, digest }) =>
      digest === undefined ? (pinFor(held, image) ?? []) : [],
    );
    return withSkippedLoads({ ...tags, pins: distinctPins([...tags.pins, ...kept]) }, loaded, spec);
  };
}

/**
 * Like `tagsOfRestarts`, for one deployment. Unless `pull` is set, a read error is ignored here and reported
 * by the restart itself.
 */
export async function tagsOfRestart(
  client: MusterClient,
  key: Key,
  options: PullOptions,
): Promise<MovedTags> {
  const reading = client.inspect(key);
  const view = await (options.pull === undefined ? reading.catch(ignoreRefusal) : reading);
  return view === undefined
    ? compareDigests([], [], [])
    : (await tagsOfRestarts(client, [view], options))(view);
}

/** Returns the notes about changed and unresolved image tags, to show with the result of a write. */
export function tagNotes({ moved, notes }: MovedTags): readonly Note[] {
  return [...moved.map((tag): Note => ({ kind: "image-brought", ...tag })), ...notes];
}

function tagsToPull({ template }: DeploymentSpec, { pull }: PullOptions): readonly string[] {
  return tagsToResolve(template, pull === undefined);
}

/**
 * Resolves the tags at their registries. If the agent rejects the request, throws only when `pull` is set.
 * Throwing is safe, because nothing has been written yet.
 */
async function resolveTags(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  tagsOf: (spec: DeploymentSpec) => readonly string[],
  { pull }: PullOptions,
): Promise<readonly ResolvedTag[]> {
  const responses: ResolvedTag[] = [];
  for (const spec of specs.filter((one) => loginsOf(one.template).length > 0 && tagsOf(one).length > 0)) {
    const pending = client.tags(tagsOf(spec), { namespace: spec.namespace, name: spec.name });
    responses.push(...((await pending.catch(ignoreRefusal)) ?? []));
  }
  const distinct = [...new Set(specs.flatMap(tagsOf))].filter((tag) =>
    responses.every(({ image }) => image !== tag),
  );
  // Send one batch at a time to limit concurrent registry requests: the node resolves all tags of a batch at
  // once.
  for (let from = 0; from < distinct.length; from += tagsPerRequestMax) {
    const pending = client.tags(distinct.slice(from, from + tagsPerRequestMax));
    responses.push(...((await (pull === undefined ? pending.catch(ignoreRefusal) : pending)) ?? []));
  }
  return responses;
}

function compareDigests(
  chosen: readonly ChosenImage[],
  wanted: readonly string[],
  held: readonly Pin[],
): MovedTags {
  const pins: Pin[] = [];
  const moved: MovedTag[] = [];
  const notes: Note[] = [];
  for (const { image, digest, origin, isLoaded, message } of chosen) {
    const isWanted = wanted.includes(image);
    if (digest === undefined) {
      if (!isWanted) continue;
      notes.push({ kind: "tag-not-known", image, reason: message ?? "its registry did not respond" });
      // Without a pin, the first replica would fall back to a loaded image that is older than the running one.
      if (isLoaded === true) pins.push(...held.filter((pin) => pin.image === image));
      continue;
    }
    if (message !== undefined)
      notes.push({ kind: "tag-not-known", image, reason: `${message}; using the loaded image` });
    if (isWanted) pins.push({ image, digest, origin });
    const [before, after] = [shortDigest(pinFor(held, image)?.digest ?? digest), shortDigest(digest)];
    if (before === after) continue;
    if (isWanted) moved.push({ image, before, after });
    else notes.push({ kind: origin === "node" ? "image-loaded" : "image-not-brought", image, before, after });
  }
  return { pins, moved, notes };
}
