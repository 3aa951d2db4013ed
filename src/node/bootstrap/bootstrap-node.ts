/**
 * Creation of a cohort by the bootstrap node, which is the node that got the create request. This file sends
 * the state machine's requests to the voters and responds to the user. The spec is part of the first
 * snapshot, so it is durable on a majority without any log entry.
 */
import type { WriteResponse } from "../../api/writes.ts";
import { fleetOf, isUnknown } from "../../core/cohort/fleet.ts";
import { firstAwards, bootstrapTerm } from "../../core/cohort/bootstrap.ts";
import { ancestryAfter } from "../../core/cohort/lineages/recovered-state.ts";
import { declarationIfSmall, declarationFromState } from "../../core/cohort/cohort-record.ts";
import { protocolOfState } from "../../core/cohort/state.ts";
import { toleranceNotes, votersTarget } from "../../core/cohort/voters.ts";
import type { BootstrapFailure } from "../../core/bootstrap/protocol.ts";
import type { Succession } from "../../core/bootstrap/succession.ts";
import { defined } from "../../model/assert.ts";
import type { CohortRecord, RecordDeclaration } from "../../model/cohort/cohort-record.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { NodeId } from "../../model/ids.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { isUnreliable } from "../../model/fleet/outages.ts";
import { isBehind, protocolOfSpec } from "../../model/fleet/protocol.ts";
import { ProblemError, withUnknownOutcome, type Problem } from "../../model/problems/problem.ts";
import { exposureForNodes } from "../../model/network/exposure.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import type { Entropy } from "../../ports/entropy.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { DataLocations } from "../fleet/directory/data-locations.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import { placementHintsOf } from "../fleet/membership/fleet-state.ts";
import type { Namespaces } from "../fleet/namespaces.ts";
import type { VolumeLocations } from "../fleet/directory/volume-locations.ts";
import {
  initialPlacement,
  initialState,
  type InitialPlacement,
  type InitialPlacementPorts,
  type InitialSpec,
  type InitialState,
} from "./initial-state.ts";
import type { Ancestors } from "./ancestors.ts";
import { BootstrapDriver, type RoleEffect } from "./bootstrap-driver.ts";
import {
  namespaceFullProblem,
  noResponseProblem,
  bootstrapProblem,
  unplaceableProblem,
  unwitnessedProblem,
  waitingNote,
} from "./bootstrap-messages.ts";
import { mayWaitForMachine } from "./fleet-growth.ts";
import type { DiscardedList } from "../fleet/discarded-list.ts";
import type { CohortMembers } from "../cohorts/cohort-members.ts";
import type { WitnessPorts } from "./witnesses.ts";
import { requestOffers, type OfferResults, type OfferRequestPorts } from "./request-offers.ts";
import { documentNameField } from "../../model/storage/document-cohort.ts";
import { documentTransferMs } from "../../model/deployment/template-document.ts";
import { unreachableDirectory } from "../fleet/directory/forwarder.ts";
import type { WriteDeadline } from "../cohorts/routing/write-deadline.ts";

export interface BootstrapPorts extends OfferRequestPorts, InitialPlacementPorts, WitnessPorts {
  readonly ancestors: Ancestors;
  readonly directory: Directory;
  readonly cohortMembers: CohortMembers;
  readonly discardedList: DiscardedList;
  readonly entropy: Entropy;
  readonly dataPlaces: DataLocations;
  readonly volumeLocations: Pick<VolumeLocations, "of" | "abandon">;
  readonly namespaces: Pick<Namespaces, "admit">;
  /**
   * True while this node is looking for the other nodes of the fleet after a start. During that search, a
   * deployment that is unknown here may exist on another node.
   */
  readonly isSearching: () => boolean;
}

export interface BootstrapRequest extends InitialSpec, Succession {
  /** The responses to the request for offers, if it was already sent. */
  readonly offerResults: Promise<OfferResults> | undefined;
  /**
   * If the namespace does not exist yet, create it as open to other namespaces. Used when a deployment is
   * restored.
   */
  readonly isOpen?: true;
  /** The deadline of the user's request. A restore or recovery has none. */
  readonly deadline?: WriteDeadline | undefined;
}

