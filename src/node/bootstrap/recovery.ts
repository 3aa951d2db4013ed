/**
 * The driver of the state machine that recovers cohorts after quorum loss and merges their lineages. It
 * executes the effects and feeds back the results of queries.
 *
 * The driver runs outside the node's turns, because it persists nothing.
 */
import type { WriteResponse } from "../../api/writes.ts";
import type { Members } from "../../core/cohort/messages.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import { RecoveryMachine } from "../../core/bootstrap/recovery/machine.ts";
import type {
  RecoveryResponse,
  RecoveryRequest,
  RecoveryEffect,
  RecoveryInput,
} from "../../core/bootstrap/recovery/protocol.ts";
import { isUntouched } from "../../core/bootstrap/standing.ts";
import { unreachable } from "../../model/assert.ts";
import { bootstrapIndex, type CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../model/ids.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { CohortRef } from "../../model/cohort/promise.ts";
import { pause } from "../../ports/clock.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import { serveWitnesses } from "./witnesses.ts";
import { namesOf, reportDiscarded, sendReport } from "./discarded-changes.ts";
import { recoverCohort } from "./recover-cohort.ts";
import { fleetInputOf, localStateOf, surveyOf, type HoldingsPorts } from "./recovery-inputs.ts";
import { repairHidden, type ForeignTombstonePorts } from "./foreign-tombstones.ts";
import { LateDeletions } from "./late-deletion.ts";
import { settleBootstrap, type LateBootstrapPorts } from "./late-bootstrap.ts";
import { runRecoveryQuery, type RecoveryQueryPorts } from "./recovery-queries.ts";
import { queryTimeoutMs } from "./propose.ts";
import { isolatedNote, logRecovery, refusalProblem } from "./recovery-messages.ts";
import { locatedView } from "../cohorts/views/located-view.ts";

export type RecoveryPorts = RecoveryQueryPorts &
  HoldingsPorts &
  LateBootstrapPorts &
  Omit<ForeignTombstonePorts, "recovery">;

type Recovered = Outcome<WriteResponse, Problem>;

const firstAttemptsMs = 8_000;
const pollMs = 50;

export class Recovery {
  readonly #ports: RecoveryPorts;
  readonly #machine: RecoveryMachine;
  /** Callers that wait for the state machine, keyed by request number. */
  readonly #elected = new Map<number, (mayLead: boolean) => void>();
  readonly #userRequests = new Map<number, (outcome: Recovered | Promise<Recovered>) => void>();
  #requests = 0;
  #cancelTimer: (() => void) | undefined;
  #isClosed = false;

  /** If `recoverAfterMs` is undefined, recovery happens only at a user's request. */
  constructor(ports: RecoveryPorts, { recoverAfterMs }: { readonly recoverAfterMs: number | undefined }) {
    this.#ports = ports;
    this.#machine = new RecoveryMachine({ self: ports.peers.self, recoverAfterMs }, ports.clock.now());
    ports.discovery.serve(methods.remains, ({ newest, held }) => newest !== undefined || held.length > 0);
    serveWitnesses(ports);
    const lateDeletions = new LateDeletions(ports);
    ports.directory.onDeposed((loser, winner) => lateDeletions.deposed(loser, winner));
    ports.directory.onHidden((entries) => void repairHidden({ ...ports, recovery: this }, entries));
  }

  start(): void {
    this.#feed({ kind: "start" });
    for (const change of this.#ports.discardedList.open) void sendReport(this.#ports, change);
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTimer?.();
    for (const reply of this.#elected.values()) reply(false);
    for (const reply of this.#userRequests.values()) reply(shuttingDown);
  }

  fleetChanged(fleet: Members): void {
    this.#ports.ancestors.fleetChanged(fleet);
    this.#feed(fleetInputOf(this.#ports, fleet));
  }

  deposed(group: GroupId, holding: CohortRecord): void {
    if (this.#ports.cohortMembers.isLoaded) this.#feed({ kind: "deposed", group, holding });
  }

  overruled({
    deployment,
    group,
    voters,
    epoch,
  }: Pick<CohortRecord, "deployment" | "group" | "voters" | "epoch">): void {
    this.#feed({ kind: "overruled", cohort: { deployment, group, voters }, epoch });
  }

  forgotten({ deployment, group }: CohortRecord): void {
    if (this.#ports.cohortMembers.isLoaded) this.#feed({ kind: "forgotten", deployment, group });
  }

  discarded(state: CohortState): void {
    reportDiscarded(this.#ports, state);
  }

  outranked(leader: NodeId, cohort: CohortRef): void {
    this.#feed({ kind: "outranked", leader, cohort });
  }

  /**
   * Resolves to whether a newly elected cohort member may act as leader. Called if nothing has confirmed yet
   * that the member's lineage is the deployment's current one. Never rejects.
   */
  async confirm(member: CohortMember): Promise<boolean> {
    if (this.#isClosed) return false;
    if (isUntouched(member.standing)) return settleBootstrap(this.#ports, member);
    return new Promise((resolve) => {
      const request = ++this.#requests;
      this.#elected.set(request, resolve);
      this.#feed({ kind: "elected", request, group: member.id, serial: member.serial });
    });
  }

  async recoverManually(record: CohortRecord, mayRunTwice: boolean): Promise<Recovered> {
    if (this.#isClosed) return shuttingDown;
    return new Promise((resolve) => {
      const request = ++this.#requests;
      this.#userRequests.set(request, resolve);
      this.#feed({ kind: "recover", request, record, mayRunTwice });
    });
  }

  /** Waits, for a limited time, until each automatic recovery that is due has been tried. */
  async awaitFirstAttempts(): Promise<void> {
    const { clock } = this.#ports;
    const end = clock.now() + firstAttemptsMs;
    this.fleetChanged(this.#ports.fleet());
    while (this.#machine.hasUntried && clock.now() < end && !this.#isClosed) await pause(clock, pollMs);
  }

  #feed(input: RecoveryInput): void {
    const { clock } = this.#ports;
    if (this.#isClosed) return;
    for (const effect of this.#machine.step(input, clock.now())) this.#runEffect(effect);
    this.#cancelTimer?.();
    const deadline = this.#machine.deadline();
    this.#cancelTimer =
      deadline === undefined ? undefined : clock.at(deadline, () => this.#feed({ kind: "timeout" }));
  }

  #runEffect(effect: RecoveryEffect): void {
    const { cohortMembers, promiseTable, peers, machineNetwork, logger } = this.#ports;
    switch (effect.kind) {
      case "ask":
        return void this.#query(effect);
      case "survey":
        return queueMicrotask(() => this.#survey());
      case "stand":
        return cohortMembers.get(effect.group)?.learn(effect.news);
      case "release":
        return promiseTable.releaseGroup(effect.group, effect.reason);
      case "tell-leader": {
        const { leader, group, requestId, change } = effect;
        const request = { group, requestId, change, isRelayed: true };
        return void peers.call(leader, methods.change, request, queryTimeoutMs).catch(() => undefined);
      }
      case "probe-gateways":
        return machineNetwork.probeGateways();
      case "may-lead":
        return reply(this.#elected, effect.request, effect.mayLead);
      case "refuse": {
        const done = effect.refusal.kind === "led" ? this.#recoveredFromOff(effect.record) : undefined;
        if (done !== undefined) return reply(this.#userRequests, effect.request, ok(done));
        const refusal = locatedView(this.#ports, effect.record.voters).then((view) =>
          refused(refusalProblem({ ...this.#ports, view }, effect)),
        );
        return reply(this.#userRequests, effect.request, refusal);
      }
      case "event":
        if (effect.event.kind === "unlinked" && this.#ports.discovery.isIsolated)
          return logger.warn(isolatedNote);
        if ("lostId" in effect.event && effect.event.lostId !== undefined)
          this.#ports.discardedList.add({ id: effect.event.lostId, ...namesOf(effect.event.spec) });
        return logRecovery(logger, effect.event);
      default:
        return unreachable(effect);
    }
  }

  /** Returns the response to a request for a recovery that the confirmation has already caused. */
  #recoveredFromOff({ deployment, epoch, ancestry, declaration }: CohortRecord): WriteResponse | undefined {
    const { voters = [] } = ancestry?.line.at(-1) ?? {};
    if (declaration === undefined || !voters.some(this.#ports.discovery.isOff)) return undefined;
    const { templateHash, spec } = declaration;
    return {
      deployment,
      templateHash,
      desired: spec.replicas,
      changed: false,
      epoch,
      index: bootstrapIndex,
      notes: [],
    };
  }

  #survey(): void {
    this.#feed(surveyOf(this.#ports));
    // Voters and stored records change without a change of the membership, so check again for quorum loss.
    // During a change of voters, the quorum is lost with a majority of either the old or the new voters
    // (invariant A10 in docs/internals/protocols/bootstrap.md).
    this.fleetChanged(this.#ports.fleet());
  }

  /**
   * Runs a query and feeds back its result with this node's current state of the cohort (`here`). There is no
   * `await` between reading `here` and acting on it, so `here` cannot become stale.
   */
  async #query({ ticket, group, request }: Extract<RecoveryEffect, { readonly kind: "ask" }>): Promise<void> {
    let input: RecoveryInput;
    try {
      const reply = await this.#runQuery(group, request);
      input = { kind: "answer", ticket, response: reply, here: localStateOf(this.#ports, group) };
    } catch (error) {
      input = { kind: "failed", ticket, error: String(error) };
    }
    this.#feed(input);
  }

  async #runQuery(group: GroupId, request: RecoveryRequest): Promise<RecoveryResponse> {
    if (request.kind !== "found-anew") return runRecoveryQuery(this.#ports, group, request);
    const recovered = recoverCohort(this.#ports, request.left, request.request === undefined);
    if (request.request !== undefined) reply(this.#userRequests, request.request, recovered);
    const outcome = await recovered;
    return { kind: "found-anew", refusal: outcome.ok ? undefined : outcome.error.message };
  }
}

const shuttingDown: Recovered = refused({
  code: "unreachable",
  message: "the agent is shutting down",
  next: "use another node",
});

function reply<Value>(waiting: Map<number, (value: Value) => void>, request: number, value: Value): void {
  waiting.get(request)?.(value);
  waiting.delete(request);
}
