/**
 * What goes into the recovery machine and what comes out of it. The rules A1.., R1.. and L1.. are in docs/internals/protocols/bootstrap.md.
 *
 * The machine keeps no copy of the node's members and promises. Each answer brings what the node has of the cohort at that moment, so no
 * decision rests on what was so before a wait.
 */
import type { BranchState, HeldInstance } from "../../../model/ancestry.ts";
import type { Charter } from "../../../model/charter.ts";
import type { DeploymentId, GroupId, NodeId } from "../../../model/ids.ts";
import type { CohortRef } from "../../../model/promise.ts";
import type { DeploymentSpec } from "../../../model/spec.ts";
import type { KeptMember } from "./leftovers.ts";
import type { KeptLog } from "./lost-voters.ts";

/** What a cohort's state says of its lineage. */
export interface LineageState extends BranchState {
  /** As its steward would publish it. */
  readonly charter: Charter;
  readonly spec: DeploymentSpec;
}

/** The Raft configuration that a member has applied. */
export interface Configuration {
  readonly voters: readonly NodeId[];
  /** The old voters while the configuration is joint; otherwise empty. */
  readonly votersOutgoing: readonly NodeId[];
}

export interface Member extends KeptMember, Configuration {
  /** A member that was dropped and made again has another one. */
  readonly serial: number;
  readonly isYielding: boolean;
  /** Undefined before its first snapshot. */
  readonly applied: LineageState | undefined;
  /** With all entries of its log, committed or not; undefined also where that cannot be trusted. */
  readonly newest: LineageState | undefined;
}

/** What this node has of one cohort. */
export interface Here {
  readonly member: Member | undefined;
  /** The cohort as each promise to it knows it. */
  readonly promisees: readonly CohortRef[];
  /** Some of these promises are to run. */
  readonly isRunning: boolean;
}

/** Enough to find a cohort's steward. */
export type CohortAddress = Pick<Charter, "deployment" | "group" | "voters">;

export type LineageChange = { readonly kind: "hold"; readonly epoch: number } | { readonly kind: "delete" };

/** What a voter says of a cohort. Only a steward that may speak for it `leads`. */
export type VoterWord = "leads" | "leads-without-asker" | "not-steward" | "unknown-group" | "silent";

/** What one node has of a deployment. */
export interface NodeRemains {
  readonly node: NodeId;
  readonly log:
    (KeptLog & { readonly group: GroupId; readonly term: number; readonly state: Uint8Array }) | undefined;
  readonly held: readonly HeldInstance[];
}

/** The newest log that is left. */
export interface NewestLog {
  readonly node: NodeId;
  readonly index: number;
  /** The machine does not look inside. */
  readonly state: Uint8Array;
}

/** What a deployment is founded anew from. */
export interface Left {
  readonly charter: Charter;
  /** Undefined: from the declaration in the charter. */
  readonly newest: NewestLog | undefined;
  readonly remains: readonly NodeRemains[];
  readonly voters: readonly NodeId[];
  /** Those of them that are dead, or have forgotten the cohort (A9). */
  readonly lost: readonly NodeId[];
}

/** Each is about one cohort, "the group", and has one answer of the same kind. */
export type Question =
  /** Nothing but `Here`, once a member is made that is being made. */
  | { readonly kind: "look" }
  /** Wait until this node has met its fleet or has looked for it in vain, while the group's member leads. */
  | { readonly kind: "meet-fleet"; readonly withinMs: number }
  /** The guardians' charter. `mayBeOwnCopy`: a guardian need ask nobody. */
  | { readonly kind: "look-up"; readonly deployment: DeploymentId; readonly mayBeOwnCopy?: true }
  | { readonly kind: "publish"; readonly charter: Charter }
  | {
      readonly kind: "poll";
      readonly cohort: Pick<Charter, "group" | "voters">;
      /** Nobody waits for the outcome, so slow voters get more time. */
      readonly isPatient?: true;
    }
  /** Have a steward take what the group's member knows to be declared, and what runs here for the group. */
  | { readonly kind: "hand-over"; readonly to: CohortAddress }
  /** Have the steward of the charter's cohort declare again what the charter says. */
  | { readonly kind: "remind"; readonly charter: Charter; readonly requestId: string }
  | {
      readonly kind: "ask-steward";
      readonly of: CohortAddress;
      readonly requestId: string;
      readonly change: LineageChange;
    }
  /** To the group's member on this node, which leads. */
  | { readonly kind: "propose"; readonly requestId: string; readonly change: LineageChange }
  /** Forget the group's member, on disk too. */
  | { readonly kind: "drop" }
  | { readonly kind: "report-again" }
  | { readonly kind: "check-link" }
  /** Ask the living nodes what they have of the deployment: in a large fleet some of them, and these voters. */
  | { readonly kind: "gather"; readonly deployment: DeploymentId; readonly voters: readonly NodeId[] }
  /** What this log comes to, with what the charter knows to be declared since. */
  | { readonly kind: "read"; readonly charter: Charter; readonly newest: NewestLog }
  /** Be the sponsor. `request`: that of the person who is to hear the outcome. */
  | { readonly kind: "found-anew"; readonly left: Left; readonly request: number | undefined };

/** `forgotten`: none of the voters knows the cohort. */
export type StewardReply = "taken" | "not-taken" | "forgotten";

