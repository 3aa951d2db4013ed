/**
 * Pins image tags to digests, so that all replicas of a version run the same image. Unless the request
 * provides the digest, the first replica that pulls the image determines the digest. Every later award of the
 * version carries the pin.
 */
import { causeText } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import {
  distinctPins,
  isTag,
  pinFor,
  pinnedReference,
  shortDigest,
  taggedOf,
  tagsToResolve,
  type Pin,
} from "../../../model/images/pin.ts";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { awardedHash, restartedHash, strayHash } from "../../../model/deployment/spec-version.ts";
import { imagesOf } from "../../../model/deployment/template.ts";
import { isScheduledJob } from "../../../model/deployment/workload.ts";
import { note, type Draft } from "../log/draft.ts";
import type { CohortState } from "../state.ts";

/** Adds pins to a version. An existing pin never changes, except that its origin may become known. */
export function addPins(draft: Draft, templateHash: string, pins: readonly Pin[] = []): void {
  const before = draft.pins.get(templateHash) ?? [];
  const known = before.map((pin) => {
    const other = pinFor(pins, pin.image);
    return pin.origin === "unknown" && other?.origin === "registry" && other.digest === pin.digest
      ? other
      : pin;
  });
  const all = distinctPins([...known, ...pins]);
  if (all.every((pin, at) => pin === before[at])) return;
  draft.pins = new Map([...draft.pins, [templateHash, all]]);
  // The cohort record includes the pins of the desired version.
  if (templateHash === draft.templateHash) draft.charterVersion += 1;
}

/**
 * Updates the pins after a node has reported a replica's images. A replica with a different digest is marked
 * as outdated.
 */
export function settlePins(draft: Draft, id: PromiseId): void {
  const promise = defined(draft.promises.get(id), "a promise that was reported");
  const { templateHash, containers } = promise;
  const own = containers.flatMap(({ pin }) => pin ?? []);
  if (own.length === 0 || awardedHash(templateHash) !== templateHash) return;
  addPins(draft, templateHash, own);
  const template = draft.base.templates.get(templateHash) ?? draft.spec.template;
  // Do not replace a completed, run-once or job replica because of a different digest: it would run a second
  // time.
  if (promise.phase === "completed" || template.restart === "never" || draft.job !== undefined) return;
  for (const { image, digest, origin } of own) {
    const pin = pinFor(draft.pins.get(templateHash), image);
    if (origin !== "registry" || pin?.origin !== "registry" || pin.digest === digest) continue;
    draft.promises.set(id, { ...promise, templateHash: strayHash(templateHash) });
    const cause = causeText("other-digest", {
      image,
      digest: shortDigest(digest),
      pin: shortDigest(pin.digest),
    });
    return note(draft, { kind: "replacing", cause }, promise);
  }
}

/**
 * Returns the hash and pins that result from a user's change. `resolvedPins` has the current digests of some
 * tags, and other tags keep their digests from the desired version. If a digest differs from the earlier pin
 * for `templateHash`, the result is a new version, as after a restart.
 */
export function pinnedVersion(
  draft: Draft,
  { template, templateHash }: { readonly template: ReplicaTemplate; readonly templateHash: string },
  resolvedPins: readonly Pin[] = [],
): { readonly templateHash: string; readonly pins: readonly Pin[] } {
  const tagged = taggedOf(template);
  const isLasting = ({ image, origin }: Pin): boolean =>
    origin === "registry" && tagged.every((one) => one.image !== image || one.pull === "missing");
  const kept = (draft.pins.get(draft.templateHash) ?? []).filter(isLasting);
  const pins = distinctPins([...resolvedPins, ...kept]).filter(({ image }) =>
    tagged.some((one) => one.image === image),
  );
  // If a failed version is applied again, the user may have pushed a fixed image under the same tag.
  const hasFailed = draft.rollout?.former.some(
    (one) => one.templateHash === templateHash && one.outcome === "failed",
  );
  const isOther = draft.pins.get(templateHash)?.some((before) => {
    const pin = pinFor(pins, before.image);
    return pin === undefined ? hasFailed === true && !isLasting(before) : pin.digest !== before.digest;
  });
  return {
    templateHash: isOther === true ? restartedHash(templateHash, draft.specVersion + 1) : templateHash,
    pins,
  };
}

/**
 * Returns the pins for an award. In a scheduled job, a tag with `pull: always` gets no pin, so that the node
 * resolves the tag for each run.
 */
export function pinsOfAward(
  { pins, spec }: Pick<CohortState, "pins" | "spec">,
  templateHash: string,
  template: ReplicaTemplate,
): readonly Pin[] {
  const unpinned = isScheduledJob(spec) ? tagsToResolve(template, true) : [];
  return (pins.get(templateHash) ?? []).filter(({ image }) => !unpinned.includes(image));
}

/** Returns the images of the current version, the former versions and a held update, as `NAME@DIGEST`. */
export function imagesOfVersions({ spec, rollout, pins, heldUpdate }: CohortState): readonly string[] {
  const versions = [spec, heldUpdate?.spec ?? spec, ...(rollout?.former ?? [])];
  const named = versions.flatMap(({ template }) => imagesOf(template)).filter((image) => !isTag(image));
  return [...new Set([...named, ...[...pins.values(), heldUpdate?.pins ?? []].flat().map(pinnedReference)])];
}

/** Returns the image references of all versions except `exceptHash`. Nodes that have these images keep them. */
export function keptImages({ pins }: Pick<CohortState, "pins">, exceptHash?: string): readonly string[] {
  const others = [...pins].flatMap(([hash, all]) => (hash === exceptHash ? [] : all));
  return [...new Set(others.map(pinnedReference))];
}

/**
 * Returns whether a replica on `node` reports an image digest but no pin, while the replica's version still
 * has an unpinned tag.
 */
export function lacksPins({ promises, templates, pins }: CohortState, node: NodeId): boolean {
  return [...promises.values()].some(({ node: holder, templateHash, containers }) => {
    const template = templates.get(templateHash);
    if (holder !== node || template === undefined || containers.some(({ pin }) => pin !== undefined))
      return false;
    const isOpen = taggedOf(template).some(
      ({ image }) => pinFor(pins.get(templateHash), image) === undefined,
    );
    return isOpen && containers.some(({ imageDigest }) => imageDigest !== undefined);
  });
}
