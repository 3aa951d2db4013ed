/**
 * Keeps an editor from using an operator's permissions. An editor can store any object without translating it,
 * and a later writer translates that object with the writer's own permissions.
 */
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { declarationProblem, specProblem } from "../../model/permissions/confinement.ts";
import { formatKey, type Diagnostic, type KubernetesObject } from "../object.ts";
import { translate } from "../translate/translate.ts";
import type { TranslatedWorkload } from "../translate/translation.ts";
import type { DeploymentChange } from "./deployment-change.ts";
import type { ChangeContext, NamespaceSnapshot } from "./snapshot.ts";

interface Surroundings {
  readonly snapshot: NamespaceSnapshot;
  /** All objects after the change. */
  readonly objects: readonly KubernetesObject[];
  readonly context: ChangeContext;
}

export function escalationErrors(
  change: DeploymentChange,
  workload: TranslatedWorkload,
  { snapshot }: Surroundings,
): readonly Diagnostic[] {
  const message = workloadError(change, workload, snapshot);
  return message === undefined ? [] : [{ severity: "error", object: change.key, path: [], message }];
}

function needsOperator(spec: DeploymentSpec, before: DeploymentSpec | undefined): boolean {
  return declarationProblem({ isConfined: true }, spec, before) !== undefined;
}

/** Checks that a workload's stored object asks for no more than the agent has allowed its deployment. */
function workloadError(
  { key, before, missing }: DeploymentChange,
  { spec }: TranslatedWorkload,
  snapshot: NamespaceSnapshot,
): string | undefined {
  const current = snapshot.get(key);
  if (before === undefined || current === undefined) return undefined;
  // Only an operator can have written a deployment with host access.
  if (specProblem(before.spec) !== undefined || !needsOperator(spec, before.spec)) return undefined;
  const [stored] = translate({ objects: [current.object] }).workloads;
  if (stored === undefined || needsOperator(stored.spec, before.spec))
    return `the stored ${formatKey(key)} asks for privileges that its deployment lacks, so an editor may have altered it; delete it and apply it again`;
  return missing.length > 0 && current.isHeld !== true
    ? `${formatKey(key)} cannot gain privileges while it lacks ${missing.join(", ")}; create that first`
    : undefined;
}
