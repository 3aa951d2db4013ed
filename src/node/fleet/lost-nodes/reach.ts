/** The share of the fleet that this node reaches. */
import { isRestarting } from "../../../model/fleet/member.ts";
import type { Witness } from "../../../model/fleet/witness.ts";
import type { Discovery } from "../discovery/discovery.ts";
import { memoize } from "../membership/memoize.ts";
import type { WitnessList } from "../witnesses/witness-list.ts";
import type { OffNodes } from "./off-nodes.ts";

export interface ReachPorts {
  readonly discovery: Pick<Discovery, "isIsolated" | "isPartial" | "sample">;
  readonly witnessList: Pick<WitnessList, "absent" | "stored">;
  readonly offNodes: Pick<OffNodes, "all" | "has">;
}

type Machine = Pick<Witness, "id" | "name">;

/** A machine that has left or is confirmed to be off is in neither list. */
export interface Reach {
  /** Includes this node, and agents in a planned restart. */
  readonly reached: readonly Machine[];
  /** The suspects, the dead (also after a clean shutdown), and the witnesses that the member list has dropped. */
  readonly missing: readonly Machine[];
  /** This node reaches fewer than half of the machines. A partial view stands for the fleet. */
  readonly isMinority: boolean;
}

export function currentReach({ discovery, witnessList, offNodes }: ReachPorts): () => Reach {
  // A witness outside a partial view may be alive.
  const witnesses = (): readonly Witness[] =>
    discovery.isPartial ? witnessList.absent() : (witnessList.stored() ?? []);
  const witnessIds = (): string => witnesses().reduce((ids, { id }) => ids + id, "");
  return memoize(
    () => [discovery.sample(), discovery.isIsolated, offNodes.all, witnessIds()],
    () => {
      const members = discovery.sample();
      const known = new Set(members.map(({ id }) => id));
      const { reached = [], silent = [] } = Object.groupBy(members, (member) => {
        if (member.status === "alive" || isRestarting(member)) return "reached";
        return member.status === "left" ? "gone" : "silent";
      });
      const dropped = witnesses().filter(({ id }) => !known.has(id));
      const missing = [...silent, ...dropped].filter(({ id }) => !offNodes.has(id));
      const isIsolated = discovery.isIsolated && offNodes.all.length === 0;
      return { reached, missing, isMinority: isIsolated || reached.length < missing.length };
    },
  );
}
