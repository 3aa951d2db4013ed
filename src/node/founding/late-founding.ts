/**
 * A founding whose sponsor never said that the cohort exists: it died, or it has given up.
 * What the voters have of it outlives both, and once a majority of them is up they elect a steward.
 * Users may have been told that the deployment exists, or that it does not,
 * and another cohort of it may have been founded since.
 * So that steward begins as a sponsor ends: it asks the guardians, and before their answer it acknowledges nothing.
 */
import type { Group } from "../cohorts/group.ts";
import { FoundingLane, type FoundingLanePorts } from "./founding-lane.ts";

export interface LateFoundingPorts extends FoundingLanePorts {
  readonly membership: FoundingLanePorts["membership"] & { readonly isSettled: boolean };
}

/**
 * Whether the cohort that this node was elected to lead is the deployment's: then it is published.
 * If another one is, this one is taken back.
 * False also when the node leads no more before that is known.
 * Never rejects.
 */
export async function settleFounding(ports: LateFoundingPorts, group: Group): Promise<boolean> {
  const { charter, state } = group;
  return new Promise((resolve) => {
    const lane = new FoundingLane(ports, {
      isFleetKnown: () => ports.membership.isSettled,
      isOver: () => !group.isSteward,
      carryOut: async ({ kind }) => {
        if (kind === "refuse") ports.logger.info("a founding came too late", { group: charter.group });
        if (kind === "accept" || kind === "refuse") resolve(kind === "accept");
      },
      failed: () => resolve(false),
    });
    lane.feed({ kind: "elected", charter, isExclusive: state?.spec.guarantee === "exclusive" });
  });
}
