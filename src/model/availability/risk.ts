/** The input and the result of the question "what stops if one machine is lost?" (machine-loss.ts). */
import type { DeploymentSpec } from "../deployment/spec.ts";
import type { NetworkView } from "../network/network-views.ts";
import type { NodePlacement } from "../scheduling/node-placement.ts";
import type { DeploymentName } from "../ids.ts";
import type { DeploymentView, NodeView } from "../views.ts";

export interface Subject {
  readonly spec: DeploymentSpec;
  /** Absent if the deployment is only planned. In a plan, the view may have an earlier spec. */
  readonly view?: DeploymentView | undefined;
}

export interface FleetFacts {
  /** The deployments in question, with all users of their volumes, and the deployments that they depend on. */
  readonly subjects: readonly Subject[];
  readonly nodes: readonly NodeView[];
  /** The reports of the nodes that responded. */
  readonly placement?: readonly NodePlacement[] | undefined;
  /** The deployments that a plan deletes. */
  readonly deleted?: ReadonlySet<DeploymentName> | undefined;
  readonly network?: NetworkView | undefined;
}

export type RiskCause =
  | "one-machine"
  | "plain-volume"
  | "host-data"
  | "image-data"
  | "single-writer"
  | "one-copy"
  | "secondary"
  | "volumes-apart"
  | "quorum"
  | "place"
  | "policy"
  | "affinity"
  | "anti-affinity"
  | "capacity"
  | "preemption"
  | "image"
  | "no-recovery"
  | "restart-never"
  | "bind-mount"
  | "device"
  | "no-fencing"
  | "address"
  | "direct-port";

/** A change to one field in the user's files. */
export interface Edit {
  readonly field: "copies" | "failover" | "place" | "restart" | "address" | "direct";
  readonly namespace: string;
  /** The deployment that has the field. For a shared volume, the name of its holder. */
  readonly name: string;
  readonly volume?: string;
  /** The deployment's shared volumes become its own. Compose does that by itself. */
  readonly unshares?: true;
}

/** A reason why the loss of a single machine stops a deployment. */
export interface Risk {
  readonly cause: RiskCause;
  /** The names of the machines, any of which is enough. Empty if the machine has not been chosen yet. */
  readonly nodes: readonly string[];
  /** The volumes, paths, addresses or machines that the cause refers to. */
  readonly objects: readonly string[];
  /** Only some replicas stop, because the others have their data on other machines. */
  readonly isPartial?: true;
  /** The outcome depends on the order of placement, or on something that Muster cannot see. */
  readonly isUncertain?: true;
  /** The risk ends without the user's help, because a copy of the images is on its way. */
  readonly isPending?: true;
  /** Why no other machine has the images. */
  readonly detail?: string;
  /** Together, these edits remove the risk. */
  readonly edits: readonly Edit[];
  /** The fleet needs this change before the edits help. */
  readonly needs?: "machines";
}

export interface MachineLoss {
  readonly spec: DeploymentSpec;
  /** `via` is the dependency that stops. The deployment itself then keeps running. */
  readonly risks: readonly (Risk & { readonly via?: DeploymentSpec })[];
  /** The service has no ready replica even now, or lacks a dependency. */
  readonly isDown?: true;
  /** Set if a failover waits for a lease. The edits end that wait; an exclusive service has none. */
  readonly lease?: { readonly waitMs: number; readonly edits: readonly Edit[] };
  /** Clients reach the ingress at the machines' own addresses, so the result also depends on DNS records. */
  readonly lacksFloatingIp?: true;
}
