/**
 * The rule that keeps editors away from the things by which an operator-only deployment is reached, is trusted or
 * finds its services. The agent refuses an editor's request that adds such an overlap. An operator may add one on
 * purpose. earlier-holders.ts has the rule for an operator-only deployment that comes second.
 */
import { deploymentName, type DeploymentSpec } from "../deployment/spec.ts";
import { wildcardOver } from "../ingress/owners.ts";
import { verifiersOf } from "../ingress/verifiers.ts";
import { aliasNamesOf } from "../network/reach.ts";
import type { Problem } from "../problems/problem.ts";
import { sharedVolumeNamesOf } from "../storage/held-mounts.ts";
import type { DeploymentView } from "../views.ts";
import { hostsOf, withPendingUse, type Additions } from "./additions.ts";
import { viewProblem } from "./confinement.ts";
import { lookupsOf } from "./lookups.ts";

/** The names under which pods reach the add-on `pod-api`. */
export const podApiNames = [
  "kubernetes.default",
  "kubernetes.default.svc",
  "kubernetes.default.svc.cluster.local",
];

/** The reason for each kind of overlap. If several kinds apply to one name, the first is reported. */
const reasons = {
  name: (name: string, owner: string) => `the name ${name} leads to ${owner}`,
  repository: (name: string, owner: string) =>
    `the name ${name} gets the connections to the repository of ${owner}`,
  verifier: (name: string, owner: string) => `${name} authenticates the visitors of ${owner}`,
  caller: (name: string, owner: string) => `the name ${name} is in the field allow of ${owner}`,
  dependency: (name: string, owner: string) => `the name ${name} is in the field after of ${owner}`,
  "outside-name": (name: string, owner: string) =>
    `the name ${name} has a dot, and so hides another namespace's service or an external host from ${owner}`,
  host: (host: string, owner: string) => `the host ${host} overlaps a host of ${owner}`,
  volume: (volume: string, owner: string) => `the volume ${volume} is mounted by ${owner}`,
} as const;

export interface Overlap {
  readonly kind: keyof typeof reasons;
  /** The name, host or volume. */
  readonly value: string;
  /** The operator-only deployment. */
  readonly owner: string;
}

export function formatOverlap({ kind, value, owner }: Overlap): string {
  return reasons[kind](value, owner);
}

/** Returns the specs of the operator-only deployments. */
export function ownersAmong(views: Iterable<DeploymentView>): readonly DeploymentSpec[] {
  return [...views].filter((view) => view.status === "active" && viewProblem(view)).map(withPendingUse);
}

/** Returns the error for an editor whose request makes these additions. */
export function overlapProblem(added: Additions, owners: readonly DeploymentSpec[]): Problem | undefined {
  const reserved = [...added.aliases, ...added.changedAliases].find((name) => podApiNames.includes(name));
  if (reserved !== undefined)
    return {
      code: "forbidden",
      message: `the name ${reserved} is reserved for the add-on pod-api, because pods send their tokens there`,
      next: "choose another name",
    };
  const [overlap] = owners.flatMap((owner) => overlapsOf(added, owner));
  return (
    overlap && {
      code: "forbidden",
      message: `${formatOverlap(overlap)}, which only an operator may change`,
      next: adviceFor(overlap),
    }
  );
}

/**
 * Returns the error for additions that hide the repository of `owner`, an add-on in another namespace. A namespace's
 * first deployment hides every name of the form `NAME.NAMESPACE`. The message omits the other team's host.
 */
export function shadowingProblem(
  added: Additions,
  isFirst: boolean,
  owner: DeploymentSpec,
): Problem | undefined {
  const isHidden = lookupsOf(owner).hosts.some((host) => {
    const local = withoutNamespace(host, added.namespace);
    if (local === host) return false;
    const names = [...added.aliases, ...added.changedAliases];
    return (isFirst && !local.includes(".")) || names.some((name) => answersFor(added.name, name, local));
  });
  if (!isHidden) return undefined;
  return {
    code: "forbidden",
    message: `a name that ends in .${added.namespace} would hide the repository of an add-on in another namespace, which only an operator may change`,
    next: "use another namespace or alias, or ask an operator to apply it once",
  };
}

function adviceFor({ kind }: Overlap): string {
  const applyOnce = "or ask an operator to apply it once; editors can then update the deployment";
  if (kind === "verifier") return "choose another name, or ask an operator to deploy it";
  if (kind === "host") return `use another host, ${applyOnce}, but not its entries for this host`;
  return kind === "volume"
    ? `mount the volume read-only, ${applyOnce}`
    : `choose another name or other labels, ${applyOnce}`;
}

