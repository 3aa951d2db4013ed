/**
 * Refuses an operator's change that would give editors a way into an operator-only deployment: through its verifier,
 * whose secrets let them forge a session, or through a name, host or volume that they already have.
 */
import type { DeploymentKey } from "../../api/deployments.ts";
import { allKnown, isKnown } from "../../model/deployment/listed-deployment.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { namespaceOf } from "../../model/ingress/owners.ts";
import { verifiersOf } from "../../model/ingress/verifiers.ts";
import { additionsOf } from "../../model/permissions/additions.ts";
import type { Caller } from "../../model/permissions/caller.ts";
import { specProblem } from "../../model/permissions/confinement.ts";
import { earlierHolderProblem, editorOf } from "../../model/permissions/earlier-holders.ts";
import { exposedBy, ownersAmong } from "../../model/permissions/overlaps.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { NodeApi } from "../../node/node-api.ts";
import { undoTargetOf } from "../../node/requests/admission/admission.ts";
import { editorChangeProblem } from "../../node/requests/admission/editor-dry-run.ts";
import { noRecheck, recheckOf } from "./recheck.ts";

/** `sharers` are the deployments whose overlaps with `spec` the operator intends. */
export async function checkOperatorSpec(api: NodeApi, spec: DeploymentSpec, sharers: string[] = []) {
  const isOperatorOnly = specProblem(spec) !== undefined;
  // An editor's alias must not keep the backup add-on from starting its runs.
  const isAddonRun = spec.template.oneOff !== undefined && spec.template.api === "self";
  if (isAddonRun || (!isOperatorOnly && verifiersOf(spec).length === 0)) return noRecheck;
  const found = await api.deployments.inspect(spec);
  const before = found.ok && found.value.status === "active" ? found.value.spec : undefined;
  // Replicas with host access serve until their update ends, and its rollback keeps a new `auth`.
  const hadAccess = found.ok && editorChangeProblem(found.value) !== undefined;
  const keepsVerifiers = before && verifiersOf(spec).every((one) => verifiersOf(before).includes(one));
  if (isOperatorOnly || (hadAccess && !keepsVerifiers)) await refuseOwnVerifiers(api, spec);
  if (spec.template.api === "namespace" && before?.template.api !== "namespace")
    await refuseVerifiers(ownersAmong(await activeIn(api)), (namespace) => editorOf(namespace, [], [spec]));
  const owned = before && specProblem(before) && before;
  if (!isOperatorOnly || (owned && Bun.deepEquals(exposedBy(owned), exposedBy(spec)))) return noRecheck;
  await refuseHolders(api, spec, owned, sharers);
  return recheckOf(api.deployments, spec, found, () => refuseHolders(api, spec, owned, sharers));
}

/** Checks a rollback that gives a deployment host access again. */
export async function checkOperatorRollback(api: NodeApi, key: DeploymentKey, to: number | undefined) {
  const found = await api.deployments.inspect(key);
  if (!found.ok || specProblem(found.value.spec) || !undoTargetOf(found.value, to)?.machineAccess)
    return noRecheck;
  await refuseOwnVerifiers(api, found.value.spec);
  await refuseHolders(api, found.value.spec);
  return recheckOf(api.deployments, key, found, () => refuseHolders(api, found.value.spec));
}

/** An editor of a verifier's namespace may stay one, so that a token can be replaced. */
export async function checkGrant(api: NodeApi, grant: Caller): Promise<void> {
  if (grant.role !== "editor") return;
  const held = (await grantsOf(api)).filter(({ name }) => name === grant.name);
  const gainedIn = (namespace: string) => editorOf(namespace, editorOf(namespace, held) ? [] : [grant]);
  await refuseVerifiers(ownersAmong(await activeIn(api)), gainedIn);
}

function refuseOwnVerifiers(api: NodeApi, spec: DeploymentSpec): Promise<void> {
  return refuseVerifiers([spec], async (namespace) => {
    const others = (await activeIn(api, namespace)).filter(
      (one) => deploymentName(one) !== deploymentName(spec),
    );
    return editorOf(namespace, await grantsOf(api), [spec, ...others.map((one) => one.spec)]);
  });
}

async function refuseVerifiers(
  owners: readonly DeploymentSpec[],
  editorIn: (namespace: string) => string | undefined | Promise<string | undefined>,
): Promise<void> {
  for (const owner of owners)
    for (const verifier of verifiersOf(owner)) {
      const namespace = namespaceOf(verifier);
      const editor = await editorIn(namespace);
      if (editor !== undefined)
        throw new ProblemError({
          code: "forbidden",
          message: `as an editor of ${namespace}, ${editor} could read the secrets of the verifier ${verifier}, and forge a session for the operator-only ${deploymentName(owner)}`,
          next: `run the verifier with new secrets in a namespace without editors, or keep ${editor} out of ${namespace}; an editor of all namespaces needs -n instead of -A`,
        });
    }
}

/** Reads the directory, because a node with a partial view knows the routes of only some deployments. */
async function activeIn({ deployments }: NodeApi, namespace?: string) {
  const listed = await deployments.list(namespace, { complete: true });
  const active = listed.filter(({ status }) => status === "active");
  return allKnown(active, "it is not known whether editors could reach an operator-only deployment");
}

async function refuseHolders(
  api: NodeApi,
  spec: DeploymentSpec,
  before?: DeploymentSpec,
  sharers: string[] = [],
) {
  const { namespace } = spec;
  const addsHosts = additionsOf(spec, before).hosts.length > 0;
  const listed = await api.deployments.list(addsHosts ? undefined : namespace);
  const [grants, known] = [await grantsOf(api), listed.filter(isKnown)];
  const specs = known.map((one) => one.spec);
  const hasEditor = (one: string): boolean => editorOf(one, grants, specs) !== undefined;
  const neighbours = listed.filter((one) => one.namespace === namespace && one.status === "active");
  if (hasEditor(namespace)) allKnown(neighbours, `its overlaps with ${spec.name} are not known`);
  const views = known.filter((one) => ![...sharers, deploymentName(spec)].includes(deploymentName(one)));
  const documents = hasEditor(namespace) ? await api.documents.list(namespace) : [];
  const problem = earlierHolderProblem(spec, before, { views, documents }, hasEditor);
  if (problem !== undefined) throw new ProblemError(problem);
}

async function grantsOf({ access }: NodeApi): Promise<readonly Caller[]> {
  return access.hasCaughtUp() ? access.current() : access.list();
}
