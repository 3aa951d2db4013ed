/** Reads the ingress host names that a spec declares (its "claims"). */
import type { Json } from "../deployment/programs.ts";
import { deploymentName, type DeploymentSpec } from "../deployment/spec.ts";
import { portsOf } from "../deployment/template.ts";
import type { Claim } from "./owners.ts";
import { isList, isMap, itemOfText, siteValues } from "./site-values.ts";
import { ingressProgram, readSites } from "./site.ts";
import { machineAccessOf } from "../permissions/machine-access.ts";

type Item = { readonly [field: string]: Json };

/** Returns the items of `hosts`, with the short form expanded. */
export function hostItemsOf({ programs }: Pick<DeploymentSpec, "programs">): readonly Item[] {
  const items = programs?.[ingressProgram] ?? [];
  return isList(items)
    ? items.map((one) => (typeof one === "string" ? itemOfText(one) : one)).filter(isMap)
    : [];
}

/** Returns whether one of the hosts takes its certificate from the document. */
export function usesCertificate(source: Pick<DeploymentSpec, "programs">, document: string): boolean {
  return hostItemsOf(source).some(({ certificate = null }) => {
    const reference = siteValues.certificate(certificate);
    return reference.ok && reference.value.document === document;
  });
}

export function withHosts(spec: DeploymentSpec, items: readonly Json[]): DeploymentSpec {
  return { ...spec, programs: { ...spec.programs, [ingressProgram]: items } };
}

/** Returns whether the item routes to replicas but specifies no port. */
export function lacksPort(item: Item): boolean {
  return item["port"] === undefined && item["redirectTo"] === undefined;
}

export function claimsOfSpec(spec: DeploymentSpec): readonly Claim[] {
  const { sites } = readSites(spec.programs?.[ingressProgram] ?? [], portsOf(spec.template));
  const hasApi = spec.template.api === undefined ? undefined : true;
  const hasHostAccess = machineAccessOf(spec.template).length > 0 || undefined;
  return sites.map((site) => ({ deployment: deploymentName(spec), site, hasApi, hasHostAccess }));
}

/**
 * Returns the wildcard hosts that a spec declares. Includes the hosts of invalid items, because a rollback
 * can change the deployment's ports and so make an item valid.
 */
export function wildcardsOf(spec: DeploymentSpec): readonly string[] {
  return hostItemsOf(spec).flatMap((item) => {
    const host = siteValues.host(item["host"] ?? null);
    return host.ok && host.value.startsWith("*") ? [host.value] : [];
  });
}
