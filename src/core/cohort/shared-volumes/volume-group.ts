/**
 * The rules that keep volumes with a common user on the same two machines. Each volume has its own cohort, so they
 * can come apart for a while, which stops their common users and endangers no data.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { SlotCopies } from "../../../model/storage/replication.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { followedNodes } from "./volume-nodes.ts";

/** Returns the node that a follower's second copy belongs on, if that node can take one. */
export function groupSecondary(step: LeaderStep, record: SlotCopies): NodeId | undefined {
  const { primary, secondary } = followedNodes(step) ?? {};
  const wanted = primary === record.primary ? secondary : primary;
  return isStaying(step, wanted) ? wanted : undefined;
}

/**
 * Returns a reason to swap roles, if the secondary is the primary of another volume of the group. A follower always
 * gives way. The followed volume gives way if the follower would first need a resync.
 */
export function groupMoveReason(
  step: LeaderStep,
  { primary, secondary, current }: SlotCopies,
): Cause | undefined {
  if (secondary === undefined || !current.includes(secondary) || !isStaying(step, secondary))
    return undefined;
  const isFollower = step.state.spec.holder?.beside !== undefined;
  for (const [volume, other] of step.volumes)
    if (other.primary === secondary && (isFollower || !other.current.includes(primary)))
      return causeText("follows-volume", { volume });
  return undefined;
}

/** Returns whether the volumes that are mounted beside this one could follow it to its secondary. */
export function canGroupSwap({ volumes }: LeaderStep, { primary, secondary = "" }: SlotCopies): boolean {
  return volumes.values().every((other) => other.primary !== primary || other.current.includes(secondary));
}

function isStaying({ fleet }: LeaderStep, node = ""): boolean {
  return fleet.alive.has(node) && fleet.alive.get(node)?.isLeaving !== true;
}
