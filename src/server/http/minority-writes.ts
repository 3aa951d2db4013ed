/**
 * Refuses the changes that a merge could discard, and deletions, on a node that reaches fewer than half of the
 * fleet. The rules are under "Writes in a minority" in docs/reference/api.md.
 */
import type { FleetApi, ReachView } from "../../api/fleet.ts";
import type { Route } from "../../api/routes.ts";
import { causeText } from "../../model/causes/cause.ts";
import { hasRole, type Caller } from "../../model/permissions/caller.ts";
import { isOwn } from "../../model/permissions/program.ts";
import {
  afterUnknownAttempt,
  hasUnknownOutcome,
  ProblemError,
  type Problem,
} from "../../model/problems/problem.ts";
import { shortList } from "../../model/short-list.ts";

/** `merged` is refused too, and its response has `notes` for the warning on exactly half of the fleet. */
type Rule = "merged" | "refused" | "allowed";

/** The type requires a decision for each route that is not a GET. */
export const minorityRules: Readonly<Record<string, Rule>> = {
  "PUT /v1/deployments/:namespace/:name": "merged",
  "DELETE /v1/deployments/:namespace/:name": "merged",
  "PUT /v1/deployments/:namespace/:name/scale": "merged",
  "POST /v1/deployments/:namespace/:name/restart": "merged",
  "POST /v1/deployments/:namespace/:name/rollout": "merged",
  "PUT /v1/documents/:namespace/:name": "merged",
  "DELETE /v1/documents/:namespace/:name": "merged",
  "PUT /v1/namespaces": "merged",
  "POST /v1/access": "refused",
  "DELETE /v1/stores/:namespace/:name": "refused",
  "DELETE /v1/volumes": "refused",
  "DELETE /v1/volumes/replicated": "refused",
  "DELETE /v1/volumes/old": "refused",
  "DELETE /v1/volumes/snapshots": "refused",
  "POST /v1/volumes/moves": "refused",
  "POST /v1/volumes/snapshots/restores": "refused",
  "POST /v1/volumes/snapshots/imports": "refused",

  // Recovery, and the fleet's membership. A revocation must never wait.
  "POST /v1/nodes/off": "allowed",
  "DELETE /v1/nodes/conflicts": "allowed",
  "POST /v1/deployments/:namespace/:name/recovery": "allowed",
  "POST /v1/stores/:namespace/:name/recovery": "allowed",
  "DELETE /v1/deployments/:namespace/:name/data": "allowed",
  "POST /v1/deployments/:namespace/:name/copies/keep": "allowed",
  "PUT /v1/nodes": "allowed",
  "DELETE /v1/nodes": "allowed",
  "POST /v1/nodes/labels": "allowed",
  "POST /v1/down": "allowed",
  "POST /v1/invites": "allowed",
  "DELETE /v1/invites": "allowed",
  "DELETE /v1/access": "allowed",

  // A store has one lineage, and needs its own quorum.
  "PUT /v1/stores/:namespace/:name/values/:key": "allowed",
  "DELETE /v1/stores/:namespace/:name/values/:key": "allowed",
  "POST /v1/stores/:namespace/:name/locks/:lock": "allowed",
  "DELETE /v1/stores/:namespace/:name/locks/:lock": "allowed",
  "PUT /v1/secrets/:namespace": "allowed",
  "DELETE /v1/secrets/:namespace": "allowed",
  "POST /v1/secrets/:namespace/undo": "allowed",
  "PUT /v1/configs/:namespace": "allowed",
  "DELETE /v1/configs/:namespace": "allowed",
  "POST /v1/configs/:namespace/undo": "allowed",

  // Actions that change no spec, and the later steps of an operation that has begun.
  "POST /v1/deployments/:namespace/:name/runs": "allowed",
  "POST /v1/deployments/:namespace/:name/runs/end": "allowed",
  "POST /v1/deployments/:namespace/:name/copies/verify": "allowed",
  "PUT /v1/deployments/:namespace/:name/files": "allowed",
  "PUT /v1/self/problems": "allowed",
  "PUT /v1/self/gauges": "allowed",
  "POST /v1/self/traffic": "allowed",
  "POST /v1/images/pull": "allowed",
  "POST /v1/images/load": "allowed",
  "POST /v1/images/upload": "allowed",
  "POST /v1/images/push": "allowed",
  "POST /v1/images/prune": "allowed",
  "DELETE /v1/images": "allowed",
  "POST /v1/volumes/snapshots": "allowed",
  "PUT /v1/volumes/snapshots/archive": "allowed",
  "POST /v1/volumes/snapshots/imports/finish": "allowed",
  "DELETE /v1/volumes/snapshots/operations": "allowed",
  "DELETE /v1/volumes/moves": "allowed",

  // Reads with a body.
  "POST /v1/deployments/:namespace/:name/sealed": "allowed",
  "POST /v1/deployments/:namespace/:name/dry-run": "allowed",
  "POST /v1/deployments/:namespace/:name/data/dry-run": "allowed",
  "POST /v1/deployments/:namespace/:name/rollout/dry-run": "allowed",
  "POST /v1/namespaces/:namespace/quota-plan": "allowed",
  "POST /v1/images/tags": "allowed",
  "POST /v1/images/blobs": "allowed",
  "POST /v1/images/save": "allowed",
  "POST /v1/watch": "allowed",
  "POST /v1/watch/ack": "allowed",
  "POST /v1/watch/took": "allowed",
} satisfies Record<Exclude<Route, `GET ${string}`>, Rule>;

