/**
 * A simulated node around the supervisor, with a slow disk, a leader that awards, releases and acks over a
 * lossy network, and an agent that can die between any two effects. The simulation checks the invariants K1
 * to K9 of docs/internals/protocols/supervisor.md as it runs.
 */
import { asCause } from "../../../model/causes/cause.ts";
import { assert, defined } from "../../../model/assert.ts";
import type { CohortRef, InstanceReport, PromiseTerms } from "../../../model/cohort/promise.ts";
import { createRng, type Rng } from "../../rng.ts";
import { SupervisorMachine } from "../machine.ts";
import type {
  SupervisorEffect,
  SupervisorInput,
  ObservedContainer,
  ProbeEffect,
  StepEffect,
} from "../protocol.ts";
import type { PromiseTableRecord } from "../promises/records.ts";
import { supervisorDefaults } from "../options.ts";
import { noFaults, SimulatedMachine } from "./simulated-machine.ts";
import { randomTemplate, simulatedTerms } from "./simulated-terms.ts";
import type { MountEffect } from "../mounts/protocol.ts";
import { describe } from "./describe-effect.ts";

const options = {
  ...supervisorDefaults,
  stepsMax: 3,
  startsMax: 2,
  observeIntervalMs: 5_000,
  tombstonesMax: 64,
};

/** The leader's view of a promise. */
interface Award {
  readonly terms: PromiseTerms;
  /** True once the node has confirmed the admission. */
  isAdmitted: boolean;
  isReleased: boolean;
  report: InstanceReport | undefined;
}

interface Due {
  readonly at: number;
  readonly order: number;
  readonly run: () => void;
}

/** One run of the agent. Results for a dead agent are discarded. */
interface Agent {
  readonly machine: SupervisorMachine;
  readonly queue: SupervisorEffect[];
  isDraining: boolean;
  isDead: boolean;
  timerAt: number | undefined;
  /** Containers and networks with a step in flight. */
  readonly busy: Set<string>;
}

export class SimulatedNode {
  readonly machine: SimulatedMachine;
  readonly awards = new Map<string, Award>();
  readonly disk = new Map<string, PromiseTableRecord>();
  readonly #trace: { readonly at: number; readonly what: SupervisorEffect | string }[] = [];
  readonly #rng: Rng;
  #now = 0;
  #order = 0;
  #due: Due[] = [];
  #agent: Agent | undefined;
  #isFaulty = true;
  #effects = 0;
  #powerLosses = 0;

  constructor(seed: number) {
    this.#rng = createRng(seed);
    this.machine = new SimulatedMachine(this.#rng);
  }

  /** Returns one line for each executed effect. */
  trace(): readonly string[] {
    return this.#trace.map(({ at, what }) => `${at} ${typeof what === "string" ? what : describe(what)}`);
  }

  /**
   * The number of executed effects, not counting events, observations and probes. The number stays constant
   * on an idle node.
   */
  get effects(): number {
    return this.#effects;
  }

  get agent(): SupervisorMachine | undefined {
    return this.#agent?.machine;
  }

  /** Runs with faults for `faultyMs`, then without faults for `peacefulMs`. */
  run(faultyMs: number, peacefulMs: number): void {
    this.machine.faults = { fails: 0.1, lies: 0.03, dies: 0.3, sickens: 0.15 };
    this.#boot();
    this.#every(400, () => this.#injectEvent());
    this.#advanceTo(faultyMs);
    this.#isFaulty = false;
    this.machine.faults = noFaults;
    if (this.#agent === undefined) this.#boot();
    this.#advanceTo(faultyMs + peacefulMs);
  }

  /** Continues to run without faults. */
  idle(forMs: number): void {
    this.#advanceTo(this.#now + forMs);
  }

  #advanceTo(end: number): void {
    for (;;) {
      const next = this.#due[0];
      if (next === undefined || next.at > end) break;
      this.#due.shift();
      this.#now = Math.max(this.#now, next.at);
      next.run();
    }
    this.#now = end;
  }

  #after(delayMs: number, run: () => void): void {
    const due = { at: this.#now + delayMs, order: this.#order++, run };
    let i = this.#due.length;
    while (i > 0 && defined(this.#due[i - 1], "an earlier event").at > due.at) i--;
    this.#due.splice(i, 0, due);
  }

  #every(intervalMs: number, run: () => void): void {
    this.#after(this.#rng.int(intervalMs) + 1, () => {
      if (!this.#isFaulty) return;
      run();
      this.#every(intervalMs, run);
    });
  }

  #chance(probability: number): boolean {
    return this.#rng.next() < probability;
  }

