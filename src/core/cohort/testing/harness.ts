/** Test harness for a leader's state machine, with a fake fleet, log and nodes. */
import { asCause } from "../../../model/causes/cause.ts";
import { assert, defined } from "../../../model/assert.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { LabelsAndTaints } from "../../../model/fleet/labels-and-taints.ts";
import type { OfferResponse, Refusal } from "../../../model/scheduling/offers.ts";
import type { InstancePhase, InstanceReport } from "../../../model/cohort/promise.ts";
import type { DeploymentSpec, PortSpec } from "../../../model/deployment/spec.ts";
import { mainContainer, singleContainer } from "../../../model/deployment/template.ts";
import type { Instant } from "../../machine.ts";
import { createSpreadPolicy } from "../../placement/policy.ts";
import { createRng } from "../../rng.ts";
import { initialCohortState } from "../bootstrap.ts";
import { CohortMachine } from "../machine.ts";
import type { CohortEffect, CohortInput, Members } from "../messages.ts";
import { defaultCohortOptions } from "../options.ts";

type Kind = CohortEffect["kind"];
type Effect<K extends Kind> = Extract<CohortEffect, { readonly kind: K }>;

export function specOf(replicas: number, image = "web:1", ports: readonly PortSpec[] = []): DeploymentSpec {
  return {
    namespace: "shop",
    name: "web",
    replicas,
    template: singleContainer({ image, ports }),
  };
}

/** Drives the state machine of node "a". Proposals commit immediately unless `holdsLog` is set. */
export class Harness {
  readonly machine: CohortMachine;
  now: Instant = 0;
  holdsLog = false;
  partial: Members["partial"];
  effects: CohortEffect[] = [];
  #index = 1;
  #term = 0;
  #held: Effect<"propose">[] = [];
  readonly #dead = new Set<NodeId>();
  readonly #suspect = new Set<NodeId>();
  #nodes: NodeId[];

  constructor(
    nodes: NodeId[],
    spec: DeploymentSpec,
    voters: NodeId[] = ["a"],
    epoch = 1,
    options = defaultCohortOptions,
  ) {
    this.#nodes = nodes;
    this.machine = new CohortMachine(
      { self: "a", policy: createSpreadPolicy(createRng(1)), wallOffsetMs: 1_000_000 },
      options,
      initialCohortState({
        group: "g",
        deployment: "d".repeat(32),
        epoch,
        founder: "a",
        spec,
        templateHash: mainContainer(spec.template).image,
        voters,
        requestId: "founding",
        atMs: 0,
      }),
    );
    this.members();
    this.feed({ kind: "config", voters, learners: [], joint: false });
  }

