/**
 * Resolution of image tags to digests, using the fleet's loaded images, the registries, and the images that a
 * user has pulled or loaded on this node.
 */
import type { CohortState } from "../../../core/cohort/state.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { waitingUpdate } from "../../../core/cohort/versions/held-update.ts";
import { allKnown, isKnown, type ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { canonicalReference } from "../../../model/images/image-name.ts";
import { chooseLoad, isBuild, withHeldPins, type PinHistory } from "../../../model/images/load-choice.ts";
import type { TagLoad } from "../../../model/images/loaded-image.ts";
import { ok, type Outcome } from "../../../model/outcome.ts";
import {
  distinctPins,
  haveSameDigests,
  pinFor,
  pinsField,
  taggedOf,
  type Pin,
  type ResolvedTag,
} from "../../../model/images/pin.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { baseHash } from "../../../model/deployment/spec-version.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { Clock } from "../../../ports/clock.ts";
import { ImageError, type ImageStore } from "../../../ports/image-store.ts";
import { templateHashOf } from "../../../wire/encoding/digest.ts";
import type { NodeImages } from "../../containers/node-images.ts";
import { findNamed } from "../../promises/spec/pinned-images.ts";
import type { LoadResolver } from "../../images/loaded/load-resolver.ts";
import type { PullAccess } from "../../../model/images/pull-access.ts";

export interface TagsPorts {
  readonly clock: Clock;
  readonly images: ImageStore;
  readonly loads: LoadResolver;
  readonly nodeImages: Pick<NodeImages, "broughtAtMs">;
  readonly deploymentsIn: (namespace: string) => Promise<readonly ListedDeployment[]>;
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
  access?: PullAccess,
): Promise<Outcome<readonly ResolvedTag[], Problem>> {
  const { clock, images } = ports;
  const abort = new AbortController();
  const late = Promise.withResolvers<Omit<ResolvedTag, "image">>();
  const cancel = clock.at(clock.now() + registryTimeoutMs, () =>
    late.resolve({ message: `its registry did not respond within ${registryTimeoutMs / 1_000} s` }),
  );
  const resolveTag = async (image: string): Promise<ResolvedTag> => {
    const pending = images.digestOf(image, abort.signal, access).then(
      (digest) => ({ digest }),
      (error: unknown) => ({ message: errorMessage(error) }),
    );
    const resolved = { image, ...(await Promise.race([pending, late.promise])) };
    return (await ports.loads.loadsOf(image, undefined)).length === 0
      ? resolved
      : { ...resolved, isLoaded: true };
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
 * always`, the first replica tries the registry instead, unless the deployment already runs a build.
 */
export async function withLoadedPins(
  ports: TagsPorts,
  { namespace, template }: DeploymentSpec,
  { pins = [] }: WithPins,
  history: PinHistory = {},
): Promise<WithPins> {
  const all = [...pins];
  for (const { image, pull } of taggedOf(template)) {
    if (pinFor(all, image) !== undefined) continue;
    const loads = await ports.loads.loadsOf(image, [namespace]);
    const own = pinFor(history.pins, image);
    if (pull === "always" && !isBuild(loads.find(({ digest }) => digest === own?.digest))) continue;
    const digest =
      own === undefined && isBuild(loads[0])
        ? firstChoice(image, loads, await ports.deploymentsIn(namespace))
        : chooseLoad(image, loads, history);
    if (digest !== undefined) all.push({ image, digest, origin: "node" });
  }
  return pinsField(distinctPins(all));
}

/**
 * Chooses for a deployment that has no pin of the tag yet. The deployment follows the tag's most recently
 * changed user in its namespace. The first user in a namespace gets its newest load.
 */
function firstChoice(
  tag: string,
  loads: readonly TagLoad[],
  neighbours: readonly ListedDeployment[],
): string | undefined {
  const users = neighbours
    .filter(isKnown)
    .toSorted((a, b) => (b.rollout?.declaredMs ?? 0) - (a.rollout?.declaredMs ?? 0))
    .flatMap((view) => taggedOf(view.spec.template).map(({ image }) => ({ view, image })))
    .filter(({ image }) => canonicalReference(image) === canonicalReference(tag));
  const user = users.find(({ view, image }) => pinFor(view.pins, image) !== undefined) ?? users[0];
  if (user !== undefined) return chooseLoad(user.image, loads, user.view);
  if (loads.length > 1)
    allKnown(neighbours, `Muster cannot determine which build of ${tag} its namespace runs`);
  return loads[0]?.digest;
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
  { pins = [], runsAgain }: WithPins & { readonly runsAgain?: boolean },
): Promise<WithPins> {
  if (held === undefined) return pinsField(pins);
  const current = pinHistoryOf(held);
  const isSame = declared !== undefined && templateHashOf(declared.template) === baseHash(held.templateHash);
  if (isSame && runsAgain !== true && haveSameDigests(pins, current.pins)) return pinsField(pins);
  const spec = declared ?? held.spec;
  const history = declared === undefined ? current : withHeldPins(current);
  const { pins: fleetPins = [] } = await withLoadedPins(ports, spec, { pins }, history);
  const localPins = isSame ? [] : await localImagePins(ports, spec, current.rollout?.declaredMs ?? 0);
  return pinsField(distinctPins([...fleetPins, ...localPins]));
}

export function pinHistoryOf(held: CurrentDeployment): PinHistory {
  if (!("declaredMs" in held)) return held;
  const pinsOf = ({ templateHash }: { readonly templateHash: string }) =>
    pinsField(held.pins.get(templateHash));
  const { declaredMs } = held.rollout ?? held;
  const former = held.rollout?.former.map(pinsOf) ?? [];
  return { ...pinsOf(held), heldUpdate: waitingUpdate(held), rollout: { declaredMs, former } };
}

/**
 * Returns pins for images that a user pulled or loaded on this node since the current version was declared.
 * The user expects the tags to refer to those images.
 */
async function localImagePins(
  ports: TagsPorts,
  { namespace, template }: DeploymentSpec,
  sinceMs: number,
): Promise<readonly Pin[]> {
  const pins: Pin[] = [];
  for (const container of taggedOf(template).filter(({ pull }) => pull !== "always")) {
    const named = await findNamed({ ...ports, namespace }, container).catch((error: unknown) => {
      if (error instanceof ImageError) return undefined;
      throw error;
    });
    if (named?.pin !== undefined && (ports.nodeImages.broughtAtMs(named.image.digest) ?? 0) > sinceMs)
      pins.push(named.pin);
  }
  return pins;
}
