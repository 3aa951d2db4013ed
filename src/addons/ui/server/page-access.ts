/**
 * Access control for the web dashboard's requests: the namespace limit and read-only mode. The agent also
 * enforces the user's role.
 */
import * as v from "valibot";
import { AgentUnreachable } from "../../../client/failures.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import type { DashboardOptions } from "../dashboard-options.ts";
import type { Named } from "../page-messages.ts";

export interface PageAccess extends DashboardOptions {
  readonly isReadOnly: boolean;
}

/** Names are validated because they become part of an API path, where `..` would reach another route. */
export const nameSchema = v.pipe(v.string(), v.regex(/^\w[\w.-]{0,252}$/, "is not a valid name"));
export const countSchema = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
export const namedEntries = { namespace: nameSchema, name: nameSchema };

export function parsed<Value>(schema: v.GenericSchema<unknown, Value>, text: string): Value {
  const result = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), text, { abortEarly: true });
  if (result.success) return result.output;
  const [issue] = result.issues;
  const message = `${v.getDotPath(issue) ?? "the request"}: ${issue.message.slice(0, 200)}`;
  throw new ProblemError({ code: "invalid-request", message });
}

/** Throws if the access is not allowed. An undefined `namespace` stands for the whole fleet. */
export function requireAccess(
  access: PageAccess,
  need: "look" | "change",
  namespace: string | undefined,
): void {
  if (need === "change" && access.isReadOnly)
    throw new ProblemError({
      code: "forbidden",
      message: "this dashboard is read-only",
      next: "start muster ui --web without --read-only",
    });
  if (access.namespace !== undefined && namespace !== access.namespace)
    throw new ProblemError({
      code: "forbidden",
      message: `this dashboard is limited to the namespace ${access.namespace}`,
      next: "start muster ui --web without -n",
    });
}

/** Like `requireAccess`. Returns only the deployment's key, without the request's other fields. */
export function authorize(access: PageAccess, need: "look" | "change", { namespace, name }: Named): Named {
  requireAccess(access, need, namespace);
  return { namespace, name };
}

export function problemFor(
  { aimed: withTarget, explained: withCause }: Pick<PageAccess, "aimed" | "explained">,
  error: unknown,
): Problem {
  if (!(error instanceof ProblemError || error instanceof AgentUnreachable))
    return { code: "internal", message: errorMessage(error) };
  const problem = withCause(error.problem);
  return problem.next === undefined ? problem : { ...problem, next: withTarget(problem.next) };
}
