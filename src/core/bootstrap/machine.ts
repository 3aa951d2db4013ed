/**
 * State machine that bootstraps one cohort: it claims the name, publishes the cohort record, and then
 * starts the cohort or rolls the cohort back. The state machine runs on the bootstrap node, which received
 * the create request. If that node never confirms the cohort, the leader that the voters elect runs another
 * instance. The voter's side is in voter.ts.
 *
 * The rules F1 to F10 are in docs/internals/protocols/bootstrap.md. This file implements F1 to F4, F6, F7, F10
 * and F12.
 */
import { assert, defined, unreachable } from "../../model/assert.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { groupIdOf, type NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Instant, Machine } from "../machine.ts";
import {
  bootstrapDefaults,
  type Claim,
  type Declared,
  type BootstrapEffect,
  type BootstrapInput,
  type BootstrapOptions,
  type BootstrapFailure,
} from "./protocol.ts";
import {
  hasEarlierRival,
  knownCohorts,
  missingWitnesses,
  obstacleIn,
  type WitnessResult,
} from "./witnesses.ts";

type InputOf<Kind extends BootstrapInput["kind"]> = Extract<BootstrapInput, { readonly kind: Kind }>;

/** A planned cohort that has not been persisted yet. */
interface Draft {
  readonly record: CohortRecord;
  readonly lead: NodeId;
}

/**
 * The stage in which the bootstrap node waits, in parallel, for the voters' disk writes and for the
 * directory's response.
 */
interface Establishing {
  readonly kind: "establishing";
  readonly record: CohortRecord;
  readonly lead: NodeId;
  readonly durable: Set<NodeId>;
  readonly failures: string[];
  /**
   * Time for this node's own disk write, which follows the requests to the other voters. See `#establish`.
   */
  ownAt: Instant | undefined;
  claimed: InputOf<"claimed"> | undefined;
}

type Stage =
  | { readonly kind: "idle" | "over" }
  | { readonly kind: "calling"; readonly isAgain: boolean }
  | { readonly kind: "searching"; readonly endsAt: Instant | undefined }
  | ({ readonly kind: "witnessing" | "admitting" | "reserving" } & Draft)
  | Establishing
  /**
   * An elected leader is querying the witnesses (`hearing`) or the directory nodes (`claiming`). `againAt` is
   * the time of the next retry.
   */
  | {
      readonly kind: "hearing" | "claiming";
      readonly record: CohortRecord;
      readonly againAt: Instant | undefined;
    }
  | { readonly kind: "publishing"; readonly record: CohortRecord; readonly lead: NodeId }
  /**
   * The client gets its response in this step. The cohort starts in the next step, so that the response is
   * sent first.
   */
  | { readonly kind: "accepted"; readonly lead: NodeId; readonly at: Instant };

/** The highest number of participating nodes that a lineage id can encode. */
const participantsMax = 15;

export class BootstrapMachine implements Machine<BootstrapInput, BootstrapEffect> {
  readonly #self: NodeId;
  readonly #options: BootstrapOptions;
  #stage: Stage = { kind: "idle" };
  /** Set on the bootstrap node. */
  #declared: Declared | undefined;
  /** Set on an elected leader. */
  #elected: CohortRecord | undefined;
  /**
   * True for the creation of an exclusive deployment. A recovery after quorum loss needs no witnesses: they may
   * be among the lost nodes, and only a user can start the recovery of an exclusive deployment.
   */
  #needsWitnesses = false;
  #effects: BootstrapEffect[] = [];

  constructor(self: NodeId, options: BootstrapOptions = bootstrapDefaults) {
    this.#self = self;
    this.#options = options;
  }

