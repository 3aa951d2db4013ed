/** For each kind: the parts of the fleet's state that it needs, and the function that computes its objects. */
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import type { StoredObject } from "../../../../kubernetes/objects/stored-object.ts";
import type { Resource } from "../../../../kubernetes/resources.ts";
import { withDefaults } from "../../../../kubernetes/schema/defaults.ts";
import type { NodeView } from "../../../../model/views.ts";
import { deploymentObjectsOf, type DeploymentState } from "./deployment-objects.ts";
import { autoscalerStatus, budgetStatus, servedClaims } from "./document-status.ts";
import { eventsOf, inEventsGroup } from "./events.ts";
import { autoscalersFromSpec, servicesFromSpec } from "./from-spec.ts";
import { gatewayClassStatus, gatewayStatus, httpRouteStatus } from "./gateway-status.ts";
import { uidOf } from "./metadata.ts";
import { loadBalancerStatus, nodeOf } from "./nodes.ts";
import { backendNodes, endpointsOf, serviceOf } from "./services.ts";
import { servedFormOf } from "./workload.ts";
import { valueAt } from "../../../../kubernetes/schema/json.ts";

export interface Needs {
  /** The kind whose documents are needed. */
  readonly documents?: string;
  /** Other kinds in documents that the status depends on. */
  readonly related?: readonly string[];
  readonly ingress?: boolean;
  readonly deployments?: boolean;
  readonly versions?: boolean;
  readonly history?: boolean;
  readonly nodes?: boolean;
  readonly namespaces?: boolean;
}

/** The state of one namespace, or of the fleet for a cluster-scoped kind. */
export interface Inputs {
  /** Undefined if the caller may not read documents. */
  readonly stored: readonly StoredObject[] | undefined;
  readonly related: readonly StoredObject[];
  /** Whether the ingress has a ready replica. Undefined if the caller may not see the ingress. */
  readonly isIngressReady: boolean | undefined;
  readonly deployments: readonly DeploymentState[];
  readonly nodes: readonly NodeView[];
  readonly namespaces: readonly string[];
  readonly hasPartialViews: boolean;
}

interface Recipe {
  readonly needs: Needs;
  /** If two objects have one name, the first is served. */
  objects(inputs: Inputs): readonly KubernetesObject[];
}

/** The kinds in documents that a viewer gets in a form made from the deployments. */
export const kindsForViewers: readonly string[] = ["Service", "HorizontalPodAutoscaler"];

type StatusOf = (object: KubernetesObject, inputs: Inputs) => object;

const routingKinds: Readonly<Record<string, readonly [Needs, StatusOf]>> = {
  Ingress: [{ nodes: true }, (_ingress, { nodes }) => loadBalancerStatus(nodes)],
  HTTPRoute: [{ related: ["Gateway", "Service"] }, httpRouteStatus],
  Gateway: [{ related: ["HTTPRoute", "Secret"], nodes: true, ingress: true }, gatewayStatus],
  GatewayClass: [{}, gatewayClassStatus],
};

