/** What goes into the founding machine and what comes out of it. The rules F1.. are in docs/internals/protocols/bootstrap.md. */
import type { Ancestry, Charter, CharterDeclaration } from "../../model/charter.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import type { Testimony } from "./witnesses.ts";

/** A deployment that somebody declared, and that has no cohort yet. */
export interface Declared {
  readonly deployment: DeploymentId;
  readonly namespace: string;
  readonly name: string;
  readonly epoch: number;
  /** Eight hex digits by chance, so that a founding tried twice never meets its own leftovers. */
  readonly random: string;
  /** Of one that is founded anew. */
  readonly ancestry?: Ancestry;
  /** For the guardians, where all know it. */
  readonly declaration?: CharterDeclaration;
  /** F10 */
  readonly isExclusive: boolean;
}

/** Whose charter may be published, as the guardians say. */
export interface Claim {
  readonly charter: Charter;
  /** Every guardian has said so. */
  readonly isCertain: boolean;
}

export type FoundingInput =
  /** This node is to be its sponsor. */
  | ({ readonly kind: "declared" } & Declared)
  /** The voters elected this node while its log held nothing but the founding. */
  | { readonly kind: "elected"; readonly charter: Charter; readonly isExclusive: boolean }
  /** The answer to `search`. */
  | { readonly kind: "fleet-met" }
  /** The answer to `call`. */
  | {
      readonly kind: "volunteers";
      /** Who would take part: those with room first, the freest of them at the head. */
      readonly nodes: readonly NodeId[];
      readonly votersMax: number;
      /** There is a place for a replica, or none is needed yet. */
      readonly isPlaceable: boolean;
    }
  /** The answer to `ask-witnesses`, the nearest node first. */
  | { readonly kind: "witnessed"; readonly testimonies: readonly Testimony[] }
  /** The answer to `admit`. */
  | { readonly kind: "admitted" }
  /** Something that the driver knows keeps the deployment from being founded. */
  | { readonly kind: "objected" }
  /** The answers to `found`, one from each voter. */
  | { readonly kind: "durable"; readonly node: NodeId }
  | { readonly kind: "not-durable"; readonly node: NodeId; readonly reason: string }
  /** The answer to `claim`: undefined when it took too long. With it, who is up in the fleet. */
  | {
      readonly kind: "claimed";
      readonly claim: Claim | undefined;
      readonly alive: readonly NodeId[];
      readonly suspect: readonly NodeId[];
    }
  /** The answer to `publish`: what the guardians have now; undefined when that cannot be known. */
  | { readonly kind: "charter-seen"; readonly charter: Charter | undefined }
  | { readonly kind: "timeout" };

/** Why nothing was founded. */
export type Obstacle =
  /** This node met nobody of its fleet. */
  | { readonly kind: "no-fleet" }
  /** See `objected`. */
  | { readonly kind: "objection" }
  | { readonly kind: "unplaceable" }
  /** F10: some node knows a living cohort of the exclusive deployment. */
  | { readonly kind: "exists" }
  /** F10: it may run where these are. */
  | { readonly kind: "unwitnessed"; readonly silent: readonly NodeId[] }
  /** No node answered, in two calls. */
  | { readonly kind: "nobody" }
  /** `reason`: the first voter's. */
  | {
      readonly kind: "no-quorum";
      readonly durable: number;
      readonly voters: number;
      readonly reason: string | undefined;
    }
  /** The guardians did not say whether the deployment exists. */
  | { readonly kind: "unanswered" }
  /** Another founding came first. */
  | { readonly kind: "rival" };

export type FoundingEffect =
  /** Say `fleet-met` once this node knows its fleet. */
  | { readonly kind: "search" }
  /** Call for volunteers. `isAgain`: none answered in time, and they get longer now. */
  | { readonly kind: "call"; readonly isAgain: boolean }
  /** Ask the machines that belong to the fleet, up or not, which cohort of the deployment they know. */
  | { readonly kind: "ask-witnesses"; readonly deployment: DeploymentId }
  /** May a deployment be founded in this namespace? From here on something may be written for it. */
  | { readonly kind: "admit" }
  | { readonly kind: "claim"; readonly charter: Charter }
  /** Have these voters make the first snapshot durable, with their votes for `lead`. */
  | {
      readonly kind: "found";
      readonly charter: Charter;
      readonly lead: NodeId;
      readonly nodes: readonly NodeId[];
    }
  | { readonly kind: "publish"; readonly charter: Charter }
  /** Tell the first holders what they are to run. */
  | { readonly kind: "award" }
  /** A majority has the founding: `node` is to lead. */
  | { readonly kind: "lead"; readonly node: NodeId }
  /** The declaration stands, whatever single node is lost now. */
  | { readonly kind: "accept"; readonly charter: Charter }
  | { readonly kind: "refuse"; readonly obstacle: Obstacle }
  /** The voters are to forget it, and the guardians what was claimed. */
  | { readonly kind: "abandon"; readonly charter: Charter };

export interface FoundingOptions {
  /** A node that has just started meets its fleet within this, if anybody of it is up. */
  readonly searchMs: number;
  /** Between two questions of an elected steward to guardians or witnesses that do not answer. */
  readonly askPauseMs: number;
  /** As many as a charter has guardians. */
  readonly witnesses: number;
}

export const foundingDefaults: FoundingOptions = { searchMs: 1_500, askPauseMs: 500, witnesses: 5 };