  step(input: BootstrapInput, now: Instant): readonly BootstrapEffect[] {
    this.#handle(input, now);
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  deadline(): Instant | undefined {
    const stage = this.#stage;
    if (stage.kind === "searching") return stage.endsAt;
    if (stage.kind === "establishing") return stage.ownAt;
    if (stage.kind === "hearing" || stage.kind === "claiming") return stage.againAt;
    return stage.kind === "accepted" ? stage.at : undefined;
  }

  #handle(input: BootstrapInput, now: Instant): void {
    const stage = this.#stage;
    switch (input.kind) {
      case "declared":
        assert(stage.kind === "idle", "a bootstrap machine is used only once");
        this.#declared = input;
        this.#needsWitnesses = input.isExclusive && input.ancestry === undefined;
        return this.#search(now + this.#options.searchMs);
      case "elected":
        assert(stage.kind === "idle", "a bootstrap machine is used only once");
        this.#elected = input.record;
        this.#needsWitnesses = input.isExclusive && input.record.ancestry === undefined;
        return input.isExclusive ? this.#queryWitnesses(input.record) : this.#search(undefined);
      case "fleet-met":
        if (stage.kind === "searching") this.#onFleetReached();
        return;
      case "volunteers":
        if (stage.kind !== "calling") return;
        // Retry once (rule F4). All offers can be late together if every node is busy with the same slow
        // work, or if this node stalled.
        return input.nodes.length === 0 && !stage.isAgain ? this.#requestOffers(true) : this.#choose(input);
      case "witnessed":
        if (stage.kind === "witnessing") this.#onWitnesses(stage, input);
        else if (stage.kind === "hearing") this.#onWitnessesAsLeader(stage.record, input, now);
        else if (stage.kind === "reserving") this.#onReserved(stage, input, now);
        return;
      case "admitted":
        if (stage.kind === "admitting") this.#establish(stage, now);
        return;
      case "objected":
        if (stage.kind === "calling" || stage.kind === "admitting") this.#refuse({ kind: "objection" });
        return;
      case "durable":
      case "not-durable":
        if (stage.kind === "establishing") this.#count(stage, input, now);
        return;
      case "claimed":
        return this.#claimed(input, now);
      case "record-seen":
        if (stage.kind === "publishing") this.#published(stage, input.record, now);
        return;
      case "timeout":
        return this.#tick(now);
      default:
        return unreachable(input);
    }
  }

