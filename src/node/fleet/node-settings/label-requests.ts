/**
 * Forwarding of a change of labels and taints to the node concerned. Each node stores its own labels and
 * taints.
 */
import type { MarkedNode } from "../../../api/fleet.ts";
import type { LabelsAndTaintsChange } from "../../../model/fleet/labels-and-taints.ts";
import { ok, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { OwnLabels } from "./own-labels.ts";
import { nodeRequestTimeoutMs, runOnNode, type RunOnNodePorts } from "./run-on-node.ts";
import type { WaitingClient } from "../../../api/writes.ts";
import { checkClient } from "../../peers/deadlines.ts";

export interface NodeLabelRequestsPorts extends RunOnNodePorts {
  readonly labelsAndTaints: OwnLabels;
}

export class NodeLabelRequests {
  readonly #ports: NodeLabelRequestsPorts;

  constructor(ports: NodeLabelRequestsPorts) {
    this.#ports = ports;
    ports.peers.handle(methods.labelsAndTaints, async (_from, change, deadline) =>
      ports.labelsAndTaints.change(change, () => deadline.check()),
    );
  }

  /** `wanted` is the node's name or a prefix of its ID. */
  async change(
    wanted: string,
    change: LabelsAndTaintsChange,
    client: WaitingClient = {},
  ): Promise<Outcome<MarkedNode, Problem>> {
    const { peers, labelsAndTaints } = this.#ports;
    const result = await runOnNode(
      this.#ports,
      wanted,
      {
        here: async () => labelsAndTaints.change(change, () => checkClient(client)),
        there: async (node) =>
          peers.call(node, methods.labelsAndTaints, change, nodeRequestTimeoutMs, client),
      },
      client,
    );
    if (!result.ok) return result;
    const { member, response } = result.value;
    return response.ok ? ok({ node: member.id, name: member.name, ...response.value }) : response;
  }
}
