/**
 * Compares the overlay network's routes with the expected ones.
 *
 * - N1: a node stops routing to a node that it considers dead within `goneMs`.
 * - N2: after convergence, every node reaches all others and has its own address block. Each service on a
 *   node has exactly the deployment's ready replicas and its allow list. A service with a published port or
 *   an alias exists on every node. All nodes agree on the open namespaces and the private deployments.
 *   While an update changes a port's number, a service has only the replicas that use the routed number.
 *   Clients wait only for a deployment that may sleep.
 *   With a partial view, a service and its `private` must exist on the nodes with a replica. A node reaches the
 *   replicas of its services, and the nodes of those replicas reach that node.
 */
import { callersOf } from "../../src/model/deployment/programs.ts";
import { endpointsOf } from "../../src/core/cohort/endpoints.ts";
import { isRunning, type CohortState } from "../../src/core/cohort/state.ts";
import { withCommonPorts } from "../../src/core/cohort/versions/renumbered-ports.ts";
import { deploymentName } from "../../src/model/deployment/spec.ts";
import type { OverlayReplica } from "../../src/ports/overlay.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import type { WriteLedger } from "./writes.ts";
import { isExempt } from "./exemptions.ts";

const goneMs = 1_000;

export class NetworkChecker {
  readonly #world: World;
  /** When each route to a dead node was first seen. The key is the route's description from `deadTargets`. */
  readonly #since = new Map<string, number>();
  readonly violations: string[] = [];

  constructor(world: World) {
    this.#world = world;
  }

