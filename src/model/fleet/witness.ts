/** The entries of a witness list. docs/internals/protocols/witnesses.md has the rules. */
import type { GroupId, NodeId } from "../ids.ts";

/**
 * Only a `member` counts in favor of a quorum. An entry in any other state counts only while it is silent.
 * - `new`: the machine has just joined the fleet.
 * - `entering`: an older machine, which a quorum has yet to confirm.
 * - `retiring`: a dead machine, whose removal a quorum has yet to confirm.
 */
export const witnessStates = ["member", "new", "entering", "retiring"] as const;

export interface Witness {
  readonly id: NodeId;
  readonly name: string;
  readonly state: (typeof witnessStates)[number];
}

/** A witness's record that a cohort is about to take the name of an exclusive deployment. */
export interface Reservation {
  readonly group: GroupId;
  readonly voters: readonly NodeId[];
}

/** The number of witnesses of a key. Equal to the number of directory nodes of a record. */
export const witnessCount = 5;
