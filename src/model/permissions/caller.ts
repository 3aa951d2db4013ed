/**
 * API callers and their roles. The node that receives a request authorizes it, and other nodes trust that
 * node's decision.
 */
import type { DeploymentName } from "../ids.ts";
import { anySelects, systemNamespace } from "./namespace-pattern.ts";

/** Sorted by privilege. Each role includes the permissions of the previous one. */
export const roles = ["viewer", "deployer", "editor", "operator"] as const;
export type Role = (typeof roles)[number];

/** The values of the field `api`. `namespace` and `read` each include `self`, and `fleet` includes all. */
export const apiScopes = ["self", "namespace", "read", "fleet"] as const;

export type ApiScope = (typeof apiScopes)[number];

export interface ProgramReplica {
  readonly deployment: DeploymentName;
  readonly replica: number;
  readonly api: ApiScope;
}

export interface Caller {
  readonly name: string;
  readonly role: Role;
  /** Names and patterns. Absent if the role applies to all namespaces, as it always does for an operator. */
  readonly namespaces?: readonly string[];
  /** Absent if the caller is a user. */
  readonly program?: ProgramReplica;
  /** The name of the program that sends the request on this user's behalf. */
  readonly through?: string;
}

/** The caller who opens the agent's own socket, or presents the agent's token. */
export const rootCaller: Caller = { name: "root", role: "operator" };

/**
 * The permission that a request needs. `look`: read. `deploy`: declare or roll back. `change`: any other write within
 * a namespace. `enter`: access a container. `reveal`: read a value's content. `operate`: manage nodes or the fleet.
 */
const needs = ["look", "deploy", "change", "enter", "reveal", "operate"] as const;
export type Need = (typeof needs)[number];

export const leastRole: Readonly<Record<Need, Role>> = {
  look: "viewer",
  deploy: "deployer",
  change: "editor",
  enter: "editor",
  reveal: "editor",
  operate: "operator",
};

export function hasRole({ role }: Caller, least: Role): boolean {
  return roles.indexOf(role) >= roles.indexOf(least);
}

/** A deployer chooses the code that runs, so each rule that protects against editors must count it too. */
export function countsAsEditor({ role }: Pick<Caller, "role">): boolean {
  return role === "deployer" || role === "editor";
}

export function hasNamespace({ namespaces }: Caller, namespace: string): boolean {
  return anySelects(namespaces, namespace);
}

export { systemNamespace };

/** Returns whether the caller has this role in the namespace; without a namespace, whether it has the role at all. */
export function hasRoleIn(caller: Caller, least: Role, namespace: string | undefined): boolean {
  if (!hasRole(caller, least)) return false;
  if (namespace === undefined || hasRole(caller, "operator")) return true;
  if (caller.namespaces !== undefined) return hasNamespace(caller, namespace);
  return namespace !== systemNamespace || least === "viewer";
}

export function isAllowed(caller: Caller, need: Need, namespace: string | undefined): boolean {
  return hasRoleIn(caller, leastRole[need], namespace);
}

/** With this header, an operator's request has only the permissions of an editor of the named namespace. */
export const editorHeader = "muster-editor-of";

/** The header in which root's client names the user behind `sudo`, for the audit log. */
export const sudoHeader = "muster-sudo-user";

export function limitedToEditor(caller: Caller, namespace: string | null): Caller {
  return namespace !== null && hasRole(caller, "operator")
    ? { ...caller, role: "editor", namespaces: [namespace] }
    : caller;
}

/** The API's description of the caller. */
export interface SelfView extends Partial<ProgramReplica> {
  /** The caller's name. */
  readonly caller: string;
  readonly role: Role;
  /** Names and patterns. Absent if the role applies to all namespaces. */
  readonly namespaces?: readonly string[];
  /** The name of the responding node. */
  readonly node: string;
}
