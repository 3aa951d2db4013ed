/** Computes what `apply` would do, without changing anything. */
import type { MusterClient } from "../client/muster-client.ts";
import type { Difference } from "../manifest/differences.ts";
import { refuseBlindPrune, type Declared } from "./declared.ts";
import type { ApplyOptions, Plan } from "./kind.ts";
import { kinds } from "./kinds.ts";
import { requireRole } from "./deployments/permission-check.ts";
import { refuseUnreadPrune } from "./prune-guard.ts";
import { resolveObjects } from "./resolved.ts";
import type { Change } from "./changes.ts";
import { resolveVolumes } from "./volumes/resolve.ts";

export interface PlanOptions extends ApplyOptions {
  /** Shows the values of private fields, which may include passwords. */
  readonly values?: boolean;
}

export async function plan(
  client: MusterClient,
  declared: Declared,
  options: PlanOptions = {},
): Promise<Plan> {
  if (options.prune === true) refuseBlindPrune(declared);
  const withObjects = await resolveObjects(client, declared, { ...options, isPlan: true });
  const resolved = await resolveVolumes(client, withObjects, options);
  const plans = await Promise.all(kinds.map((kind) => kind.plan(client, resolved, options)));
  const changes = plans.flatMap((one) => one.changes);
  const deleted = changes.filter(({ action }) => action === "delete");
  if (deleted.length > 0) await requireRole(client, "editor", "pruning");
  refuseUnreadPrune(declared.coverage, deleted);
  return {
    changes: options.values === true ? changes : changes.map(withoutValues),
    specs: plans.flatMap(({ specs = [] }) => specs),
    left: plans.flatMap(({ left }) => left),
    refusals: plans.flatMap(({ refusals }) => refusals),
  };
}

/** Placeholder for private values, because plans often end up in CI logs. */
const hidden = "(hidden)";

function withoutValues(change: Change): Change {
  return { ...change, fields: change.fields.map(withoutValue) };
}

function withoutValue(field: Difference): Difference {
  if (field.isPrivate !== true) return field;
  const { before, after } = field;
  return {
    ...field,
    ...(before === undefined ? {} : { before: hidden }),
    ...(after === undefined ? {} : { after: hidden }),
  };
}