  #log(what: SupervisorEffect | string): void {
    this.#trace.push({ at: this.#now, what });
  }

  #boot(): void {
    const agent: Agent = {
      machine: new SupervisorMachine(options),
      queue: [],
      isDraining: false,
      isDead: false,
      timerAt: undefined,
      busy: new Set(),
    };
    this.#agent = agent;
    this.#log("boot");
    const start: SupervisorInput = {
      kind: "start",
      records: [...this.disk.values()],
      containers: this.machine.list(),
      endpoints: [...this.machine.endpoints.values()],
      wallMs: 1_000_000 + this.#now,
    };
    this.#feed(agent, start);
  }

  #crash(losesPower: boolean): void {
    this.#log(losesPower ? "power lost" : "agent killed");
    if (this.#agent !== undefined) this.#agent.isDead = true;
    if (losesPower) this.#powerLosses++;
    this.#agent = undefined;
    if (losesPower) this.machine.losePower();
    this.#after(50 + this.#rng.int(2_000), () => {
      if (this.#agent === undefined) this.#boot();
    });
  }

  #feed(agent: Agent | undefined, input: SupervisorInput): void {
    if (agent === undefined || agent.isDead) return;
    agent.queue.push(...agent.machine.step(input, this.#now));
    this.#drain(agent);
    this.#arm(agent);
  }

  #arm(agent: Agent): void {
    const deadline = agent.machine.deadline();
    if (deadline === undefined || agent.isDead) return;
    assert(deadline > this.#now, "the supervisor has handled every expired deadline");
    if (agent.timerAt !== undefined && agent.timerAt <= deadline) return;
    agent.timerAt = deadline;
    this.#after(deadline - this.#now, () => {
      if (agent.timerAt !== this.#now) return;
      agent.timerAt = undefined;
      this.#feed(agent, { kind: "timeout" });
    });
  }

  /** Executes effects in order. Effects after a `persist` wait until that write is durable. */
  #drain(agent: Agent): void {
    if (agent.isDraining) return;
    for (let effect = agent.queue.shift(); effect !== undefined; effect = agent.queue.shift()) {
      if (this.#isFaulty && this.#chance(0.002)) this.#crash(this.#chance(0.3));
      if (agent.isDead) return;
      this.#log(effect);
      if (effect.kind !== "event" && effect.kind !== "observe" && effect.kind !== "probe") this.#effects++;
      if (effect.kind !== "persist") {
        this.#execute(agent, effect);
        continue;
      }
      const { records, removed } = effect;
      agent.isDraining = true;
      this.#after(this.#rng.int(5), () => {
        if (agent.isDead) return;
        for (const record of records)
          this.disk.set(record.kind === "promise" ? record.terms.id : record.promise, record);
        for (const promise of removed) this.disk.delete(promise);
        agent.isDraining = false;
        this.#drain(agent);
      });
      return;
    }
  }

  #execute(agent: Agent, effect: Exclude<SupervisorEffect, { kind: "persist" }>): void {
    switch (effect.kind) {
      case "admission":
        this.#admitted(effect.admitted, effect.refused);
        return;
      case "step":
        this.#step(agent, effect);
        return;
      case "sweep":
        this.#after(this.#rng.int(30), () => {
          const error = this.machine.sweep(effect.target);
          const { target } = effect;
          this.#feed(
            agent,
            error === undefined ? { kind: "sweep-ended", target } : { kind: "sweep-ended", target, error },
          );
        });
        return;
      case "observe": {
        const containers = [...this.machine.containers.values()];
        const endpoints = [...this.machine.endpoints.values()];
        const { observation } = effect;
        this.#after(this.#rng.int(50), () =>
          this.#feed(agent, { kind: "observed", observation, containers, endpoints }),
        );
        return;
      }
      case "report":
        if (!this.#isFaulty || this.#chance(0.7)) this.#reported(effect.report);
        return;
      case "probe":
        return this.#probe(agent, effect);
      case "mounts":
        return this.#mounts(agent, effect);
      case "abort":
      case "ask-lease":
      case "event":
    }
  }

  #step(agent: Agent, effect: StepEffect): void {
    const { promise, step } = effect;
    const id = effect.container?.id;
    const container = effect.container?.template.name;
    const key = `${promise} ${container ?? "network"}`;
    assert(!agent.busy.has(key), "K3: one step at a time for a container");
    agent.busy.add(key);
    this.#checkPersisted(effect);
    this.machine.requested(effect);
    const takesMs = this.#rng.int(this.#isFaulty && this.#chance(0.1) ? 3_000 : 60);
    const powerLosses = this.#powerLosses;
    this.#after(takesMs, () => {
      // A dead agent's step may or may not take effect. After a power loss, the step never takes effect.
      if (this.#powerLosses > powerLosses || (agent.isDead && this.#chance(0.5))) return;
      if (agent.isDead && step === "start" && id !== undefined) this.machine.lateStarts.add(id);
      const end = this.machine.perform(effect, !agent.isDead);
      const status = id === undefined ? undefined : this.machine.containers.get(id);
      if ((step === "stop" || step === "kill") && status?.phase === "exited") this.#notifyExit(status);
      if (step === "start" && id !== undefined) this.#maybeEnds(id, effect);
      agent.busy.delete(key);
      const of = container === undefined ? { promise, step } : { promise, step, container };
      if (end.kind === "failed") this.#feed(agent, { kind: "step-failed", ...of, error: end.error });
      else this.#feed(agent, { ...end, kind: "step-done", ...of });
    });
  }

  #mounts(agent: Agent, { action, terms }: MountEffect): void {
    const promise = terms.id;
    if (action === "cancel") return;
    if (action === "abort-io") return this.machine.mounts.abort(promise);
    const key = `${promise} mounts`;
    assert(!agent.busy.has(key), "K3: one step at a time for the mounts");
    assert(
      this.disk.get(promise)?.kind === "promise",
      `K2: ${action} for ${promise}, which is not persisted`,
    );
    agent.busy.add(key);
    const result = this.machine.performMount(action, terms);
    this.#after(this.#rng.int(this.#isFaulty && this.#chance(0.1) ? 5_000 : 60), () => {
      agent.busy.delete(key);
      this.#feed(agent, result);
      // A mounter notices that the mount which it has adopted is unusable.
      if (this.machine.mounts.ioOf(promise) === "failed")
        this.#feed(agent, { kind: "mount-broken", promise, cause: asCause("injected") });
    });
  }

  #disturbMount(io: "held" | "failed"): void {
    const { all } = this.machine.mounts;
    const [promise, mount] = [...all][this.#rng.int(all.size + 1)] ?? [];
    if (promise === undefined || mount?.io !== "flowing") return;
    mount.io = io;
    if (io === "failed")
      this.#feed(this.#agent, { kind: "mount-broken", promise, cause: asCause("injected") });
  }

  #probe(agent: Agent, effect: ProbeEffect): void {
    const { promise, container, containerId, purpose } = effect;
    const isHealthy = this.machine.probe(effect);
    this.#after(this.#rng.int(this.#isFaulty && this.#chance(0.1) ? effect.timeoutMs : 30), () =>
      this.#feed(agent, {
        kind: "probed",
        promise,
        container,
        containerId,
        purpose,
        isHealthy,
        detail: asCause(isHealthy ? "answered" : "refused"),
      }),
    );
  }

  /**
   * Checks that an operation starts only after its promise and its attempt number are durable (invariants K2
   * and K5).
   */
  #checkPersisted({ promise, container, step, terms }: StepEffect): void {
    const record = this.disk.get(promise);
    assert(record?.kind === "promise", `K2: ${step} for ${promise}, which is not persisted`);
    if (container === undefined) return;
    const all = [...terms.template.initContainers, ...terms.template.containers];
    const index = all.findIndex(({ name }) => name === container.template.name);
    const durable = defined(record.containers[index], "the record of a container").attempt;
    assert(container.attempt <= durable, `K5: attempt ${container.attempt} of ${promise} is not persisted`);
  }

  /** Schedules a container's exit: always for an init container, and at random for the others. */
  #maybeEnds(id: string, { container, terms }: StepEffect): void {
    const isInit = terms.template.initContainers.some(({ name }) => name === container?.template.name);
    if (!isInit && !this.#chance(this.machine.faults.dies)) return;
    this.#after(this.#rng.int(isInit ? 500 : 5_000), () => {
      const isFailing = isInit ? this.#isFaulty && this.#chance(0.2) : this.#chance(0.5);
      const ended = this.machine.end(id, isFailing ? 1 : 0);
      if (ended !== undefined) this.#notifyExit(ended);
    });
  }

  #admitted(admitted: readonly string[], refused: readonly string[]): void {
    for (const promise of admitted) {
      assert(this.disk.get(promise)?.kind === "promise", `K1: ${promise} was acked before it was durable`);
      defined(this.awards.get(promise), "the award").isAdmitted = true;
    }
    for (const promise of refused)
      assert(this.awards.get(promise)?.isReleased === true, `K8: ${promise} was refused but not released`);
  }

  #reported(report: InstanceReport): void {
    const award = this.awards.get(report.promise);
    if (award === undefined) return;
    assert(
      award.report === undefined || award.report.seq <= report.seq,
      `K7: report ${report.seq} of ${report.promise} comes after ${award.report?.seq}`,
    );
    assert(
      award.report?.seq !== report.seq || JSON.stringify(award.report) === JSON.stringify(report),
      `K7: report ${report.seq} of ${report.promise} was sent with two different contents`,
    );
    award.report = report;
    const ack = { promise: report.promise, seq: report.seq };
    if (this.#isFaulty && this.#chance(0.3)) return;
    this.#after(this.#rng.int(20), () => this.#feed(this.#agent, { kind: "acked", acks: [ack] }));
  }

  /** Injects one random leader action or fault. */
  #injectEvent(): void {
    const roll = this.#rng.next();
    if (roll < 0.35) this.#award();
    else if (roll < 0.55) this.#release();
    else if (roll < 0.6) this.#crash(false);
    else if (roll < 0.62) this.#crash(true);
    else if (roll < 0.65) this.#feed(this.#agent, { kind: "inquired", group: "g", isAnew: roll < 0.64 });
    else if (roll < 0.75) this.#restart();
    else if (roll < 0.78) this.#loseMonitor();
    else if (roll < 0.84) this.#disturbMount(roll < 0.81 ? "held" : "failed");
  }

  #loseMonitor(): void {
    const status = this.machine.loseMonitor();
    if (status !== undefined) this.#notifyExit(status);
  }

  /** Delivers the runtime's exit notification after a random delay. */
  #notifyExit(status: ObservedContainer): void {
    this.#after(this.#rng.int(20), () => this.#feed(this.#agent, { kind: "container-ended", status }));
  }

  /** Requests a restart as a user would, for a promise that may be in any state or gone. */
  #restart(): void {
    const known = [...this.awards.values()];
    const award = known[this.#rng.int(known.length + 1)];
    if (award === undefined) return;
    const { id, template } = award.terms;
    const one = template.containers[this.#rng.int(template.containers.length + 1)];
    const of = one === undefined ? {} : { container: one.name };
    this.machine.allowStop(id, one?.name);
    this.#feed(this.#agent, { kind: "restart", promise: id, cause: asCause("asked for"), ...of });
  }

  #award(): void {
    const known = [...this.awards.values()];
    const again = known[this.#rng.int(known.length + 1)];
    // Sometimes send a duplicate award, possibly of a promise that was released long ago.
    const terms = this.#chance(0.3) && again !== undefined ? again.terms : this.#newTerms(known);
    if (terms === undefined) return;
    if (!this.awards.has(terms.id))
      this.awards.set(terms.id, { terms, isAdmitted: false, isReleased: false, report: undefined });
    this.#feed(this.#agent, { kind: "admit", terms: [terms], cohort, wallMs: 1_000_000 + this.#now });
  }

  #newTerms(known: readonly Award[]): PromiseTerms | undefined {
    const live = known.filter((award) => !award.isReleased);
    if (live.length >= 6) return undefined;
    const replica = [0, 1, 2, 3, 4, 5].find((slot) => live.every((award) => award.terms.replica !== slot));
    return simulatedTerms(this.awards.size, defined(replica, "a free slot"), randomTemplate(this.#rng));
  }

  #release(): void {
    const live = [...this.awards.values()].filter((award) => !award.isReleased);
    const award = live[this.#rng.int(live.length + 1)];
    if (award === undefined) return;
    award.isReleased = true;
    this.machine.released.add(award.terms.id);
    this.#keepReleasing(award);
  }

  /** Repeats the release until the promise is reported as stopped, as a leader does. */
  #keepReleasing(award: Award): void {
    if (award.report?.phase === "stopped") return;
    const { id } = award.terms;
    this.#feed(this.#agent, { kind: "release", promises: [id], reason: asCause("test"), cohort });
    this.#after(1_000, () => this.#keepReleasing(award));
  }
}

const cohort: CohortRef = { group: "g", deployment: "d", epoch: 1, term: 1, voters: ["n1"] };
