/** Plays one release against the real leader, with a model of the nodes, the clients and the ingress machines. */
import { defined } from "../../../model/assert.ts";
import type { Probe } from "../../../model/container/probe.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import type { UpdatePolicy } from "../../../model/deployment/update-policy.ts";
import { sumOf, trafficReportMs } from "../../../model/ingress/traffic.ts";
import { createRng, type Rng } from "../../rng.ts";
import { instanceOf } from "../endpoints.ts";
import { isAvailable, isServing, type CohortState } from "../state.ts";
import { Harness, specOf } from "./harness.ts";

export interface Scenario {
  readonly seed?: number;
  readonly replicas?: number;
  readonly machines?: number;
  readonly hasProbe?: boolean;
  readonly hasData?: boolean;
  readonly update?: UpdatePolicy;
  /** Requests per second. Times count from the release. */
  readonly rate: (atMs: number) => number;
  /** Returns whether the ingress machines are too slow to report. Their counts then arrive with the next report. */
  readonly isSilent?: (atMs: number) => boolean;
  /** The probability that a request fails. `ageMs` is the time since its replica became ready. */
  readonly errors: (request: { isNew: boolean; atMs: number; ageMs: number }) => number;
}

const probe: Probe = {
  action: { kind: "tcp", port: 80 },
  initialDelayMs: 0,
  periodMs: 1_000,
  timeoutMs: 1_000,
  successThreshold: 1,
  failureThreshold: 3,
};
const containers = [{ name: "main", isInit: false, phase: "running", ready: true, restarts: 0 }] as const;
const tickMs = 250;
const startMs = 1_000;
const warmUpMs = 25_000;

export class ReleaseModel {
  readonly harness: Harness;
  readonly #scenario: Scenario;
  readonly #rng: Rng;
  readonly #readyAt = new Map<string, number>();
  readonly #ingresses: { dueAt: number; counts: Map<string, { requests: number; errors: number }> }[];
  /** All requests since the release. */
  requests = 0;
  errors = 0;

  constructor(scenario: Scenario) {
    this.#scenario = scenario;
    this.#rng = createRng(scenario.seed ?? 1);
    this.#ingresses = Array.from({ length: scenario.machines ?? 3 }, () => ({
      dueAt: this.#rng.int(trafficReportMs),
      counts: new Map(),
    }));
    this.harness = new Harness(["a"], this.#spec("web:1")).lead();
    this.run(warmUpMs).release("web:2");
    this.requests = this.errors = 0;
  }

  get state(): CohortState {
    return defined(this.harness.machine.state, "a state");
  }

  get atMs(): number {
    return this.harness.now - warmUpMs;
  }

  /** The images of the ready replicas. */
  get serving(): readonly string[] {
    return [...this.state.promises.values()].flatMap((one) => (isAvailable(one) ? one.templateHash : []));
  }

  /** Whether `apply --wait` would report success. */
  get works(): boolean {
    const { trialsLeftMs = new Map<string, number>() } = this.harness.machine.leaderFacts(this.harness.now);
    const fresh = this.serving.filter((image) => image !== "web:1");
    return fresh.length >= this.state.spec.replicas && trialsLeftMs.values().every((ms) => ms === 0);
  }

  release(image: string): this {
    const change = {
      kind: "declare",
      spec: this.#spec(image),
      templateHash: image,
      createOnly: false,
    } as const;
    this.harness.feed({ kind: "request", requestId: `r${this.state.index}`, change });
    return this;
  }

  /** Runs until the release has completed or failed. */
  finish(): this {
    return this.run(
      300_000,
      () => this.state.rollout?.failure !== undefined || !this.state.rollout?.isUnderWay,
    );
  }

  run(ms: number, isDone = (): boolean => false): this {
    for (let left = ms; left > 0 && !isDone(); left -= tickMs) {
      this.#actAsNodes();
      this.#sendRequests();
      this.harness.pass(tickMs);
      this.#report();
    }
    return this;
  }

  #spec(image: string): DeploymentSpec {
    const { replicas = 2, hasProbe = true, hasData = false, update = {} } = this.#scenario;
    const template = singleContainer({
      image,
      probes: hasProbe ? { readiness: probe } : {},
      mounts: hasData ? [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] : [],
    });
    return { ...specOf(replicas), template, update };
  }

  #actAsNodes(): void {
    const { harness } = this;
    for (const effect of harness.effects.splice(0)) {
      const rest = harness.effects.splice(0, Infinity, effect);
      if (effect.kind === "call") harness.offers({ a: 100 });
      else if (effect.kind === "award") harness.promiseAll();
      else if (effect.kind === "prepare") {
        const { replaces, templateHash } = effect;
        harness.effects = [];
        harness.feed({
          kind: "prepare-answer",
          node: "a",
          replaces,
          templateHash,
          response: { kind: "ready" },
        });
      } else harness.effects = [];
      harness.effects.push(...rest);
    }
    for (const one of this.state.promises.values()) {
      if (!this.#readyAt.has(one.id)) this.#readyAt.set(one.id, harness.now + startMs);
      const isDue = one.phase === "admitted" && harness.now >= (this.#readyAt.get(one.id) ?? 0);
      if (!isServing(one)) harness.report("a", one.id, one.seq + 1, "stopped");
      else if (isDue) harness.report("a", one.id, one.seq + 1, "running", { containers });
    }
  }

  #sendRequests(): void {
    const ready = [...this.state.promises.values()].filter(isAvailable);
    const { atMs } = this;
    // The gaps between requests are exponential, so their number has a Poisson distribution.
    const gapMs = (): number => (-1_000 * Math.log(1 - this.#rng.next())) / this.#scenario.rate(atMs);
    for (let ms = gapMs(); ms < tickMs; ms += gapMs()) {
      const replica = ready[this.#rng.int(Math.max(1, ready.length))];
      const ageMs = this.harness.now - (this.#readyAt.get(replica?.id ?? "") ?? 0);
      const isNew = replica?.templateHash !== "web:1";
      const errors = Number(!replica || this.#rng.next() < this.#scenario.errors({ isNew, atMs, ageMs }));
      const { counts } = defined(this.#ingresses[this.#rng.int(this.#ingresses.length)], "an ingress");
      const instance = replica === undefined ? "" : instanceOf(replica.id);
      counts.set(instance, sumOf([{ requests: 1, errors }, counts.get(instance) ?? sumOf([])]));
      this.requests += 1;
      this.errors += errors;
    }
  }

  #report(): void {
    if (this.#scenario.isSilent?.(this.atMs) === true) return;
    for (const ingress of this.#ingresses.filter(({ dueAt }) => dueAt <= this.harness.now)) {
      const all = [...ingress.counts].map(([instance, counts]) => ({ instance, ...counts }));
      const replicas = all.filter(({ instance }) => instance !== "");
      if (all.length > 0)
        this.harness.feed({ kind: "traffic", report: { ...sumOf(all), replicas, latenciesMs: [] } });
      while (ingress.dueAt <= this.harness.now) ingress.dueAt += trafficReportMs;
      ingress.counts.clear();
    }
  }
}
