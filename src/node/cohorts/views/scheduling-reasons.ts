/** Converts the reasons why replicas cannot be scheduled into the uniform `UnschedulableReason` shape of the API. Pure. */
import { slotsByDataNode } from "../../../core/cohort/scheduling/data-nodes.ts";
import { wantedSlots } from "../../../core/cohort/slots.ts";
import { isOccupying, type CohortState } from "../../../core/cohort/state.ts";
import { unreachable } from "../../../model/assert.ts";
import {
  awayDataAdvice,
  silentWriterAdvice,
  storedFitNodeText,
  formatWaitingForData,
  type Obstacle,
  type UnschedulableReason,
} from "../../../model/scheduling/unschedulable.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";

/** Returns the reasons, each with the recent outages of the cohort's nodes that it names. */
export function unschedulableReasonsOf(
  state: CohortState,
  obstacles: readonly Obstacle[],
  fleet: { member(id: NodeId): MemberRecord | undefined },
): readonly UnschedulableReason[] {
  const ids = new Set([
    ...state.voters,
    ...state.homes.values(),
    ...state.promises.values().map(({ node }) => node),
  ]);
  const members = obstacles.length === 0 ? [] : [...ids].flatMap((id) => fleet.member(id) ?? []);
  return reasonsOf(state, obstacles).map((why) => {
    const outages = members.flatMap(({ name, meta }) =>
      meta.outages !== undefined && why.nodes.includes(name) ? { nodeName: name, ...meta.outages } : [],
    );
    return outages.length === 0 ? why : { ...why, outages };
  });
}

function reasonsOf(state: CohortState, obstacles: readonly Obstacle[]): readonly UnschedulableReason[] {
  return obstacles.flatMap((obstacle): readonly UnschedulableReason[] => {
    const { kind: reason } = obstacle;
    if (obstacle.kind === "no-place") {
      const { refusals = [{ reason, nodes: [], detail: obstacle.reasons.join("; ") }] } = obstacle;
      const replicas = countUnscheduled(state);
      return refusals.map((refusal) => ({ replicas, ...refusal }));
    }
    const { nodeName } = obstacle;
    const at = { reason, nodes: [nodeName] };
    switch (obstacle.kind) {
      case "no-image":
        return [{ replicas: 0, ...at, detail: obstacle.detail }];
      case "data-away": {
        const { next } = obstacle.isWriter
          ? silentWriterAdvice(nodeName)
          : awayDataAdvice(deploymentName(state.spec), nodeName);
        return [{ replicas: obstacle.replicas.length, ...at, detail: formatWaitingForData(obstacle), next }];
      }
      case "data-refused":
        return [
          {
            replicas: obstacle.replicas.length,
            ...at,
            detail: obstacle.detail,
            next: storedFitNodeText(nodeName),
          },
        ];
      default:
        return unreachable(obstacle);
    }
  });
}

/**
 * Counts the unscheduled replicas. The count is not stored with the reasons in the Raft log, because the
 * reasons are rewritten only when they change, and a stored count would become stale.
 */
function countUnscheduled(state: CohortState): number {
  const taken = new Set([...state.promises.values()].filter(isOccupying).map(({ replica }) => replica));
  const empty = wantedSlots(state).filter((slot) => !taken.has(slot));
  return slotsByDataNode(state, empty).free.length;
}
