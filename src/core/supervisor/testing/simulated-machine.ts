/**
 * A simulated host for the supervisor's tests. Containers on the host can exit at random. The supervisor's
 * operations ("steps"), such as starting a container, can be slow, fail or falsely report success.
 */
import { partsOf, startsBefore } from "../containers/part.ts";
import { assert, defined } from "../../../model/assert.ts";
import type { Rng } from "../../rng.ts";
import type { Probe } from "../../../model/container/probe.ts";
import type { PromiseId } from "../../../model/ids.ts";
import { attemptLabel, containerLabels } from "../containers/container-ids.ts";
import { containerLabel, promiseLabel, replicaLabel } from "../../../model/container/labels.ts";
import type {
  ObservedContainer,
  ObservedEndpoint,
  ProbeEffect,
  StepEffect,
  StepFailure,
  SweepTarget,
} from "../protocol.ts";
import { canEnd, probeOf } from "./simulated-terms.ts";
import { hasMounts, SimulatedMounts } from "./simulated-mounts.ts";
import type { MountInput, MountStepName } from "../mounts/protocol.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";

/** A step's result as reported to the agent. */
export type StepOutcome =
  | {
      readonly kind: "done";
      readonly imageDigest?: string;
      readonly imageProbe?: Probe;
      readonly networkNamespace?: string;
    }
  | { readonly kind: "failed"; readonly error: StepFailure };

/** Fault probabilities, each in [0, 1]. All are 0 after the fault phase. */
export interface Faults {
  /** A step fails. Half of the failed steps still take effect. */
  readonly fails: number;
  /** A create or start reports success, but the container is gone. */
  readonly lies: number;
  /** A container exits on its own some time after it starts. */
  readonly dies: number;
  /** A probe reports that its container is unhealthy. */
  readonly sickens: number;
}

export const noFaults: Faults = { fails: 0, lies: 0, dies: 0, sickens: 0 };

const done: StepOutcome = { kind: "done" };

export class SimulatedMachine {
  readonly containers = new Map<string, ObservedContainer>();
  readonly endpoints = new Map<string, ObservedEndpoint>();
  readonly mounts = new SimulatedMounts();
  /** Containers that a dead agent's step created, which the next agent may not have seen yet. */
  readonly #lateCreates = new Set<string>();
  /** Steps for sidecars that nothing needed when the step began. A restart may overtake a slow stop. */
  readonly #unneededAtRequest = new WeakSet<StepEffect>();
  faults: Faults = noFaults;
  /** Promises that the leader has released. */
  readonly released = new Set<string>();
  /** Containers whose start completed after the agent that requested it had died. */
  readonly lateStarts = new Set<string>();
  /**
   * Half-created containers that a restarted agent saw in its container list, and that were the latest
   * attempt of their container in the template.
   */
  readonly #listedHalfMade = new Set<string>();
  /** Ids of all containers that ever ran. */
  readonly #started = new Set<string>();
  readonly #everStarted = new Set<string>();
  /** Ids of containers that may be stopped, because a probe failed or a user requested a restart. */
  readonly #stoppable = new Set<string>();
  /**
   * For each endpoint, the names of the containers that started and of the init containers that succeeded
   * since the endpoint was created.
   */
  readonly #history = new Map<string, { started: Set<string>; succeeded: Set<string> }>();
  readonly #endpointOf = new Map<string, string>();
  readonly #rng: Rng;

  constructor(rng: Rng) {
    this.#rng = rng;
  }

  requested(step: StepEffect): void {
    if (this.#isUnneededSidecar(step)) this.#unneededAtRequest.add(step);
  }

  #isUnneededSidecar({ container, terms }: StepEffect): boolean {
    if (container?.template.sidecar !== true || !canEnd(terms.template)) return false;
    return !this.running().some(
      ({ id, labels }) =>
        id !== container.id && labels[promiseLabel] === terms.id && !this.lateStarts.has(id),
    );
  }

