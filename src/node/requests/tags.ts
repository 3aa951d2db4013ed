/** What tags mean now, as this node can know it: by their registries, and by what a person has brought here. */
import type { CohortState } from "../../core/cohort/state.ts";
import { errorMessage } from "../../model/error-message.ts";
import { ok, type Outcome } from "../../model/outcome.ts";
import { distinctPins, pinsField, taggedOf, type Pin, type TagAnswer } from "../../model/images/pin.ts";
import type { Problem } from "../../model/problem.ts";
import { hashAlone } from "../../model/spec-version.ts";
import type { DeploymentSpec, ReplicaTemplate } from "../../model/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { Clock } from "../../ports/clock.ts";
import { ImageError, type ImageStore } from "../../ports/image-store.ts";
import { templateHashOf } from "../../wire/digest.ts";
import type { NodeImages } from "../containers/node-images.ts";
import { findNamed } from "../promises/pinned-images.ts";

export interface TagsPorts {
  readonly clock: Clock;
  readonly images: ImageStore;
  readonly nodeImages: Pick<NodeImages, "broughtAtMs">;
}

/** What is declared, as a member or a steward tells it. */
export type Held = CohortState | DeploymentView;

interface WithPins {
  readonly pins?: readonly Pin[];
}

/** Somebody waits, who has mostly asked for something else. */
const patienceMs = 2_000;

/** All at once. */
export async function askTags(
  ports: TagsPorts,
  tags: readonly string[],
): Promise<Outcome<readonly TagAnswer[], Problem>> {
  const { clock, images } = ports;
  const abort = new AbortController();
  const late = Promise.withResolvers<Omit<TagAnswer, "image">>();
  const cancel = clock.at(clock.now() + patienceMs, () =>
    late.resolve({ message: `its registry has not answered within ${patienceMs / 1_000} s` }),
  );
  const ask = async (image: string): Promise<TagAnswer> => {
    const asked = images.digestOf(image, abort.signal).then(
      (digest) => ({ digest }),
      (error: unknown) => ({ message: errorMessage(error) }),
    );
    return { image, ...(await Promise.race([asked, late.promise])) };
  };
  try {
    return ok(await Promise.all([...new Set(tags)].map(ask)));
  } finally {
    cancel();
    abort.abort();
  }
}

/** Those that a cohort is founded with. */
export function firstPins({ template }: DeploymentSpec, { pins = [] }: WithPins): WithPins {
  const own = pins.filter(({ image }) => taggedOf(template).some((one) => one.image === image));
  return pinsField(distinctPins(own));
}

/** Those of a change; without `declared` it is a restart. What was brought here counts for a version that is made anyway. */
export async function nextPins(
  ports: TagsPorts,
  declared: DeploymentSpec | undefined,
  held: Held | undefined,
  { pins = [] }: WithPins,
): Promise<WithPins> {
  if (held === undefined) return pinsField(pins);
  if (declared !== undefined && templateHashOf(declared.template) === hashAlone(held.templateHash))
    return pinsField(pins);
  const sinceMs = held.rollout?.declaredMs ?? ("declaredMs" in held ? held.declaredMs : 0);
  const brought = await broughtPins(ports, (declared ?? held.spec).template, sinceMs);
  return pinsField(distinctPins([...pins, ...brought]));
}

/** Whoever has pulled or loaded an image here since the wanted version was declared means that one by its name. */
async function broughtPins(
  { images, nodeImages }: TagsPorts,
  template: ReplicaTemplate,
  sinceMs: number,
): Promise<readonly Pin[]> {
  const pins: Pin[] = [];
  for (const container of taggedOf(template).filter(({ pull }) => pull !== "always")) {
    const named = await findNamed(images, container).catch((error: unknown) => {
      if (error instanceof ImageError) return undefined;
      throw error;
    });
    if (named?.pin !== undefined && (nodeImages.broughtAtMs(named.image.digest) ?? 0) > sinceMs)
      pins.push(named.pin);
  }
  return pins;
}
