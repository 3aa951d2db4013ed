/** Updates that change a container port's number, so that old and new replicas serve a client on different ports. */
import {
  anyPort,
  type DeploymentSpec,
  type PortSpec,
  type ReplicaTemplate,
} from "../../../model/deployment/spec.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import { hostPortsOf, withHostPorts } from "../../../model/ingress/host-ports.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { isRunning, type CohortState, type PromiseRecord } from "../state.ts";
import { openPortsOf } from "./open-ports.ts";

/** The old numbers by the new ones. */
type Numbers = ReadonlyMap<number, number>;

/** Returns the port with the same published number, or else with the same number. Others pair up in order. */
export function successorOf(
  port: PortSpec,
  old: ReplicaTemplate,
  next: ReplicaTemplate,
): PortSpec | undefined {
  const alike = (template: ReplicaTemplate) =>
    portsOf(template).filter((one) => one.protocol === port.protocol);
  const [before, after] = [alike(old), alike(next)];
  const only = (ports: readonly PortSpec[], others: readonly PortSpec[]): readonly PortSpec[] =>
    ports.filter(({ container }) => others.every((one) => one.container !== container));
  const { container, published = anyPort } = port;
  return (
    after.find((one) => published !== anyPort && one.published === published) ??
    after.find((one) => one.container === container) ??
    only(after, before)[only(before, after).findIndex((one) => one.container === container)]
  );
}

/**
 * Returns the state from which the endpoints are listed. A published port, an alias or a host leads to one port
 * number, so it gets the number that most ready replicas use, and the other replicas count as unready.
 */
export function withCommonPorts(state: CohortState): CohortState {
  if (state.templates.size === 1) return state;
  const numbers = new Map(
    state.templates.entries().map(([hash, old]) => [hash, oldNumbers(state, hash, old)]),
  );
  if (numbers.values().every(({ size }) => size === 0)) return state;
  const keyOf = ({ templateHash }: PromiseRecord): string => [...(numbers.get(templateHash) ?? [])].join();
  const groups = Map.groupBy(state.promises.values().filter(isRunning), keyOf);
  // The desired numbers have the empty key, and win a tie.
  const [[key, [first]] = ["", []]] = [...groups].toSorted(
    ([a, some], [b, others]) => others.length - some.length || a.length - b.length,
  );
  // Peers must keep resolving each other's names.
  const hasPeers = state.spec.aliasMaps?.some(({ each }) => each) === true;
  const promises = state.promises
    .entries()
    .map(([id, one]) => [id, hasPeers || keyOf(one) === key ? one : { ...one, ready: false }] as const);
  const spec = renumbered(state.spec, numbers.get(first?.templateHash ?? "") ?? new Map());
  return { ...state, spec, promises: new Map(promises) };
}

/** Returns the renumbered ports that something forwards to, and that the old version does not serve. */
function oldNumbers(state: CohortState, hash: string, old: ReplicaTemplate): Numbers {
  const { template, aliasMaps = [] } = state.spec;
  const served = [...portsOf(old).map(({ container }) => container), ...openPortsOf(state, hash)];
  const isTarget = ({ container, published = anyPort, direct }: PortSpec): boolean =>
    (published !== anyPort && direct === undefined) ||
    aliasMaps.some(({ ports = [] }) => ports.some(({ target }) => target === container)) ||
    hostPortsOf(state.spec).includes(container);
  return new Map(
    portsOf(old).flatMap((port) => {
      const next = successorOf(port, old, template);
      return next && !served.includes(next.container) && isTarget(next)
        ? [[next.container, port.container]]
        : [];
    }),
  );
}

function renumbered(spec: DeploymentSpec, numbers: Numbers): DeploymentSpec {
  const old = (port: number): number => numbers.get(port) ?? port;
  const containers = spec.template.containers.map((one) => ({
    ...one,
    ports: one.ports.map((port) => ({ ...port, container: old(port.container) })),
  }));
  const aliasMaps = spec.aliasMaps?.map((alias) => ({
    ...alias,
    ...omitUndefined({ ports: alias.ports?.map((port) => ({ ...port, target: old(port.target) })) }),
  }));
  return {
    ...withHostPorts(spec, numbers),
    ...omitUndefined({ aliasMaps }),
    template: { ...spec.template, containers },
  };
}
