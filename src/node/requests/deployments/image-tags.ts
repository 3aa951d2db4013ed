/**
 * Resolution of image tags to digests, using the fleet's loaded images, the registries, and the images that a
 * user has pulled or loaded on this node.
 */
import type { CohortState } from "../../../core/cohort/state.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { isSuperseded } from "../../../model/images/loaded-image.ts";
import { ok, type Outcome } from "../../../model/outcome.ts";
import {
  distinctPins,
  pinFor,
  pinsField,
  taggedOf,
  type Pin,
  type ResolvedTag,
} from "../../../model/images/pin.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { baseHash } from "../../../model/deployment/spec-version.ts";
import type { DeploymentSpec, ReplicaTemplate } from "../../../model/deployment/spec.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { Clock } from "../../../ports/clock.ts";
import { ImageError, type ImageStore } from "../../../ports/image-store.ts";
import { templateHashOf } from "../../../wire/encoding/digest.ts";
import type { NodeImages } from "../../containers/node-images.ts";
import { findNamed } from "../../promises/spec/pinned-images.ts";
import type { LoadResolver } from "../../images/loaded/load-resolver.ts";

export interface TagsPorts {
  readonly clock: Clock;
  readonly images: ImageStore;
  readonly loads: LoadResolver;
  readonly nodeImages: Pick<NodeImages, "broughtAtMs">;
}

/** The deployment's current state, from this node's cohort member or from the leader. */
export type CurrentDeployment = CohortState | DeploymentView;

interface WithPins {
  readonly pins?: readonly Pin[];
}

/**
 * Registry timeout. It is short, because a user is waiting and most requests can proceed without the digest.
 */
const registryTimeoutMs = 2_000;

/** Resolves all tags concurrently. */
export async function resolveTags(
  ports: TagsPorts,
  tags: readonly string[],
): Promise<Outcome<readonly ResolvedTag[], Problem>> {
  const { clock, images } = ports;
  const abort = new AbortController();
  const late = Promise.withResolvers<Omit<ResolvedTag, "image">>();
  const cancel = clock.at(clock.now() + registryTimeoutMs, () =>
    late.resolve({ message: `its registry did not respond within ${registryTimeoutMs / 1_000} s` }),
  );
  const resolveTag = async (image: string): Promise<ResolvedTag> => {
    const pending = images.digestOf(image, abort.signal).then(
      (digest) => ({ digest }),
      (error: unknown) => ({ message: errorMessage(error) }),
    );
    const resolved = { image, ...(await Promise.race([pending, late.promise])) };
    return (await ports.loads.lastLoadOf(image)) === undefined ? resolved : { ...resolved, isLoaded: true };
  };
  try {
    return ok(await Promise.all([...new Set(tags)].map(resolveTag)));
  } finally {
    cancel();
    abort.abort();
  }
}

/**
 * Adds the pins of the template's loaded images, for the tags that the request does not pin. With `pull:
 * always`, the first replica tries the registry instead.
 */
export async function withLoadedPins(
  { loads }: TagsPorts,
  template: ReplicaTemplate,
  { pins = [] }: WithPins,
  current: WithPins & { readonly sinceMs: number } = { sinceMs: 0 },
): Promise<WithPins> {
  const all = [...pins];
  for (const { image } of taggedOf(template).filter(({ pull }) => pull !== "always")) {
    const load = await loads.lastLoadOf(image);
    if (load !== undefined && !isSuperseded(load.loadedAtMs, pinFor(current.pins, image), current.sinceMs))
      all.push(load.pin);
  }
  return pinsField(distinctPins(all));
}

/** Returns the pins for a new deployment. */
export function firstPins({ template }: DeploymentSpec, { pins = [] }: WithPins): WithPins {
  const own = pins.filter(({ image }) => taggedOf(template).some((one) => one.image === image));
  return pinsField(distinctPins(own));
}

/**
 * Returns the pins for a change, or for a restart if `declared` is undefined. Locally pulled or loaded images
 * are pinned only if the change creates a new version anyway.
 */
export async function nextPins(
  ports: TagsPorts,
  declared: DeploymentSpec | undefined,
  held: CurrentDeployment | undefined,
  { pins = [] }: WithPins,
): Promise<WithPins> {
  if (held === undefined) return pinsField(pins);
  if (declared !== undefined && templateHashOf(declared.template) === baseHash(held.templateHash))
    return pinsField(pins);
  const sinceMs = held.rollout?.declaredMs ?? ("declaredMs" in held ? held.declaredMs : 0);
  const { template } = declared ?? held.spec;
  const current = {
    sinceMs,
    ...pinsField("declaredMs" in held ? held.pins.get(held.templateHash) : held.pins),
  };
  const { pins: fleetPins = [] } = await withLoadedPins(ports, template, { pins }, current);
  return pinsField(distinctPins([...fleetPins, ...(await localImagePins(ports, template, sinceMs))]));
}

/**
 * Returns pins for images that a user pulled or loaded on this node since the current version was declared.
 * The user expects the tags to refer to those images.
 */
async function localImagePins(
  ports: TagsPorts,
  template: ReplicaTemplate,
  sinceMs: number,
): Promise<readonly Pin[]> {
  const pins: Pin[] = [];
  for (const container of taggedOf(template).filter(({ pull }) => pull !== "always")) {
    const named = await findNamed(ports, container).catch((error: unknown) => {
      if (error instanceof ImageError) return undefined;
      throw error;
    });
    if (named?.pin !== undefined && (ports.nodeImages.broughtAtMs(named.image.digest) ?? 0) > sinceMs)
      pins.push(named.pin);
  }
  return pins;
}
