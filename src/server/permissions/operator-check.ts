/**
 * Refuses an operator's change that would give editors a way into an operator-only deployment: through its verifier,
 * whose secrets let them forge a session, or through a name, host or volume that they already have.
 */
import type { DeploymentKey } from "../../api/deployments.ts";
import { allKnown, isKnown } from "../../model/deployment/listed-deployment.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { namespaceOf } from "../../model/ingress/owners.ts";
import { verifiersOf } from "../../model/ingress/verifiers.ts";
import { covers } from "../../model/permissions/access.ts";
import { additionsOf, fallbackOf, withPendingUse } from "../../model/permissions/additions.ts";
import { countsAsEditor, type Caller } from "../../model/permissions/caller.ts";
import { specProblem } from "../../model/permissions/confinement.ts";
import { earlierHolderProblem, editorOf } from "../../model/permissions/earlier-holders.ts";
import { exposedBy } from "../../model/permissions/overlaps.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { NodeApi } from "../../node/node-api.ts";
import { undoTargetOf } from "../../node/requests/admission/admission.ts";
import { editorChangeProblem } from "../../node/requests/admission/editor-dry-run.ts";
import { noRecheck, recheckOf, type Found } from "./recheck.ts";

/** `sharers` are the deployments whose overlaps with `spec` the operator intends. */
export async function checkOperatorSpec(api: NodeApi, spec: DeploymentSpec, sharers?: string[]) {
  const isOperatorOnly = specProblem(spec) !== undefined;
  // An editor's alias must not keep the backup add-on from starting its runs.
  const isAddonRun = spec.template.oneOff !== undefined && spec.template.api === "self";
  if (isAddonRun || (!isOperatorOnly && verifiersOf(spec).length === 0)) return noRecheck;
  const found = await api.deployments.inspect(spec);
  const before = found.ok && found.value.status === "active" ? found.value.spec : undefined;
  // The rollback of an update keeps a new `auth`.
  const keepsVerifiers = before && verifiersOf(spec).every((one) => verifiersOf(before).includes(one));
  if (isOperatorOnly || (found.ok && mayHaveAccess(found.value) && !keepsVerifiers))
    await refuseOwnVerifiers(api, spec);
  if (spec.template.api === "namespace" && before?.template.api !== "namespace")
    await refuseNewEditor(api, (namespace) => editorOf(namespace, [], [spec]));
  const owned = before && specProblem(before) && before;
  if (!isOperatorOnly || (owned && Bun.deepEquals(exposedBy(owned), exposedBy(spec)))) return noRecheck;
  return checkHolders(api, spec, found, sharers);
}

/** Checks a rollback that gives a deployment host access again. */
export async function checkOperatorRollback(api: NodeApi, key: DeploymentKey, to: number | undefined) {
  const found = await api.deployments.inspect(key);
  if (!found.ok || specProblem(found.value.spec) || !undoTargetOf(found.value, to)?.machineAccess)
    return noRecheck;
  await refuseOwnVerifiers(api, found.value.spec);
  return checkHolders(api, found.value.spec, found);
}

/** Checks only the namespaces that an editor gains, so that a token can always be replaced and a grant narrowed. */
export async function checkGrant(api: NodeApi, grant: Caller): Promise<void> {
  const held = (await grantsOf(api)).filter((one) => one.name === grant.name && countsAsEditor(one));
  if (!countsAsEditor(grant) || held.some((one) => covers(one, { ...grant, role: one.role }))) return;
  await refuseNewEditor(api, (namespace) => editorOf(namespace, editorOf(namespace, held) ? [] : [grant]));
}

/** Counts an earlier version with host access while its replicas serve, or while a failed update would restore it. */
function mayHaveAccess(view: DeploymentView): boolean {
  return (editorChangeProblem(view) ?? fallbackOf(view)?.machineAccess) !== undefined;
}

