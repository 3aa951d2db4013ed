/** How far a node is that gives its replicas away. */
import { isEverywhere } from "../../model/place.ts";
import { deploymentName } from "../../model/spec.ts";
import { canOverlap, keepsData } from "../../model/template.ts";
import type { DeploymentView, PromiseView } from "../../model/views.ts";
import { isKnown, type ListedDeployment } from "../../model/listed-deployment.ts";
import { formatSchedulingReasons } from "../../format/event-cause.ts";

export interface Held {
  /** `shop/web/2`. */
  readonly replica: string;
  /** Why it stays, or does not find a place; undefined while it is on its way. */
  readonly reason?: string;
}

export interface HeldThere {
  /** They are to serve elsewhere. */
  readonly going: readonly Held[];
  /** They run until the machine goes. */
  readonly staying: readonly Held[];
}

export const dataReason = "has its data there";

/** `node` is its id. The replicas of an unknown deployment are taken from `promises`, which the nodes list themselves. */
export function heldOn(
  node: string,
  deployments: readonly ListedDeployment[],
  promises: readonly PromiseView[],
): HeldThere {
  const going: Held[] = [];
  const staying: Held[] = [];
  for (const view of deployments) {
    if (!isKnown(view)) {
      const name = deploymentName(view);
      for (const one of promises)
        if (one.node === node && deploymentName(one) === name && one.phase !== "stopped")
          going.push({ replica: `${name}/${one.replica}`, reason: `no leader of ${name} responds` });
      continue;
    }
    for (const { node: at, phase, replica } of view.replicas) {
      if (at !== node || phase === "broken" || phase === "stopped") continue;
      const hasMoved = view.homes?.some((home) => home.replica === replica && home.node !== node) === true;
      const why = hasMoved && phase === "completed" ? "has ended there" : reasonToStay(view);
      const held = { replica: `${deploymentName(view)}/${replica}` };
      const [reason = why] =
        why === undefined ? view.unplaced.map((line) => formatSchedulingReasons([line])) : [];
      (why === undefined ? going : staying).push(reason === undefined ? held : { ...held, reason });
    }
  }
  return { going, staying };
}

function reasonToStay({ spec }: DeploymentView): string | undefined {
  const { template } = spec;
  // It is no machine's but this one's, and ends here.
  if (isEverywhere(spec.place) || canOverlap(template)) return undefined;
  if (template.restart === "never") return "runs once";
  return keepsData(template) ? dataReason : "writes to the machine, or has a device of it";
}
