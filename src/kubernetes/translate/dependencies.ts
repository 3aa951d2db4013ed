/** Finds the workloads whose specs depend on an object. */
import type { NetworkPolicy } from "kubernetes-types/networking/v1";
import { accessUsersOf } from "./pod/service-account.ts";
import type { KubernetesObject, ObjectKey } from "../object.ts";
import { isWorkload, policyKinds } from "../resources.ts";
import type { HttpRoute } from "../schema/gateway-types.ts";
import { selectedByAutoscaler } from "./autoscalers.ts";
import type { Field } from "./field.ts";
import { allRoutesOf, selectedByRoutes } from "./network/hosts.ts";
import { mayProtect, verifierRoutesOf, verifierServiceOf, verifyingWorkloadsOf } from "./network/guards.ts";
import { covers, isRestricted } from "./network/route.ts";
import { targetsOf } from "./network/http-routes.ts";
import { routesOfIngress } from "./network/ingresses.ts";
import { peerSelectorsOf, selectedByPolicy } from "./network/policies.ts";
import { selectedByService } from "./network/services.ts";
import { ObjectIndex } from "./object-index.ts";
import { memberNamed } from "./pod/member-claims.ts";
import { podTermsOf } from "./pod/placement.ts";
import type { Selector } from "./selectors.ts";
import type { Workload } from "./workload.ts";
import { selectedByBudget } from "./disruption-budgets.ts";
import { bindingOf, claimKind } from "../claims/binding.ts";

/** Returns the workloads that an object selects, or that refer to it. */
export function dependentsOf(root: Field, index: ObjectIndex): readonly Workload[] {
  const { kind, name } = root.object;
  if (policyKinds.includes(kind))
    return selectedByRoutes(
      allRoutesOf(index).filter((route) => mayProtect(root, route, index)),
      index,
    );
  switch (kind) {
    case "Service":
      return [...selectedByService(root.as(), index), ...index.usersOf(kind, name)];
    case "Ingress":
      return selectedByRoutes(routesOfIngress(root.as()), index);
    case "HTTPRoute": {
      // A route that has just lost its Gateway has no hosts, but still affects its workloads.
      const targets = root.as<HttpRoute>().get("spec").get("rules").items().flatMap(targetsOf);
      return selectedByRoutes([{ targets }], index);
    }
    case "Gateway":
      return index
        .ofKind<HttpRoute>("HTTPRoute")
        .filter(({ value }) => value?.spec.parentRefs?.some((parent) => parent.name === name))
        .flatMap((route) => dependentsOf(route, index));
    case "Secret": {
      const routes = allRoutesOf(index).filter(({ secrets }) =>
        secrets.some((one) => one.name.value === name),
      );
      return [...index.usersOf(kind, name), ...selectedByRoutes(routes, index)];
    }
    case "NetworkPolicy":
      return selectedByPolicy(root.as(), index);
    case "PodDisruptionBudget":
      return selectedByBudget(root.as(), index);
    case "HorizontalPodAutoscaler":
      return selectedByAutoscaler(root.as(), index);
    case "Role":
    case "RoleBinding":
      return accessUsersOf(root, index);
    case claimKind:
      return [
        ...index.usersOf(kind, name),
        ...index.workloadsNamed(bindingOf(root.value).member?.set ?? memberNamed(name, index)?.set.name),
      ];
    default:
      return isWorkload(root.object) ? index.workloadsNamed(name) : index.usersOf(kind, name);
  }
}

/** Returns the workloads whose specs may differ after a change of the given objects. */
export function affectedBy(objects: readonly KubernetesObject[], index: ObjectIndex): ReadonlySet<Workload> {
  const changed = new ObjectIndex(objects, []);
  const selectsChanged = (selector: Selector): boolean => changed.select(selector).length > 0;
  const changesNamespace = changed.ofKind("Namespace").length > 0;
  const causes = [
    ...changed.roots,
    ...index.ofKind("PodDisruptionBudget").filter((budget) => dependentsOf(budget, changed).length > 0),
    ...index
      .ofKind<NetworkPolicy>("NetworkPolicy")
      .filter((policy) => changesNamespace || peerSelectorsOf(policy).some(selectsChanged)),
    // A published port or a route can pass from one workload to another.
    ...index.ofKind("Service").filter((service) => dependentsOf(service, changed).length > 0),
  ];
  return new Set([
    ...causes.flatMap((root) => dependentsOf(root, index)),
    ...affectedThroughRoutes(causes, index),
    ...index.workloads.filter((workload) =>
      podTermsOf(workload).some(({ selector }) => selectsChanged(selector)),
    ),
  ]);
}

