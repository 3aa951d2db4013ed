/**
 * Suggested commands in structured form: one command and its target. Responses carry the commands as `helps`,
 * next to the human-readable hint. advice-text.ts renders them as text.
 */
import type { Role } from "../permissions/caller.ts";
import type { DeploymentName } from "../ids.ts";

export const fleetAdviceKinds = [
  "list-nodes",
  "list-namespaces",
  "list-volumes",
  "list-stores",
  "list-invites",
  "look-at-network",
  "resolve",
  "invite",
  "label-node",
  "confirm-off",
] as const;

export const machineAdviceKinds = [
  "list-images",
  "list-promises",
  "pull-image",
  "prune-images",
  "prune-loaded-images",
  "remove-data",
  "run-doctor",
  "stop-agent",
  "leave",
  "set-replica-range",
  "set-service-range",
] as const;

export const deploymentAdviceKinds = [
  "inspect",
  "read-events",
  "show-cohort",
  "list-versions",
  "exec",
  "apply",
  "restart",
  "resume",
  "stop",
  "delete",
  "recover",
  "recover-exclusive",
  "list-runs",
  "begin-run",
  "end-run",
] as const;

export type Advice =
  | { readonly kind: (typeof fleetAdviceKinds)[number] }
  /** A command to run on a specific node. `nodeName` defaults to the node that the response is about. */
  | { readonly kind: (typeof machineAdviceKinds)[number]; readonly nodeName?: string }
  /** `deployment` defaults to the deployment of the request. */
  | { readonly kind: (typeof deploymentAdviceKinds)[number]; readonly deployment?: DeploymentName }
  | { readonly kind: "forget-node" | "uncordon"; readonly nodeName: string }
  /** Without `namespace`, lists all namespaces. */
  | { readonly kind: "list-deployments"; readonly namespace?: string }
  /** The deployment was not found, but may exist in another namespace. */
  | { readonly kind: "find-deployment"; readonly name: string }
  | { readonly kind: "open-namespace" | "show-quota"; readonly namespace: string }
  /** A command for an operator to run. Without `namespaces`, the command grants access to all namespaces. */
  | {
      readonly kind: "grant-access";
      readonly name: string;
      readonly role: Role;
      readonly namespaces?: readonly string[];
    }
  /** `store` is `NAMESPACE/NAME`. */
  | { readonly kind: "recover-store"; readonly store: string }
  | { readonly kind: "set-secret" | "set-config"; readonly namespace: string; readonly name: string }
  | { readonly kind: "load-image"; readonly image: string; readonly namespace?: string }
  | {
      readonly kind: "read-logs";
      readonly deployment: DeploymentName;
      readonly replica?: number;
      readonly container?: string;
    }
  | { readonly kind: "scale"; readonly deployment: DeploymentName; readonly replicas: number }
  | { readonly kind: "undo"; readonly deployment: DeploymentName; readonly version: number }
  /** Without `to`, the data moves to any suitable node. */
  | {
      readonly kind: "move-data";
      readonly deployment: DeploymentName;
      readonly replica?: number;
      readonly to?: string;
    }
  /** Keeps the copy of a replicated volume on `nodeName`, and replaces the other copy. */
  | {
      readonly kind: "keep-copy";
      readonly deployment: DeploymentName;
      readonly replica?: number;
      readonly nodeName: string;
    }
  | { readonly kind: "forget-data"; readonly deployment: DeploymentName; readonly nodeName: string };

/** A hint for the user, and the commands in it in structured form. */
export interface Advised {
  readonly next: string;
  readonly helps?: readonly Advice[];
}

/** Returns a `helps` field to spread into a response, or no field if the list is empty. */
export function helpsField(helps: readonly Advice[] = []): { readonly helps?: readonly Advice[] } {
  return helps.length === 0 ? {} : { helps };
}
