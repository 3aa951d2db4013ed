/** A simulated fleet that runs one database, `db`, on replicated volumes. */
import type { MemoryCopy } from "../../src/adapters/replicated-disks/memory-disk-host.ts";
import type { CohortState } from "../../src/core/cohort/state.ts";
import { createRng, type Rng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import type { ReplicatedDisks } from "../../src/ports/replicated-disks.ts";
import type { Transport } from "../../src/ports/transport.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";
import { AvailabilityChecker } from "./availability-checker.ts";
import { ImageDamage } from "./damage.ts";
import { DataChecker } from "./data-checker.ts";
import { runWriter } from "./writer.ts";

export interface FleetOptions {
  readonly seed: number;
  readonly nodes: number;
  readonly viewSize?: number;
  readonly trace?: (line: string) => void;
}

/** The methods that agents poll, which the trace leaves out. */
const polled: ReadonlySet<string> = new Set([
  "status",
  "list",
  "listOverwritten",
  "capacity",
  "usage",
  "isServing",
  "check",
  "syncFileSystem",
]);
const stepMs = 250;

export class Fleet implements AsyncDisposable {
  readonly world: World;
  readonly rng: Rng;
  readonly checker: DataChecker;
  readonly damage = new ImageDamage(this);
  readonly availability = new AvailabilityChecker(this, this.damage);
  /** The names of the nodes that the user may have drained. */
  readonly drained = new Set<string>();
  /** Called when an agent calls a method of its disks. */
  onDiskCall: (method: string, node: SimulatedNode) => void = () => {};
  /** The share of the replication protocol's calls that arrive again seconds later. */
  lateCalls = 0;
  /** The time at which each node without an agent starts one. */
  readonly restarts = new Map<SimulatedNode, number>();

  constructor({ seed, nodes, viewSize, trace }: FleetOptions) {
    this.rng = createRng(seed * 7_919);
    this.world = new World({
      seed,
      nodes,
      viewSize,
      link: lanLink,
      runtimeFailures: this.pick([0, 0, 0.03]),
      log: this.pick([logDefaults, { entriesPerSnapshot: 8, tailEntries: 2 }]),
      clockRates: Array.from({ length: nodes }, () => this.pick([0.9, 1, 1.1])),
      recoverAfterMs: 5_000,
      ...(trace === undefined ? {} : { trace }),
      doubles: {
        transport: (real, node) => this.#withLateCalls(this.#withHungAgents(real), node),
        runtime: (real, node) => this.#withWriters(real, node),
        disks: (real, node) => this.#observed(real, node),
      },
    });
    for (const node of this.world.nodes) {
      node.disks.canGrowMounted = this.rng.int(4) > 0;
      node.skewMs = this.pick([0, 0, -600_000, 600_000]);
    }
    this.checker = new DataChecker(this.world);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.world.close();
  }

  pick<T>(items: readonly T[]): T {
    return defined(items[this.rng.int(items.length)], "an item");
  }

  after(delayMs: number, act: () => void): void {
    this.world.clock.at(this.world.clock.now() + delayMs, act);
  }

  /** The deployment's state according to a leader, if there is one. A paused leader may have been replaced. */
  get state(): CohortState | undefined {
    const members = this.world.nodes.flatMap(({ agent, life }) =>
      life.isStopped ? [] : (agent?.cohorts() ?? []),
    );
    return members.find(({ isLeader, state }) => isLeader && state?.status === "active")?.state;
  }

  get primaries(): readonly SimulatedNode[] {
    return this.world.nodes.filter(({ disks }) => disks.mounts.size > 0);
  }

  get secondaries(): readonly SimulatedNode[] {
    return this.world.nodes.filter(({ disks }) => disks.servers.size > 0);
  }

  copyOn({ disks }: SimulatedNode, replica: number): MemoryCopy | undefined {
    return [...disks.copies.values()].find(
      ({ metadata, setAsideMs }) => metadata.replica === replica && setAsideMs === undefined,
    );
  }

  /** Returns the nodes whose copies are current according to the log, and intact in fact. */
  intactHolders(replica: number): readonly SimulatedNode[] {
    const current = this.state?.copies.get(replica)?.current ?? [];
    return this.world.nodes.filter((node) => current.includes(node.id) && this.hasIntactCopy(node, replica));
  }

  hasIntactCopy(node: SimulatedNode, replica: number): boolean {
    const copy = this.copyOn(node, replica);
    return !node.isGone && copy !== undefined && this.checker.isIntact(copy);
  }

  /** Lets time pass and restarts agents, until `isDone`, a violation or the limit. Returns `isDone()`. */
  async run(limitMs: number, isDone: () => boolean = () => false): Promise<boolean> {
    const { world } = this;
    const end = world.clock.now() + limitMs;
    while (world.clock.now() < end && !this.checker.isOver && !isDone()) {
      await world.run(Math.min(stepMs, end - world.clock.now()));
      this.#check();
      for (const node of world.nodes)
        if (node.agent === undefined && !node.isGone && (this.restarts.get(node) ?? 0) <= world.clock.now())
          await world.startAgent(node);
    }
    return isDone();
  }

  #check(): void {
    const { world, checker } = this;
    const now = world.clock.now();
    for (const node of world.nodes)
      if (checker.disruptedUntil > now || node.agent === undefined || node.disks.isDiskHung)
        checker.silentAt.set(node, now);
    this.damage.observe();
    checker.checkLastIntactCopies();
    this.availability.check();
  }

  #withWriters(runtime: ContainerRuntime, node: SimulatedNode): ContainerRuntime {
    const start = async (id: string): Promise<void> => {
      const container = node.machine.get(id);
      const isNew = container?.status.phase === "created";
      await runtime.start(id);
      if (isNew) void runWriter(node, container, this.checker, this.rng);
    };
    return { ...runtime, start };
  }

  /** Only the kernel responds to a probe of an agent that hangs with its disk. */
  #withHungAgents(transport: Transport): Transport {
    const probe: Transport["probe"] = async (to, options) => {
      const outcome = await transport.probe(to, options);
      const node = this.world.nodes.find(({ id }) => id === to.id);
      return outcome === "answered" && node?.life.isStopped === true && node.disks.isDiskHung
        ? "accepted"
        : outcome;
    };
    return { ...transport, probe };
  }

  #withLateCalls(transport: Transport, { life }: SimulatedNode): Transport {
    const call: Transport["call"] = async (to, method, ...rest) => {
      const send = (): Promise<Uint8Array> => transport.call(to, method, ...rest);
      const isReplication = method.startsWith("copy.") || method === methods.storage.name;
      if (isReplication && this.rng.next() < this.lateCalls) {
        this.after(this.rng.int(this.pick([300, 10_000])), () =>
          life.deliver(() => void send().catch(() => {})),
        );
        if (this.rng.int(20) === 0) throw new Error("the call timed out");
      }
      return send();
    };
    return { ...transport, call };
  }

  #observed(disks: ReplicatedDisks, node: SimulatedNode): ReplicatedDisks {
    return new Proxy(disks, {
      get:
        (target, method: keyof ReplicatedDisks) =>
        (...args: readonly unknown[]): unknown => {
          if (!polled.has(method)) {
            const shown = args.filter((arg) => !(arg instanceof Uint8Array));
            this.world.trace(`${node.name} disks.${method} ${JSON.stringify(shown)}`);
            this.checker.checkConsistentCopies(node);
            if (this.availability.expectsTwoCopies) this.availability.check();
          }
          if (method === "probe") this.damage.probedAt.set(node, this.world.clock.now());
          this.onDiskCall(method, node);
          return Reflect.apply(target[method], target, args);
        },
    });
  }
}
