/**
 * Inputs and effects of `BootstrapMachine`. The bootstrap rules (F1 and following) are in
 * docs/internals/protocols/bootstrap.md.
 */
import {
  claimMs,
  type Ancestry,
  type CohortRecord,
  type RecordDeclaration,
} from "../../model/cohort/cohort-record.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import type { Succession } from "./succession.ts";
import type { WitnessResult } from "./witnesses.ts";

/** A request to create a deployment that has no cohort yet. */
export interface Declared {
  readonly deployment: DeploymentId;
  readonly namespace: string;
  readonly name: string;
  readonly epoch: number;
  /** See `Succession`. */
  readonly series?: Succession["series"];
  readonly priorLine?: Succession["priorLine"];
  /**
   * Eight random hex digits for the lineage ID, so that a retried bootstrap never collides with the state of
   * an earlier attempt.
   */
  readonly random: string;
  readonly documentName?: string;
  /** Set when the deployment is recovered after quorum loss. */
  readonly ancestry?: Ancestry;
  /** The spec to store in the cohort record. */
  readonly declaration?: RecordDeclaration;
  /** True if the deployment has the `exclusive` guarantee, and so needs witnesses (F10). */
  readonly isExclusive: boolean;
}

/** The directory's response to a claim: the record that may be published. */
export interface Claim {
  readonly record: CohortRecord;
  /** True if every directory node agreed. */
  readonly isCertain: boolean;
  /** False if the record is only reserved. */
  readonly isPublished: boolean;
}

export type BootstrapInput =
  /** This node is the deployment's bootstrap node. */
  | ({ readonly kind: "declared" } & Declared)
  /** The voters elected this node while its log held only the initial snapshot. */
  | { readonly kind: "elected"; readonly record: CohortRecord; readonly isExclusive: boolean }
  /** The response to `search`. */
  | { readonly kind: "fleet-met" }
  /** The response to `call`. */
  | {
      readonly kind: "volunteers";
      /** The nodes that made an offer. Nodes with capacity come first, ordered by free capacity. */
      readonly nodes: readonly NodeId[];
      readonly votersMax: number;
      /** True if a replica can be scheduled, or if none is needed yet. */
      readonly isPlaceable: boolean;
    }
  /** The response to `ask-witnesses` and to `reserve`. */
  | ({ readonly kind: "witnessed" } & WitnessResult)
  /** The response to `admit`. */
  | { readonly kind: "admitted" }
  /** The driver has found a reason to refuse the deployment. */
  | { readonly kind: "objected" }
  /** The responses to `found`, one from each voter. */
  | { readonly kind: "durable"; readonly node: NodeId }
  | { readonly kind: "not-durable"; readonly node: NodeId; readonly reason: string }
  /**
   * The response to `claim`, with the nodes that are currently alive or suspect. `claim` is undefined after a
   * timeout.
   */
  | {
      readonly kind: "claimed";
      readonly claim: Claim | undefined;
      readonly alive: readonly NodeId[];
      readonly suspect: readonly NodeId[];
    }
  /** The response to `publish`: the directory's current record, or undefined if that is unknown. */
  | { readonly kind: "record-seen"; readonly record: CohortRecord | undefined }
  | { readonly kind: "timeout" };

/** The reason why a bootstrap failed. */
export type BootstrapFailure =
  /** This node has not reached any other node of its fleet. */
  | { readonly kind: "no-fleet" }
  /** The driver refused the deployment with the `objected` input. */
  | { readonly kind: "objection" }
  | { readonly kind: "unplaceable" }
  /** F10: a node knows an active cohort of the exclusive deployment. */
  | { readonly kind: "exists" }
  /** F10: the deployment may be running on the unresponsive nodes in `silent`. */
  | { readonly kind: "unwitnessed"; readonly silent: readonly NodeId[] }
  /** No node responded to two requests for offers. */
  | { readonly kind: "nobody" }
  /** Too few voters persisted the cohort. `reason` is the first error that a voter reported. */
  | {
      readonly kind: "no-quorum";
      readonly durable: number;
      readonly voters: number;
      readonly reason: string | undefined;
    }
  /** The directory nodes did not report whether the deployment exists. */
  | { readonly kind: "unanswered" }
  /** Another cohort has the name. With `isLater`, the voters may have finished this bootstrap before that cohort. */
  | { readonly kind: "rival"; readonly isLater?: boolean };

export type BootstrapEffect =
  /** Respond with `fleet-met` once this node is in contact with its fleet. */
  | { readonly kind: "search" }
  /** Send a request for offers. `isAgain` marks a retry, which has a longer timeout. */
  | { readonly kind: "call"; readonly isAgain: boolean }
  /** Ask the fleet's nodes, including those that seem down, which cohort of the deployment they know. */
  | { readonly kind: "ask-witnesses"; readonly deployment: DeploymentId }
  /** Ask the witnesses to reserve the name on their disks. They respond as to `ask-witnesses`. */
  | { readonly kind: "reserve"; readonly record: CohortRecord }
  /**
   * Check that a deployment may be created in this namespace. Nothing is written to disk before this check
   * passes.
   */
  | { readonly kind: "admit" }
  | { readonly kind: "claim"; readonly record: CohortRecord }
  /** Ask the voters in `nodes` to persist the initial snapshot, together with their vote for `lead`. */
  | {
      readonly kind: "found";
      readonly record: CohortRecord;
      readonly lead: NodeId;
      readonly nodes: readonly NodeId[];
    }
  | { readonly kind: "publish"; readonly record: CohortRecord }
  /** Send the awards for the first replicas to their nodes. */
  | { readonly kind: "award" }
  /** A majority has persisted the cohort, so `node` may start to lead. */
  | { readonly kind: "lead"; readonly node: NodeId }
  /** Report success. The deployment survives the loss of any single node from this point. */
  | { readonly kind: "accept"; readonly record: CohortRecord }
  | { readonly kind: "refuse"; readonly obstacle: BootstrapFailure }
  /** Ask the voters to delete the cohort, and the directory nodes to drop the claim. */
  | { readonly kind: "abandon"; readonly record: CohortRecord };

export interface BootstrapOptions {
  /** Time within which a newly started node reaches its fleet, if any other node is up. */
  readonly searchMs: number;
  /** Delay before an elected leader retries unresponsive directory nodes or witnesses. */
  readonly retryDelayMs: number;
  /** Lifetime of a claim on a directory node. */
  readonly claimMs: number;
  /** Number of witnesses. Equal to the number of directory nodes per record. */
  readonly witnesses: number;
}

export const bootstrapDefaults: BootstrapOptions = {
  searchMs: 1_500,
  retryDelayMs: 500,
  claimMs,
  witnesses: 5,
};
