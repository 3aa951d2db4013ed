/** The status of the Gateway API's kinds, computed with the translator's own functions. */
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import type { StoredObject } from "../../../../kubernetes/objects/stored-object.ts";
import { gatewayGroup, type Gateway, type HttpRoute } from "../../../../kubernetes/schema/gateway-types.ts";
import {
  attachmentsOf,
  detachedReasons,
  targetsOf,
} from "../../../../kubernetes/translate/network/http-routes.ts";
import { resolveTarget } from "../../../../kubernetes/translate/network/route.ts";
import { secretFault } from "../../../../kubernetes/translate/network/tls-secrets.ts";
import { ObjectIndex } from "../../../../kubernetes/translate/object-index.ts";
import type { NodeView } from "../../../../model/views.ts";
import { loadBalancerStatus } from "./nodes.ts";

interface Inputs {
  readonly related: readonly StoredObject[];
  readonly nodes: readonly NodeView[];
  readonly isIngressReady: boolean | undefined;
}

type Failure = readonly [reason: string, message: string, status?: "Unknown"] | undefined;

function conditionsOf({ metadata }: KubernetesObject, failures: Readonly<Record<string, Failure>>) {
  const { generation: observedGeneration, creationTimestamp: lastTransitionTime } = metadata;
  return Object.entries(failures).map(([type, failure]) => {
    const [reason, message, status = "False"] = failure ?? [type, "", "True"];
    return { type, status, reason, message, observedGeneration, lastTransitionTime };
  });
}

function indexOf(object: KubernetesObject, { related }: Inputs): ObjectIndex {
  return new ObjectIndex([object, ...related.map((one) => one.object)], []);
}

export function httpRouteStatus(object: KubernetesObject, inputs: Inputs): object {
  const index = indexOf(object, inputs);
  const route = index.get<HttpRoute>(object.kind, object.metadata.name);
  const missing = route
    ?.get("spec")
    .get("rules")
    .items()
    .flatMap(targetsOf)
    .find((one) => !resolveTarget(one, index));
  const parents = route
    ?.get("spec")
    .get("parentRefs")
    .items()
    .map((parent) => {
      const found = attachmentsOf(route, parent, index);
      const conditions = conditionsOf(object, {
        Accepted: typeof found === "string" ? [found, detachedReasons[found]] : undefined,
        ResolvedRefs: missing && [
          "BackendNotFound",
          `no Service ${missing.name.value} has the port ${missing.port.value}`,
        ],
      });
      return { parentRef: parent.value, controllerName: "muster/ingress", conditions };
    });
  return { parents };
}

export function gatewayStatus(object: KubernetesObject, inputs: Inputs): object {
  const index = indexOf(object, inputs);
  const pending: Failure =
    inputs.isIngressReady === false
      ? ["Pending", "the ingress is not running; an operator installs it with muster add ingress"]
      : ["Pending", "you may not see the ingress in the namespace muster", "Unknown"];
  const common = { Accepted: undefined, Programmed: inputs.isIngressReady ? undefined : pending };
  const routes = index.ofKind<HttpRoute>("HTTPRoute").map((route) =>
    route
      .get("spec")
      .get("parentRefs")
      .items()
      .map((parent) => attachmentsOf(route, parent, index))
      .filter((found) => typeof found !== "string")
      .flat(),
  );
  const listeners = index
    .get<Gateway>(object.kind, object.metadata.name)
    ?.value?.spec.listeners.map((listener) => {
      const attached = routes
        .map((all) => all.filter((one) => one.listener === listener))
        .filter(({ length }) => length > 0);
      const secrets = listener.tls?.certificateRefs?.map(
        ({ name }) => index.get<object>("Secret", name)?.value,
      );
      const isInvalid =
        secrets?.includes(undefined) ||
        attached.flat().some(({ host }) => secrets?.every((one) => secretFault(one ?? {}, host.value ?? "")));
      const invalid: Failure = [
        "InvalidCertificateRef",
        "a Secret is missing, or is not valid for a route's host",
      ];
      return {
        name: listener.name,
        supportedKinds: [{ group: gatewayGroup, kind: "HTTPRoute" }],
        attachedRoutes: attached.length,
        conditions: conditionsOf(object, { ...common, ResolvedRefs: isInvalid ? invalid : undefined }),
      };
    });
  const addresses = loadBalancerStatus(inputs.nodes).loadBalancer.ingress.map(({ ip, hostname }) => ({
    type: ip ? "IPAddress" : "Hostname",
    value: ip ?? hostname,
  }));
  return { addresses, conditions: conditionsOf(object, common), listeners };
}

export function gatewayClassStatus(object: KubernetesObject): object {
  return { conditions: conditionsOf(object, { Accepted: undefined }) };
}
