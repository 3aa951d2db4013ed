/**
 * Reading of a deployment's state from its leader, or else from this node's cohort member. If neither is
 * available, the state is unknown.
 */
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { CohortView, DeploymentView } from "../../../model/views.ts";
import type { Clock } from "../../../ports/clock.ts";
import { requestView } from "../../cohorts/routing/view-request.ts";
import type { CohortMembers } from "../../cohorts/cohort-members.ts";
import { memberFreshness, unknownDeployment } from "../../cohorts/routing/no-leader.ts";
import { callLeader, callLeaderForUser } from "../../cohorts/routing/leader-route.ts";
import { cohortView, deploymentView, mayRespond } from "../../cohorts/views/deployment-views.ts";
import type { Peers } from "../../peers/peers.ts";
import { noLeader } from "./no-leader.ts";
import { locatedView, type LocatingPorts } from "../../cohorts/views/located-view.ts";

export interface DeploymentReadsPorts extends LocatingPorts {
  readonly clock: Clock;
  readonly peers: Peers;
  readonly cohortMembers: Pick<CohortMembers, "get">;
}

type Subject = "deployment" | "cohort";

const readDeadlineMs = 400;

export class DeploymentReads {
  readonly #ports: DeploymentReadsPorts;

  constructor(ports: DeploymentReadsPorts) {
    this.#ports = ports;
  }

  /** Returns the leader's confirmed view, or undefined if no leader responds within the read deadline. */
  async fromLeader<What extends Subject>(record: CohortRecord, what: What) {
    const deadline = this.#ports.clock.now() + readDeadlineMs;
    const response = await callLeader(this.#ports, record, deadline, this.#query(record, what));
    return response.ok ? response.value : undefined;
  }

  /** Waits for the leader's view as long as a write waits for the leader. */
  awaitLeader(record: CohortRecord) {
    return callLeaderForUser(this.#ports, record, this.#query(record, "deployment"));
  }

  async read(record: CohortRecord): Promise<ListedDeployment> {
    return (await this.fromLeader(record, "deployment")) ?? this.#withoutLeader(record);
  }

  /** Like `read`, but waits through an election or a short stall of the leader. */
  async readAwaitingLeader(record: CohortRecord): Promise<ListedDeployment> {
    const response = await this.awaitLeader(record);
    return response.ok ? response.value : this.#withoutLeader(record);
  }

  /**
   * Reads a deployment whose cohort record is marked as deleted (a tombstone). The tombstone is written
   * before the containers stop, so containers may still run even if no leader responds. Returns undefined
   * once no live voter knows the Raft group.
   */
  async readDeleted(record: CohortRecord): Promise<ListedDeployment | undefined> {
    const { peers } = this.#ports;
    const known = (await this.fromLeader(record, "deployment")) ?? this.#fromMember(record);
    if (known !== undefined) return known;
    const query = this.#query(record, "deployment");
    const view = await locatedView(this.#ports, record.voters);
    const live = record.voters.filter((node) => mayRespond(view, node) || view.failed.includes(node));
    const responses = await Promise.all(live.map((node) => query(node, readDeadlineMs + peers.leewayMs)));
    if (responses.every(({ kind }) => kind === "unknown-group")) return undefined;
    return responses.find((response) => response.kind === "done")?.value ?? this.#withoutLeader(record);
  }

  /** Returns the leader's view of the cohort, or else the view of this node's cohort member. */
  async readCohort(record: CohortRecord): Promise<Outcome<CohortView, Problem>> {
    const { cohortMembers, peers, view } = this.#ports;
    const fromLeader = await this.fromLeader(record, "cohort");
    if (fromLeader !== undefined) return ok(fromLeader);
    const member = cohortMembers.get(record.group);
    if (member?.state === undefined) return refused(await noLeader(this.#ports, record));
    return ok(
      cohortView(member.state, member.status(), view, memberFreshness(peers.self, member.state.index)),
    );
  }

  async #withoutLeader(record: CohortRecord): Promise<ListedDeployment> {
    return (
      this.#fromMember(record) ??
      unknownDeployment(record, this.#ports.peers.self, await locatedView(this.#ports, record.voters))
    );
  }

  #fromMember({ group }: CohortRecord): DeploymentView | undefined {
    const { cohortMembers, peers, view } = this.#ports;
    const state = cohortMembers.get(group)?.state;
    return state && deploymentView(state, view, undefined, memberFreshness(peers.self, state.index));
  }

  #query<What extends Subject>({ group }: CohortRecord, what: What) {
    return (node: NodeId, timeoutMs: number) =>
      requestView(this.#ports.peers, node, { group, what, isConfirmed: true }, timeoutMs).catch(
        (error: unknown) => ({
          kind: "failed" as const,
          reason: String(error),
        }),
      );
  }
}
