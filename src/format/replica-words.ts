/** What a replica that does not run yet is at, as far as its node has told. */
import { outlineOf } from "../model/outline.ts";
import { pullsOf } from "../model/trouble.ts";
import type { DeploymentView, ReplicaView } from "../model/views.ts";
import { formatReason } from "./event-cause.ts";

/** Its own words, or else the images that it still waits for. */
export function waitsFor(view: DeploymentView, replica: ReplicaView): string | undefined {
  const images = pullsOf(outlineOf(view.spec.template), replica);
  if (replica.message !== undefined) return formatReason(replica.message);
  return images.length === 0 ? undefined : `pulls ${images.join(", ")}`;
}