  /** Applies a step's effect to the machine. */
  perform(step: StepEffect, isAgentAlive = true): StepOutcome {
    if (isAgentAlive) this.#checkStop(step);
    if (isAgentAlive && step.step === "create") this.#checkCreate(step);
    const held = this.#checkMounts(step, isAgentAlive);
    if (held !== undefined) return held;
    const isFailing = this.#chance(this.faults.fails);
    if (isFailing && step.step === "post-start") this.#stoppable.add(step.container?.id ?? "");
    if (isFailing && this.#chance(0.5)) return failed("failed", this.#chance(0.2));
    if (!isAgentAlive && step.step === "create" && this.#chance(0.5)) return this.#halfCreate(step);
    const end = this.#execute(step);
    // The agent itself removes the replaced container, as the last part of `create`.
    if (isAgentAlive && step.step === "create") this.#replace(step.container?.replaces);
    return isFailing ? failed("unavailable", false) : end;
  }

  /** Returns the outcome of a step that a held mount keeps from taking effect. */
  #checkMounts({ step, terms, container }: StepEffect, isAgentAlive: boolean): StepOutcome | undefined {
    if (container === undefined || !hasMounts(terms)) return undefined;
    const io = this.mounts.ioOf(terms.id);
    if (step === "create" && !isAgentAlive) this.#lateCreates.add(container.id);
    if (isAgentAlive && (step === "create" || step === "start"))
      assert(io !== undefined, `K14: ${step} for ${container.id} without its mounts`);
    if (io !== "held" || !this.running().some(({ id }) => id === container.id)) return undefined;
    if (step === "remove") return failed("failed", false);
    return step === "stop" || step === "kill" ? done : undefined;
  }

  /** Applies `mount` or `unmount`, and returns its result. */
  performMount(step: MountStepName, terms: PromiseTerms): MountInput {
    const promise = terms.id;
    const users = [...this.containers.values()].filter(
      (one) =>
        one.labels[promiseLabel] === promise &&
        (isAlive(one) || (one.phase === "created" && !this.#lateCreates.has(one.id))),
    );
    const isFailing = this.#chance(this.faults.fails);
    const isDone = !(isFailing && this.#chance(0.5)) && this.mounts.perform(step, terms, users);
    if (isDone && !isFailing) return { kind: "mount-step-done", promise, isPlain: !hasMounts(terms) };
    return { kind: "mount-step-failed", promise, message: "injected", isMachineFault: false };
  }

  sweep(target: SweepTarget): StepFailure | undefined {
    if (this.#chance(this.faults.fails))
      return { code: "failed", message: "injected", permanent: false, owner: "spec" };
    if (target.what === "container") this.containers.delete(target.id);
    else this.endpoints.delete(target.id);
    return undefined;
  }

  /** Returns the containers that a restarted agent finds. */
  list(): readonly ObservedContainer[] {
    const all = [...this.containers.values()];
    // Track only the newest attempt, because the supervisor may remove older attempts in the background while
    // it creates a new container.
    const isNewest = ({ labels }: ObservedContainer): boolean =>
      all.every(
        (other) =>
          other.labels[promiseLabel] !== labels[promiseLabel] ||
          other.labels[containerLabel] !== labels[containerLabel] ||
          Number(other.labels[attemptLabel]) <= Number(labels[attemptLabel]),
      );
    for (const one of all) if (one.isUnbegun === true && isNewest(one)) this.#listedHalfMade.add(one.id);
    return all;
  }

  /** Returns the running containers, including those that lost their monitor. */
  running(): readonly ObservedContainer[] {
    return [...this.containers.values()].filter(isAlive);
  }

  /** Kills the monitor of a random running container. Returns the status that the runtime would report. */
  loseMonitor(): ObservedContainer | undefined {
    const watched = this.running().filter(({ phase }) => phase === "running");
    const one = watched[this.#rng.int(watched.length + 1)];
    if (one === undefined) return undefined;
    const { id, labels } = one;
    const unwatched = { id, labels, phase: "unknown", pid: 7 } as const;
    this.containers.set(id, unwatched);
    return unwatched;
  }

  /** Makes a container's main process exit. Returns the status that the runtime would report. */
  end(id: string, exitCode: number): ObservedContainer | undefined {
    const container = this.containers.get(id);
    if (container?.phase !== "running") return undefined;
    const { labels } = container;
    const ended = { id, labels, phase: "exited", exitCode } as const;
    this.containers.set(id, ended);
    const history = this.#history.get(this.#endpointOf.get(id) ?? "");
    if (exitCode === 0) history?.succeeded.add(labels[containerLabel] ?? "");
    return ended;
  }

  /** Returns true if the container is healthy. */
  probe({ containerId }: ProbeEffect): boolean {
    assert(this.#started.has(containerId), `K10: ${containerId} is probed although it never ran`);
    const isHealthy = !this.#chance(this.faults.sickens);
    if (!isHealthy) this.#stoppable.add(containerId);
    return isHealthy;
  }

  /** Allows the supervisor to stop the promise's running containers, or only the named one. */
  allowStop(promise: PromiseId, container: string | undefined): void {
    for (const { id, labels } of this.running())
      if (
        labels[promiseLabel] === promise &&
        (container ?? labels[containerLabel]) === labels[containerLabel]
      )
        this.#stoppable.add(id);
  }

  losePower(): void {
    this.endpoints.clear();
    this.mounts.all.clear();
    this.#history.clear();
    for (const { id, labels } of this.running()) this.containers.set(id, { id, labels, phase: "unknown" });
  }

  #execute(step: StepEffect): StepOutcome {
    if (step.step === "attach") return this.#attach(step.endpointId);
    if (step.step === "detach") {
      this.endpoints.delete(step.endpointId);
      return done;
    }
    const { id, attempt, template } = defined(step.container, "the container of a step");
    const container = this.containers.get(id);
    switch (step.step) {
      case "ensure-image":
        return {
          kind: "done",
          imageDigest: "sha256:1",
          ...(template.probes.asksImage === true ? { imageProbe: probeOf() } : {}),
        };
      case "create":
        assert(step.networkNamespace !== undefined, "a container is created with a network");
        if (this.#chance(this.faults.lies)) return done;
        if (container === undefined) {
          const labels = containerLabels(step.terms, template.name, attempt);
          this.containers.set(id, { id, labels, phase: "created" });
          this.#endpointOf.set(id, step.endpointId);
        }
        return done;
      case "start":
        if (container === undefined) return failed("no-such-container", false);
        if (container.phase === "created") this.#start(container, step);
        if (this.#chance(this.faults.lies)) this.containers.delete(id);
        return done;
      case "post-start":
      case "pre-stop":
        return done;
      case "stop":
      case "kill":
        if (container === undefined) return failed("no-such-container", false);
        // A process may ignore SIGTERM.
        if (step.step === "kill" || this.#chance(0.7)) this.end(id, step.step === "kill" ? 137 : 143);
        return done;
      case "remove":
        this.containers.delete(id);
        return done;
    }
  }

  /** Leaves a half-created container, as if the process creating it was killed. */
  #halfCreate({ container, terms, endpointId }: StepEffect): StepOutcome {
    const { id, attempt, template } = defined(container, "the container of a step");
    const labels = containerLabels(terms, template.name, attempt);
    this.containers.set(id, { id, labels, phase: "unknown", isUnbegun: true });
    this.#endpointOf.set(id, endpointId);
    return done;
  }

  #replace(id: string | undefined): void {
    if (id === undefined) return;
    const container = this.containers.get(id);
    assert(container === undefined || !isAlive(container), `K6: ${id} is replaced while it is running`);
    this.containers.delete(id);
  }

  #attach(id: string): StepOutcome {
    const networkNamespace = `/netns/${id}`;
    if (!this.endpoints.has(id)) this.#history.set(id, { started: new Set(), succeeded: new Set() });
    this.endpoints.set(id, { id, networkNamespace });
    return { kind: "done", networkNamespace };
  }

  #start(container: ObservedContainer, { terms, endpointId }: StepEffect): void {
    const name = container.labels[containerLabel] ?? "";
    for (const other of this.running()) {
      const what = `${container.id} starts while ${other.id} runs`;
      if (other.labels[promiseLabel] !== container.labels[promiseLabel])
        assert(
          other.labels[replicaLabel] !== container.labels[replicaLabel],
          `K4: ${what}, of the same slot`,
        );
      else assert(other.labels[containerLabel] !== name, `K4: ${what}, of the same promise`);
    }
    const history = defined(this.#history.get(endpointId), "the network of a container that starts");
    const parts = partsOf(terms.template);
    const before = parts.filter((one) => parts.some((own) => own.name === name && startsBefore(one, own)));
    for (const earlier of before.filter(({ isInit }) => isInit)) {
      assert(
        history.succeeded.has(earlier.name),
        `K11: ${container.id} starts before ${earlier.name} is done`,
      );
    }
    for (const earlier of before.filter(({ isInit }) => !isInit)) {
      // A container that has completed under its restart policy is not started again in a new network.
      const isDone = canEnd(terms.template) && this.#everStarted.has(`${terms.id} ${earlier.name}`);
      assert(
        isDone || history.started.has(earlier.name),
        `K11: ${container.id} starts before ${earlier.name}`,
      );
    }
    history.started.add(name);
    this.#everStarted.add(`${terms.id} ${name}`);
    this.#started.add(container.id);
    this.containers.set(container.id, { ...container, phase: "running" });
  }

  /**
   * Checks that a half-created container that a restarted agent found is removed before its replacement is
   * created.
   */
  #checkCreate(step: StepEffect): void {
    for (const other of this.containers.values())
      assert(
        other.id === step.container?.id || !this.#listedHalfMade.has(other.id) || !isOfSamePart(other, step),
        `K4: ${step.container?.id} is created while ${other.id} may still be being created`,
      );
  }

  /**
   * Checks that healthy, promised containers are not stopped, and that released containers stop in reverse
   * order.
   */
  #checkStop(effect: StepEffect): void {
    const { container, step, terms, endpointId } = effect;
    if (step !== "stop" && step !== "kill" && step !== "pre-stop") return;
    const { id, template } = defined(container, "the container of a step");
    const isRunning = this.containers.get(id)?.phase === "running";
    if (!isRunning || this.mounts.ioOf(terms.id) === "failed") return;
    if (!this.released.has(terms.id)) {
      const isSick = this.#stoppable.has(id) || !this.endpoints.has(endpointId);
      const isNeeded = !this.#unneededAtRequest.has(effect) && !this.#isUnneededSidecar(effect);
      assert(isSick || !isNeeded, `K6: ${step} for ${id}, which is running, promised and healthy`);
      return;
    }
    // A joint stop orders only the signals, and only until its timeout. See start-and-stop.test.ts.
    if (terms.template.stopTogether === true) return;
    const names = terms.template.containers.map(({ name }) => name);
    const later = new Set(names.slice(names.indexOf(template.name) + 1));
    for (const other of this.running()) {
      if (other.labels[promiseLabel] !== terms.id || this.lateStarts.has(other.id)) continue;
      const name = other.labels[containerLabel] ?? "";
      if (names.includes(template.name) && !this.#stoppable.has(id))
        assert(!later.has(name), `K11: ${step} for ${id} while the later container ${name} is still running`);
    }
  }

  #chance(probability: number): boolean {
    return probability > 0 && this.#rng.next() < probability;
  }
}

function isAlive({ phase, pid }: ObservedContainer): boolean {
  return phase === "running" || (phase === "unknown" && pid !== undefined);
}

function failed(code: string, permanent: boolean): StepOutcome {
  return { kind: "failed", error: { code, message: "injected", permanent, owner: "spec" } };
}

function isOfSamePart({ labels }: ObservedContainer, { terms, container }: StepEffect): boolean {
  return labels[promiseLabel] === terms.id && labels[containerLabel] === container?.template.name;
}
