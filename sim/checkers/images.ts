/**
 * Checks that all replicas of one version run the image digest that the version pins for each tag (invariant
 * V1 in `sim/README.md`).
 */
import { pinFor, taggedOf } from "../../src/model/images/pin.ts";
import type { World } from "../world/world.ts";
import type { WriteLedger } from "./writes.ts";
import { isExempt } from "./exemptions.ts";

/**
 * Describes a replica whose image differs from the one that its version pins. Returns undefined if there is
 * no such replica.
 */
export function imageDifference(
  world: World,
  ledger: WriteLedger,
  names: readonly string[],
): string | undefined {
  const running = world.live
    .flatMap(({ machine }) => machine.all())
    .filter(({ status }) => status.phase === "running");
  for (const state of names.flatMap((name) => ledger.activeCohort(name) ?? []))
    for (const { labels, layers } of running.map(({ spec }) => spec)) {
      const promise = state.promises.get(labels["muster.promise"] ?? "");
      const template = state.templates.get(promise?.templateHash ?? "");
      if (promise === undefined || template === undefined) continue;
      const image = taggedOf(template).find(({ name }) => name === labels["muster.container"])?.image;
      if (image === undefined) continue;
      const digest = pinFor(state.pins.get(promise.templateHash), image)?.digest;
      const own = `sha256:${layers[0]?.split("/").at(-1)}`;
      if (own === digest) continue;
      if (isExempt("image of a run-once replica", template.restart === "never")) continue;
      if (!isExempt("old replica kept without capacity", promise.templateHash !== state.templateHash))
        return `V1: ${promise.id} of ${state.spec.name} runs ${own}, but its version pins ${digest}`;
    }
  return undefined;
}
