/** A fleet whose replicas take 3 s to become ready and 2 s to stop, observed from outside the agents. */
import { expect } from "bun:test";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { checked } from "../../src/cli/deployments/run/flags-to-spec.ts";
import type { WrittenFields } from "../../src/manifest/tables/field.ts";
import { defined } from "../../src/model/assert.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, bootWorld, world } from "../storage/harness.ts";
import type { SimulatedNode } from "../world/world.ts";

interface Member {
  /** Such as `db-0`. */
  readonly name: string;
  readonly version: string | undefined;
  readonly node: SimulatedNode;
  readonly since: number;
  isReady: boolean;
  isStopping: boolean;
}

export class Members {
  /** Lines such as `db-0 starts`, `db-0 ready`, `db-0 stops` and `db-0 ended`. */
  readonly events: string[] = [];
  fewestReady = Infinity;
  isHealthy: (name: string) => boolean = () => true;
  readonly #members = new Map<string, Member>();
  #requests = 0;

  static async boot(seed: number, nodes = 3): Promise<Members> {
    const fleet = new Members();
    await bootWorld({
      seed,
      nodes,
      doubles: { runtime: (runtime) => fleet.#observed(runtime) },
      programOf: ([program, code]) =>
        program === "probe"
          ? { ...waitingProgram, endsAfterMs: 1, exitCode: Number(code) }
          : { ...waitingProgram, ignoresSignals: true },
    });
    return fleet;
  }

  get all(): readonly Member[] {
    return [...this.#members.values()].sort((a, b) => a.name.localeCompare(b.name));
  }

  get ready(): readonly Member[] {
    return this.all.filter(({ isReady }) => isReady);
  }

  get versions(): string {
    return this.ready.map(({ version }) => version).join("");
  }

  get options() {
    return { requestId: `r${++this.#requests}`, createOnly: false };
  }

  nodeOf(name: string): SimulatedNode {
    return defined(
      this.all.find((one) => one.name === name),
      name,
    ).node;
  }

  async apply(replicas: number, fields: WrittenFields, version = "a"): Promise<void> {
    const probes = { readiness: { exec: ["probe"], period: "1s", timeout: "1s", failureThreshold: "1" } };
    const common = { name: "db", image: "web", stopTimeout: "2s", env: { VERSION: version }, probes };
    await resultOf(
      agent().deployments.declare(
        checked({ ...common, replicas: `${replicas}`, ...fields }, "default"),
        this.options,
      ),
    );
  }

  /** Applies a deployment, waits for it, and forgets the observations so far. */
  async start(replicas: number, fields: WrittenFields): Promise<void> {
    const total = this.ready.length + replicas;
    await this.apply(replicas, fields);
    await this.until(() => this.ready.length === total);
    await this.run(1_000);
    this.events.length = 0;
    this.fewestReady = total;
  }

  view(name = "db") {
    return resultOf(agent().deployments.inspect(keyOf(name)));
  }

  async replace(...slots: readonly number[]): Promise<void> {
    for (const { replica, promise } of (await this.view()).replicas)
      if (slots.includes(replica))
        await resultOf(
          agent().deployments.steer(keyOf("db"), { kind: "replace-replica", promise }, this.options),
        );
  }

  async drain(...nodes: readonly SimulatedNode[]): Promise<void> {
    await world.settle(
      Promise.all(nodes.map(({ name }) => agent().fleet.availabilities.set(name, "draining"))),
      5_000,
    );
  }

  async restartLeader(): Promise<void> {
    const { steward } = await this.view();
    const leader = defined(
      world.nodes.find(({ id }) => id === steward),
      "a leader",
    );
    world.killAgent(leader);
    await world.settle(world.startAgent(leader), 5_000);
  }

  async until(condition: () => boolean): Promise<void> {
    const isMet = await world.until(() => this.#sample() && condition(), 90_000, 100);
    expect(isMet, `${condition} after ${this.events.join(", ")}`).toBe(true);
  }

  async run(ms: number): Promise<void> {
    await world.until(() => !this.#sample(), ms, 100);
  }

  #observed(runtime: ContainerRuntime): ContainerRuntime {
    return {
      ...runtime,
      exec: (id, request) => {
        this.#sample();
        return runtime.exec(id, { ...request, args: ["probe", this.#members.get(id)?.isReady ? "0" : "1"] });
      },
      signal: (id, signal) => {
        this.#sample();
        const member = this.#members.get(id);
        if (member?.isStopping === false) {
          member.isStopping = true;
          this.events.push(`${member.name} stops`);
        }
        return runtime.signal(id, signal);
      },
    };
  }

  #sample(): true {
    const now = world.clock.now();
    const running = world.nodes
      .filter(({ isPowered }) => isPowered)
      .flatMap((node) =>
        [...node.machine.all()]
          .filter(({ status }) => status.phase === "running")
          .map(({ spec }) => ({ spec, node })),
      );
    for (const [id, { name }] of this.#members)
      if (!running.some(({ spec }) => spec.id === id) && this.#members.delete(id))
        this.events.push(`${name} ended`);
    for (const { spec, node } of running) {
      const name = `${spec.labels["muster.deployment"]?.split("/")[1]}-${spec.labels["muster.replica"]}`;
      const version = /VERSION\W+(\w)/.exec(JSON.stringify(spec.env))?.[1];
      if (!this.#members.has(spec.id)) this.events.push(`${name} starts`);
      const member = this.#members.get(spec.id) ?? {
        name,
        version,
        node,
        since: now,
        isReady: false,
        isStopping: false,
      };
      this.#members.set(spec.id, member);
      const isReady = !member.isStopping && now >= member.since + 3_000 && this.isHealthy(name);
      if (isReady && !member.isReady) this.events.push(`${name} ready`);
      member.isReady = isReady;
    }
    this.fewestReady = Math.min(this.fewestReady, this.ready.length);
    return true;
  }
}