/** Returns the objects, other than workloads, on which a workload's spec depends. */
export function sourcesOf({ name }: ObjectKey, objects: readonly KubernetesObject[]): readonly ObjectKey[] {
  const index = new ObjectIndex(
    objects.filter((one) => !isWorkload(one) || one.metadata.name === name),
    [],
  );
  const routing = routingSourcesOf(index);
  const sources = index.roots.filter(
    (root) => routing.has(root.object) || (!isWorkload(root.object) && dependentsOf(root, index).length > 0),
  );
  // A policy may select its own namespace by a label.
  const hasPolicy = sources.some(({ object }) => object.kind === "NetworkPolicy");
  return [...sources, ...(hasPolicy ? index.ofKind("Namespace") : [])].map(({ object }) => object);
}

/**
 * Returns the objects that share a path with the indexed workloads, or that may affect all of one of their hosts:
 * with a certificate, or with an HTTPRoute's redirect or error response. Also returns the objects that lead to
 * their verifiers.
 */
function routingSourcesOf(index: ObjectIndex): ReadonlySet<ObjectKey | undefined> {
  const routes = allRoutesOf(index);
  const own = routes.filter((route) => selectedByRoutes([route], index).length > 0);
  const related = routes.filter(({ host, path, origin, secrets }) =>
    own.some(
      (one) =>
        one.host.value === host.value &&
        (one.path.value === path.value || origin.object.kind === "HTTPRoute" || secrets.length > 0),
    ),
  );
  const verifying = own.flatMap((route) => verifierRoutesOf(route, routes));
  return new Set(
    [...related, ...verifying].flatMap(({ origin, targets, secrets, guard }) => [
      origin.object,
      index.get("Service", verifierServiceOf(guard))?.object,
      ...(index.get<HttpRoute>(origin.object.kind, origin.object.name)?.value?.spec.parentRefs ?? []).map(
        ({ name }) => index.get("Gateway", name)?.object,
      ),
      ...targets.map(({ name }) => index.get("Service", name.value)?.object),
      ...secrets.map(({ name }) => index.get("Secret", name.value)?.object),
    ]),
  );
}

/** The routes of a host share its paths, weights and certificate, so a change of one affects them all. */
function affectedThroughRoutes(causes: readonly Field[], index: ObjectIndex): readonly Workload[] {
  const routes = allRoutesOf(index);
  const written = causes.flatMap((root) =>
    root.object.kind === "Ingress" ? routesOfIngress(root.as()) : [],
  );
  if (causes.some(({ object }) => ["Ingress", "HTTPRoute", "Gateway", ...policyKinds].includes(object.kind)))
    return [...selectedByRoutes(routes, index), ...verifyingWorkloadsOf(written, index)];
  const changed = new Set(causes.map(({ object }) => `${object.kind}/${object.name}`));
  const isChanged = ({ targets, secrets }: (typeof routes)[number]): boolean =>
    targets.some(({ name }) => changed.has(`Service/${name.value}`)) ||
    secrets.some(({ name }) => changed.has(`Secret/${name.value}`));
  const byHost = [...Map.groupBy(routes, ({ host }) => host.value).values()];
  const affected = byHost.filter((all) => all.some(isChanged)).flat();
  const hosts = new Set(affected.map(({ host }) => host.value));
  const verified = routes.filter(
    ({ guard }) =>
      guard !== undefined &&
      "address" in guard &&
      ("host" in guard.address
        ? hosts.has(guard.address.host)
        : changed.has(`Service/${verifierServiceOf(guard)}`)),
  );
  // The workload of a broader route carries a restricted route that has no workload.
  const guarded = affected.filter(isRestricted);
  const broader = routes.filter((route) => guarded.some((one) => covers(route, one)));
  return selectedByRoutes([...affected, ...verified, ...broader], index);
}