async function refuseNewEditor(api: NodeApi, editorIn: (namespace: string) => string | undefined) {
  for (const { spec, heldUpdate } of (await activeIn(api)).filter(mayHaveAccess)) {
    if (heldUpdate?.hosts !== undefined)
      throw new ProblemError({
        code: "conflict",
        message: `an update of the operator-only ${deploymentName(spec)} is waiting, so its verifiers are not known`,
        next: "add the editor once that update has started",
      });
    for (const verifier of verifiersOf(spec)) refuseVerifier(spec, verifier, editorIn(namespaceOf(verifier)));
  }
}

async function refuseOwnVerifiers(api: NodeApi, spec: DeploymentSpec): Promise<void> {
  for (const verifier of verifiersOf(spec)) {
    const specs = (await activeIn(api, namespaceOf(verifier))).map((one) => one.spec);
    const others = specs.filter((one) => deploymentName(one) !== deploymentName(spec));
    refuseVerifier(spec, verifier, editorOf(namespaceOf(verifier), await grantsOf(api), [spec, ...others]));
  }
}

function refuseVerifier(owner: DeploymentSpec, verifier: string, editor: string | undefined): void {
  const namespace = namespaceOf(verifier);
  if (editor !== undefined)
    throw new ProblemError({
      code: "forbidden",
      message: `as an editor of ${namespace}, ${editor} could read the secrets of the verifier ${verifier}, and forge a session for the operator-only ${deploymentName(owner)}`,
      next: `run the verifier with new secrets in a namespace without editors, or keep ${editor} out of ${namespace}; an editor of all namespaces needs -n instead of -A`,
    });
}

/** Reads the directory, because a node with a partial view knows the routes of only some deployments. */
async function activeIn({ deployments }: NodeApi, namespace?: string) {
  const listed = await deployments.list(namespace, { complete: true });
  const active = listed.filter(({ status }) => status === "active");
  return allKnown(active, "it is not known whether editors could reach an operator-only deployment");
}

async function checkHolders(api: NodeApi, wanted: DeploymentSpec, found: Found, sharers: string[] = []) {
  const { namespace } = wanted;
  const before = found.ok && found.value.status === "active" ? found.value.spec : undefined;
  const owned = before && specProblem(before) && before;
  /** Returns whether there is an editor, and so a possible race. */
  const refuseHolders = async (spec: DeploymentSpec, isRepeated: boolean): Promise<boolean> => {
    const addsHosts = additionsOf(spec, owned).hosts.length > 0;
    const listed = (await api.deployments.list(addsHosts ? undefined : namespace)).filter(
      (one) => one.status === "active" && deploymentName(one) !== deploymentName(spec),
    );
    const [grants, known] = [await grantsOf(api), listed.filter(isKnown)];
    const specs = [...known.map((one) => one.spec), ...(owned ? [owned] : [])];
    const hasEditor = (one: string): boolean => editorOf(one, grants, specs) !== undefined;
    const neighbours = listed.filter((one) => one.namespace === namespace);
    if (hasEditor(namespace) && !isRepeated)
      allKnown(neighbours, `its overlaps with ${spec.name} are not known`);
    const views = known.filter((one) => !sharers.includes(deploymentName(one)));
    const documents = hasEditor(namespace) ? await api.documents.list(namespace) : [];
    const problem = earlierHolderProblem(spec, owned, { views, documents }, hasEditor);
    if (problem !== undefined) throw new ProblemError(problem);
    return grants.some(countsAsEditor) || specs.some((one) => one.template.api === "namespace");
  };
  if (!(await refuseHolders(wanted, false))) return noRecheck;
  return recheckOf(api.deployments, wanted, found, (now) =>
    refuseHolders(now ? withPendingUse(now) : wanted, true),
  );
}

async function grantsOf({ access }: NodeApi): Promise<readonly Caller[]> {
  return access.hasCaughtUp() ? access.current() : access.list();
}
