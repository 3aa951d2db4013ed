/**
 * The check that every spec passes before an editor's request makes it run. Only what the request adds to the active
 * spec is refused, so that existing setups can be updated. Host access and privileges are checked by the cohort
 * (model/permissions/confinement.ts), and published ports by node/requests/admission/admission.ts.
 *
 * Only a declaration and a rollback bring a spec that is not active yet. cli/machine/editor-additions.test.ts
 * classifies all routes.
 */
import type { DeploymentKey } from "../../api/deployments.ts";
import { allKnown, isKnown } from "../../model/deployment/listed-deployment.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { namespaceOf, wildcardOver } from "../../model/ingress/owners.ts";
import { additionsOf, hostsOf, withPendingUse, type Additions } from "../../model/permissions/additions.ts";
import { verifiersOf } from "../../model/ingress/verifiers.ts";
import { isAllowed, type Caller, type Need } from "../../model/permissions/caller.ts";
import { confined, specProblem, viewProblem } from "../../model/permissions/confinement.ts";
import { externalNameProblem } from "../../model/permissions/document-changes.ts";
import { overlapProblem, ownersAmong, shadowingProblem } from "../../model/permissions/overlaps.ts";
import { templateUseOf, type TemplateUse } from "../../model/permissions/template-use.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { constraintParts } from "../../model/scheduling/constraints.ts";
import { configNamesOf } from "../../model/storage/config.ts";
import type { DeploymentView } from "../../model/views.ts";
import { sourceProblem } from "../../node/containers/chosen-container.ts";
import type { NodeApi } from "../../node/node-api.ts";
import { undoTargetOf } from "../../node/requests/admission/admission.ts";
import { refuseBeyondDeploying } from "./deployer.ts";
import { refusalFor, requirePermission } from "./forbidden-errors.ts";
import { refuseHolderChange } from "./operator-volumes.ts";
import { noRecheck, recheckOf, type Recheck } from "./recheck.ts";
import { refuseNewWildcards } from "./wildcards.ts";

/** Each asynchronous method throws a ProblemError if the caller may not make the change. */
export class SpecCheck {
  readonly #api: NodeApi;
  readonly #caller: Caller;

  constructor(api: NodeApi, caller: Caller) {
    this.#api = api;
    this.#caller = caller;
  }

