/** Lets the guard stop an exclusive replica gracefully if its lease runs out while the agent is stopped or hangs. */
import type { ContainerRun, ObservedContainer, StepEffect } from "../../../core/supervisor/protocol.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { runtimeOf, runtimes } from "../../../model/runtimes/runtime-table.ts";
import type { Guard } from "../../../ports/guard.ts";
import { heldVolumesOf } from "../../../model/storage/guest.ts";

type Run = Pick<ContainerRun, "id" | "template" | "imageDigest">;
type StopSignalOf = (replica: ReplicaTemplate, run: Run) => Promise<number>;

export class GuardedStops {
  readonly #guard: Guard;
  readonly #stopSignalOf: StopSignalOf;

  constructor(guard: Guard, stopSignalOf: StopSignalOf) {
    this.#guard = guard;
    this.#stopSignalOf = stopSignalOf;
  }

  beforeStep({ step, terms, container }: StepEffect): void {
    if (!isGuarded(terms) || container === undefined) return;
    if (step === "start") this.#set(terms, container);
    // Many programs abandon their graceful stop at a second signal.
    if (step === "pre-stop" || step === "stop") this.#guard.setStopSignal(container.id, undefined);
    if (container.replaces !== undefined) this.#guard.setStopSignal(container.replaces, undefined);
  }

  #set(terms: PromiseTerms, run: Run): void {
    const { template } = terms;
    const runtime = runtimeOf(template);
    // The guard's signal would reach the emulator or the sandbox, and not the program.
    if (!isGuarded(terms) || runtime.adapter === "vm" || runtime === runtimes.runsc) return;
    this.#stopSignalOf(template, run).then(
      (signal) => this.#guard.setStopSignal(run.id, signal),
      // Without a signal, the guard still kills the container.
      () => {},
    );
  }
}

function isGuarded({ guarantee, template }: PromiseTerms): boolean {
  return guarantee !== undefined || heldVolumesOf(template).length > 0;
}

/** Marks a container that the guard has stopped, because its exit code may look like success. */
export function withGuardStop(guard: Guard, container: ObservedContainer): ObservedContainer {
  const isStopped = container.phase !== "running" && guard.hasStopped(container.id);
  return isStopped ? { ...container, isStoppedByGuard: true } : container;
}