export function recipeOf({ kind, apiVersion, storage }: Resource): Recipe {
  const stored = (inputs: Inputs) => inputs.stored?.map(servedFormOf) ?? [];
  const computed = ({ deployments }: Inputs) =>
    deployments.flatMap((state) => deploymentObjectsOf(state).objects).filter((one) => one.kind === kind);
  const services = (inputs: Inputs) =>
    inputs.stored ? stored(inputs) : inputs.deployments.flatMap(({ view }) => servicesFromSpec(view));
  const withStatus = (needs: Needs, objects: Recipe["objects"], statusOf: StatusOf): Recipe => ({
    needs: { ...needs, documents: kind },
    objects: (inputs) =>
      objects(inputs).map((object) => ({ ...object, apiVersion, status: statusOf(object, inputs) })),
  });
  const routing = routingKinds[kind];
  if (routing !== undefined) return withStatus(routing[0], stored, routing[1]);
  switch (kind) {
    case "Pod":
      return {
        needs: { deployments: true, versions: true },
        objects: ({ deployments }) =>
          ownedLast(
            deployments.flatMap((state) => deploymentObjectsOf(state).pods.map(({ object }) => object)),
          ),
      };
    case "ReplicaSet":
    case "ControllerRevision":
      return {
        needs: { deployments: true, versions: true },
        objects: (inputs) => ownedLast(computed(inputs)),
      };
    case "Event":
      return {
        needs: { deployments: true, history: true },
        objects: ({ deployments }) =>
          deployments.flatMap(eventsOf).map((event) => (apiVersion === "v1" ? event : inEventsGroup(event))),
      };
    case "Node":
      return { needs: { nodes: true }, objects: ({ nodes }) => nodes.map(nodeOf) };
    case "Service":
      return {
        needs: { documents: kind, nodes: true },
        objects: (inputs) => {
          const nodesOf = inputs.hasPartialViews
            ? backendNodes(inputs.deployments, inputs.nodes)
            : () => inputs.nodes;
          return services(inputs).map((one) => serviceOf(one, nodesOf(one.metadata.name)));
        },
      };
    case "Endpoints":
    case "EndpointSlice":
      return {
        needs: { documents: "Service", deployments: true },
        objects: (inputs) =>
          endpointsOf(services(inputs), inputs.deployments).filter((one) => one.kind === kind),
      };
    case "ServiceAccount":
      return {
        needs: { documents: kind, namespaces: true },
        objects: (inputs) =>
          inputs.stored ? [...stored(inputs), ...inputs.namespaces.map(defaultAccount)] : [],
      };
    case "Namespace":
      return withStatus(
        { namespaces: true },
        (inputs) => [...stored(inputs), ...inputs.namespaces.map(implicitNamespace)],
        () => ({ phase: "Active" }),
      );
    case "PersistentVolume":
      return withStatus({}, stored, (volume) => ({
        phase: valueAt(volume, "spec", "claimRef", "uid") ? "Bound" : "Available",
      }));
    case "PersistentVolumeClaim":
      return {
        needs: { documents: kind, deployments: true },
        objects: (inputs) =>
          inputs.stored ? servedClaims(stored(inputs), computed(inputs), inputs.deployments) : [],
      };
    case "ResourceQuota":
      return withStatus({}, stored, () => ({}));
    case "PodDisruptionBudget":
      return withStatus({ deployments: true }, stored, (budget, { deployments }) =>
        budgetStatus(budget, deployments),
      );
    case "HorizontalPodAutoscaler":
      return withStatus(
        { deployments: true },
        (inputs) =>
          inputs.stored
            ? stored(inputs)
            : inputs.deployments.flatMap(({ view }) => autoscalersFromSpec(view)),
        (autoscaler, { deployments }) => autoscalerStatus(autoscaler, deployments),
      );
    default:
      if (storage === "deployment")
        return { needs: { deployments: true }, objects: (inputs) => ownedLast(computed(inputs)) };
      return storage === "document"
        ? { needs: { documents: kind }, objects: stored }
        : { needs: {}, objects: () => [] };
  }
}

function ownedLast(objects: readonly KubernetesObject[]): readonly KubernetesObject[] {
  const rank = ({ metadata }: KubernetesObject): number => metadata.ownerReferences?.length ?? 0;
  return objects.toSorted((a, b) => rank(a) - rank(b));
}

function defaultAccount(namespace: string): KubernetesObject {
  const metadata = { namespace, name: "default", uid: uidOf("ServiceAccount", namespace) };
  return { apiVersion: "v1", kind: "ServiceAccount", metadata };
}

function implicitNamespace(name: string): KubernetesObject {
  return withDefaults({
    apiVersion: "v1",
    kind: "Namespace",
    metadata: { name, uid: uidOf("Namespace", name) },
  });
}
