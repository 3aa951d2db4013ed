/** Requests that make a given node leave the fleet. */
import type { FleetApi, LeaveOptions } from "../../../api/fleet.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Membership } from "../../fleet/membership/membership.ts";
import { findMember, type RunOnNodePorts } from "../../fleet/node-settings/run-on-node.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import type { WaitingClient } from "../../../api/writes.ts";
import { checkClient, mayBeApplied } from "../../peers/deadlines.ts";

export interface LeaveRequestsPorts extends RunOnNodePorts {
  readonly membership: Pick<Membership, "record">;
  readonly discovery: Discovery;
  readonly clock: Clock;
  readonly down: FleetApi["down"];
}

const leaveTimeoutMs = 120_000;
/** How long the news of the departure may take after the connection has closed. */
const gossipDelayMs = 5_000;
const pollIntervalMs = 100;

export class LeaveRequests {
  readonly #ports: LeaveRequestsPorts;
  /** The departure in progress, which a repeated request joins. */
  #leaving: Promise<unknown> | undefined;
  #requestCount = 0;

  constructor(ports: LeaveRequestsPorts) {
    this.#ports = ports;
    ports.peers.handle(methods.leave, async (_from, options) => {
      try {
        await this.#leaveHere(options);
        return {};
      } catch (error) {
        if (error instanceof ProblemError) return { problem: error.problem };
        throw error;
      }
    });
  }

  async leave(wanted: string, { isGivenUp, ...options }: LeaveOptions & WaitingClient): Promise<void> {
    const { discovery, membership, peers, clock } = this.#ports;
    const found = await findMember(discovery, wanted);
    if (!found.ok) throw new ProblemError(found.error);
    const { id, name } = found.value;
    await checkClient({ isGivenUp });
    if (id === peers.self) return this.#leaveHere(options);
    // A node that leaves closes its transport before it can respond. Success therefore shows in the member list.
    let failure: { readonly problem: Problem; readonly at: number } | undefined;
    const unconfirmed = (cause: string, mayBeLeaving: boolean): void => {
      const message = `${name} has not confirmed that it left the fleet: ${cause}`;
      const advice: Pick<Problem, "next" | "isOutcomeUnknown"> = mayBeLeaving
        ? {
            next: "the node may still be leaving, so check its status before you try again",
            isOutcomeUnknown: true,
          }
        : { next: "try again when the node is up" };
      failure = { problem: { code: "unreachable", message, ...advice }, at: clock.now() + gossipDelayMs };
    };
    void peers.call(id, methods.leave, options, leaveTimeoutMs, { isGivenUp }).then(
      ({ problem }) =>
        problem === undefined ? unconfirmed("it is still listed", true) : (failure = { problem, at: 0 }),
      (error: unknown) => unconfirmed(errorMessage(error), mayBeApplied(error)),
    );
    const owner = `leave/${this.#requestCount++}`;
    discovery.subscribe(owner, [id]);
    try {
      while (membership.record(id)?.status !== "left") {
        if (failure !== undefined && clock.now() >= failure.at) throw new ProblemError(failure.problem);
        await pause(clock, pollIntervalMs);
      }
    } finally {
      discovery.subscribe(owner, []);
    }
  }

  async #leaveHere(options: LeaveOptions): Promise<void> {
    const { down } = this.#ports;
    await (this.#leaving ??= down({ ...options, keep: false }).finally(() => (this.#leaving = undefined)));
  }
}
