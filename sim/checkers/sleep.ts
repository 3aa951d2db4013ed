/**
 * Simulated clients of replicas that may sleep, and the checks of what these clients see (invariants Z1 to
 * Z3 in `sim/README.md`).
 */
import { asCause } from "../../src/model/causes/cause.ts";
import type { MemoryContainer } from "../../src/adapters/runtimes/memory-machine.ts";
import { createRng, type Rng } from "../../src/core/rng.ts";
import { promiseLabel } from "../../src/model/container/labels.ts";
import type { Listener } from "../../src/ports/fabric.ts";
import type { Doubles, SimulatedNode, World } from "../world/world.ts";
import { isLeftAlone } from "./convergence.ts";

export interface Client {
  readonly node: SimulatedNode;
  readonly endpointId: string;
  /** The state of the replica's process when the client was let through. Undefined while the client is held. */
  found?: "listening" | "frozen" | "not listening";
  close(): void;
}

export class SleepChecker {
  readonly violations: string[] = [];
  /** The time from a process's start until the process listens on `port`. */
  listensAfterMs = 60;
  port = 80;
  /** Further sockets of a process that listens. */
  otherListeners: readonly Listener[] = [];
  /** Whether the process is a database that replies that it is starting. */
  isStarting = false;
  readonly #rng: Rng;
  /** The open clients, each with a test of whether its network namespace still exists. */
  readonly #clients = new Map<Client, () => boolean>();
  readonly #startedAt = new WeakMap<MemoryContainer, number>();

  constructor(seed: number) {
    this.#rng = createRng(seed * 104_729);
  }

  /** The doubles that make processes listen, and that check each freeze and stop. */
  readonly doubles: Doubles = {
    fabric: (fabric, node) =>
      Object.assign(fabric, {
        listeners: async (id: string) =>
          this.#isListening(node, id)
            ? [{ port: this.port, protocol: "tcp", families: ["ipv4", "ipv6"] }, ...this.otherListeners]
            : [],
      }),
    prober: (prober, node) => ({
      probe: async (action, addresses, signal) => {
        if (action.kind === "starting") return { isHealthy: this.isStarting, detail: asCause("connected") };
        const target = node.network.attachments.values().find(({ spec }) => addresses.includes(spec.ipv6));
        if (target !== undefined && this.#isListening(node, target.spec.id))
          return prober.probe(action, addresses, signal);
        return { isHealthy: false, detail: asCause("connection refused") };
      },
    }),
    runtime: (runtime, node) => ({
      ...runtime,
      freeze: async (id) => {
        this.#checkUnused(node, id);
        return runtime.freeze(id);
      },
      signal: async (id, signal) => {
        const promise = node.machine.get(id)?.spec.labels[promiseLabel];
        if (node.agent?.reports().some((one) => one.promise === promise && one.sleep === "asleep") === true)
          this.#checkUnused(node, id);
        return runtime.signal(id, signal);
      },
    }),
  };

  /** Opens a connection, and calls `delivered` when the replica's node lets the connection through. */
  connect(node: SimulatedNode, endpointId: string, delivered?: (client: Client) => void): Client {
    const attachment = node.network.attachments.get(endpointId);
    const client: Client = { node, endpointId, close: () => (this.#clients.delete(client), close()) };
    this.#clients.set(client, () => node.network.attachments.get(endpointId) === attachment);
    const close = node.network.connect(endpointId, () => {
      const isFrozen = containersOf(node, endpointId).some((one) => one.isFrozen);
      if (isFrozen) this.violations.push(`Z1: a client reached ${endpointId} while it was frozen`);
      client.found = isFrozen
        ? "frozen"
        : this.#isListening(node, endpointId)
          ? "listening"
          : "not listening";
      delivered?.(client);
    });
    return client;
  }

  /** Sometimes connects to a replica, for a moment or for longer than the replica's idle time. */
  act({ clock, nodes }: World): void {
    for (const node of nodes)
      for (const endpointId of node.network.attachments.keys()) {
        if (this.#rng.int(12) !== 0) continue;
        const openMs = this.#rng.int(6) === 0 ? 3_000 : 10;
        clock.at(clock.now() + this.#rng.int(250), () => {
          if (node.network.attachments.has(endpointId))
            this.connect(node, endpointId, (client) => clock.at(clock.now() + openMs, () => client.close()));
        });
      }
  }

  /** Checks an idle fleet: no client still waits, and exactly the replicas that may sleep are asleep. */
  checkIdle(world: World): void {
    for (const [{ endpointId, node }, exists] of this.#clients)
      if (exists() && !node.isGone) this.violations.push(`Z2: a client of ${endpointId} is still held`);
    const led = world.live.flatMap(({ agent }) => agent?.cohorts().filter(({ isLeader }) => isLeader) ?? []);
    for (const state of led.flatMap((member) => member.state ?? []))
      for (const promise of state.promises.values()) {
        const { id, node, stage, ready, sleep, containers } = promise;
        const { spec } = state;
        if (stage !== "promised" || !ready || isLeftAlone(world, state, promise)) continue;
        const own =
          world.nodes
            .find((one) => one.id === node)
            ?.machine.all()
            .filter((one) => one.spec.labels[promiseLabel] === id) ?? [];
        const states = own.map(({ isFrozen, status }) => (isFrozen ? "frozen" : status.phase));
        const wanted =
          spec.sleep === undefined ? "running" : spec.sleep.mode === "freeze" ? "frozen" : "created";
        const isRight =
          states.filter((one) => one === wanted).length === containers.filter(({ isInit }) => !isInit).length;
        if (!isRight || (sleep === "asleep") !== (spec.sleep !== undefined))
          this.violations.push(
            `Z3: ${id} is ${sleep ?? "awake"} and ${states.join()}, but should be ${wanted}`,
          );
      }
  }

  #checkUnused(node: SimulatedNode, containerId: string): void {
    for (const [client, exists] of this.#clients)
      if (
        client.node === node &&
        client.found === "listening" &&
        containerId.startsWith(`${client.endpointId}-`) &&
        exists()
      )
        this.violations.push(`Z1: ${containerId} was put to sleep while a client was connected`);
  }

  #isListening(node: SimulatedNode, endpointId: string): boolean {
    const now = node.clock.now();
    return containersOf(node, endpointId).some((container) => {
      if (container.status.phase !== "running") return false;
      const startedAt = this.#startedAt.get(container) ?? now;
      this.#startedAt.set(container, startedAt);
      return now - startedAt >= this.listensAfterMs;
    });
  }
}

function containersOf({ machine }: SimulatedNode, endpointId: string): readonly MemoryContainer[] {
  return machine.idsOf(endpointId).flatMap((id) => machine.get(id) ?? []);
}
