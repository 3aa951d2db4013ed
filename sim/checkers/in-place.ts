/**
 * Checks that a replica that cannot run elsewhere is never stopped while its machine has power (invariant P1
 * in `sim/README.md`). Nothing can replace such a replica, so there is no reason to stop it. This covers
 * replicas with data, replicas pinned to a node, and deployments that run on every node.
 *
 * The checker declares these deployments itself, and no simulated user changes them.
 */
import { writeDeadlineMs } from "../../src/api/writes.ts";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { SimulatedNode, World } from "../world/world.ts";

const template = singleContainer({ image: "web" });
const mounts = [
  { kind: "volume", volume: "data", target: "/data", readOnly: false, perReplica: true },
] as const;
const specs: readonly Omit<DeploymentSpec, "namespace">[] = [
  { name: "db", replicas: 2, template: singleContainer({ image: "web", mounts }) },
  { name: "each", replicas: 1, template, place: { everywhere: true } },
  { name: "pinned", replicas: 1, template, place: { on: ["node=n1"] } },
];
/** With partial views, relays and long round trips, a creation takes about 10 s. */
const responseTimeoutMs = writeDeadlineMs;
const startMs = 2_000;

export class InPlaceChecker {
  static readonly names: readonly string[] = specs.map(({ name }) => name);
  readonly #world: World;
  readonly #disturbed: ReadonlySet<SimulatedNode>;
  #running = new Map<string, SimulatedNode>();
  readonly violations: string[] = [];

  /** Replicas may stop on the `disturbed` nodes. */
  constructor(world: World, disturbed: ReadonlySet<SimulatedNode>) {
    this.#disturbed = disturbed;
    this.#world = world;
  }

  async declare(): Promise<void> {
    const world = this.#world;
    const { deployments } = defined(world.node(1).agent, "an agent");
    const on = world.options.viewSize === undefined ? undefined : [await this.#labelSomeNodes()];
    for (const given of specs) {
      const spec = on && given.place?.everywhere ? { ...given, place: { ...given.place, on } } : given;
      const options = { requestId: spec.name, createOnly: true };
      const response = await world.settle(
        deployments.declare({ ...spec, namespace: "default" }, options),
        responseTimeoutMs,
      );
      if (response?.ok !== true)
        this.violations.push(`P1: ${spec.name} was refused: ${JSON.stringify(response)}`);
    }
    await world.run(startMs);
    this.#running = this.#scan();
  }

  /** All holders of a deployment know each other, so a replica on every node would leave no view partial. */
  async #labelSomeNodes(): Promise<string> {
    const change = { labels: { each: "yes" }, taints: {} };
    const changes = this.#world.nodes
      .filter(({ index }) => index % 5 === 0)
      .map(({ agent, id }) => defined(agent, "an agent").fleet.labelsAndTaints.change(id, change));
    const outcomes = await this.#world.settle(Promise.all(changes), responseTimeoutMs);
    if (outcomes?.every(({ ok }) => ok) !== true) this.violations.push("P1: a node did not get its label");
    await this.#world.run(startMs);
    return "each";
  }

  check(): void {
    const now = this.#scan();
    for (const [one, node] of this.#running) {
      if (now.has(one)) continue;
      this.#running.delete(one);
      if (!this.#disturbed.has(node))
        this.violations.push(`${this.#world.clock.now().toFixed(1)} ms: P1: ${one} was stopped`);
    }
  }

  #scan(): Map<string, SimulatedNode> {
    const own = this.#world
      .running()
      .filter(({ deployment }) => InPlaceChecker.names.some((name) => deployment === `default/${name}`));
    return new Map(
      own.map(({ deployment, replica, promise, node }) => [
        `${deployment}/${replica} (${promise}) on ${node.name}`,
        node,
      ]),
    );
  }
}
