/** Chooses among the loads of a tag for a deployment's next version. The CLI and the agent share the rule. */
import type { TagLoad } from "./loaded-image.ts";
import { distinctPins, pinFor, type Pin } from "./pin.ts";

interface Version {
  readonly pins?: readonly Pin[];
}

/** The parts of a deployment's view that record its choices of images. */
export interface PinHistory extends Version {
  readonly heldUpdate?: Version | undefined;
  readonly rollout?: { readonly declaredMs: number; readonly former: readonly Version[] };
}

/** Returns whether only `apply --build` has loaded the image. A deployment runs such an image only by a pin. */
export function isBuild(load: TagLoad | undefined): boolean {
  return load?.loadedAtMs === 0;
}

/** Returns the history for a new spec, which replaces a held update and inherits its images. */
export function withHeldPins(history: PinHistory): PinHistory {
  return { ...history, pins: distinctPins([...(history.heldUpdate?.pins ?? []), ...(history.pins ?? [])]) };
}

/**
 * Returns the digest of the last `image load`, unless the deployment has since chosen a build, a rollback or the
 * registry's image. The result is then the deployment's own loaded image, if any. `loads` is sorted newest first.
 */
export function chooseLoad(
  image: string,
  loads: readonly TagLoad[],
  history: PinHistory,
): string | undefined {
  if (loads.length === 0) return undefined;
  const own = pinFor(history.pins, image);
  const kept = own?.origin === "node" ? own.digest : undefined;
  const last = loads.find((load) => !isBuild(load));
  if (last === undefined) return kept;
  const { declaredMs = 0, former = [] } = history.rollout ?? {};
  const isLoadedSince = last.loadedAtMs >= declaredMs;
  if (kept === undefined) return own?.origin === "registry" && !isLoadedSince ? undefined : last.digest;
  // The order of the loads decides where possible, because the clocks of two machines may differ.
  const fromLast = loads.slice(0, loads.indexOf(last) + 1);
  const pinsLastOrNewer = ({ pins }: Version): boolean =>
    fromLast.some(({ digest }) => digest === pinFor(pins, image)?.digest);
  const isRolledBack = !isLoadedSince && former.some(pinsLastOrNewer);
  return pinsLastOrNewer(history) || isRolledBack ? kept : last.digest;
}
