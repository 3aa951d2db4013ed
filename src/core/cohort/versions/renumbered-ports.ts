/** Updates that change a container port's number, so that old and new replicas serve a client on different ports. */
import type { DeploymentSpec, ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { awardedHash } from "../../../model/deployment/spec-version.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import { isRunning, type CohortState, type PromiseRecord } from "../state.ts";
import { openPortsOf } from "./open-ports.ts";
import { routesSince, withRoutePorts } from "./port-routes.ts";

/** The old numbers by the new ones. */
type Numbers = ReadonlyMap<number, number>;

/**
 * Returns the state from which the endpoints are listed. A published port, an alias or a host leads to one port
 * number, so it gets the number that most ready replicas use, and the other replicas count as unready.
 */
export function withCommonPorts(state: CohortState): CohortState {
  if (state.templates.size === 1) return state;
  const numbers = new Map(
    state.templates.entries().map(([hash, old]) => [hash, oldNumbers(state, awardedHash(hash), old)]),
  );
  if (numbers.values().every(({ size }) => size === 0)) return state;
  const keyOf = ({ templateHash }: PromiseRecord): string => [...(numbers.get(templateHash) ?? [])].join();
  const groups = Map.groupBy(state.promises.values().filter(isRunning), keyOf);
  // The desired numbers have the empty key, and win a tie.
  const [[key, [first]] = ["", []]] = [...groups].toSorted(
    ([a, some], [b, others]) => others.length - some.length || a.length - b.length,
  );
  const spec = renumbered(state.spec, numbers.get(first?.templateHash ?? "") ?? new Map());
  return { ...withUnready(state, (one) => keyOf(one) !== key), spec };
}

/** Counts some replicas as unready, unless they are peers, which must keep resolving each other's names. */
export function withUnready(state: CohortState, isUnready: (one: PromiseRecord) => boolean): CohortState {
  if (state.spec.aliasMaps?.some(({ each }) => each) === true) return state;
  const promises = state.promises.values().map((one) => (isUnready(one) ? { ...one, ready: false } : one));
  return { ...state, promises: new Map(promises.map((one) => [one.id, one])) };
}

/**
 * Returns the renumbered ports that the old version does not serve. All routes to such a port must have led to the
 * same old port, or else a new route would expose a port that the old version kept private.
 */
function oldNumbers(state: CohortState, templateHash: string, template: ReplicaTemplate): Numbers {
  if (templateHash === state.templateHash) return new Map();
  const served = [
    ...portsOf(template).map(({ container }) => container),
    ...openPortsOf(state, templateHash),
  ];
  // Each node routes a direct port by its own replica's template.
  const direct = portsOf(state.spec.template).filter((one) => one.direct === true);
  const routes = routesSince(state, { templateHash, template });
  const numbers = new Map<number, number>();
  for (const [port, some] of Map.groupBy(routes, (one) => one.port)) {
    const [old, ...others] = new Set(some.map(({ oldPort }) => oldPort));
    const isBalanced = some.length > direct.filter(({ container }) => container === port).length;
    if (old !== undefined && old !== port && others.length === 0 && isBalanced && !served.includes(port))
      numbers.set(port, old);
  }
  return numbers;
}

function renumbered(spec: DeploymentSpec, numbers: Numbers): DeploymentSpec {
  const old = (port: number): number => numbers.get(port) ?? port;
  const containers = spec.template.containers.map((one) => ({
    ...one,
    ports: one.ports.map((port) => ({ ...port, container: old(port.container) })),
  }));
  return {
    ...withRoutePorts(spec, ({ port }) => old(port)),
    template: { ...spec.template, containers },
  };
}
