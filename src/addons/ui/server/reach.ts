/** What of the fleet the pages of one server get at. Within that, the agent holds them to the caller's role. */
import * as v from "valibot";
import { AgentUnreachable } from "../../../client/failures.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { ProblemError, type Problem } from "../../../model/problem.ts";
import type { Asking } from "../asking.ts";
import type { Named } from "../page-messages.ts";

export interface Reach extends Asking {
  readonly isReadOnly: boolean;
}

/** A name becomes part of a path, where `..` would lead to another request. */
export const nameSchema = v.pipe(v.string(), v.regex(/^\w[\w.-]{0,252}$/, "is no name"));
export const countSchema = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
export const namedEntries = { namespace: nameSchema, name: nameSchema };

export function parsed<Value>(schema: v.GenericSchema<unknown, Value>, text: string): Value {
  const result = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), text, { abortEarly: true });
  if (result.success) return result.output;
  const [issue] = result.issues;
  const message = `${v.getDotPath(issue) ?? "the request"}: ${issue.message.slice(0, 200)}`;
  throw new ProblemError({ code: "invalid-request", message });
}

/** The deployment alone, without the other fields of the request. */
export function permitted(reach: Reach, need: "look" | "change", { namespace, name }: Named): Named {
  if (need === "change" && reach.isReadOnly)
    throw new ProblemError({
      code: "forbidden",
      message: "this page only looks",
      next: "start muster ui --web without --read-only",
    });
  if (reach.namespace !== undefined && namespace !== reach.namespace)
    throw new ProblemError({
      code: "forbidden",
      message: `this page has only the namespace ${reach.namespace}`,
      next: "start muster ui --web without -n",
    });
  return { namespace, name };
}

export function problemFor(
  { aimed, explained }: Pick<Reach, "aimed" | "explained">,
  error: unknown,
): Problem {
  if (!(error instanceof ProblemError || error instanceof AgentUnreachable))
    return { code: "internal", message: errorMessage(error) };
  const problem = explained(error.problem);
  return problem.next === undefined ? problem : { ...problem, next: aimed(problem.next) };
}