/** Returns the names, hosts and volumes of an operator-only deployment with which others can overlap. */
export function exposedBy(owner: DeploymentSpec) {
  return {
    names: [owner.name, ...aliasNamesOf(owner), owner.template.subdomain ?? []].flat(),
    lookups: lookupsOf(owner),
    hosts: hostsOf(owner),
    // A one-off run, such as a restore by the backup add-on, works on the data of other deployments.
    volumes: owner.template.oneOff === undefined ? sharedVolumeNamesOf(owner) : [],
  };
}

/** `owner` is an operator-only deployment. Names and volumes belong to a namespace, so only neighbours overlap. */
export function overlapsOf(added: Additions, owner: DeploymentSpec): readonly Overlap[] {
  if (owner.namespace !== added.namespace || owner.name === added.name) return [];
  const names = [...(added.isNew ? [added.name] : []), ...added.aliases, ...added.changedAliases];
  const { names: ownNames, lookups, hosts: ownHosts, volumes: ownVolumes } = exposedBy(owner);
  const { hosts: repositories, isOpen } = lookups;
  const local = (name: string): string => withoutNamespace(name, owner.namespace);
  const ifListed = (list: readonly string[]): readonly string[] =>
    added.isNew && list.includes(deploymentName(added)) ? [added.name] : [];
  const ofKind = (kind: Overlap["kind"], values: readonly string[]): readonly Overlap[] =>
    values.map((value) => ({ kind, value, owner: deploymentName(owner) }));
  // A deployment that is not private admits its whole namespace anyway.
  const callers = owner.private
    ? [...(owner.allow ?? []), ...(owner.allowPorts ?? []).map(({ from }) => from)]
    : [];
  const ofNames = [
    ...ofKind(
      "name",
      names.filter((name) =>
        [name, local(name)].some((form) => ownNames.some((own) => `.${form}`.endsWith(`.${own}`))),
      ),
    ),
    ...ofKind(
      "repository",
      names.filter((name) =>
        repositories
          .flatMap((host) => [host, local(host)])
          .some((host) => answersFor(added.name, name, host)),
      ),
    ),
    ...ofKind("verifier", ifListed(verifiersOf(owner))),
    ...ofKind("caller", ifListed(callers)),
    ...ofKind("dependency", ifListed(Object.keys(owner.after ?? {}))),
    ...ofKind("outside-name", isOpen ? added.aliases.filter((name) => name.includes(".")) : []),
  ];
  return [
    ...ofNames.filter(({ value }, at) => ofNames.findIndex((one) => one.value === value) === at),
    ...ofKind(
      "host",
      added.hosts.filter((host) =>
        ownHosts.some((own) => own === host || own === wildcardOver(host) || wildcardOver(own) === host),
      ),
    ),
    ...ofKind(
      "volume",
      added.volumes.filter((volume) => ownVolumes.includes(volume)),
    ),
  ];
}

/** Returns the overlaps that an operator-only deployment gets with `held` when it changes from `before` to `spec`. */
export function newOverlapsWith(
  held: Additions,
  spec: DeploymentSpec,
  before: DeploymentSpec | undefined,
): readonly Overlap[] {
  const known = before === undefined ? [] : overlapsOf(held, before);
  return overlapsOf(held, spec).filter(
    (one) => !known.some((old) => old.kind === one.kind && old.value === one.value),
  );
}

function withoutNamespace(name: string, namespace: string): string {
  const suffix = ["", ".svc", ".svc.cluster.local", ".muster.internal"]
    .map((zone) => `.${namespace}${zone}`)
    .find((one) => name.endsWith(one));
  return suffix === undefined ? name : name.slice(0, -suffix.length);
}

/** Returns whether a query for `host` from the namespace gets the records of `name` (name-candidates.ts). */
function answersFor(deployment: string, name: string, host: string): boolean {
  if (host.startsWith("*.")) return name.endsWith(host.slice(1));
  return [host, host.replace(/\.svc$/, "")].some((query) => {
    if (!query.endsWith(`.${name}`)) return query === name;
    const selector = query.slice(0, -name.length - 1);
    const hostname = /^(.+)-\d+$/.exec(selector)?.[1] ?? "";
    return /^(\d+|replicas|tasks)$/.test(selector) || [deployment, name].includes(hostname);
  });
}
