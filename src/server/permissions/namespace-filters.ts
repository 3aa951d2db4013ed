/**
 * Filters that remove entries of namespaces to which the caller has no access. `redact.ts` separately filters
 * the text of all responses.
 */
import { hasNamespace, type Caller } from "../../model/permissions/caller.ts";
import { canonicalReference } from "../../model/images/image-name.ts";
import type { MetricFamily, MetricLabels } from "../../model/usage/metric.ts";
import type { NamespaceView, NetworkView } from "../../model/network/network-views.ts";
import { imagesOf } from "../../model/deployment/template.ts";
import type { DeploymentView } from "../../model/views.ts";
import { namespaceOf } from "../../model/ingress/owners.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { constraintParts } from "../../model/scheduling/constraints.ts";
import type { PlacementView, ReplicaNeeds } from "../../model/scheduling/node-placement.ts";
import { otherDeployment } from "../../model/permissions/redaction.ts";
import { exactNamespaces, isPattern, overlaps } from "../../model/permissions/namespace-pattern.ts";
import { sumOf } from "../../model/quota/quota.ts";

export function inCallerNamespaces<T extends { readonly namespace: string }>(
  caller: Caller,
  all: readonly T[],
): readonly T[] {
  return all.filter(({ namespace }) => hasNamespace(caller, namespace));
}

/** Lists one namespace, or all of the caller's. `list` gets undefined for all namespaces of the fleet. */
export async function listForCaller<T extends { readonly namespace: string }>(
  caller: Caller,
  namespace: string | undefined,
  list: (namespace: string | undefined) => Promise<readonly T[]>,
): Promise<readonly T[]> {
  const wanted = namespace === undefined ? exactNamespaces(caller.namespaces)?.toSorted() : [namespace];
  return inCallerNamespaces(caller, (await Promise.all((wanted ?? [undefined]).map(list))).flat());
}

/** The quota of a pattern stays if it limits the caller. The usage of other namespaces becomes one entry. */
export function filterNamespaces(caller: Caller, all: readonly NamespaceView[]): readonly NamespaceView[] {
  return all
    .filter(({ name }) => caller.namespaces?.some((one) => overlaps(one, name)) ?? true)
    .map((view) => {
      if (!isPattern(view.name) || view.use === undefined) return view;
      const { shown = [], hidden } = Object.groupBy(view.use.deployments, ({ name }) =>
        hasNamespace(caller, namespaceOf(name)) ? "shown" : "hidden",
      );
      const others = hidden === undefined ? [] : [{ ...sumOf(hidden), name: "(other namespaces)" }];
      return { ...view, use: { ...view.use, deployments: [...shown, ...others] } };
    });
}

export function filterNetwork(caller: Caller, view: NetworkView): NetworkView {
  const { openNamespaces, absentPorts = [], nodes, ...rest } = view;
  const absent = inCallerNamespaces(caller, absentPorts);
  const shownHolder = (holder: string): string =>
    hasNamespace(caller, /^([a-z0-9-]+)\//.exec(holder)?.[1] ?? caller.namespaces?.[0] ?? "")
      ? holder
      : otherDeployment;
  return {
    ...rest,
    nodes: nodes.map((node) => ({
      ...node,
      heldPorts: inCallerNamespaces(caller, node.heldPorts).map((port) => ({
        ...port,
        holder: shownHolder(port.holder),
      })),
      // Hide the network repairs from a caller who is limited to some namespaces. A repair names the affected
      // replica, which may be in another namespace.
      repairs: caller.namespaces === undefined ? node.repairs : [],
    })),
    ...(absent.length === 0 ? {} : { absentPorts: absent }),
    ...(openNamespaces === undefined
      ? {}
      : { openNamespaces: openNamespaces.filter((name) => hasNamespace(caller, name)) }),
  };
}

/**
 * A replica of another namespace competes for the same machines, so its reservation and its rules about machines
 * stay. Its name, images, ports and host access do not.
 */
export function filterPlacement(caller: Caller, { nodes, unreachable }: PlacementView): PlacementView {
  const isShown = (name: string): boolean => hasNamespace(caller, namespaceOf(name));
  const shown = (one: ReplicaNeeds): ReplicaNeeds => {
    if (isShown(one.deployment ?? "")) return one;
    const { resources, place, isBound, failover } = one;
    const on = place?.on?.filter((constraint) => {
      const { name, value = "" } = constraintParts(constraint) ?? {};
      return name !== "runs" || isShown(value);
    });
    const { tolerate, priority } = place ?? {};
    return {
      replica: 0,
      resources,
      images: [],
      place: omitUndefined({ on, tolerate, priority }),
      ...omitUndefined({ isBound }),
      failover,
    };
  };
  return {
    nodes: nodes.map(({ policy, replicas, nextRuns, pending, ...node }) => ({
      ...node,
      ...(policy && {
        policy: {
          ...policy,
          refuseNamespaces: policy.refuseNamespaces.filter((name) => hasNamespace(caller, name)),
        },
      }),
      replicas: replicas.map(shown),
      nextRuns: nextRuns.map(shown),
      pending: pending.map(shown),
    })),
    unreachable,
  };
}

export function filterMetrics(caller: Caller, family: MetricFamily): MetricFamily {
  const isShown = ({ labels: { namespace } }: { readonly labels: MetricLabels }): boolean =>
    namespace === undefined || hasNamespace(caller, namespace);
  // The branches look the same, but narrow to different sample types.
  return family.type === "histogram"
    ? { ...family, samples: family.samples.filter(isShown) }
    : { ...family, samples: family.samples.filter(isShown) };
}

/** Returns whether one of the deployments uses this image. */
export function isImageOf(deployments: readonly DeploymentView[], reference: string): boolean {
  return deployments.some(({ spec }) =>
    imagesOf(spec.template).some((image) => canonicalReference(image) === canonicalReference(reference)),
  );
}
