/**
 * Builds `forbidden` errors, which state the violated rule and who can grant access. Nothing is looked up in
 * other namespaces, so the errors cannot leak information about those namespaces.
 */
import { formatRefusalMessage } from "../../format/refusal.ts";
import { formatCaller } from "../../model/permissions/access.ts";
import { advise } from "../../model/problems/advice-text.ts";
import type { Advice } from "../../model/problems/advice.ts";
import {
  countsAsEditor,
  hasNamespace,
  hasRole,
  isAllowed,
  leastRole,
  systemNamespace,
  type Caller,
  type Need,
  type Role,
  type ApiScope,
} from "../../model/permissions/caller.ts";
import { isSelfOnly } from "../../model/permissions/program.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { isPattern } from "../../model/permissions/namespace-pattern.ts";

const actions: Readonly<Record<Need, string>> = {
  look: "viewing",
  deploy: "deploying",
  change: "this change",
  enter: "container access (exec, attach, port-forward, cp)",
  reveal: "reading a value",
  operate: "this request affects machines or the whole fleet, which",
};

/** Throws `forbidden` unless the caller has the required role and, if `namespace` is given, access to it. */
export function requirePermission(
  caller: Caller,
  need: Need,
  namespace?: string,
  action = actions[need],
): void {
  if (isAllowed(caller, need, namespace)) return;
  const least = leastRole[need];
  const hasRequiredRole = hasRole(caller, least);
  const lacking = namespace === undefined || hasNamespace(caller, namespace) ? [] : [namespace];
  if (caller.program !== undefined) throw new ProblemError(programRefusal(caller, need, namespace));
  if (namespace === systemNamespace && countsAsEditor({ role: least }) && caller.namespaces === undefined)
    throw new ProblemError(
      refusalFor(caller, {
        code: "forbidden",
        message: `the namespace ${systemNamespace} holds the fleet's add-ons, and changing it requires the operator role or a grant that names it`,
      }),
    );
  const role = hasRequiredRole ? caller.role : least;
  const grant = suggestedGrant(caller, role, lacking);
  const message = `${formatCaller(caller)}, and ${hasRequiredRole ? `has no access to the namespace ${lacking.join()}` : `${action} requires the ${least} role`}`;
  // An editor of the system namespace could control every add-on, so never suggest that grant.
  if (countsAsEditor({ role }) && lacking.includes(systemNamespace))
    throw new ProblemError({
      code: "forbidden",
      message,
      next: `the namespace ${systemNamespace} holds the fleet's add-ons: ask an operator`,
    });
  const [first] = caller.namespaces ?? [];
  const own = first !== undefined && isPattern(first) ? `one that matches ${first}` : first;
  throw new ProblemError({
    code: "forbidden",
    message,
    ...(hasRequiredRole && own !== undefined
      ? advise`use one of your namespaces, such as ${own}; or root or another operator can run: ${grant}`
      : advise`root or another operator can run: ${grant}`),
  });
}

const scopeRules: Readonly<Record<ApiScope, string>> = {
  self: "views, restarts and scales its own deployment, and uses its own store",
  namespace: "acts as an editor of its own namespace",
  read: "views the fleet, restarts and scales its own deployment, and uses its own store",
  fleet: "acts as an operator",
};

/** Returns the error for a program, and suggests the narrowest `api` scope that would allow the request. */
export function programRefusal(caller: Caller, need: Need, namespace: string | undefined): Problem {
  const { deployment = "", api = "self" } = caller.program ?? {};
  const isOwnNamespace = namespace !== undefined && deployment.startsWith(`${namespace}/`);
  const scopeForViewing = isSelfOnly(caller) ? "read" : api === "namespace" ? "read or fleet" : "fleet";
  const wider =
    need === "look" ? scopeForViewing : need !== "operate" && isOwnNamespace ? "namespace" : "fleet";
  return {
    code: "forbidden",
    message: `${formatCaller(caller)}, and such a program only ${scopeRules[api]}`,
    next: `an operator can redeploy ${deployment} with api: ${wider}`,
  };
}

/**
 * Adds the caller's identity and a hint to a `forbidden` problem. Such problems come from
 * model/permissions/confinement.ts, which does not know the caller and so states only the violated rule.
 */
export function refusalFor(caller: Caller, problem: Problem): Problem {
  if (problem.code !== "forbidden") return problem;
  const message = `${formatCaller(caller)}; ${formatRefusalMessage(problem.message)}`;
  if (caller.program !== undefined) return { next: "an operator can do it", ...problem, message };
  return {
    ...problem,
    message,
    ...(problem.next === undefined
      ? advise`root or another operator can do it for you, or can run: ${suggestedGrant(caller, "operator", [])}`
      : {}),
  };
}

/**
 * Returns the grant to suggest to the caller. The grant includes the caller's current namespaces, because a
 * new grant replaces the previous one.
 */
function suggestedGrant({ name, namespaces }: Caller, role: Role, more: readonly string[]): Advice {
  const isForAll = role === "operator" || namespaces === undefined;
  return { kind: "grant-access", name, role, ...(isForAll ? {} : { namespaces: [...namespaces, ...more] }) };
}
