/** The DNS names of Services. A Service's document holds the name, so that it resolves without a workload. */
import type { MusterClient } from "../../client/muster-client.ts";
import { portsOf } from "../../model/deployment/template.ts";
import { aliasNamesOf, targetOf } from "../../model/network/reach.ts";
import { specProblem } from "../../model/permissions/confinement.ts";
import { earlierHolderProblem, editorOf } from "../../model/permissions/earlier-holders.ts";
import { ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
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

/**
 * Throws if an operator's change gives a workload with host access a name, host or volume together with a stored
 * workload that editors can change. The agent checks each deployment alone, and so misses what both gain at once.
 */
export async function refuseSharedAdditions(
  client: MusterClient,
  { spec, before }: DeploymentChange,
  changes: readonly DeploymentChange[],
  { namespace, deployments }: NamespaceSnapshot,
): Promise<void> {
  const views = changes.flatMap((one) =>
    one.isWritten || one.before === undefined ? [] : { ...one.before, spec: one.spec },
  );
  const problem =
    specProblem(spec) && earlierHolderProblem(spec, before?.spec, { views, documents: [] }, () => true);
  const specs = [...deployments.values()].map((one) => one.spec);
  if (problem && editorOf(namespace, (await client.access()).access, specs)) throw new ProblemError(problem);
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