export interface GuardedWrite {
  readonly route: string;
  readonly fleet: Pick<FleetApi, "isInMinority" | "reach">;
  readonly caller: Caller;
  readonly params: Readonly<Record<string, string>>;
  readonly isGivenUp: () => Promise<boolean>;
  readonly changesNoSpec: () => Promise<boolean> | boolean;
}

/** Runs a request. A request that is under way when the majority is lost begins no further write. */
export async function withMinorityCheck<Result>(
  { route, fleet, caller, params, isGivenUp, changesNoSpec }: GuardedWrite,
  handle: (isGivenUp: () => Promise<boolean>) => Promise<Result> | Result,
): Promise<Result> {
  const rule = minorityRules[route] ?? "allowed";
  // Add-ons that manage the fleet go on with their work, and any program may scale or restart itself.
  const isOwnWork =
    caller.program?.api === "fleet" || (isOwn(caller, params) && /\/(scale|restart)$/.test(route));
  if (rule === "allowed" || isOwnWork) return handle(isGivenUp);
  let reach = await fleet.reach();
  if (reach.share === "minority") {
    if (await changesNoSpec()) return handle(isGivenUp);
    throw new ProblemError(minorityProblem(reach, caller));
  }
  const mustStop = async (): Promise<boolean> => {
    if (reach.share !== "minority" && fleet.isInMinority()) reach = await fleet.reach();
    return reach.share === "minority" || isGivenUp();
  };
  try {
    const result = await handle(mustStop);
    return rule === "merged" && reach.share === "half" ? withConflictNote(result, reach) : result;
  } catch (error) {
    throw afterLoss(error, reach, caller);
  }
}

function afterLoss(error: unknown, reach: ReachView, caller: Caller): unknown {
  if (reach.share !== "minority") return error;
  const problem = minorityProblem(reach, caller);
  return new ProblemError(hasUnknownOutcome(error) ? afterUnknownAttempt(problem) : problem);
}

function withConflictNote<Result>(result: Result, reach: ReachView): Result {
  const { changed, notes = [] } = result as { changed?: boolean; notes?: readonly string[] };
  const note = causeText("may-conflict", { nodes: namesOf(reach) });
  return changed === true ? { ...result, notes: [...notes, note] } : result;
}

function minorityProblem(reach: ReachView, caller: Caller): Problem {
  const confirm = hasRole(caller, "operator")
    ? "add --lost-are-off to the command, or run muster recover --lost-are-off"
    : "ask an operator to run muster recover --lost-are-off";
  return {
    code: "no-quorum",
    message: causeText("in-minority", { size: String(reach.size), nodes: namesOf(reach) }),
    next: `use one of the other machines; if they are all powered off, ${confirm} (if one still runs, exclusive deployments and jobs can run twice, and writes can be lost)`,
  };
}

function namesOf({ lost }: ReachView): string {
  return shortList(lost.toSorted(), 5);
}