  async declaration(spec: DeploymentSpec): Promise<Recheck> {
    const found = await this.#api.deployments.inspect(spec);
    refuseBeyondDeploying(this.#caller, found, spec);
    // Without the active spec, everything counts as added.
    const before = found.ok && found.value.status === "active" ? found.value.spec : undefined;
    // The cohort refuses such a spec, and names the host access.
    if ((specProblem(spec) ?? (before && specProblem(before))) !== undefined) return noRecheck;
    const again = await this.#check(spec, templateUseOf(spec.template), before);
    if (this.#isVerifier(spec) && !(await this.#keepsVerifier(spec, before)))
      this.#refuse(this.verifierProblem(spec));
    return recheckOf(this.#api.deployments, spec, found, again);
  }

  /** Returns the version that was checked. The write must name it, because the default may change meanwhile. */
  async rollback(key: DeploymentKey, to?: number): Promise<{ to: number | undefined; recheck: Recheck }> {
    const found = await this.#api.deployments.inspect(key);
    if (!found.ok && found.error.code !== "not-found") throw new ProblemError(found.error);
    const target = found.ok ? undoTargetOf(found.value, to) : undefined;
    if (!found.ok || viewProblem(found.value) !== undefined) return { to, recheck: noRecheck };
    this.#refuse(this.verifierProblem(key));
    // A rollback restores only the template, and the view has the parts that concern other deployments.
    const again = target && (await this.#check(found.value.spec, target, found.value.spec));
    const recheck = again ? recheckOf(this.#api.deployments, key, found, again) : noRecheck;
    return { to: target?.version ?? to, recheck };
  }

  /** Returns an error if the deployment authenticates the visitors of an operator-only deployment. */
  verifierProblem(key: DeploymentKey): Problem | undefined {
    if (!this.#isVerifier(key)) return undefined;
    return {
      code: "forbidden",
      message: `${deploymentName(key)} authenticates the visitors of a deployment that only an operator may change, so this requires an operator too`,
      next: "ask an operator",
    };
  }

  /** Refuses to change a config or secret that such a verifier uses. */
  async configChange({ namespace, name }: DeploymentKey): Promise<void> {
    for (const verifier of this.#verifiers().filter((one) => namespaceOf(one) === namespace)) {
      const key = { namespace, name: verifier.slice(namespace.length + 1) };
      const found = await this.#api.deployments.inspect(key);
      if (!found.ok && found.error.code !== "not-found") throw new ProblemError(found.error);
      if (found.ok && configNamesOf(found.value.spec.template).includes(name))
        this.#refuse(this.verifierProblem(key));
    }
  }

  /** Returns the part of the check that an operator's concurrent write can invalidate. */
  async #check(spec: DeploymentSpec, use: TemplateUse, before: DeploymentSpec | undefined) {
    this.#refuseForeignReferences(spec, before);
    await refuseNewWildcards(this.#api.quotas, spec, before);
    const isNewRun = use.oneOffSource !== (before && templateUseOf(before.template).oneOffSource);
    const inherited = isNewRun ? await this.#volumesOfSource(spec.namespace, use.oneOffSource) : [];
    const refuseTaken = async (isRepeated: boolean, now?: DeploymentSpec): Promise<void> => {
      await this.#refuseForeignHosts(now ?? spec, before);
      const added = now ? additionsOf(now, before) : additionsOf(spec, before, use);
      const volumes = added.volumes.filter((one) => !inherited.includes(one));
      await this.#refuseOverlaps({ ...added, volumes }, isRepeated);
    };
    await refuseTaken(false);
    await refuseHolderChange(this.#api.deployments, spec, before);
    return async (now?: DeploymentView): Promise<void> => {
      if (now === undefined || !viewProblem(now)) await refuseTaken(true, now && withPendingUse(now));
    };
  }

  /** Checks the source of a one-off run. Returns the shared volumes that the source writes, as the run may too. */
  async #volumesOfSource(namespace: string, name: string | undefined): Promise<readonly string[]> {
    if (name === undefined) return [];
    const source = await this.#api.deployments.inspect({ namespace, name });
    // A dry run may come before the source exists.
    if (!source.ok && source.error.code === "not-found") return [];
    if (!source.ok) throw new ProblemError(source.error);
    this.#refuse(sourceProblem(source.value));
    this.#refuse(this.verifierProblem(source.value));
    return templateUseOf(source.value.spec.template).writtenVolumes ?? [];
  }

  /**
   * Rejects references to deployments in namespaces that the caller may not use. Waiting for such a
   * deployment would reveal its state, and an anti-affinity rule would keep it off machines.
   */
  #refuseForeignReferences(spec: DeploymentSpec, before: DeploymentSpec | undefined): void {
    const held = before === undefined ? [] : referencesOf(before);
    const added = referencesOf(spec).find(
      ({ name, need }) =>
        !isAllowed(this.#caller, need, namespaceOf(name)) &&
        !held.some((one) => one.name === name && one.need === need),
    );
    if (added !== undefined) requirePermission(this.#caller, "deploy", namespaceOf(added.name));
  }

  /** The ingress gives a host to one namespace, but a new ingress does not know which claim came first. */
  async #refuseForeignHosts(spec: DeploymentSpec, before: DeploymentSpec | undefined): Promise<void> {
    const held = before === undefined ? [] : hostsOf(before);
    const added = hostsOf(spec).filter((host) => !held.includes(host));
    if (added.length === 0) return;
    const foreign = this.#api.watch
      .operatorRoutes()
      .flatMap((route) => (route.namespace === spec.namespace ? [] : hostsOf(route)));
    const overlapping = added.filter(
      (host) => foreign.includes(host) || foreign.includes(wildcardOver(host)),
    );
    if (overlapping.length === 0) return;
    // A second deployment gains nothing from a host that its namespace already has.
    const own = (await this.#api.deployments.list(spec.namespace))
      .filter(isKnown)
      .flatMap((view) => (view.status === "active" && view.name !== spec.name ? hostsOf(view.spec) : []));
    const taken = overlapping.find((host) => !own.includes(host));
    if (taken !== undefined)
      this.#refuse({
        code: "forbidden",
        message: `the host ${taken} belongs to a deployment of another namespace, which only an operator may change`,
        next: "use another host, or ask an operator",
      });
  }

  /** Lists only the namespace, and only if the request adds something. */
  async #refuseOverlaps(added: Additions, isRepeated: boolean): Promise<void> {
    const { deployments, documents } = this.#api;
    const aliases = [...added.aliases, ...added.changedAliases];
    const [first] = [...aliases, ...added.hosts, ...added.volumes.map((one) => `the volume ${one}`)];
    if (first === undefined && !added.isNew) return;
    // One deployment without a leader must not block every new deployment of its namespace.
    const complete = first !== undefined && !isRepeated;
    const listed = await deployments.list(added.namespace, { complete });
    const others = listed.filter(({ name, status }) => status === "active" && name !== added.name);
    if (complete) allKnown(others, `it is not known whether ${first} requires an operator`);
    const views = others.filter(isKnown);
    const isFirst = added.isNew && listed.every(({ status }) => status !== "active");
    if (isFirst || aliases.some((name) => name.includes("."))) await this.#refuseShadowing(added, isFirst);
    const owners = [
      ...ownersAmong(views),
      ...views.filter((one) => this.#isVerifier(one)).map(withPendingUse),
    ];
    this.#refuse(overlapProblem(added, owners));
    if (aliases.length === 0 || owners.length === 0) return;
    for (const document of await documents.list(added.namespace))
      if (aliases.some((name) => document.alias?.startsWith(`${name}=`)))
        this.#refuse(externalNameProblem(document, owners));
  }

  /** A namespace such as `org` hides public names from the whole fleet, and so from other namespaces' add-ons. */
  async #refuseShadowing(added: Additions, isFirst: boolean): Promise<void> {
    // Top-level domains consist of letters, so a preview such as `pr-1` needs no reads.
    if (!/^[a-z]+$/.test(added.namespace)) return;
    const all = (await this.#api.deployments.list(undefined)).filter(isKnown);
    for (const owner of ownersAmong(all.filter(({ namespace }) => namespace !== added.namespace)))
      this.#refuse(shadowingProblem(added, isFirst, owner));
  }

  #verifiers(): readonly string[] {
    return this.#api.watch.operatorRoutes().flatMap(verifiersOf);
  }

  #isVerifier(key: DeploymentKey): boolean {
    return this.#verifiers().includes(deploymentName(key));
  }

  /** An editor may apply a verifier's unchanged spec, with any number of replicas. */
  async #keepsVerifier(spec: DeploymentSpec, before: DeploymentSpec | undefined): Promise<boolean> {
    const sealed = await this.#api.deployments.sealed(spec, confined);
    const comparable = ({ template, ...rest }: DeploymentSpec): object => ({
      ...rest,
      replicas: undefined,
      template: { ...template, configs: undefined, document: undefined, reach: template.reach ?? [] },
    });
    return sealed.ok && before !== undefined && Bun.deepEquals(comparable(sealed.value), comparable(before));
  }

  #refuse(problem: Problem | undefined): void {
    if (problem !== undefined) throw new ProblemError(refusalFor(this.#caller, problem));
  }
}

/**
 * Returns the deployments that a spec waits for or uses in placement constraints, each with the permission
 * required in its namespace.
 */
function referencesOf(spec: DeploymentSpec): readonly { readonly name: string; readonly need: Need }[] {
  const { after = {}, place: { on = [], prefer = [] } = {} } = spec;
  const placedBy = [...on, ...prefer].flatMap((constraint) => {
    const parts = constraintParts(constraint);
    if (parts?.name !== "runs" || parts.value === undefined) return [];
    const isAntiAffinity = on.includes(constraint) && !parts.isWanted;
    return [{ name: parts.value, need: isAntiAffinity ? "deploy" : "look" } as const];
  });
  return [...Object.keys(after).map((name) => ({ name, need: "look" }) as const), ...placedBy];
}
