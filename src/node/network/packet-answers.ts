/** Serves this node's part of a packet trace. Requests identify replicas by address. */
import type * as v from "valibot";
import { advise } from "../../model/advice-words.ts";
import { stepAdvice } from "../../model/network/network-views.ts";
import type { Endpoint, Fabric } from "../../ports/fabric.ts";
import type { PacketQuestion, PacketStep } from "../../ports/overlay.ts";
import { methods } from "../../wire/calls.ts";
import type { Peers } from "../peers/peers.ts";
import type { Network } from "./network.ts";

export interface PacketAnswersPorts {
  /** Undefined if this node is not part of the overlay network. */
  readonly network: Pick<Network, "names" | "trace" | "problem"> | undefined;
  readonly fabric: Pick<Fabric, "list">;
  readonly peers: Peers;
}

type Asked = v.InferOutput<typeof methods.packet.request>;

export function answerPackets(ports: PacketAnswersPorts): void {
  ports.peers.handle(methods.packet, async (_from, asked) => {
    const { network } = ports;
    if (network === undefined || network.problem !== undefined)
      return [stop(network?.problem ?? "this node is not part of the overlay network")];
    const endpoints = await ports.fabric.list();
    const at = (ipv6: string): Endpoint | undefined => endpoints.find((one) => one.ipv6 === ipv6);
    const own = asked.part === "arriving" ? asked.to : asked.part === "tunnel" ? undefined : asked.from;
    if (own !== undefined && at(own) === undefined) return [stop("the replica is no longer on this node")];
    const question = await questionOf(asked, at, network);
    return question === undefined
      ? [stop("the deployment's endpoints are unknown")]
      : network.trace(question);
  });
}

function stop(detail: string): PacketStep {
  return {
    at: "fabric",
    passes: false,
    detail,
    ...stepAdvice(advise`${{ kind: "look-at-network" }} shows the network status of each node`),
  };
}

async function questionOf(
  asked: Asked,
  at: (ipv6: string) => Endpoint | undefined,
  { names }: Pick<Network, "names">,
): Promise<PacketQuestion | undefined> {
  if (asked.part === "tunnel") return asked;
  if (asked.part === "arriving") {
    const to = at(asked.to);
    return to && { ...asked, to };
  }
  const from = asked.from === undefined ? undefined : at(asked.from);
  if (asked.part === "whole") return { ...asked, from };
  const { part, to, deployment, isNamed } = asked;
  if (deployment === undefined) return { part, from, to };
  // Like a DNS query from a replica, this lookup makes the node set up routes to the deployment.
  const named = await names.find(deployment.namespace, deployment.name).catch(() => undefined);
  if (named === undefined) return undefined;
  return isNamed ? { part, from, to, service: named.service } : { part, from, to };
}
