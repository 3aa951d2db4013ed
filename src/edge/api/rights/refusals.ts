/** What a caller is told who may not: the rule, and who can help. A refusal depends on the request alone, so it tells nothing of what is there. */
import { hasNamespace, hasRole, leastRole, type Caller, type Need } from "../../../model/caller.ts";
import { ProblemError } from "../../../model/problem.ts";

/** Throws `forbidden` unless the caller has the role for it, and the namespace where one is named. */
export function refuseBelow(caller: Caller, need: Need, namespace?: string): void {
  const role = leastRole[need];
  if (hasRole(caller, role) && (namespace === undefined || hasNamespace(caller, namespace))) return;
  throw new ProblemError({
    code: "forbidden",
    message: `${caller.name} is ${caller.role}, and this takes the role ${role}`,
  });
}
