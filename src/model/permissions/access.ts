/** Access grants for local user accounts and for API tokens. */
import { hasRole, hasRoleIn, type Caller } from "./caller.ts";
import type { KeptToken } from "./token.ts";

/** The permissions of the account `name`, on every node that has such an account. */
export interface Grant extends Omit<Caller, "program" | "through"> {
  /** Wall-clock time on the node that created the grant. */
  readonly sinceMs: number;
  /** The caller who created the grant. */
  readonly by: string;
  /** If set, the grant belongs to the token's holder instead of an account. */
  readonly token?: KeptToken;
}

/** An operator's request for a grant. */
export interface GrantRequest extends Pick<Grant, "name" | "role" | "namespaces"> {
  /** Creates a new token that replaces any previous one. If unset, an existing token is kept. */
  readonly token?: boolean;
  /** The token's lifetime. If unset, an existing token keeps its expiry. */
  readonly ttlMs?: number | "never";
}

/** The fleet's complete access data, as also stored in a backup. */
export interface AccessView {
  readonly access: readonly Grant[];
  /** Names whose access has been revoked. */
  readonly takenBack: readonly string[];
}

/** The result of changing a grant. */
export interface AccessChange {
  readonly name: string;
  /** Absent if the user has no access. */
  readonly grant?: Grant;
  /** Absent if the user had no access before. */
  readonly before?: Grant;
  readonly changed: boolean;
  /** The new token. The token is revealed only in this response. */
  readonly token?: string;
  /** Names of the nodes that have not confirmed the change. All other nodes already enforce it. */
  readonly unreachable: readonly string[];
  /** With partial views, the share of the fleet that confirmed, from 0 to 1. `unreachable` may then omit nodes. */
  readonly confirmedShare?: number;
  /** The nodes in `unreachable` enforce the change within this time after they become reachable again. */
  readonly withinMs: number;
}

/** Maximum number of users. There is a limit because each user has a socket on every node. */
export const usersMax = 500;
/** Maximum number of names in the fleet's access data. Revoked names are dropped long before. */
export const accessNamesMax = 4_000;
export const grantNamespacesMax = 32;

/**
 * Account names as useradd and directory services allow them. No such name can be mistaken for a path, an
 * option or a number.
 */
export const accountPattern = /^[A-Za-z_][A-Za-z0-9_.@-]{0,31}$/;

/** Returns why this name cannot be granted access, or undefined if it is valid. */
export function accountNameError(name: string): string | undefined {
  if (name === "root") return "root may always do everything";
  return accountPattern.test(name)
    ? undefined
    : "the name of an account has 1 to 32 letters, digits and _ . @ -, and begins with a letter or _";
}

/** Returns whether two callers have the same permissions. Their namespaces must be sorted. */
export function isSamePermission(a: Caller, b: Caller): boolean {
  return a.role === b.role && a.namespaces?.join() === b.namespaces?.join();
}

/** Returns whether `now` has all permissions of `before`. */
export function covers(now: Caller, before: Caller): boolean {
  const hasAll =
    before.namespaces?.every((one) => hasRoleIn(now, before.role, one)) ?? now.namespaces === undefined;
  return hasAll && hasRole(now, before.role);
}

/** Formats a permission, such as "the viewer role in blog, shop". */
export function formatPermission({ role, namespaces }: Omit<Caller, "name">): string {
  if (role === "operator") return "the operator role";
  return `the ${role} role in ${namespaces?.join(", ") ?? "all namespaces"}`;
}

/** Describes a caller, such as `ann has the viewer role in shop` or `shop/web/0 has api: self`. */
export function formatCaller(caller: Caller): string {
  if (caller.program !== undefined) return `${caller.name} has api: ${caller.program.api}`;
  return `${caller.name} has ${formatPermission(caller)}`;
}
