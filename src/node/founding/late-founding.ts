/**
 * A founding whose sponsor never said that the cohort exists: it died, or it has given up.
 * What the voters have of it outlives both, and once a majority of them is up they elect a steward.
 * Users may have been told that the deployment exists, or that it does not,
 * and another cohort of it may have been founded since.
 * So that steward begins as a sponsor ends: it asks the guardians, and before their answer it acknowledges nothing.
 */
import type { Problem } from "../../model/problem.ts";
import { pause } from "../../ports/clock.ts";
import { witnessObjection, type WitnessPorts } from "./witnesses.ts";
import { FoundingLane, type FoundingLanePorts } from "./founding-lane.ts";
import type { Group } from "../cohorts/group.ts";

export interface LateFoundingPorts extends FoundingLanePorts, WitnessPorts {
  readonly membership: WitnessPorts["membership"] & { readonly isSettled: boolean };
}

const witnessPauseMs = 500;

/**
 * Whether the cohort that this node was elected to lead is the deployment's: then it is published.
 * If another one is, this one is taken back.
 * False also when the node leads no more before that is known.
 * Never rejects.
 */
export async function settleFounding(ports: LateFoundingPorts, group: Group): Promise<boolean> {
  const { charter } = group;
  const objection = await lastingObjection(ports, group);
  if (!group.isSteward) return false;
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
    lane.feed({ kind: "elected", charter });
    if (objection !== undefined) lane.feed({ kind: "objected" });
  });
}

/**
 * That another cohort of an exclusive deployment exists. As long as that is not known it waits, for nothing of this one has begun:
 * undefined when there is none, or when the node leads no more.
 */
async function lastingObjection(ports: LateFoundingPorts, group: Group): Promise<Problem | undefined> {
  const { charter, state } = group;
  if (state === undefined) return undefined;
  while (group.isSteward) {
    const objection = await witnessObjection(ports, { ...charter, spec: state.spec });
    if (objection === undefined || objection.code === "conflict") return objection;
    await pause(ports.clock, witnessPauseMs);
  }
  return undefined;
}