  check(): void {
    const now = this.#world.clock.now();
    const wrong = new Set(
      this.#world.live.flatMap((node) =>
        deadTargets(node).filter(() => !isExempt("route of a paused agent", node.life.isStopped)),
      ),
    );
    for (const pair of this.#since.keys()) if (!wrong.has(pair)) this.#since.delete(pair);
    for (const pair of wrong)
      if (now - this.#since.getOrInsert(pair, now) > goneMs)
        this.violations.push(`${now.toFixed(1)} ms: N1: ${pair}`);
  }
}

/** Returns a node's routes to dead nodes. */
function deadTargets({ agent, name, routes }: SimulatedNode): readonly string[] {
  if (agent === undefined || routes.services.size === 0) return [];
  const dead = new Map(
    (agent.discovery.isPartial ? agent.discovery.sample() : agent.fleet.nodes()).flatMap(
      ({ id, name: other, status }) => (status === "dead" ? [[id, other] as const] : []),
    ),
  );
  return [...routes.services.values()].flatMap((service) =>
    service.replicas.flatMap(({ node }) => {
      const other = dead.get(node);
      return other === undefined
        ? []
        : [`${name} routes ${service.name} to ${other}, which it considers dead`];
    }),
  );
}

/**
 * Describes how the routes of a converged fleet differ from the expected ones (invariant N2 above). Returns
 * undefined if they match.
 */
export function networkDifference(
  world: World,
  ledger: Pick<WriteLedger, "activeCohort">,
  names: readonly string[],
): string | undefined {
  const blocks = new Map<string, string>();
  for (const { name, routes } of world.live) {
    const block = routes.place?.block;
    if (block === undefined) return `${name} has no address block`;
    const other = blocks.get(block);
    if (other !== undefined) return `${name} and ${other} both have ${block}`;
    blocks.set(block, name);
  }
  const open = new Map(world.live.map(({ name, routes }) => [routes.openNamespaces.join(), name]));
  const privates = names
    .flatMap((name) => ledger.activeCohort(name) ?? [])
    .filter(({ spec }) => spec.private === true);
  const isPartial = world.options.viewSize !== undefined;
  for (const { name, routes } of world.live) {
    const hidden = privates
      .filter(({ deployment }) => !isPartial || routes.services.has(deployment))
      .map(({ spec }) => deploymentName(spec))
      .toSorted()
      .join();
    const advertised = routes.privateDeployments.join();
    if (advertised !== hidden)
      return `${name} has the private deployments [${advertised}], expected [${hidden}]`;
  }
  if (open.size > 1)
    return `open namespaces: ${Array.from(open, ([some, name]) => `[${some}] on ${name}`).join(", ")}`;
  const wanted = new Map(names.flatMap((name) => servedBy(world, ledger.activeCohort(name))));
  for (const node of world.live) {
    const wrong = peersDifference(world, node) ?? servicesDifference(node, wanted);
    if (wrong !== undefined) return wrong;
  }
  return undefined;
}

function peersDifference(world: World, { id, name, routes }: SimulatedNode): string | undefined {
  const peers = new Map(routes.peers.map((peer) => [peer.node, peer]));
  const routesTo = (from: SimulatedNode["routes"], to: string): boolean =>
    from.services.values().some(({ replicas }) => replicas.some(({ node }) => node === to));
  for (const other of world.live) {
    if (other.id === id) continue;
    const peer = peers.get(other.id);
    const isNeeded =
      world.options.viewSize === undefined || routesTo(routes, other.id) || routesTo(other.routes, id);
    if (peer === undefined && !isNeeded) continue;
    peers.delete(other.id);
    if (peer === undefined) return `${name} does not reach ${other.name}`;
    if (peer.block !== other.routes.place?.block)
      return `${name} has the wrong block ${peer.block} for ${other.name}`;
  }
  return peers.size === 0 ? undefined : `${name} has peers that do not exist`;
}

interface Wanted {
  readonly replicas: readonly string[];
  readonly allow: string;
  /** The nodes that must have the service. */
  readonly nodes: ReadonlySet<string>;
  readonly clientsWait: boolean;
}

function servedBy(world: World, state: CohortState | undefined): readonly (readonly [string, Wanted])[] {
  if (state === undefined) return [];
  const live = new Set(world.live.map(({ id }) => id));
  const replicas = [...withCommonPorts(state).promises.values()]
    .filter((promise) => isRunning(promise) && live.has(promise.node))
    .map(({ replica, node, network }) => `${replica} ${node} ${network?.ipv4}`);
  const { aliases = [], template, private: isPrivate = false } = state.spec;
  const isPublished = template.containers.some(({ ports }) =>
    ports.some(({ published = 0 }) => published !== 0),
  );
  const isForAll =
    isPublished ||
    isPrivate ||
    aliases.length > 0 ||
    (state.spec.programs ?? state.spec.aliasMaps) !== undefined;
  const allow = callersOf(state.spec)?.join() ?? "";
  const { clientsWait = false } = endpointsOf(state);
  const holders = [...state.promises.values()].filter(isRunning).map(({ node }) => node);
  const nodes = new Set(world.options.viewSize !== undefined ? holders : isForAll ? live : []);
  return [[state.deployment, { replicas: replicas.toSorted(), allow, nodes, clientsWait }]];
}

function servicesDifference(
  { id, name, routes }: SimulatedNode,
  wanted: ReadonlyMap<string, Wanted>,
): string | undefined {
  const textOf = ({ replica, node, ipv4 }: OverlayReplica): string => `${replica} ${node} ${ipv4}`;
  for (const service of routes.services.values()) {
    const is = service.replicas.map(textOf).toSorted().join(", ");
    const deployment = wanted.get(service.deployment);
    if (deployment === undefined) return `${name} routes to ${service.name}, which does not exist`;
    const should = deployment.replicas.join(", ");
    const allow = service.allow?.join() ?? "";
    if (allow !== deployment.allow)
      return `${name} allows [${allow}] to reach ${service.name}, expected [${deployment.allow}]`;
    if (is !== should) return `${name} routes ${service.name} to [${is}], expected [${should}]`;
    const { clientsWait = false } = service;
    // Without a replica, clients wait only for the deployment's `waitMs`.
    const mayHaveExpired = service.replicas.length === 0 && !clientsWait;
    if (clientsWait !== deployment.clientsWait && !mayHaveExpired)
      return `${name} has clientsWait ${clientsWait} for ${service.name}, expected ${deployment.clientsWait}`;
  }
  for (const [deployment, { nodes }] of wanted)
    if (nodes.has(id) && !routes.services.has(deployment)) return `${name} has no route to ${deployment}`;
  return undefined;
}
