/** Fetches the fleet state that is needed to predict what stops if one machine is lost. */
import { verifiersOf } from "../../model/ingress/verifiers.ts";
import type { LossAnswer, SourceOf } from "../../format/machine-loss.ts";
import {
  dependenciesOf,
  hasHosts,
  machineLossOf,
  servicesNeededBy,
} from "../../model/availability/machine-loss.ts";
import type { Edit, MachineLoss, Subject } from "../../model/availability/risk.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { portsOf, sharedVolumesOf } from "../../model/deployment/template.ts";
import type { DeploymentName } from "../../model/ids.ts";
import { namespaceOf } from "../../model/ingress/owners.ts";
import { ingressKey } from "../../model/ingress/status.ts";
import type { NetworkView } from "../../model/network/network-views.ts";
import type { RatedDeployment } from "../../model/problems/health.ts";
import { ignoreRefusal, hasCode } from "../../model/problems/problem.ts";
import { csiVolumesOf } from "../../model/storage/csi.ts";
import type { NodeView } from "../../model/views.ts";
import type { MusterClient } from "../muster-client.ts";

export interface LossQuestion {
  /** All deployments of the namespaces in question. */
  readonly listed: readonly ListedDeployment[];
  /** The specs that are about to be applied. */
  readonly planned?: readonly DeploymentSpec[];
  /** The deployments that are about to be deleted. */
  readonly deleted?: ReadonlySet<DeploymentName>;
  readonly network: NetworkView | undefined;
  readonly related?: RelatedState;
  readonly rated?: ReadonlyMap<DeploymentName, RatedDeployment>;
}

export interface RelatedState {
  /** Undefined if the caller may not list nodes. */
  readonly nodes: readonly NodeView[] | undefined;
  /** The deployments of the other namespaces that the specs depend on. */
  readonly others: readonly ListedDeployment[];
  /** The dependencies, including verifiers and the ingress, that certainly do not exist. */
  readonly missing: ReadonlySet<DeploymentName>;
}

export async function readRelatedState(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
): Promise<RelatedState> {
  // A partial view may lack the few machines that match, but a full list asks the whole fleet.
  const isSelective = specs.some(({ place, template }) => (place?.on ?? template.runtime) !== undefined);
  const [nodes, others] = await Promise.all([
    client.nodes(isSelective ? {} : { scope: "view" }).catch(ignoreRefusal),
    readDependencies(client, specs),
  ]);
  const listed = new Set([...specs, ...others].map(deploymentName));
  const needed = new Set(
    specs.flatMap((spec) => [
      ...servicesNeededBy(spec),
      ...(hasHosts(spec) ? [deploymentName(ingressKey)] : []),
    ]),
  );
  // A list omits what the caller may not read, and what only unreachable nodes know.
  const missing = await Promise.all(
    [...needed.difference(listed)].map((name) =>
      client.find({ namespace: namespaceOf(name), name: name.slice(name.indexOf("/") + 1) }).then(
        ({ status }) => (status === "active" ? [] : [name]),
        (error: unknown) => (hasCode(error, "not-found") ? [name] : []),
      ),
    ),
  );
  return { nodes, others, missing: new Set(missing.flat()) };
}

/** Omits a namespace in which a deployment has no leader, because any answer for it would be a guess. */
export async function readMachineLoss(
  client: MusterClient,
  { listed, planned = [], deleted, network, related, rated }: LossQuestion,
): Promise<LossAnswer> {
  const asked = new Map(subjectsOf(listed).map((one) => [deploymentName(one.spec), one]));
  for (const spec of planned)
    asked.set(deploymentName(spec), { spec, view: asked.get(deploymentName(spec))?.view });
  const specs = [...asked.values()].map(({ spec }) => spec);
  const [{ nodes, others }, placement] = await Promise.all([
    related ?? readRelatedState(client, specs),
    specs.length === 0 ? undefined : client.placement().catch(ignoreRefusal),
  ]);
  const subjects = [...asked.values(), ...subjectsOf(others)];
  const unknown = new Set(
    listed.flatMap(({ namespace, freshness }) => (freshness.source === "steward" ? [] : namespace)),
  );
  const losses =
    nodes &&
    machineLossOf({
      subjects,
      nodes: nodes.filter(({ status }) => status !== "left"),
      placement: placement?.nodes,
      deleted,
      network,
    }).map((loss): MachineLoss =>
      rated?.get(deploymentName(loss.spec))?.health.blocker === undefined ? loss : { ...loss, isDown: true },
    );
  return {
    losses: (losses ?? []).filter(
      ({ spec }) => asked.has(deploymentName(spec)) && !unknown.has(spec.namespace),
    ),
    sourceOf: storedSources(subjects.map(({ spec }) => spec)),
  };
}

function subjectsOf(listed: readonly ListedDeployment[]): readonly Subject[] {
  return listed
    .filter(isKnown)
    .flatMap((view) => (view.status === "active" ? { spec: view.spec, view } : []));
}

/** Lists the other namespaces that the specs depend on, as far as the caller may read them. */
async function readDependencies(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
): Promise<readonly ListedDeployment[]> {
  const own = new Set(specs.map(({ namespace }) => namespace));
  const needed = new Set([...specs.flatMap(dependenciesOf), ...specs.flatMap(verifiersOf)].map(namespaceOf));
  if (
    specs.some(
      (spec) => hasHosts(spec) || portsOf(spec.template).some(({ address }) => address !== undefined),
    )
  )
    needed.add(ingressKey.namespace);
  // A CSI driver can be in any namespace.
  const namespaces = specs.some(({ template }) => csiVolumesOf(template).length > 0)
    ? [undefined]
    : [...needed.difference(own)];
  const lists = await Promise.all(namespaces.map((one) => client.deployments(one).catch(ignoreRefusal)));
  return lists.flatMap((list) => list ?? []).filter(({ namespace }) => !own.has(namespace));
}

/** Every Compose service has an application, and every Kubernetes workload has a document. */
function storedSources(specs: readonly DeploymentSpec[]): SourceOf {
  return (edit) => {
    const spec = editedSpec(edit, specs);
    if (spec?.template.document !== undefined || edit.namespace === ingressKey.namespace) return undefined;
    return { format: spec?.application === undefined ? "manifest" : "unknown" };
  };
}

/** Returns the spec that has the field. For a plain shared volume, returns one of its users. */
export function editedSpec(
  { namespace, name, volume }: Edit,
  specs: readonly DeploymentSpec[],
): DeploymentSpec | undefined {
  const local = specs.filter((spec) => spec.namespace === namespace);
  return (
    local.find((spec) => spec.name === name) ??
    local.find((spec) => sharedVolumesOf(spec).includes(`${namespace}/${volume}`))
  );
}
