/** The input and the result of the question "what stops if one machine is lost?" (machine-loss.ts). */
import type { DeploymentSpec } from "../deployment/spec.ts";
import type { NetworkView } from "../network/network-views.ts";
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
  readonly network?: NetworkView | undefined;
}

export type RiskCause =
  | "one-machine"
  | "plain-volume"
  | "one-copy"
  | "secondary"
  | "volumes-apart"
  | "quorum"
  | "place"
  | "capacity"
  | "restart-never"
  | "bind-mount"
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
  /** Together, these edits remove the risk. */
  readonly edits: readonly Edit[];
  /** The fleet needs this change before the edits help. */
  readonly needs?: "machines" | "upgrade";
}

export interface MachineLoss {
  readonly spec: DeploymentSpec;
  /** `via` is the dependency that stops. The deployment itself then keeps running. */
  readonly risks: readonly (Risk & { readonly via?: DeploymentSpec })[];
  /** The service has no ready replica even now. */
  readonly isDown?: true;
  /** Set if a failover waits for a lease. The edits end that wait; an exclusive service has none. */
  readonly lease?: { readonly edits: readonly Edit[] };
  /** Clients reach the ingress at the machines' own addresses, so the result also depends on DNS records. */
  readonly lacksFloatingIp?: true;
}
