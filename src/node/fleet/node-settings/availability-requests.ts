/**
 * Forwarding of a change of availability (open, cordoned or draining) to the node concerned. Each node stores
 * and gossips its own availability.
 */
import type { NodeAvailability, DrainOptions } from "../../../api/fleet.ts";
import type { Availability } from "../../../model/fleet/member.ts";
import { ok, type Outcome, refused } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { OwnAvailability } from "./own-availability.ts";
import { nodeRequestTimeoutMs, runOnNode, type RunOnNodePorts } from "./run-on-node.ts";

export interface NodeAvailabilitiesPorts extends RunOnNodePorts {
  readonly availability: OwnAvailability;
}

export class NodeAvailabilities {
  readonly #ports: NodeAvailabilitiesPorts;

  constructor(ports: NodeAvailabilitiesPorts) {
    this.#ports = ports;
    ports.peers.handle(methods.availability, async (_from, { availability, keepsCopies }) => {
      await ports.availability.set(availability, keepsCopies);
      return {};
    });
  }

  /** `wanted` is the node's name or a prefix of its ID. */
  async set(
    wanted: string,
    availability: Availability,
    { keepCopies: keepsCopies = false, isGivenUp }: DrainOptions = {},
  ): Promise<Outcome<NodeAvailability, Problem>> {
    const { peers, availability: own } = this.#ports;
    if (keepsCopies && availability !== "draining")
      return refused({
        code: "invalid-request",
        message: "keepCopies applies only to a drain",
        next: "remove keepCopies, or set availability to draining",
      });
    const result = await runOnNode(
      this.#ports,
      wanted,
      {
        here: async () => own.set(availability, keepsCopies),
        there: async (node) =>
          void (await peers.call(
            node,
            methods.availability,
            { availability, ...(keepsCopies && { keepsCopies }) },
            nodeRequestTimeoutMs,
            { isGivenUp },
          )),
      },
      { isGivenUp },
    );
    if (!result.ok) return result;
    const { id, name } = result.value.member;
    return ok({ node: id, name, availability });
  }
}
