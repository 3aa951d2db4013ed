/** Finds the deployments and documents of editors that already hold what an operator-only deployment adds. */
import { deploymentName, type DeploymentSpec } from "../deployment/spec.ts";
import { wildcardOver } from "../ingress/owners.ts";
import { aliasNamesOf } from "../network/reach.ts";
import type { Problem } from "../problems/problem.ts";
import { formatDocument, type DocumentView } from "../storage/document.ts";
import type { DeploymentView } from "../views.ts";
import { additionsOf, additionsOfDocument, hostsOf, withPendingUse, type Additions } from "./additions.ts";
import { countsAsEditor, hasRoleIn, systemNamespace, type Caller } from "./caller.ts";
import { specProblem, viewProblem } from "./confinement.ts";
import { formatOverlap, newOverlapsWith, overlapsOf, podApiNames, type Overlap } from "./overlaps.ts";

/** Returns the name of an editor or deployer of the namespace: a user, a token, or a program with `api: namespace`. */
export function editorOf(
  namespace: string,
  grants: readonly Caller[],
  specs: readonly DeploymentSpec[] = [],
): string | undefined {
  const grant = grants.find((one) => countsAsEditor(one) && hasRoleIn(one, "deployer", namespace));
  const program = specs.find((one) => one.namespace === namespace && one.template.api === "namespace");
  return grant?.name ?? (program && deploymentName(program));
}

/**
 * Returns the refusal of the operator-only `spec` if it adds an overlap with a deployment or document that an editor
 * can change. Leaves out the deployments that `spec` names itself: in `allow`, `after` or `auth`, or as a repository.
 */
export function earlierHolderProblem(
  spec: DeploymentSpec,
  before: DeploymentSpec | undefined,
  others: { readonly views: readonly DeploymentView[]; readonly documents: readonly DocumentView[] },
  hasEditor: (namespace: string) => boolean,
): Problem | undefined {
  // The checks of Kubernetes objects decide whether an editor's Service may select the workload itself.
  const services = spec.template.document === undefined ? [] : aliasNamesOf(spec);
  const held = [
    ...others.views
      .filter((view) => view.status === "active" && !viewProblem(view) && view.spec.holder === undefined)
      .map((view) => ({ holder: deploymentName(view), all: additionsOf(withPendingUse(view), undefined) })),
    ...others.documents
      .filter(({ byEditor, alias }) => byEditor === true && alias !== undefined && !services.includes(alias))
      .map((document) => ({ holder: formatDocument(document), all: additionsOfDocument(document) })),
  ];
  const owned = before && specProblem(before) && before;
  for (const { holder, all } of held) {
    const overlap = newOverlapsWith(asNeighbour(all, spec), spec, owned).find(
      (one) => !isNamed(one) && (podApiNames.includes(one.value) || hasEditor(all.namespace)),
    );
    if (overlap !== undefined)
      return {
        code: "forbidden",
        message: `${formatOverlap(overlap)}, but ${holder}, which editors can change, already ${overlap.kind === "volume" ? "writes" : "has"} it`,
        next: `remove that alias, host or mount from ${holder}; to share it on purpose, apply both together, or add it back afterwards as an operator`,
      };
  }
  return undefined;
}

/** Returns the names of those deployments of an operator's apply with which `spec` overlaps on purpose. */
export function sharersOf(spec: DeploymentSpec, applied: readonly DeploymentSpec[]): readonly string[] {
  if (specProblem(spec) === undefined) return [];
  return applied
    .filter((other) => overlapsOf(asNeighbour(additionsOf(other, undefined), spec), spec).length > 0)
    .map(deploymentName);
}

function isNamed({ kind, value }: Overlap): boolean {
  return (
    ["caller", "dependency", "verifier"].includes(kind) || (kind === "repository" && !value.includes("."))
  );
}

/** Reduces another namespace's additions to the hosts that the ingress would not give to `spec` (`priorityOf`). */
function asNeighbour(held: Additions, spec: DeploymentSpec): Additions {
  const { namespace, template } = spec;
  if (held.namespace === namespace) return held;
  const wanted = template.api !== undefined || namespace === systemNamespace ? [] : hostsOf(spec);
  const hosts = held.hosts.filter((host) => wanted.some((own) => [own, wildcardOver(own)].includes(host)));
  return { namespace, name: "", isNew: false, aliases: [], changedAliases: [], hosts, volumes: [] };
}
