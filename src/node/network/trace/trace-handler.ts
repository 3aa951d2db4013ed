/** Serves this node's part of a packet trace. Requests identify replicas by address. */
import type * as v from "valibot";
import { advise } from "../../../model/problems/advice-text.ts";
import { stepAdvice } from "../../../model/network/network-views.ts";
import type { Endpoint, Fabric } from "../../../ports/fabric.ts";
import type { PacketTraceRequest, PacketStep } from "../../../ports/overlay.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Network } from "../network.ts";

export interface TraceHandlerPorts {
  /** Undefined if this node is not part of the overlay network. */
  readonly network: Pick<Network, "names" | "trace" | "problem" | "tunnels"> | undefined;
  readonly fabric: Pick<Fabric, "list">;
  readonly peers: Peers;
}

type TraceCall = v.InferOutput<typeof methods.packet.request>;

export function serveTraceRequests(ports: TraceHandlerPorts): void {
  ports.peers.handle(methods.packet, async (_from, request) => {
    const { network } = ports;
    if (network === undefined || network.problem !== undefined)
      return [failedStep(network?.problem ?? "this node is not part of the overlay network")];
    const endpoints = await ports.fabric.list();
    const at = (ipv6: string): Endpoint | undefined => endpoints.find((one) => one.ipv6 === ipv6);
    const own =
      request.part === "arriving" ? request.to : request.part === "tunnel" ? undefined : request.from;
    if (own !== undefined && at(own) === undefined)
      return [failedStep("the replica is no longer on this node")];
    if (request.part === "leaving") await network.tunnels?.open([request.to.node]);
    const traceRequest = await traceRequestOf(request, at, network);
    return traceRequest === undefined
      ? [failedStep("the deployment's endpoints are unknown")]
      : network.trace(traceRequest);
  });
}

function failedStep(detail: string): PacketStep {
  return {
    at: "fabric",
    passes: false,
    detail,
    ...stepAdvice(advise`${{ kind: "look-at-network" }} shows the network status of each node`),
  };
}

async function traceRequestOf(
  request: TraceCall,
  at: (ipv6: string) => Endpoint | undefined,
  { names }: Pick<Network, "names">,
): Promise<PacketTraceRequest | undefined> {
  if (request.part === "tunnel") return request;
  if (request.part === "arriving") {
    const to = at(request.to);
    return to && { ...request, to };
  }
  const from = request.from === undefined ? undefined : at(request.from);
  if (request.part === "whole") return { ...request, from };
  const { part, to, deployment, isNamed } = request;
  if (deployment === undefined) return { part, from, to };
  // Like a DNS query from a replica, this lookup makes the node set up routes to the deployment.
  const named = await names.find(deployment.namespace, deployment.name).catch(() => undefined);
  if (named === undefined) return undefined;
  return isNamed ? { part, from, to, service: named.service } : { part, from, to };
}