export type Answer =
  | { readonly kind: "look" }
  | { readonly kind: "meet-fleet" }
  | { readonly kind: "look-up"; readonly charter: Charter | undefined }
  | { readonly kind: "publish" }
  | { readonly kind: "poll"; readonly words: readonly VoterWord[] }
  | { readonly kind: "hand-over"; readonly reply: StewardReply }
  | { readonly kind: "remind"; readonly reply: StewardReply }
  | { readonly kind: "ask-steward"; readonly reply: StewardReply }
  | { readonly kind: "propose"; readonly isTaken: boolean }
  | { readonly kind: "drop" }
  | { readonly kind: "report-again" }
  /** This machine's link is up, and its gateway answers. */
  | { readonly kind: "check-link"; readonly isLinked: boolean }
  | {
      readonly kind: "gather";
      /** In the order in which they came. */
      readonly remains: readonly NodeRemains[];
      /** Living nodes without an answer, also those that came up while the others were asked. */
      readonly silent: readonly NodeId[];
      readonly suspect: readonly NodeId[];
    }
  /** `known`: the charter by the log alone. */
  | { readonly kind: "read"; readonly known: Charter; readonly isExclusive: boolean }
  /** `refusal`: why nothing was founded. */
  | { readonly kind: "found-anew"; readonly refusal: string | undefined };

export interface FleetInput {
  readonly kind: "fleet";
  readonly alive: readonly NodeId[];
  readonly dead: readonly NodeId[];
  /** This node's members of deployments that are not deleted. Both lists may be empty while nobody is dead. */
  readonly members: readonly (CohortAddress & Configuration & { readonly learners: readonly NodeId[] })[];
  /** The charters that this node guards, each with its guardians, the nearest first. */
  readonly guarded: readonly { readonly charter: Charter; readonly guardians: readonly NodeId[] }[];
}

/** All that the node has, without asking anybody. */
export interface Survey {
  readonly kind: "surveyed";
  readonly members: readonly (KeptMember & Pick<Member, "serial">)[];
  /** One for each cohort that something is promised to. `guarded`: its deployment's charter, where this node has one. */
  readonly promised: readonly { readonly promisee: CohortRef; readonly guarded: Charter | undefined }[];
}

export type RecoveryInput =
  /** The node is in its fleet: it looks at its leftovers from here on. */
  | { readonly kind: "start" }
  | FleetInput
  /** The answer to `survey`. */
  | Survey
  /** A member that an earlier life of the agent had was elected. The answer is `may-lead`. */
  | { readonly kind: "elected"; readonly request: number; readonly group: GroupId; readonly serial: number }
  /** The guardians have the charter of another cohort, which ranks above the group. */
  | { readonly kind: "deposed"; readonly group: GroupId; readonly holding: Charter }
  /** Most voters have forgotten what this node's member knew of the cohort in this epoch. */
  | { readonly kind: "overruled"; readonly cohort: CohortAddress; readonly epoch: number }
  /** A steward knows less than this node has heard of its cohort: it was deposed, or most disks were set back. */
  | { readonly kind: "outranked"; readonly steward: NodeId; readonly cohort: CohortRef }
  /** `muster recover`. The answer is `refuse`, or the outcome of `found-anew`. */
  | {
      readonly kind: "recover";
      readonly request: number;
      readonly charter: Charter;
      readonly mayRunTwice: boolean;
    }
  | { readonly kind: "answer"; readonly ticket: number; readonly answer: Answer; readonly here: Here }
  /** In place of an answer: this node's disk is too slow, say. */
  | { readonly kind: "failed"; readonly ticket: number; readonly error: string }
  | { readonly kind: "timeout" };

/** Why a deployment is not founded anew at a person's word. */
export type RecoveryRefusal =
  { readonly kind: "led" | "unanswered" | "exclusive" } | { readonly kind: "failed"; readonly error: string };

export type RecoveryEvent =
  | { readonly kind: "unlinked" }
  | { readonly kind: "exclusive-waits" | "nothing-left" | "reminded"; readonly charter: Charter }
  | { readonly kind: "not-founded"; readonly charter: Charter; readonly reason: string }
  | { readonly kind: "holds" | "deleted-elsewhere"; readonly charter: Charter; readonly other: GroupId }
  | { readonly kind: "yielded"; readonly group: GroupId; readonly holding: GroupId }
  /** What was declared in a lineage after its deployment was deleted elsewhere. */
  | { readonly kind: "declared-in-vain"; readonly spec: DeploymentSpec }
  | {
      readonly kind: "failed";
      readonly at: "founding" | "yielding" | "confirming" | "leftovers";
      readonly group: GroupId;
      readonly error: string;
    };

export type RecoveryEffect =
  /** Say `answer` or `failed` with this ticket. Only the first one counts. */
  | { readonly kind: "ask"; readonly ticket: number; readonly group: GroupId; readonly question: Question }
  | { readonly kind: "survey" }
  /** For the standing of the group's member. */
  | { readonly kind: "stand"; readonly group: GroupId; readonly news: "yields" | "holds" }
  /** Let go of all promises to the group. */
  | { readonly kind: "release"; readonly group: GroupId; readonly reason: string }
  /** Once, to this node alone, and without a wait for its answer. */
  | {
      readonly kind: "tell-steward";
      readonly steward: NodeId;
      readonly group: GroupId;
      readonly requestId: string;
      readonly change: LineageChange;
    }
  /** So that `check-link` knows by the time that it is asked. */
  | { readonly kind: "probe-gateways" }
  | { readonly kind: "may-lead"; readonly request: number; readonly mayLead: boolean }
  | {
      readonly kind: "refuse";
      readonly request: number;
      readonly charter: Charter;
      readonly refusal: RecoveryRefusal;
    }
  | { readonly kind: "event"; readonly event: RecoveryEvent };
