/** Standby copies: a deployment's images on a node without a replica, so that a failover needs no registry. */
import type { OpenEnum } from "../open-enum.ts";

export const imageCopyStates = ["ready", "copying", "missing", "off"] as const;

export interface ImageCopies {
  /** The names of the live nodes that have confirmed a copy. Nodes with a replica have the images too. */
  readonly nodes: readonly string[];
  /** `off`: the nodes that could keep a copy have the setting `standbyImages: off`. */
  readonly state: OpenEnum<(typeof imageCopyStates)[number]>;
  /** The reason why a copy is missing. */
  readonly detail?: string;
}

/** A node's response to the request to keep a copy. */
export type StandbyResponse =
  | { readonly kind: "ready" }
  | { readonly kind: "copying" }
  | { readonly kind: "off" }
  | { readonly kind: "refusal"; readonly detail: string };