  #tick(now: Instant): void {
    const stage = this.#stage;
    if (now < (this.deadline() ?? Infinity)) return;
    if (stage.kind === "searching") this.#refuse({ kind: "no-fleet" });
    else if (stage.kind === "hearing") this.#queryWitnesses(stage.record);
    else if (stage.kind === "claiming") this.#claim(stage.record);
    else if (stage.kind === "accepted") {
      this.#stage = { kind: "over" };
      this.#begin(stage.lead);
    } else if (stage.kind === "establishing") {
      const { record, lead } = stage;
      stage.ownAt = undefined;
      this.#effects.push({ kind: "found", record, lead, nodes: [this.#self] });
      this.#decide(stage, now);
    }
  }

  /**
   * F7: waits for contact with the fleet. Directory nodes are chosen from the known live nodes, so an
   * isolated node could miss an existing deployment.
   */
  #search(endsAt: Instant | undefined): void {
    this.#stage = { kind: "searching", endsAt };
    this.#effects.push({ kind: "search" });
  }

  #onFleetReached(): void {
    if (this.#elected !== undefined) return this.#claim(this.#elected);
    this.#requestOffers(false);
  }

  #requestOffers(isAgain: boolean): void {
    this.#stage = { kind: "calling", isAgain };
    this.#effects.push({ kind: "call", isAgain });
  }

  #choose({ nodes, votersMax, isPlaceable }: InputOf<"volunteers">): void {
    const voters = nodes.slice(0, votersMax).toSorted();
    const [first] = nodes;
    // A bootstrap needs at least one voter and a node that can run a replica (rule F4).
    if (first === undefined || voters.length === 0) return this.#refuse({ kind: "nobody" });
    if (!isPlaceable) return this.#refuse({ kind: "unplaceable" });
    const record = this.#cohortRecordOf(voters, nodes.length);
    const lead = voters.includes(this.#self) ? this.#self : first;
    if (!this.#needsWitnesses) return this.#admit({ record, lead });
    this.#stage = { kind: "witnessing", record, lead };
    this.#effects.push({ kind: "ask-witnesses", deployment: record.deployment });
  }

  /**
   * Refuses an exclusive deployment if a node knows a cohort for it, or if no majority of the witnesses
   * responded (rule F10).
   */
  #onWitnesses(draft: Draft, result: WitnessResult): void {
    if (knownCohorts(result.responses).length > 0) return this.#refuse({ kind: "exists" });
    const obstacle = obstacleIn(result, this.#options.witnesses);
    if (obstacle === undefined) this.#admit(draft);
    else this.#refuse(obstacle);
  }

  #admit({ record, lead }: Draft): void {
    this.#stage = { kind: "admitting", record, lead };
    this.#effects.push({ kind: "admit" });
  }

  #queryWitnesses(record: CohortRecord): void {
    this.#stage = { kind: "hearing", record, againAt: undefined };
    this.#effects.push({ kind: "ask-witnesses", deployment: record.deployment });
  }

  /**
   * Runs the witness check (rule F10) on an elected leader. The leader needs the same majority of witnesses
   * as the bootstrap node did, because the cohort has not started any replica yet.
   */
  #onWitnessesAsLeader(record: CohortRecord, result: WitnessResult, now: Instant): void {
    if (hasEarlierRival(record, knownCohorts(result.responses)))
      return this.#rollBack(record, { kind: "rival" });
    if (this.#needsWitnesses && missingWitnesses(result, this.#options.witnesses).length > 0)
      this.#stage = { kind: "hearing", record, againAt: now + this.#options.retryDelayMs };
    else this.#search(undefined);
  }

  /**
   * Builds the cohort record. The first digit of the lineage ID encodes the number of participating nodes,
   * so that the larger side of a partition wins if both sides bootstrap the deployment (rule F3).
   */
  #cohortRecordOf(voters: readonly NodeId[], participants: number): CohortRecord {
    const declared = defined(this.#declared, "a declaration");
    const { deployment, namespace, name, epoch, random, ancestry, declaration, priorLine } = declared;
    const lineage =
      (participantsMax - Math.min(participants, participantsMax)).toString(16) + random.slice(1);
    const group = groupIdOf(deployment, epoch, lineage);
    const founder = this.#self;
    const series = declared.series === "new" ? [group] : declared.series;
    return {
      deployment,
      namespace,
      name,
      group,
      epoch,
      founder,
      voters,
      deleted: false,
      // Equals the record version that the cohort's first leader will compute.
      version: 1 + (declaration?.specVersion ?? 0),
      ...omitUndefined({ series, priorLine, ancestry, declaration, documentName: declared.documentName }),
    };
  }

  /**
   * Claims the name at the directory nodes and asks the voters to persist the cohort. Without a claim, a
   * concurrent bootstrap from a node with a lower ID could displace a cohort that was already acknowledged to
   * the user.
   *
   * The claim is sent first, because the requests to the voters take longer. This node writes to its own disk
   * last, because a node receives no messages during its fsync.
   */
  #establish({ record, lead }: Draft, now: Instant): void {
    const others = record.voters.filter((node) => node !== this.#self);
    const isVoter = others.length < record.voters.length;
    const nodes = others.length > 0 ? others : record.voters;
    const ownAt = isVoter && others.length > 0 ? now : undefined;
    this.#stage = {
      kind: "establishing",
      record,
      lead,
      durable: new Set(),
      failures: [],
      ownAt,
      claimed: undefined,
    };
    this.#effects.push({ kind: "claim", record }, { kind: "found", record, lead, nodes });
  }

  #count(stage: Establishing, input: InputOf<"durable" | "not-durable">, now: Instant): void {
    if (input.kind === "durable") stage.durable.add(input.node);
    else stage.failures.push(input.reason);
    this.#decide(stage, now);
  }

  #claimed(input: InputOf<"claimed">, now: Instant): void {
    const stage = this.#stage;
    if (stage.kind === "establishing") {
      stage.claimed = input;
      this.#decide(stage, now);
    } else if (stage.kind === "claiming") this.#onClaimResult(stage.record, this.#self, input.claim, now);
  }

  /**
   * Decides the outcome once the directory has responded and either a majority of the voters has persisted
   * the cohort or all have responded.
   */
  #decide(stage: Establishing, now: Instant): void {
    const { record, lead, claimed, durable, failures, ownAt } = stage;
    const voters = record.voters.length;
    const isMajority = durable.size > voters / 2;
    if (claimed === undefined || ownAt !== undefined) return;
    if (!isMajority && durable.size + failures.length < voters) return;
    // Roll back unless a majority of the voters has persisted the cohort (rules F1 and F4).
    if (!isMajority) {
      const [reason] = failures;
      return this.#rollBack(record, { kind: "no-quorum", durable: durable.size, voters, reason });
    }
    const { claim, alive, suspect } = claimed;
    const isFirst = claim?.record.group === record.group;
    const isKnownToAll = suspect.length === 0 && alive.every((node) => record.voters.includes(node));
    // F9: without a record, the voters take this node's lack of the snapshot for a rollback.
    if (!isFirst || !claim.isCertain || !isKnownToAll || !durable.has(this.#self) || this.#needsWitnesses)
      return this.#onClaimResult(record, lead, claim, now);
    // Every directory node granted the claim, so no other record can win. Every live node is a voter, so none
    // needs the directory to find this cohort. The leader can therefore publish the record later (rule F2).
    this.#stage = { kind: "accepted", lead, at: now };
    this.#effects.push({ kind: "accept", record });
  }

  /**
   * F6: an elected leader repeats the bootstrap node's claim, because it does not know how far that node got.
   */
  #claim(record: CohortRecord): void {
    this.#stage = { kind: "claiming", record, againAt: undefined };
    this.#effects.push({ kind: "claim", record });
  }

  /** Publishes, rolls back or retries, depending on the result of the claim. */
  #onClaimResult(record: CohortRecord, lead: NodeId, claim: Claim | undefined, now: Instant): void {
    if (claim?.record.group === record.group) {
      if (this.#needsWitnesses && !claim.isPublished) this.#reserve({ record, lead });
      else this.#publish({ record, lead });
    } else if (claim !== undefined && this.#isFinal(claim)) this.#loseTo(claim.record, record);
    else if (this.#elected === undefined) this.#rollBack(record, { kind: "unanswered" });
    else if (claim === undefined || !this.#needsWitnesses) this.#scheduleRetry(record, now);
    else this.#letClaimsExpire(record, now);
  }

  /**
   * F12: this cohort's reservation may block the winner of the claim. The winner takes over the expired claims
   * at its next attempt, which makes its victory final.
   */
  #letClaimsExpire(record: CohortRecord, now: Instant): void {
    this.#scheduleRetry(record, now + this.#options.claimMs + this.#options.retryDelayMs);
  }

  #reserve({ record, lead }: Draft): void {
    this.#stage = { kind: "reserving", record, lead };
    this.#effects.push({ kind: "reserve", record });
  }

  /**
   * F12: publishes only if a quorum has stored the reservation, and no other reservation is in force. An elected
   * leader starts again with the claim, which ends one of two cohorts that wait for each other.
   */
  #onReserved(draft: Draft, result: WitnessResult, now: Instant): void {
    const { record } = draft;
    if (hasEarlierRival(record, knownCohorts(result.responses)))
      return this.#rollBack(record, { kind: "rival" });
    const obstacle = obstacleIn(result, this.#options.witnesses);
    if (obstacle === undefined) this.#publish(draft);
    else if (this.#elected === undefined) this.#rollBack(record, obstacle);
    else this.#scheduleRetry(record, now);
  }

  #publish({ record, lead }: Draft): void {
    this.#stage = { kind: "publishing", record, lead };
    this.#effects.push({ kind: "publish", record });
  }

  /**
   * F6: a rival's reservations on only some directory nodes do not end an elected leader's bootstrap. The
   * bootstrap node may have counted more responses and won, and its record would then name a cohort without members.
   */
  #isFinal({ isCertain, isPublished }: Claim): boolean {
    return this.#elected === undefined || isCertain || isPublished;
  }

  #published(
    { record, lead }: Extract<Stage, { readonly kind: "publishing" }>,
    seen: CohortRecord | undefined,
    now: Instant,
  ): void {
    if (seen === undefined) {
      // The directory nodes may have stored the record. The bootstrap node cannot know, and leaves the
      // decision to the leader that the voters elect.
      if (this.#elected === undefined) this.#refuse({ kind: "unanswered" });
      else this.#scheduleRetry(record, now);
    } else if (seen.group === record.group) {
      this.#stage = { kind: "over" };
      this.#begin(lead);
      this.#effects.push({ kind: "accept", record });
    } else this.#loseTo(seen, record);
  }

  #scheduleRetry(record: CohortRecord, now: Instant): void {
    this.#stage = { kind: "claiming", record, againAt: now + this.#options.retryDelayMs };
  }

  /**
   * Starts the cohort. If this node will lead, the first awards are sent before the first log entries are
   * durable. The leader resends an award unless a status report or a refusal arrives.
   */
  #begin(lead: NodeId): void {
    if (lead === this.#self && this.#elected === undefined) this.#effects.push({ kind: "award" });
    this.#effects.push({ kind: "lead", node: lead });
  }

  #loseTo(winner: CohortRecord, record: CohortRecord): void {
    this.#rollBack(record, { kind: "rival", isLater: winner.epoch > record.epoch });
  }

  #rollBack(record: CohortRecord, obstacle: BootstrapFailure): void {
    this.#effects.push({ kind: "abandon", record });
    this.#refuse(obstacle);
  }

  #refuse(obstacle: BootstrapFailure): void {
    this.#stage = { kind: "over" };
    this.#effects.push({ kind: "refuse", obstacle });
  }
}
