/**
 * Both sides of the RPC that asks whether the ancestor of a recovered cohort has kept its quorum. Until such an
 * ancestor has raised its epoch, the directory names the cohort that is going to lose (rule R4 in
 * docs/internals/protocols/bootstrap.md).
 */
import {
  Absences,
  descendantsOf,
  hasKeptQuorum,
  type Descendant,
} from "../../core/bootstrap/recovery/kept-quorum.ts";
import { usesLeases } from "../../core/cohort/leader/leases.ts";
import type { Members } from "../../core/cohort/messages.ts";
import type { Instant } from "../../core/machine.ts";
import { branchOf } from "../../model/cohort/ancestry.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../model/ids.ts";
import { keepNewest } from "../../model/keep-newest.ts";
import type { Clock } from "../../ports/clock.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import type { CohortMembers } from "../cohorts/cohort-members.ts";
import { pollTimeoutMs } from "../cohorts/routing/poll-voters.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Peers } from "../peers/peers.ts";
import { newestOf } from "./recovery-inputs.ts";

export interface AncestorsPorts {
  readonly clock: Clock;
  readonly peers: Peers;
  readonly cohortMembers: Pick<CohortMembers, "get">;
  readonly discovery: Pick<Discovery, "known">;
}

const formerVotersMax = 10_000;

export class Ancestors {
  readonly #ports: AncestorsPorts;
  readonly #absences = new Absences();
  readonly #queriedAt = new WeakMap<CohortMember, Map<NodeId, Instant>>();
  /** The voters that have dropped their member of an ancestor, as `group/node`. They are not asked again. */
  readonly #formerVoters = new Set<string>();

  constructor(ports: AncestorsPorts) {
    this.#ports = ports;
    ports.peers.handle(methods.keptQuorum, (_from, descendant) => {
      const member = ports.cohortMembers.get(descendant.ancestor.group);
      if (member === undefined) return { kind: "unknown-group" } as const;
      return this.#hasKeptQuorum(member, descendant)
        ? ({ kind: "kept", charter: member.record } as const)
        : ({ kind: "unproven" } as const);
    });
  }

  fleetChanged({ alive, suspect, dead }: Members): void {
    const up = [...alive, ...suspect].map(({ id }) => id);
    const lost = dead.map(({ id }) => id);
    this.#absences.update(up, lost, this.#ports.clock.now());
  }

  hasSeenDie(node: NodeId): boolean {
    return this.#absences.of(node)?.to === Infinity;
  }

  /** Records that `node` has read the member's log, and so may recover the cohort with this member's consent. */
  queried(member: CohortMember, node: NodeId): void {
    const times = this.#queriedAt.get(member) ?? new Map<NodeId, Instant>();
    this.#queriedAt.set(member, times.set(node, this.#ports.clock.now()));
  }

  /** Returns the record of the ancestor that has kept its quorum, if a live voter knows of one. Never rejects. */
  async withQuorum(cohort: CohortRecord): Promise<CohortRecord | undefined> {
    for (const descendant of descendantsOf(cohort)) {
      const { ancestor } = descendant;
      const responses = (ancestor.voters ?? [])
        .filter((node) => !this.#formerVoters.has(`${ancestor.group}/${node}`))
        .filter((node) => this.#ports.discovery.known(node)?.status === "alive")
        .map(async (node) => (await this.ask(node, descendant)) ?? Promise.reject());
      // A stalled voter must not delay the request.
      const record = responses.length === 0 ? undefined : await Promise.any(responses).catch(() => undefined);
      if (record !== undefined) return record;
    }
    return undefined;
  }

  /** Returns the ancestor's record if its member on `node` has kept the quorum. Never rejects. */
  async ask(node: NodeId, descendant: Descendant): Promise<CohortRecord | undefined> {
    const response = await this.#ports.peers
      .call(node, methods.keptQuorum, descendant, pollTimeoutMs)
      .catch(() => undefined);
    if (response?.kind === "unknown-group") this.#rememberFormerVoter(descendant.ancestor.group, node);
    return response?.kind === "kept" ? response.charter : undefined;
  }

  #rememberFormerVoter(group: GroupId, node: NodeId): void {
    this.#formerVoters.add(`${group}/${node}`);
    keepNewest(this.#formerVoters, formerVotersMax, () => false);
  }

  #hasKeptQuorum(member: CohortMember, descendant: Descendant): boolean {
    const { state, standing, isCurrentLeader } = member;
    if (state === undefined || standing.kind === "yielding" || standing.kind === "set-aside") return false;
    // With replicated volumes, a user has chosen the descendant's copy.
    if (state.spec.template.copies !== undefined) return false;
    const evidence = {
      isCurrentLeader,
      ledAt: member.peers.ledAt,
      specVersion: branchOf(newestOf(member) ?? state).specVersion,
      isExclusive: usesLeases(state),
      absence: this.#absences.of(descendant.founder),
      queriedAt: this.#queriedAt.get(member)?.get(descendant.founder),
    };
    return hasKeptQuorum(evidence, descendant, this.#ports.clock.now());
  }
}
