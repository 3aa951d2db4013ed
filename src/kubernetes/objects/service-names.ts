/** The DNS names of Services. A Service's document holds the name, so that it resolves without a workload. */
import type { MusterClient } from "../../client/muster-client.ts";
import { portsOf } from "../../model/deployment/template.ts";
import { aliasNamesOf, targetOf } from "../../model/network/reach.ts";
import { specProblem } from "../../model/permissions/confinement.ts";
import { earlierHolders, formatHolder } from "../../model/permissions/earlier-holders.ts";
import { isWorkload } from "../resources.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { formatKey, keyOf, type Diagnostic, type KubernetesObject } from "../object.ts";
import type { DeploymentChange } from "./deployment-change.ts";
import { documentKeyOf, specOf } from "./records.ts";
import type { ChangeContext, NamespaceSnapshot } from "./snapshot.ts";

/** Returns the `alias` of an object's document. A headless Service has no address of its own. */
export function documentAliasOf(object: KubernetesObject): string | undefined {
  const { type, externalName, clusterIP, clusterIPs } = specOf(object);
  if (object.kind !== "Service" || [clusterIP, clusterIPs].flat().includes("None")) return undefined;
  const target = type === "ExternalName" ? `=${String(externalName).replace(/\.$/, "")}` : "";
  return `${object.metadata.name}${target}`;
}

/** Adds the aliases to the documents of Services that were stored without one. An editor's write would mark an operator's document. */
export async function addMissingAliases(
  client: MusterClient,
  snapshot: NamespaceSnapshot,
  context: ChangeContext,
): Promise<void> {
  for (const { object } of snapshot.objects) {
    const alias = documentAliasOf(object);
    const document = snapshot.documents.get(documentKeyOf(keyOf(object)).name);
    if (alias === undefined || document === undefined || document.alias !== undefined) continue;
    const writer = document.byEditor === true ? client.asEditorOf(snapshot.namespace) : client;
    if (context.isOperator || document.byEditor === true)
      await writer.documents.put({ ...document, alias }, { ifMatch: document.etag }).catch(ignoreRefusal);
  }
}

/**
 * Refuses a stored workload that would start to get the connections of one with host access. An editor may have
 * stored its labels or its Service, and the agent does not check an operator's write.
 */
export function divertedNameErrors(
  { key, spec, before, isWritten }: DeploymentChange,
  planned: readonly Pick<DeploymentChange, "spec">[],
  { deployments, documents }: NamespaceSnapshot,
): readonly Diagnostic[] {
  if (before === undefined || specProblem(spec) !== undefined) return [];
  return aliasNamesOf(spec).flatMap((alias): readonly Diagnostic[] => {
    if (aliasNamesOf(before.spec).includes(alias)) return [];
    const isByEditor = documents.get(`Service.${alias}`)?.byEditor === true;
    const holder = deployments.values().find(({ name, spec: held }) => {
      const next = planned.find((one) => one.spec.name === name)?.spec ?? held;
      const keepsAlias = [held, next].every((one) => aliasNamesOf(one).includes(alias));
      return (
        specProblem(next) !== undefined && ((keepsAlias && !isWritten) || (isByEditor && name === alias))
      );
    });
    const message = `${formatKey(key)} would get the connections to ${holder?.name}, which has host access; if you intend that, delete service/${alias} and apply it again`;
    return holder === undefined ? [] : [{ severity: "error", object: key, path: [], message }];
  });
}

/** Reports the new names of a workload with host access that already lead to something that editors control. */
export function takenNameDiagnostics(
  { key, spec, before }: DeploymentChange,
  planned: readonly Pick<DeploymentChange, "spec">[],
  { deployments, documents }: NamespaceSnapshot,
): readonly Diagnostic[] {
  if (specProblem(spec) === undefined) return [];
  const isTaken =
    documents.get(`Service.${key.name}`)?.byEditor === true && !aliasNamesOf(spec).includes(key.name);
  if (before === undefined && isTaken) {
    const message = `needs an operator, but an editor wrote service/${key.name}, which would get its connections; delete that Service`;
    return [{ severity: "error", object: key, path: [], message }];
  }
  const added = aliasNamesOf(spec).filter((alias) => !aliasNamesOf(before?.spec ?? {}).includes(alias));
  // A workload does not record its writer, so the operator may intend this.
  return [...deployments.values()].flatMap(({ name, spec: held }): readonly Diagnostic[] => {
    const other = planned.find((one) => one.spec.name === name)?.spec ?? held;
    const alias = added.find((one) => aliasNamesOf(other).includes(one));
    const message = `has host access, but service/${alias} also leads to ${name}, which editors can change; unless you intend that, narrow the selector`;
    return alias === undefined || specProblem(other)
      ? []
      : [{ severity: "warning", object: key, path: [], message }];
  });
}

/** Warns of the hosts, volumes and other names that editors hold. `takenNameDiagnostics` covers shared Services. */
export function earlierHolderWarnings(
  { key, spec, before }: DeploymentChange,
  planned: readonly Pick<DeploymentChange, "spec">[],
  written: readonly KubernetesObject[],
  { deployments, documents }: NamespaceSnapshot,
): readonly Diagnostic[] {
  if (specProblem(spec) === undefined) return [];
  const others = deployments
    .values()
    .filter(({ name }) => !written.some((one) => isWorkload(one) && one.metadata.name === name))
    .map((view) => ({
      ...view,
      spec: planned.find((one) => one.spec.name === view.name)?.spec ?? view.spec,
    }));
  return earlierHolders(spec, before?.spec, others, documents.values())
    .filter(({ kind, value }) => kind !== "name" || !aliasNamesOf(spec).includes(value))
    .map((holder) => ({
      severity: "warning",
      object: key,
      path: [],
      message: `has host access: ${formatHolder(holder)}`,
    }));
}

/** Warns that the pods of a headless Service all stay listed, although only some of them have a new target port. */
export function movedPortWarnings({ key, spec, before }: DeploymentChange): readonly Diagnostic[] {
  if (before === undefined || before.running === 0 || spec.aliasMaps?.some(({ each }) => each) !== true)
    return [];
  const [old, updated] = [before.spec, spec].map(({ template }) =>
    portsOf(template).map((one) => one.container),
  );
  return (before.spec.aliasMaps ?? []).flatMap(({ name, ports = [] }) => {
    const alias = spec.aliasMaps?.find((one) => one.name === name);
    const moved = ports.find(({ port, protocol, target }) => {
      const wanted = (alias && targetOf(alias, port, protocol)) ?? target;
      return wanted !== target && updated?.includes(wanted) && !old?.includes(wanted);
    });
    const message = `service/${name} stops using port ${moved?.target} for all pods at once, so some connections fail during the update; to avoid that, first listen on both ports`;
    return moved === undefined ? [] : [{ severity: "warning", object: key, path: ["spec"], message }];
  });
}
