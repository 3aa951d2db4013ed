/** Describes what a replica is waiting for before it runs, based on the status that its node reports. */
import { outlineOf } from "../model/problems/template-outline.ts";
import { pullsOf } from "../model/problems/diagnosis.ts";
import type { DeploymentView, ReplicaView } from "../model/views.ts";
import { formatReason } from "./event-cause.ts";

/** Returns the replica's own message, or else the images that it is still pulling. */
export function waitsFor(view: DeploymentView, replica: ReplicaView): string | undefined {
  const images = pullsOf(outlineOf(view.spec.template), replica);
  if (replica.message !== undefined) return formatReason(replica.message);
  return images.length === 0 ? undefined : `pulling ${images.join(", ")}`;
}
