/** Standby copies: a deployment's images on a node without a replica, so that a failover needs no registry. */
import type { ReplicaTemplate } from "../deployment/spec.ts";
import type { GroupId, NodeId } from "../ids.ts";
import type { OpenEnum } from "../open-enum.ts";
import type { PlacementRequest } from "../scheduling/offers.ts";
import type { Pin } from "./pin.ts";

/** A node keeps a copy for this long. A leader repeats its request sooner, so only orphaned copies expire. */
export const standbyKeptMs = 2 * 60 * 60_000;

export const imageCopyStates = ["ready", "copying", "missing", "off"] as const;

export interface ImageCopies {
  /** The names of the live nodes that have confirmed a copy. Nodes with a replica have the images too. */
  readonly nodes: readonly string[];
  /** `off`: the nodes that could keep a copy have the setting `standbyImages: off`. */
  readonly state: OpenEnum<(typeof imageCopyStates)[number]>;
  /** The reason why a copy is missing. */
  readonly detail?: string;
}

export interface StandbyRequest {
  readonly group: GroupId;
  /** The node refuses if it could not run such a replica, whatever its free capacity. */
  readonly needs: PlacementRequest;
  readonly template: ReplicaTemplate;
  readonly pins: readonly Pin[];
  /** Some nodes that have the images. */
  readonly holders: readonly NodeId[];
  /** The node is the secondary of a volume that the template mounts. No other node could replace its copy. */
  readonly isRequired?: true;
}

export type StandbyResponse =
  | { readonly kind: "ready" }
  | { readonly kind: "copying" }
  | { readonly kind: "off" }
  | { readonly kind: "refusal"; readonly detail: string };
