/** A fleet whose users create and delete namespaces, as for the previews of pull requests. */
import { expect } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { sweepLimits } from "../../src/node/requests/namespace-sweeper.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode, type WorldOptions } from "../world/world.ts";

export const agentOf = ({ agent }: SimulatedNode) => defined(agent, "an agent");

export class Previews {
  readonly world: World;
  #requests = 0;

  constructor(nodes: number, more: Partial<WorldOptions> = {}) {
    const seed = Number(process.env["SEED"] ?? 1);
    this.world = new World({ seed, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults, ...more });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.world.close();
    expect(this.world.failures).toEqual([]);
  }

  async boot(): Promise<void> {
    await this.world.boot();
    await this.world.run(2_000);
  }

  async ask<T>(request: Promise<T>): Promise<T> {
    return defined(await this.world.settle(request, 30_000), "a response");
  }

  request(): { readonly requestId: string; readonly createOnly: false } {
    return { requestId: `r${++this.#requests}`, createOnly: false };
  }

  declare(namespace: string, node = this.world.node(1), replicas = 1) {
    const spec = { namespace, name: "web", replicas, template: templateOf("web", 0) };
    return agentOf(node).deployments.declare(spec, this.request());
  }

  delete(namespace: string, node = this.world.node(1)) {
    return agentOf(node).deployments.delete({ namespace, name: "web" }, this.request());
  }

  async must(request: Promise<{ readonly ok: boolean }>): Promise<void> {
    expect(await this.ask(request)).toMatchObject({ ok: true });
  }

  /** Skips to the next sweep, or further, and waits until all nodes have its result. */
  async sweep(skippedMs = sweepLimits.intervalMs): Promise<void> {
    await this.world.run(2_000);
    this.world.skip(skippedMs);
    await this.world.run(10_000);
  }

  /** Lets the fleet mark and then free its unused namespaces. */
  async free(): Promise<void> {
    await this.sweep();
    await this.sweep(sweepLimits.unusedMs);
  }

  /** Returns the distinct lists of namespaces on the live nodes. */
  existing(): readonly string[] {
    const lists = this.world.live.map((node) => agentOf(node).namespaces.existing.map(({ name }) => name));
    return [...new Set(lists.map((names) => names.join()))];
  }

  /** Returns a description of the first running replica whose kernel gives it no ID, or a wrong one. */
  isolationFault(): string | undefined {
    const [owners, ids] = [new Map<number, string>(), new Map<string, number>()];
    for (const { node, deployment } of this.world.running()) {
      const namespace = deployment.slice(0, deployment.indexOf("/"));
      const id = node.routes.networkIds.get(namespace);
      if (id === undefined) return `${namespace} has no ID on ${node.name}`;
      if ((owners.get(id) ?? namespace) !== namespace) return `${namespace} has the ID of ${owners.get(id)}`;
      if ((ids.get(namespace) ?? id) !== id) return `${namespace} has two IDs`;
      owners.set(id, namespace);
      ids.set(namespace, id);
    }
    return undefined;
  }

  /** Cuts or restores all links of a node. */
  setIsolated(node: SimulatedNode, isIsolated: boolean): void {
    if (!isIsolated) return this.world.net.healAll();
    for (const other of this.world.nodes) if (other !== node) this.world.net.cut(node.id, other.id);
  }
}
