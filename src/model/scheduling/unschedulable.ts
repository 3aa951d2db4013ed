/** Reasons why replicas cannot be scheduled, as the leader determined them. */
import { causeText, joinCauses, type Cause, type AdviceCause } from "../causes/cause.ts";
import { advise, commandOf } from "../problems/advice-text.ts";
import type { Advised, Advice } from "../problems/advice.ts";
import type { DeploymentName } from "../ids.ts";
import type { Refusal } from "./offers.ts";
import type { OpenEnum } from "../open-enum.ts";
import type { Outages } from "../fleet/outages.ts";

/** A refusal that several nodes gave to the same request for offers. */
export interface CommonRefusal {
  readonly reason: OpenEnum<Refusal["reason"]>;
  /** The sorted names of the first `refusersMax` nodes. */
  readonly nodes: readonly string[];
  /** The amount that one replica needs: millicores for `cpu`, bytes for `memory` and `disk`. */
  readonly needs?: number;
  /** The most that any of the nodes had free, in the same unit. */
  readonly most?: number;
  /** A human-readable description. */
  readonly detail: string;
}

/**
 * Maximum number of node names per refusal. There is a limit because the names are written to the Raft log of
 * every unschedulable deployment.
 */
export const refusersMax = 100;

export type Obstacle =
  /** Replicas are waiting for the node that has their data or, with `isWriter`, may still run them. */
  | {
      readonly kind: "data-away";
      readonly nodeName: string;
      readonly replicas: readonly number[];
      readonly isWriter?: true;
    }
  | {
      readonly kind: "data-refused";
      readonly nodeName: string;
      readonly replicas: readonly number[];
      /** The node's refusal message. */
      readonly detail: string;
      /** Whether the node's labels or taints are the reason, so that a retry will not help. */
      readonly isLasting: boolean;
    }
  /**
   * An update is waiting because an image cannot be pulled. `image` names the image that the registry lacks
   * or denies.
   */
  | { readonly kind: "no-image"; readonly nodeName: string; readonly image?: string; readonly detail: string }
  /** No node made an offer. `isLasting` means that labels and taints rule out every node. */
  | {
      readonly kind: "no-place";
      readonly reasons: readonly string[];
      readonly isLasting: boolean;
      /** Absent if no node refused, which happens when an update is waiting or no node could be asked. */
      readonly refusals?: readonly CommonRefusal[];
    };

/** Reasons why a replica is not scheduled, in addition to the nodes' refusal reasons. */
export const obstacleKinds = ["data-away", "data-refused", "no-image", "no-place"] as const;

/** A reason why replicas are not scheduled, in a uniform shape for display. */
export interface UnschedulableReason extends Omit<CommonRefusal, "reason"> {
  /** The number of replicas that this reason affects. 0 if an update is waiting while all replicas run. */
  readonly replicas: number;
  readonly reason: OpenEnum<Refusal["reason"] | Obstacle["kind"]>;
  /** The recent outages of the cohort's nodes among `nodes`. Absent if they had none. */
  readonly outages?: readonly (Outages & { readonly nodeName: string })[];
  /** The suggested fix. */
  readonly next?: string;
}

/**
 * Returns the stored text for a node that has a replica's data but refuses the replica, such as `replica 0
 * has its data on n2, which is without disk=big`.
 */
export function storedRefusedDataText({
  replicas,
  nodeName,
  detail,
  isLasting,
}: Extract<Obstacle, { readonly kind: "data-refused" }> & { readonly detail: Cause }): Cause {
  const who =
    replicas.length === 1 ? `replica ${replicas[0]} has its` : `${replicas.length} replicas have their`;
  return isLasting
    ? causeText("data-node-unfit", { who, node: nodeName, misfit: detail })
    : causeText("data-refused", { who, node: nodeName, reasons: detail });
}

export function storedFitNodeText(nodeName: string): string {
  return causeText("change-node", { node: nodeName });
}

export function removeDataAdvice(nodeName: string): Advised {
  return advise`give the data up: ${{ kind: "list-volumes" }} names it, and ${{ kind: "remove-data", nodeName }} on ${nodeName} removes it`;
}

/** Returns the hint for data on a node that is down. The text is stored in the cohort's state. */
export function awayDataAdvice(deployment: DeploymentName, nodeName: string): AdviceCause {
  const forget: Advice = { kind: "forget-data", deployment, nodeName };
  return {
    next: causeText("start-data-node", { node: nodeName, command: commandOf(forget) }),
    helps: [forget],
  };
}

/** Returns the hint for a silent node that may still run a single writer. */
export function silentWriterAdvice(nodeName: string): AdviceCause {
  const confirm: Advice = { kind: "confirm-off" };
  return {
    next: causeText("start-writer-node", { node: nodeName, command: commandOf(confirm) }),
    helps: [confirm],
  };
}

/** Returns the hint for data on a node that refuses its replica. */
export function refusedDataAdvice(nodeName: string): AdviceCause {
  const list: Advice = { kind: "list-volumes" };
  const remove: Advice = { kind: "remove-data", nodeName };
  const next = causeText("change-data-node", {
    node: nodeName,
    list: commandOf(list),
    remove: `${commandOf(remove)} on ${nodeName}`,
  });
  return { next, helps: [list, remove] };
}

export function formatWaitingForData({
  replicas,
  nodeName,
  isWriter,
}: Extract<Obstacle, { readonly kind: "data-away" }>): Cause {
  const who = replicas.length === 1 ? `replica ${replicas[0]} waits` : `${replicas.length} replicas wait`;
  return causeText(isWriter === true ? "writer-away" : "data-away", { who, node: nodeName });
}

export function storedWaitingUpdateText(details: readonly Cause[]): Cause {
  return joinCauses([causeText("update-blocked"), joinCauses(details)]);
}
