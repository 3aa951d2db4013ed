/**
 * Processes awards: first the asynchronous checks against the host and the fleet, then one atomic admission
 * step in the supervisor.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { SupervisorInput } from "../../../core/supervisor/protocol.ts";
import type { PromiseTableSummary, TakenPort } from "../../../core/placement/promise-table.ts";
import type { DeploymentId, NodeId, PromiseId } from "../../../model/ids.ts";
import type { Refusal } from "../../../model/scheduling/offers.ts";
import { runsOnce, type CohortRef, type PromiseTerms } from "../../../model/cohort/promise.ts";
import { portNeedsOf, sharedVolumesOf } from "../../../model/deployment/template.ts";
import { admissible } from "./admission.ts";
import type { Reservations } from "./reservations.ts";
import { takenPorts } from "./offers.ts";
import type { AwardPorts } from "../promise-table-ports.ts";
import type { PortSpec } from "../../../model/deployment/spec.ts";
import { registerBinds } from "./other-data.ts";

/** Another module's conditions for new promises. */
export interface AdmissionCheck {
  /** Returns those of the ports that other deployments own on this node. */
  readonly takenPorts?: (deployment: DeploymentId, ports: readonly PortSpec[]) => readonly TakenPort[];
  /** Runs before the promise's shared volumes are claimed. */
  readonly refusal?: (terms: PromiseTerms) => Promise<Refusal | undefined>;
  /** Runs in the step that admits the promise, so its result cannot be outdated. */
  readonly finalRefusal?: (terms: PromiseTerms) => Refusal | undefined;
}

/** The part of the promise table that awards need. */
export interface AwardedTable {
  readonly node: NodeId;
  readonly reservations: Reservations;
  readonly has: (promise: PromiseId) => boolean;
  readonly summary: (taken?: readonly TakenPort[]) => PromiseTableSummary;
  /** Queues an input for the supervisor. `make` builds the input just before the supervisor processes it. */
  readonly feedWith: (make: () => SupervisorInput) => void;
}

/** The result for one promise of an award. Results are in the order of the promises. */
export interface Admission {
  readonly promise: PromiseId;
  readonly refusal?: Refusal;
}

export class Awards {
  readonly #ports: AwardPorts;
  readonly #checks: AdmissionCheck[] = [];
  readonly #promiseTable: AwardedTable;
  /**
   * The `resolve` callbacks of the awards that are waiting for the supervisor's admission result, oldest
   * first.
   */
  readonly #waiting: ((admitted: ReadonlySet<PromiseId>) => void)[] = [];

  constructor(ports: AwardPorts, promiseTable: AwardedTable) {
    this.#ports = ports;
    this.#promiseTable = promiseTable;
  }

  /** Checks run in the order of registration, and the first refusal counts. */
  addAdmissionCheck(check: AdmissionCheck): void {
    this.#checks.push(check);
  }

  portsOfOthers(deployment: DeploymentId, ports: readonly PortSpec[]): readonly TakenPort[] {
    return this.#checks.flatMap((check) => check.takenPorts?.(deployment, ports) ?? []);
  }

  /**
   * Admits the promises of an award. Resolves once each promise is either durably admitted or refused with a
   * reason. `makesRoom` allows preemption of lower-priority replicas if capacity is short.
   */
  async take(
    promises: readonly PromiseTerms[],
    cohort: CohortRef,
    makesRoom = false,
  ): Promise<readonly Admission[]> {
    const { reservations } = this.#promiseTable;
    const ports = promises.flatMap(({ template }) => portNeedsOf(template).ports);
    const programs = await takenPorts(this.#ports.fabric, this.#promiseTable.summary(), ports);
    const deployment = promises[0]?.deployment;
    const taken =
      deployment === undefined ? programs : [...programs, ...this.portsOfOthers(deployment, ports)];
    const refusals = await this.#claimVolumes(promises);
    const added = promises.filter(({ id }) => !this.#promiseTable.has(id));
    const admitted = await new Promise<ReadonlySet<PromiseId>>((resolve) => {
      this.#promiseTable.feedWith(() => {
        for (const one of promises) {
          if (this.#promiseTable.has(one.id)) continue;
          let refusal = refusals.get(one.id);
          for (const check of this.#checks) refusal ??= check.finalRefusal?.(one);
          if (refusal !== undefined) refusals.set(one.id, refusal);
        }
        const summary = (): PromiseTableSummary => this.#promiseTable.summary(taken);
        const known = promises.filter((one) => runsOnce(one) && this.#promiseTable.has(one.id));
        const others = promises.filter((one) => !known.includes(one));
        const terms = [
          ...known,
          ...admissible(others, cohort, { summary, reservations, refusals, makesRoom }),
        ];
        this.#waiting.push(resolve);
        return { kind: "admit", terms, cohort, wallMs: this.#ports.clock.wallMs() };
      });
    });
    for (const terms of added)
      if (admitted.has(terms.id)) registerBinds(this.#ports, this.#promiseTable.node, { terms, cohort });
    return promises.map(({ id }): Admission => {
      if (admitted.has(id)) return { promise: id };
      return { promise: id, refusal: refusals.get(id) ?? this.#lateRefusal(id) };
    });
  }

  /** Completes the oldest waiting award with the supervisor's result. */
  admitted(promises: readonly PromiseId[]): void {
    this.#waiting.shift()?.(new Set(promises));
  }

  /**
   * Claims the promises' shared volumes for this node. If another node has a promise's data, returns a
   * refusal that names that node. Promises that are already admitted are not checked again.
   */
  async #claimVolumes(promises: readonly PromiseTerms[]): Promise<Map<PromiseId, Refusal>> {
    const refusals = new Map<PromiseId, Refusal>();
    for (const terms of promises) {
      if (this.#promiseTable.has(terms.id)) continue;
      let refusal: Refusal | undefined;
      for (const check of this.#checks)
        if (check.refusal !== undefined) refusal ??= await check.refusal(terms);
      refusal ??= await this.#ports.volumeLocations.claim(sharedVolumesOf(terms), terms.deployment);
      if (refusal !== undefined) refusals.set(terms.id, refusal);
    }
    return refusals;
  }

  #lateRefusal(id: PromiseId): Refusal {
    return {
      node: this.#promiseTable.node,
      reason: "stopping",
      detail: causeText("award-conflict", { id }),
    };
  }
}
