/** Creates invites. An outbound-only node asks a relay, because a joining machine connects to the creator. */
import type { FleetApi, InviteRequest } from "../../../api/fleet.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { ProblemError, withUnknownOutcome, type Problem } from "../../../model/problems/problem.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { AgentPorts } from "../../agent-ports.ts";
import type { Peers } from "../../peers/peers.ts";
import { queryTimeoutMs } from "../../peers/query-members.ts";
import type { Membership } from "../membership/membership.ts";
import { mayBeApplied } from "../../peers/deadlines.ts";

export interface InviteIssuerPorts {
  readonly membership: Pick<Membership, "record">;
  readonly peers: Peers;
  readonly invites: Pick<AgentPorts["invites"], "create">;
}

export class InviteIssuer {
  readonly #ports: InviteIssuerPorts;

  constructor(ports: InviteIssuerPorts) {
    this.#ports = ports;
    ports.peers.handle(methods.relayInvite, (_from, wanted) => this.#createHere(wanted));
  }

  /** Rejects with ProblemError. */
  async create(wanted: InviteRequest): ReturnType<FleetApi["invite"]> {
    const { membership, peers } = this.#ports;
    const relays = membership.record(peers.self)?.meta.relays;
    if (relays === undefined) return this.#createHere(wanted);
    let cause = "it has no relay";
    let mayExist = false;
    for (const relay of relays)
      try {
        return await peers.call(relay, methods.relayInvite, wanted, queryTimeoutMs);
      } catch (error) {
        cause = errorMessage(error);
        mayExist ||= mayBeApplied(error);
      }
    const problem: Problem = {
      code: "unreachable",
      message: `this node is outbound-only and needs a relay to create an invite, but ${cause}`,
      ...advise`run ${{ kind: "invite" }} on a machine that others can connect to`,
    };
    throw new ProblemError(mayExist ? withUnknownOutcome(problem) : problem);
  }

  async #createHere(wanted: InviteRequest): ReturnType<FleetApi["invite"]> {
    const { membership, peers, invites } = this.#ports;
    return { ...(await invites.create(wanted)), join: membership.record(peers.self)?.addresses ?? [] };
  }
}
