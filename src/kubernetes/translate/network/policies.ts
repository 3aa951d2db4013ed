/** Translates NetworkPolicies into `private` and `allow`. A peer that cannot be resolved gets no access. */
import type { Namespace } from "kubernetes-types/core/v1";
import type { NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort } from "kubernetes-types/networking/v1";
import { callersMax } from "../../../model/network/reach.ts";
import { formatKey } from "../../object.ts";
import type { DraftMap } from "../draft.ts";
import { choose, isEmpty, type Field } from "../field.ts";
import { MultiMap, type ObjectIndex } from "../object-index.ts";
import { matches, selectorOf, type Selector } from "../selectors.ts";
import { declaredPort, perPodLabels, runningContainers, type Workload, refuseWith } from "../workload.ts";
import { protocolOf } from "./services.ts";

const namespaceLabel = "kubernetes.io/metadata.name";

interface Rule {
  readonly from: Field<NetworkPolicyPeer[]>;
  readonly callers: readonly string[];
  /** An empty list means all ports. */
  readonly ports: readonly Field<NetworkPolicyPort>[];
}

/** A policy that restricts incoming connections. */
export interface Policy {
  readonly origin: Field;
  readonly rules: readonly Rule[];
}

function podSelectorOf(parent: Field<Pick<NetworkPolicyPeer, "podSelector">>): Selector {
  const selector = selectorOf(parent.get("podSelector"));
  if (selector.some(({ key }) => perPodLabels.includes(key)))
    parent.get("podSelector").error("a policy cannot select a single pod: select the whole workload");
  return selector;
}

export function selectedByPolicy(policy: Field<NetworkPolicy>, index: ObjectIndex): readonly Workload[] {
  return index.select(podSelectorOf(policy.get("spec")));
}

/** Returns the selectors by which the policy admits individual workloads. */
export function peerSelectorsOf(policy: Field<NetworkPolicy>): readonly Selector[] {
  return policy
    .get("spec")
    .get("ingress")
    .items()
    .flatMap((rule) => rule.get("from").items().map(podSelectorOf))
    .filter(({ length }) => length > 0);
}

function namespacesOf(peer: Field<NetworkPolicyPeer>, own: string, index: ObjectIndex): readonly string[] {
  const field = peer.get("namespaceSelector");
  if (!field.isSet) return [own];
  const selector = selectorOf(field);
  const names = selector.find(({ key, isNegated }) => key === namespaceLabel && !isNegated)?.values;
  if (names !== undefined && selector.every(({ key }) => key === namespaceLabel))
    return names.filter((name) => matches(selector, new Map([[namespaceLabel, name]])));
  field.warning(`admits no other namespace: select namespaces only by the label ${namespaceLabel}`);
  return matches(selector, namespaceLabelsOf(own, index)) ? [own] : [];
}

export function namespaceLabelsOf(name: string, index: ObjectIndex): ReadonlyMap<string, string> {
  const labels = index.get<Namespace>("Namespace", name)?.value?.metadata?.labels;
  return new Map(Object.entries({ ...labels, [namespaceLabel]: name }));
}

export function isAnyAddress(peers: readonly NetworkPolicyPeer[] = []): boolean {
  return (
    peers.length === 0 ||
    peers.some(({ ipBlock }) => ipBlock?.cidr === "0.0.0.0/0" && isEmpty(ipBlock.except))
  );
}

function callersOf(peer: Field<NetworkPolicyPeer>, own: string, index: ObjectIndex): readonly string[] {
  const block = peer.value?.ipBlock;
  if (block !== undefined) return isAnyAddress([{ ipBlock: block }]) ? [`${own}/*`] : [];
  const selector = podSelectorOf(peer);
  return namespacesOf(peer, own, index).flatMap((namespace) => {
    if (selector.length === 0) return `${namespace}/*`;
    // The list may stop once it is too long for `allow`, even without the workload itself.
    if (namespace === own)
      return index
        .select(selector)
        .slice(0, callersMax + 2)
        .map(({ name }) => `${own}/${name}`);
    peer
      .get("podSelector")
      .warning(`admits no pod of the namespace ${namespace}: remove podSelector to admit all of them`);
    return [];
  });
}

