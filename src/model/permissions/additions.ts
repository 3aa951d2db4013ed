/** The names, hosts and shared volumes that a spec adds to a deployment, and so may take from other deployments. */
import type { DeploymentSpec } from "../deployment/spec.ts";
import { hostItemsOf, lacksPort, withHosts } from "../ingress/claims.ts";
import { siteValues } from "../ingress/site-values.ts";
import { readSites } from "../ingress/site.ts";
import { aliasNamesOf, formatAliasMap } from "../network/reach.ts";
import type { DocumentView } from "../storage/document.ts";
import type { DeploymentView, FormerVersionView, HeldUpdateView } from "../views.ts";
import { templateUseOf } from "./template-use.ts";

export interface Additions {
  readonly namespace: string;
  readonly name: string;
  /** Whether the deployment is new, and so takes its own name. */
  readonly isNew: boolean;
  /** The DNS names, besides its own, that the deployment gets. */
  readonly aliases: readonly string[];
  /** The alias maps whose ports or options change. These apply to all deployments that have the alias. */
  readonly changedAliases: readonly string[];
  /** The hosts of new and changed entries of `hosts`. */
  readonly hosts: readonly string[];
  /** The shared volumes that the deployment begins to write. */
  readonly volumes: readonly string[];
}

/** `before` is the active spec. `use` replaces the template of `spec`, for a rollback. */
export function additionsOf(
  spec: DeploymentSpec,
  before: DeploymentSpec | undefined,
  { hostname, writtenVolumes = [] } = templateUseOf(spec.template),
): Additions {
  const names = before === undefined ? [] : namesOf(before, before.template.hostname);
  const maps = before === undefined ? [] : mapsOf(before).map(({ entry }) => entry);
  const entries = before === undefined ? [] : sitesOf(before).map(({ entry }) => entry);
  const volumes = (before && templateUseOf(before.template).writtenVolumes) ?? [];
  const sites = sitesOf(spec).filter(({ entry }) => !entries.includes(entry));
  return {
    namespace: spec.namespace,
    name: spec.name,
    isNew: before === undefined,
    aliases: namesOf(spec, hostname).filter((name) => !names.includes(name)),
    changedAliases: mapsOf(spec).flatMap(({ name, entry }) =>
      names.includes(name) && !maps.includes(entry) ? name : [],
    ),
    hosts: [...new Set(sites.map(({ host }) => host))],
    volumes: writtenVolumes.filter((volume) => !volumes.includes(volume)),
  };
}

/** A document, such as a Kubernetes Service, has at most one name. */
export function additionsOfDocument({ namespace, alias }: DocumentView): Additions {
  const aliases = alias?.split("=", 1) ?? [];
  return { namespace, name: "", isNew: false, aliases, changedAliases: [], hosts: [], volumes: [] };
}

export function hostsOf(spec: Pick<DeploymentSpec, "programs">): readonly string[] {
  return [...new Set(sitesOf(spec).map(({ host }) => host))];
}

/** Returns the fields of a held update's view that say what the update will take when it starts. */
export function heldUseFields(
  spec: DeploymentSpec,
): Pick<HeldUpdateView, "aliases" | "hosts" | "writtenVolumes"> {
  const [aliases, hosts] = [namesOf(spec, spec.template.hostname), hostsOf(spec)];
  const { writtenVolumes } = templateUseOf(spec.template);
  return {
    ...(aliases.length > 0 && { aliases }),
    ...(hosts.length > 0 && { hosts }),
    ...(writtenVolumes && { writtenVolumes }),
  };
}

/**
 * Returns the active spec with the aliases, hosts and writable mounts that it can get without a further request, for
 * comparisons only. These come from a held update, and from the automatic rollback of an unfinished update.
 */
export function withPendingUse(view: DeploymentView): DeploymentSpec {
  const [{ spec, heldUpdate }, fallback] = [view, fallbackOf(view)];
  if ((heldUpdate ?? fallback) === undefined) return spec;
  const mounts = [heldUpdate, fallback]
    .flatMap((one) => one?.writtenVolumes ?? [])
    .map((volume) => ({ kind: "volume", volume, target: "", readOnly: false, shared: true }) as const);
  const containers = spec.template.containers.map((one) => ({ ...one, mounts: [...one.mounts, ...mounts] }));
  const aliases = [
    ...(spec.aliases ?? []),
    ...(heldUpdate?.aliases ?? []),
    ...(fallback ? additionsOf(spec, spec, fallback).aliases : []),
  ];
  const hosts = [...hostItemsOf(spec), ...(heldUpdate?.hosts ?? [])];
  return withHosts({ ...spec, aliases, template: { ...spec.template, containers } }, hosts);
}

/** Returns the version that the deployment returns to if its unfinished update fails. */
export function fallbackOf({ rollout }: DeploymentView): FormerVersionView | undefined {
  return rollout?.status === "done"
    ? undefined
    : rollout?.former.findLast(({ outcome }) => outcome === "ran");
}

/** The replicas' host name resolves below each alias map. */
function namesOf(spec: DeploymentSpec, hostname: string | undefined): readonly string[] {
  const ofReplicas =
    hostname === undefined ? [] : (spec.aliasMaps ?? []).map(({ name }) => `${hostname}.${name}`);
  return [...aliasNamesOf(spec), ...ofReplicas.map((name) => name.toLowerCase())];
}

/** Leaves out the target ports, which concern only the deployment's own replicas. */
function mapsOf({ aliasMaps = [] }: DeploymentSpec): readonly { name: string; entry: string }[] {
  return aliasMaps.map(({ ports = [], ...map }) => ({
    name: map.name,
    entry: formatAliasMap({ ...map, ports: ports.map((one) => ({ ...one, target: one.port })) }),
  }));
}

/** Includes invalid entries, which also block their path. Leaves out the replicas' port, as `mapsOf` does. */
function sitesOf(spec: Pick<DeploymentSpec, "programs">): readonly { host: string; entry: string }[] {
  return hostItemsOf(spec).flatMap((item) => {
    const host = siteValues.host(item["host"] ?? null);
    const { port: _port, ...rest } = item;
    const { sites, faults } = readSites([lacksPort(rest) ? { ...rest, port: 1 } : rest], []);
    return host.ok ? { host: host.value, entry: JSON.stringify(faults.length === 0 ? sites : item) } : [];
  });
}
