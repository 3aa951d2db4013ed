/** A test harness that drives the supervisor step by step with a single promise. */
import { asCause } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import type { Probe } from "../../../model/container/probe.ts";
import type { CohortRef, InstanceReport, PromiseTerms } from "../../../model/cohort/promise.ts";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { containerIdOf, containerLabels, endpointIdOf } from "../containers/container-ids.ts";
import { SupervisorMachine } from "../machine.ts";
import type {
  SupervisorEffect,
  SupervisorInput,
  ObservedContainer,
  ProbePurpose,
  StepName,
} from "../protocol.ts";
import type { PromiseTableRecord } from "../promises/records.ts";
import { supervisorDefaults } from "../options.ts";
import { simulatedTerms } from "./simulated-terms.ts";

export const cohort: CohortRef = { group: "g", deployment: "d", epoch: 1, term: 1, voters: ["n1"] };

/**
 * A supervisor with one promise, whose steps succeed when the test calls `settle`. `requested` returns the
 * steps and probes that were requested since the previous read of `requested`.
 */
export class Harness {
  readonly disk = new Map<string, PromiseTableRecord>();
  readonly terms: PromiseTerms;
  machine = new SupervisorMachine(supervisorDefaults);
  now = 0;
  commits = 0;
  /** The health check that every image reports, for templates that ask for it. */
  imageProbe: Probe | undefined;
  /** `settle` leaves steps of this name in flight. */
  slowStep: StepName | undefined;
  #open: { step: StepName; container: string | undefined }[] = [];
  #effects: SupervisorEffect[] = [];

  constructor(template: ReplicaTemplate, more: Pick<PromiseTerms, "guarantee" | "portWaitMs"> = {}) {
    this.terms = { ...simulatedTerms(1, 0, template), ...more };
    this.feed({ kind: "start", records: [], containers: [], endpoints: [], wallMs: 0 });
    this.feed({ kind: "admit", terms: [this.terms], cohort, wallMs: 0 });
  }

  feed(input: SupervisorInput): this {
    for (const effect of this.machine.step(input, this.now)) {
      this.#effects.push(effect);
      if (effect.kind === "step")
        this.#open.push({ step: effect.step, container: effect.container?.template.name });
      if (effect.kind === "persist") this.commits++;
      if (effect.kind === "persist")
        for (const record of effect.records) if (record.kind === "promise") this.disk.set("it", record);
    }
    return this;
  }

  /** Completes all steps in flight successfully, and all steps that follow from them. */
  settle(): this {
    for (let next = this.#open.shift(); next !== undefined; next = this.#open.shift()) {
      const { step, container } = next;
      if (step === this.slowStep) continue;
      const probe = step === "ensure-image" ? this.imageProbe : undefined;
      const of = omitUndefined({ container, imageProbe: probe });
      this.feed({ kind: "step-done", promise: "g/1", step, networkNamespace: "/netns/1", ...of });
    }
    return this;
  }

  ended(container: string, exitCode: number, attempt = 0): this {
    return this.feed({
      kind: "container-ended",
      status: this.observed(container, "exited", attempt, exitCode),
    });
  }

  /** Returns a container's status as the runtime would report it. */
  observed(
    container: string,
    phase: ObservedContainer["phase"],
    attempt = 0,
    exitCode?: number,
  ): ObservedContainer {
    const { initContainers, containers } = this.terms.template;
    const index = [...initContainers, ...containers].findIndex(({ name }) => name === container);
    const id = containerIdOf(this.terms, index, attempt);
    const labels = containerLabels(this.terms, container, attempt);
    const process = phase === "running" || phase === "unknown" ? { pid: 7 } : {};
    return { id, labels, phase, ...process, ...omitUndefined({ exitCode }) };
  }

  probed(container: string, purpose: ProbePurpose, isHealthy: boolean, attempt = 0): this {
    const { id } = this.observed(container, "running", attempt);
    const detail = isHealthy ? "fine" : "refused";
    return this.feed({
      kind: "probed",
      promise: "g/1",
      container,
      containerId: id,
      purpose,
      isHealthy,
      detail: asCause(detail),
    });
  }

  at(now: number): this {
    this.now = now;
    return this.feed({ kind: "timeout" });
  }

  release(): this {
    return this.feed({ kind: "release", promises: ["g/1"], reason: asCause("scaled down"), cohort });
  }

  /** Simulates an agent restart with the same promise table and the given containers. */
  restart(containers: readonly ObservedContainer[], hasNetwork = true): this {
    this.machine = new SupervisorMachine(supervisorDefaults);
    this.#open = [];
    this.#effects = [];
    const endpoints = hasNetwork ? [{ id: endpointIdOf(this.terms), networkNamespace: "/netns/1" }] : [];
    return this.feed({ kind: "start", records: [...this.disk.values()], containers, endpoints, wallMs: 0 });
  }

  get requested(): string[] {
    const lines = this.#effects.flatMap((effect) => {
      if (effect.kind === "step") return [`${effect.step} ${effect.container?.template.name ?? ""}`.trim()];
      if (effect.kind === "abort" && this.slowStep !== undefined) return [`abort ${effect.container}`];
      if (effect.kind === "mounts") return [effect.action];
      if (effect.kind !== "probe") return [];
      return [
        `probe ${effect.purpose} ${effect.container}${effect.takesSnapshot === true ? ", snapshot" : ""}`,
      ];
    });
    this.#effects = [];
    return lines;
  }

  get report(): InstanceReport {
    return defined(this.machine.get("g/1"), "the promise").report;
  }

  /** Returns the times of the lease requests since the last read, and discards all other recorded effects. */
  get leaseRequests(): number[] {
    const leaseRequests = this.#effects.flatMap((effect) =>
      effect.kind === "ask-lease" ? [effect.requestedAt] : [],
    );
    this.#effects = [];
    return leaseRequests;
  }

  /** Phase of each container, in order. */
  get phases(): string[] {
    return this.report.containers.map(({ name, phase, ready }) => `${name} ${phase}${ready ? " ready" : ""}`);
  }
}