  lead(): this {
    this.#term += 1;
    return this.feed({ kind: "role", role: "leader", term: this.#term });
  }

  feed(input: CohortInput): this {
    for (const effect of this.machine.step(input, this.now)) {
      this.effects.push(effect);
      if (effect.kind === "propose") this.#held.push(effect);
    }
    if (!this.holdsLog) this.commit();
    return this;
  }

  /** Commits up to `most` proposals, including any that are made along the way. */
  commit(most = Infinity): this {
    for (let left = most; left > 0; left--) {
      const next = this.#held.shift();
      if (next === undefined) break;
      this.#index += 1;
      this.feed({ kind: "committed", index: this.#index, term: this.#term, command: next.command });
    }
    return this;
  }

  drop(): this {
    const held = this.#held;
    this.#held = [];
    for (const { proposal } of held) this.feed({ kind: "dropped", proposal, reason: "too-many" });
    return this;
  }

  /** Advances time, firing each timer in order. */
  pass(ms: number): this {
    const until = this.now + ms;
    let timers = 0;
    for (
      let next = this.machine.deadline();
      next !== undefined && next <= until;
      next = this.machine.deadline()
    ) {
      assert(++timers < 10_000, "time advances: no deadline fires forever at the same instant");
      this.now = Math.max(this.now, next);
      this.feed({ kind: "timeout" });
    }
    this.now = until;
    return this;
  }

  /** Returns the recorded effects of one kind, and clears all recorded effects. */
  takeEffects<K extends Kind>(kind: K): Effect<K>[] {
    const found = this.effects.filter((effect): effect is Effect<K> => effect.kind === kind);
    this.effects = [];
    return found;
  }

  members(
    change: {
      dead?: NodeId[];
      suspect?: NodeId[];
      alive?: NodeId[];
      leaving?: NodeId[];
      closed?: NodeId[];
      free?: number;
      shuttingDown?: NodeId[];
      promises?: Record<NodeId, number>;
      labelsAndTaints?: Record<NodeId, LabelsAndTaints>;
    } = {},
  ): this {
    for (const id of change.alive ?? []) {
      this.#dead.delete(id);
      this.#suspect.delete(id);
      if (!this.#nodes.includes(id)) this.#nodes = [...this.#nodes, id];
    }
    for (const id of change.dead ?? []) this.#dead.add(id);
    for (const id of change.suspect ?? []) this.#suspect.add(id);
    const named = (id: NodeId) => ({ id, name: `node-${id}` });
    return this.feed({
      kind: "members",
      partial: this.partial,
      alive: this.#nodes
        .filter((id) => !this.#dead.has(id) && !this.#suspect.has(id))
        .map((id) => ({
          ...named(id),
          free: { cpuMillis: change.free ?? 1000, memoryBytes: 1000 },
          isLeaving: change.leaving?.includes(id) === true,
          isClosed: change.closed?.includes(id) === true,
          ...(change.shuttingDown?.includes(id) === true && { shutdown: { staying: [] } }),
          ...(change.promises === undefined ? {} : { promises: change.promises[id] ?? 0 }),
          ...(change.labelsAndTaints?.[id] === undefined
            ? {}
            : { labelsAndTaints: change.labelsAndTaints[id] }),
        })),
      suspect: [...this.#suspect].map(named),
      dead: [...this.#dead].map(named),
    });
  }

  offers(slots: Record<NodeId, number>): this {
    const calls = this.takeEffects("call");
    for (const { callId, to, request } of calls) {
      const count = slots[to];
      if (count === undefined) continue;
      const free = { cpuMillis: 1000, memoryBytes: 1000 };
      const offer = {
        node: to,
        slots: Math.min(count, request.count),
        held: 0,
        promises: 0,
        free,
        capacity: free,
        hasImages: true,
      };
      const refusal: Refusal = {
        node: to,
        reason: "port-taken",
        detail: asCause("port 80/tcp is taken by nginx"),
      };
      const response: OfferResponse = count > 0 ? { kind: "offer", offer } : { kind: "refusal", refusal };
      this.feed({ kind: "call-answer", callId, node: to, response });
    }
    return this;
  }

  promiseAll(): this {
    for (const { to, promises } of this.takeEffects("award"))
      this.feed({ kind: "award-answer", node: to, results: promises.map(({ id }) => ({ promise: id })) });
    return this;
  }

  report(
    node: NodeId,
    promise: string,
    seq: number,
    phase: InstancePhase,
    more: Partial<InstanceReport> = {},
  ): this {
    const ready = phase === "running";
    const report = { promise, seq, phase, ready, restarts: 0, sinceMs: 1, containers: [], ...more };
    return this.feed({ kind: "report", node, reports: [report] });
  }

  places(): string[] {
    return [...defined(this.machine.state, "a state").promises.values()].map(
      ({ id, replica, node, stage }) => `${id} ${replica}@${node} ${stage}`,
    );
  }
}

/** Returns a harness with three nodes and two running replicas: g/1 on b and g/2 on c. */
export function running(spec = specOf(2)): Harness {
  const harness = new Harness(["a", "b", "c"], spec, ["a", "b", "c"]).lead();
  harness.offers({ a: 0, b: 1, c: 1 }).promiseAll();
  harness.report("b", "g/1", 1, "running").report("c", "g/2", 1, "running");
  harness.effects = [];
  return harness;
}