export function translatePolicies(index: ObjectIndex): MultiMap<Workload, Policy> {
  const policies = new MultiMap<Workload, Policy>();
  for (const policy of index.ofKind<NetworkPolicy>("NetworkPolicy")) {
    const { namespace = "" } = policy.object;
    const spec = policy.get("spec");
    const types = spec
      .get("policyTypes")
      .items()
      .map((type) => choose(type, { Ingress: "in", Egress: "out" }));
    if (types.length > 0 && !types.some(({ value }) => value === "in")) continue;
    const rules = spec
      .get("ingress")
      .items()
      .map((rule): Rule => {
        const from = rule.get("from");
        const callers = isEmpty(from.value)
          ? [`${namespace}/*`]
          : from.items().flatMap((peer) => callersOf(peer, namespace, index));
        return { from, callers, ports: rule.get("ports").items() };
      });
    for (const workload of selectedByPolicy(policy, index))
      policies.add(workload, { origin: spec.get("podSelector"), rules });
  }
  return policies;
}

interface PortRange {
  readonly origin: Field;
  readonly first: number;
  readonly last: number;
  readonly protocol: string;
}

function rangesOf({ ports }: Rule, workload: Workload): readonly PortRange[] {
  return ports.flatMap((origin) => {
    const protocol = protocolOf(origin);
    const port = origin.get("port").value;
    if (port === undefined) return { origin, first: 1, last: 65_535, protocol };
    const first =
      typeof port === "number"
        ? port
        : declaredPort(runningContainers(workload), port, origin.value?.protocol);
    return first === undefined ? [] : { origin, first, last: origin.get("endPort").value ?? first, protocol };
  });
}

/** A container port that is published, or that the ingress routes to. */
export interface ExposedPort {
  readonly container: number;
  readonly protocol: string;
}

/** Returns the union of the policies that select a workload. */
export function accessOf(
  workload: Workload,
  policies: readonly Policy[],
  published: readonly ExposedPort[],
  routed: readonly ExposedPort[],
): DraftMap {
  const [policy] = policies;
  if (policy === undefined) return {};
  const rules = policies.flatMap(({ rules }) => rules);
  const isPublic = ({ container, protocol }: ExposedPort): boolean =>
    rules.some(
      (rule) =>
        isAnyAddress(rule.from.value) &&
        (rule.ports.length === 0 ||
          rangesOf(rule, workload).some(
            (range) => range.protocol === protocol && range.first <= container && container <= range.last,
          )),
    );
  if (workload.pod.get("hostNetwork").value === true)
    policy.origin.warning(`is not enforced for ${formatKey(workload)}, which uses the host's network`);
  else if (!published.every(isPublic))
    refuseWith(
      workload,
      policy.origin,
      `${formatKey(policy.origin.object)} would not limit who connects to the published ports of ${formatKey(workload)}: allow these ports in a rule without from, or use a ClusterIP Service`,
    );
  else if (!routed.every(isPublic))
    policy.origin.warning(`is not enforced for the Ingress paths of ${formatKey(workload)}, which stay open`);

  const neighbors = `${workload.namespace}/*`;
  const isOpen = rules.some(({ callers, ports }) => ports.length === 0 && callers.includes(neighbors));
  const grants = rules
    .flatMap((rule) => rule.callers.map((caller) => ({ caller, rule })))
    .filter(({ caller }) =>
      isOpen
        ? !caller.startsWith(`${workload.namespace}/`)
        : caller !== `${workload.namespace}/${workload.name}`,
    );
  const allow = [...Map.groupBy(grants, ({ caller }) => caller)].flatMap(
    ([caller, own]): Field<string | DraftMap>[] => {
      const origin = own[0]?.rule.from ?? policy.origin;
      if (own.some(({ rule }) => rule.ports.length === 0)) return [origin.with(caller)];
      const ports = own
        .flatMap(({ rule }) => rangesOf(rule, workload))
        .map(({ origin, first, last, protocol }) =>
          origin.with(`${first === last ? first : `${first}-${last}`}/${protocol}`),
        );
      return ports.length === 0 ? [] : [origin.with({ from: caller, ports })];
    },
  );
  allow[callersMax]?.error(
    `admits more than ${callersMax} workloads to ${formatKey(workload)}: select fewer, or the whole namespace with an empty podSelector`,
  );
  return { private: policy.origin.with(!isOpen), allow: allow.slice(0, callersMax) };
}