const bootstrapTimeoutMs = 1_500;

export async function bootstrapCohort(
  ports: BootstrapPorts,
  request: BootstrapRequest,
): Promise<Outcome<WriteResponse, Problem>> {
  return new BootstrapNode(ports, request).result();
}

class BootstrapNode {
  readonly #ports: BootstrapPorts;
  readonly #request: BootstrapRequest;
  readonly #driver: BootstrapDriver;
  readonly #result = Promise.withResolvers<Outcome<WriteResponse, Problem>>();
  #offerResults: OfferResults | undefined;
  #members: OfferResults["members"] = [];
  #first: InitialPlacement | undefined;
  #initialState: InitialState | undefined;
  /**
   * The error for the user if the namespace refused the deployment. Kept here because the state machine's
   * `objected` input carries no error.
   */
  #objection: Problem | undefined;

  constructor(ports: BootstrapPorts, request: BootstrapRequest) {
    this.#ports = ports;
    this.#request = request;
    this.#driver = new BootstrapDriver(ports, {
      isFleetKnown: () => !ports.isSearching(),
      isElected: (group) => ports.cohortMembers.get(group)?.isLeader === true,
      runEffect: (effect) => this.#runEffect(effect),
      failed: (error) => this.#result.reject(error),
    });
  }

  async result(): Promise<Outcome<WriteResponse, Problem>> {
    const { deployment, epoch, spec, left } = this.#request;
    const random = Buffer.from(this.#ports.entropy.bytes(4)).toString("hex");
    const { namespace, name } = spec;
    const ancestry = left === undefined ? {} : { ancestry: ancestryAfter(left.state, left.fork) };
    const declaration = this.#declaration();
    this.#driver.feed({
      kind: "declared",
      deployment,
      namespace,
      name,
      epoch,
      series: left?.state.series ?? this.#request.series,
      priorLine: left?.state.priorLine ?? this.#request.priorLine,
      random,
      isExclusive: spec.guarantee === "exclusive",
      ...ancestry,
      ...declaration,
      ...documentNameField(spec),
    });
    return this.#result.promise;
  }

  /**
   * Returns the spec to store in the cohort record. If the cohort has only one voter and loses it, the
   * deployment can be recovered from that record.
   */
  #declaration(): { readonly declaration?: RecordDeclaration } {
    const { spec, templateHash, left, pins = [], isUnconfirmed } = this.#request;
    const first = { specVersion: 1, declaredMs: this.#ports.clock.wallMs() };
    const declaration =
      left === undefined
        ? declarationIfSmall({ spec, templateHash, pins, ...first, ...omitUndefined({ isUnconfirmed }) })
        : declarationFromState(left.state);
    return declaration === undefined ? {} : { declaration };
  }

  async #runEffect(effect: RoleEffect): Promise<void> {
    switch (effect.kind) {
      case "call":
        return this.#requestOffers(effect.isAgain);
      case "admit":
        return this.#admit();
      case "found":
        return this.#bootstrapCohort(effect);
      case "award":
        return this.#award();
      case "lead":
        return this.#lead(effect.node);
      case "accept":
        return this.#result.resolve(ok(this.#accepted(effect.record)));
      case "refuse":
        return this.#refuse(effect.obstacle);
    }
  }

  async #requestOffers(isAgain: boolean): Promise<void> {
    const { deployment, spec } = this.#request;
    const pendingOffers = isAgain ? undefined : this.#request.offerResults;
    const { directory, discovery } = this.#ports;
    const isFull = discovery.isPartial
      ? await directory.queryIsFull(spec.namespace)
      : directory.isFull(spec.namespace);
    if (isFull) return this.#object(namespaceFullProblem(spec));
    const offerResults = await (pendingOffers ?? requestOffers(this.#ports, deployment, spec, isAgain));
    const first = await initialPlacement(this.#ports, this.#request, offerResults);
    this.#offerResults = offerResults;
    this.#members = discovery.isPartial ? offerResults.members : discovery.sample();
    this.#first = first;
    const nodes = this.#dependableFirst(
      this.#withoutLeaving(this.#withProtocolSupport(offerResults.respondents)),
    );
    const isPlaceable =
      first.placeable > 0 ||
      isStopped(spec) ||
      first.mayWait ||
      (await mayWaitForMachine(this.#ports.directory, spec, offerResults));
    const votersMax = votersTarget(nodes.length, spec.replicas);
    // The lineage with more participants wins (rule F3), but a side that is cut off samples as many as the rest.
    const participants = discovery.isIsolated ? nodes.slice(0, votersMax) : nodes;
    this.#driver.feed({ kind: "volunteers", nodes: participants, votersMax, isPlaceable });
  }

  /**
   * Filters out nodes whose release is too old for the spec. Such a node may have joined since the deployment
   * was first declared.
   */
  #withProtocolSupport(nodes: readonly NodeId[]): readonly NodeId[] {
    const { spec, left } = this.#request;
    const version = left === undefined ? protocolOfSpec(spec) : protocolOfState(left.state);
    const behind = this.#members.filter(({ meta }) => isBehind(meta.protocolVersions[1], version));
    return nodes.filter((node) => !behind.some(({ id }) => id === node));
  }

  /**
   * Filters out nodes that are leaving the fleet, unless no others remain. A leaving node does not wait for
   * this bootstrap, so it may be gone before the cohort can replace it as a voter.
   */
  #withoutLeaving(nodes: readonly NodeId[]): readonly NodeId[] {
    const leaving = this.#members.filter(({ meta }) => meta.condition === "leaving");
    const withoutLeaving = nodes.filter((node) => !leaving.some(({ id }) => id === node));
    return withoutLeaving.length > 0 ? withoutLeaving : nodes;
  }

  /** Moves unreliable nodes to the end, followed by outbound-only nodes, whose votes depend on their relays. */
  #dependableFirst(nodes: readonly NodeId[]): readonly NodeId[] {
    const ranks = new Map(
      this.#members.map(({ id, meta }) => [
        id,
        2 * Number(meta.relays !== undefined) + Number(isUnreliable(meta.outages)),
      ]),
    );
    return nodes.toSorted((a, b) => (ranks.get(a) ?? 0) - (ranks.get(b) ?? 0));
  }

  async #admit(): Promise<void> {
    const { isOpen = false, left, spec, deadline } = this.#request;
    // Admission may create the namespace. A recovered cohort's namespace exists already.
    await deadline?.beginWrite();
    const objection =
      left === undefined ? await this.#ports.namespaces.admit(spec.namespace, { isOpen }) : undefined;
    await deadline?.beginWrite();
    if (objection === undefined) this.#driver.feed({ kind: "admitted" });
    else this.#object(objection);
  }

  #object(objection: Problem): void {
    this.#objection = objection;
    this.#driver.feed({ kind: "objected" });
  }

  /** Sends the same initial state to all voters: first to the others, then to this node. */
  #bootstrapCohort({ record, lead, nodes }: Extract<RoleEffect, { kind: "found" }>): void {
    const { peers, clock, logger } = this.#ports;
    const first = defined(this.#first, "the initial placement");
    this.#initialState ??= initialState(record, this.#request, first, { lead, atMs: clock.wallMs() });
    const request = { charter: record, snapshot: this.#initialState.snapshot, lead };
    const timeoutMs = bootstrapTimeoutMs + documentTransferMs(this.#request.spec.template);
    const calls = peers.callEach(nodes, methods.found, request, timeoutMs);
    for (const [at, node] of nodes.entries())
      defined(calls[at], "a call for each node").then(
        () => this.#driver.feed({ kind: "durable", node }),
        (error: unknown) => {
          logger.debug("a voter failed to persist a new cohort", { node, error: String(error) });
          const reason = errorMessage(error);
          this.#driver.feed({ kind: "not-durable", node, reason });
        },
      );
  }

  /** Sends the first awards early, on behalf of the cohort's first leader. */
  #award(): void {
    const { peers, cohortMembers, logger } = this.#ports;
    // In a recovery, the new leader takes care of the existing promises.
    if (this.#request.left !== undefined) return;
    const { state, record } = defined(this.#initialState, "the initial state");
    const { group, deployment, epoch, founder, voters } = record;
    const { place, sleep } = state.spec;
    const cohort = {
      group,
      deployment,
      epoch,
      founder,
      term: bootstrapTerm,
      voters,
      ...omitUndefined({ place, sleep, private: state.spec.private, exposure: exposureForNodes(state.spec) }),
    };
    for (const [node, promises] of firstAwards(state))
      peers
        .call(node, methods.award, { cohort, promises }, bootstrapTimeoutMs)
        .then(async (results) => {
          // The leader learns of an admitted replica from its first status report.
          if (results.some(({ refusal }) => refusal !== undefined))
            (await cohortMembers.joined(group))?.feed({ kind: "award-answer", node, results });
        })
        .catch((error: unknown) => {
          logger.debug("failed to send an initial award", { node, error: String(error) });
        });
  }

  #lead(node: NodeId): void {
    const { peers, cohortMembers, logger } = this.#ports;
    const { state, record } = defined(this.#initialState, "the initial state");
    const { group } = record;
    if (node === peers.self) return cohortMembers.lead(group, state.promises.size < state.spec.replicas);
    peers.call(node, methods.lead, { group }, bootstrapTimeoutMs).catch((error: unknown) => {
      // If this call is lost, the voters elect a leader themselves shortly afterwards.
      logger.debug("failed to reach the first leader", { node, error: String(error) });
    });
  }

  #accepted({ voters }: CohortRecord): WriteResponse {
    const { deployment, spec, templateHash, epoch, isUnconfirmed } = this.#request;
    const { placeable, isWaiting } = defined(this.#first, "the initial placement");
    const known = this.#ports.fleet();
    // Voters outside a partial view have just responded to the request for offers.
    const fleet = fleetOf(known);
    const outside = this.#members
      .filter(({ id }) => voters.includes(id) && isUnknown(fleet, id))
      .map(({ id, name, meta }) => ({ id, name, ...placementHintsOf(meta) }));
    const notes = [
      ...toleranceNotes(voters, fleetOf({ ...known, alive: [...known.alive, ...outside] }), spec),
    ];
    if (placeable < spec.replicas && !isWaiting)
      notes.push(
        waitingNote(this.#ports.policy, this.#request, placeable, defined(this.#offerResults, "volunteers")),
      );
    const response = { deployment, templateHash, desired: spec.replicas, changed: true, epoch, index: 1 };
    return { ...response, notes, ...omitUndefined({ isUnconfirmed }) };
  }

  #refuse(obstacle: BootstrapFailure): void {
    this.#driver.close();
    const { directoryError } = this.#driver;
    // A voter that misses the rollback may finish the bootstrap (rule F6), unless a rival was first.
    const isInDoubt =
      this.#initialState !== undefined && (obstacle.kind !== "rival" || obstacle.isLater === true);
    const marked = (problem: Problem): Problem => (isInDoubt ? withUnknownOutcome(problem) : problem);
    if (obstacle.kind === "unanswered" && directoryError !== undefined)
      return this.#result.reject(
        directoryError instanceof ProblemError
          ? new ProblemError(marked(directoryError.problem))
          : directoryError,
      );
    this.#result.resolve(refused(marked(this.#problemOf(obstacle))));
  }

  #problemOf(obstacle: BootstrapFailure): Problem {
    if (obstacle.kind === "objection") return defined(this.#objection, "an objection");
    if (obstacle.kind === "unwitnessed") {
      const { spec, deployment } = this.#request;
      if (obstacle.silent.includes(deployment)) return unreachableDirectory;
      return unwitnessedProblem(spec, obstacle.silent, this.#driver.witnesses);
    }
    if (obstacle.kind === "nobody") return noResponseProblem(this.#request.spec, this.#offerResults?.failure);
    if (obstacle.kind !== "unplaceable") return bootstrapProblem(this.#request.spec, obstacle);
    return unplaceableProblem(this.#ports.policy, this.#request, defined(this.#offerResults, "volunteers"));
  }
}
