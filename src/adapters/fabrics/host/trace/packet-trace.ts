/**
 * Traces the path of a packet between replicas through this machine's current kernel state. The trace changes
 * nothing. It sends only ICMP echo requests, and a TCP connection attempt if a port is given.
 */
import { advise } from "../../../../model/problems/advice-text.ts";
import type { NodeId } from "../../../../model/ids.ts";
import { nodeAddress } from "../../../../model/network/address.ts";
import { stepAdvice } from "../../../../model/network/network-views.ts";
import type { Clock } from "../../../../ports/clock.ts";
import {
  isOutboundOnly,
  type OverlayPath,
  type PacketTraceRequest,
  type PacketStep,
  type PacketTarget,
} from "../../../../ports/overlay.ts";
import { addressBytes, ipv4Bytes, ipv6Bytes } from "../../../../linux/network/addresses.ts";
import type { KernelHandles } from "../kernel-handles.ts";
import { interfacePrefix } from "../kernel-names.ts";
import type { Balancer } from "../services/balancer.ts";
import { slotsMax } from "../services/service-tables.ts";
import { tunnelLinks } from "../tunnel/kernel-entry.ts";
import type { Tunnel } from "../tunnel/tunnel.ts";
import { linkTowards } from "./route-lookup.ts";
import { ping, inMilliseconds, tryConnection, type PacketSource } from "./probes.ts";
import { ReplicaChecks } from "./replica-checks.ts";

export interface PacketTracePorts {
  readonly clock: Clock;
  /** This node's ID. */
  readonly node: NodeId;
  readonly fleetPrefix: string;
  readonly kernel: KernelHandles;
  readonly tunnel: Pick<Tunnel, "probePath" | "receivesFrom" | "paths">;
  readonly balancer: Pick<Balancer, "backendsOf">;
  /** Human-readable reason why the tunnel is unavailable. */
  readonly problem: string | undefined;
}

type RequestPart<Kind extends PacketTraceRequest["part"]> = Extract<
  PacketTraceRequest,
  { readonly part: Kind }
>;

const loopback = "lo";
const routingHint = stepAdvice(
  advise`a replica gets traffic when it is ready and its machine responds: check with ${{ kind: "inspect" }} and ${{ kind: "look-at-network" }}`,
);
const dropped =
  "a rule on the path drops the packet: check firewalls, rules inside the replica, and namespace isolation";

/**
 * Drops `from` from the request if the sending replica uses host networking. Such a replica's packets start
 * in the host namespace.
 */
function withHostAsSender(request: PacketTraceRequest): PacketTraceRequest {
  const isSender = request.part === "leaving" || request.part === "whole";
  return isSender && request.from?.networkMode === "host" ? { ...request, from: undefined } : request;
}

export class PacketTrace {
  readonly #ports: PacketTracePorts;
  readonly #replica: ReplicaChecks;

  constructor(ports: PacketTracePorts) {
    this.#ports = ports;
    this.#replica = new ReplicaChecks(ports);
  }

  /** Returns the steps up to and including the first one that fails. */
  async follow(request: PacketTraceRequest): Promise<readonly PacketStep[]> {
    const steps: PacketStep[] = [];
    for (const check of this.#checks(withHostAsSender(request))) {
      const step = await check();
      if (step !== undefined) steps.push(step);
      if (step?.passes === false) break;
    }
    return steps;
  }

  #checks(
    request: PacketTraceRequest,
  ): readonly (() => Promise<PacketStep | undefined> | PacketStep | undefined)[] {
    switch (request.part) {
      case "leaving":
        return [
          () =>
            request.from === undefined
              ? this.#machine(request)
              : this.#replica.sends(request.from, request.to.ipv6),
          async () => this.#service(request),
          () => this.#fabric(request),
          async () => this.#tunnel(request),
          () => this.#serviceSkipsReplica(request),
        ];
      case "tunnel":
        return [() => this.#inbound(request)];
      case "arriving":
        return [
          () => this.#replica.isRouted(request.to),
          async () => this.#replica.replies(request.to),
          () => request.port && this.#replica.listens(request.to, request.port),
        ];
      case "whole":
        return [async () => this.#endToEnd(request)];
    }
  }

  #machine({ to }: RequestPart<"leaving">): PacketStep {
    const { machine, veth } = this.#ports.kernel;
    const link = linkTowards(machine, ipv6Bytes(to.ipv6));
    if (link === veth.link)
      return { at: "machine", passes: true, detail: `${link} routes to the replicas' network` };
    return {
      at: "machine",
      passes: false,
      detail: `the machine's route to ${to.ipv6} is ${link === undefined ? "missing" : `via ${link}`}; expected via ${veth.link}`,
      advice:
        "the agent restores its routes within seconds; if this persists, check which process on the machine removes them",
    };
  }

  #service({ service, to }: RequestPart<"leaving">): PacketStep | undefined {
    if (service === undefined) return undefined;
    const { led: backendCount, isAmong } = this.#backendsOf(service, to);
    const addresses = `${service.ipv4} and ${service.ipv6}`;
    if (backendCount === 0)
      return {
        at: "service",
        passes: false,
        detail: `${addresses} route to no replica: connections are refused`,
        ...routingHint,
      };
    const all = backendCount === 1 ? "this replica" : `${backendCount} replicas, including this one`;
    return {
      at: "service",
      passes: true,
      detail: `${addresses} route to ${isAmong ? all : `${backendCount} others, but not to this one`}`,
    };
  }

  /**
   * Fails if the service does not route to the replica. This check runs last, because earlier steps usually
   * show the cause.
   */
  #serviceSkipsReplica({ service, to }: RequestPart<"leaving">): PacketStep | undefined {
    if (service === undefined) return undefined;
    const { led: backendCount, isAmong } = this.#backendsOf(service, to);
    // A service with more replicas than `slotsMax` is balanced over a different subset on each node, so a
    // missing replica is no error.
    if (isAmong || backendCount === slotsMax) return undefined;
    return { at: "service", passes: false, detail: "does not route to this replica", ...routingHint };
  }

  #backendsOf(service: { readonly ipv6: string }, to: PacketTarget) {
    const replicas = this.#ports.balancer.backendsOf(hexOf(service.ipv6));
    return { led: replicas.length, isAmong: replicas.includes(hexOf(to.ipv6)) };
  }

  #fabric({ to }: RequestPart<"leaving">): PacketStep | undefined {
    const { kernel, problem } = this.#ports;
    const socket = kernel.space.routing;
    const routes = [to.ipv6, ...(to.ipv4 === undefined ? [] : [to.ipv4])].flatMap((address) => {
      const link = socket && linkTowards(socket, addressBytes(address));
      const isRemote = Object.values<string | undefined>(tunnelLinks).includes(link);
      const isReplica = link?.startsWith(interfacePrefix) === true;
      return isRemote || isReplica || link === loopback ? [{ address, isRemote, isReplica }] : [];
    });
    const [route] = routes;
    if (route === undefined)
      return {
        at: "fabric",
        passes: false,
        detail: problem ?? `no route to ${to.ipv6}: connections are refused`,
        ...stepAdvice(
          advise`${{ kind: "look-at-network" }} shows the state of each machine, and ${{ kind: "inspect" }} whether the replica is ready`,
        ),
      };
    // The `arriving` part of the trace checks a local replica.
    if (route.isReplica) return undefined;
    const only = route.address === to.ipv6 ? "" : ", over IPv4 only while the replica is not ready";
    return {
      at: "fabric",
      passes: true,
      detail: `routes ${route.isRemote ? "into the tunnel" : "to this node"}${only}`,
    };
  }

  async #tunnel({ to }: RequestPart<"leaving">): Promise<PacketStep | undefined> {
    const route = await this.#ports.tunnel.probePath(to.node);
    if (route === undefined && to.node === this.#ports.node) return undefined;
    if (route === undefined)
      return {
        at: "tunnel",
        passes: false,
        detail: "that machine is not a peer of this one: it is dead, or has not joined the network",
        ...stepAdvice(advise`${{ kind: "list-nodes" }} and ${{ kind: "look-at-network" }} show its state`),
      };
    const { address, port, roundTripMs } = route;
    const where = isOutboundOnly(route) ? formatNatPath(route) : `UDP port ${port} of ${address}`;
    if (roundTripMs !== undefined)
      return { at: "tunnel", passes: true, detail: `${where} replied in ${inMilliseconds(roundTripMs)}` };
    return {
      at: "tunnel",
      passes: false,
      detail: `no reply from ${where}`,
      advice:
        route.nat === undefined
          ? `allow UDP port ${port} on that machine, and in any firewall in between`
          : natAdvice,
    };
  }

  async #inbound({ from }: RequestPart<"tunnel">): Promise<PacketStep> {
    const { tunnel } = this.#ports;
    if (!(await tunnel.receivesFrom(from)))
      return { at: "tunnel", passes: false, detail: "no packets from the other machine arrive here" };
    const route = tunnel.paths().find(({ node }) => node === from);
    const advice =
      route?.nat === undefined
        ? route && `allow UDP port ${route.port} on ${route.address}, and in any firewall in between`
        : natAdvice;
    return {
      at: "tunnel",
      passes: true,
      detail: "packets from the other machine arrive here",
      ...(advice && { advice }),
    };
  }

  async #endToEnd({ from, to, port }: RequestPart<"whole">): Promise<PacketStep> {
    const { clock, kernel, tunnel, fleetPrefix } = this.#ports;
    // Connect to another machine as a client does. Its overlay address gets no masquerade, so a replica's
    // connection to its own published port would time out there.
    const isMachine = to.ipv6 === nodeAddress(fleetPrefix, to.node, "machine");
    const path = tunnel.paths().find((one) => isMachine && one.node === to.node && !isOutboundOnly(one));
    const within = <T>(open: () => T): T =>
      from === undefined ? open() : kernel.namespaces.within(from.networkNamespace, open);
    const source = { clock, within };
    const arrival =
      port?.protocol === "tcp"
        ? await connectionTo(source, to, port.number, path?.address)
        : await echoFrom(source, to);
    return { at: "way", ...arrival, ...(arrival.passes ? {} : { advice: dropped }) };
  }
}

const natAdvice =
  "a path through NAT needs WireGuard on both machines, outbound UDP behind the NAT, and an open WireGuard port on the reachable machines";

function formatNatPath({ nat, relay }: OverlayPath): string {
  const path = relay === undefined ? (nat === "both" ? "punched" : "direct") : `through ${relay.name}`;
  return `the outbound-only machine (${path})`;
}

type Arrival = Pick<PacketStep, "passes" | "isRefused" | "detail">;

async function echoFrom(source: PacketSource, { ipv6 }: PacketTarget): Promise<Arrival> {
  const roundTripMs = await ping(source, ipv6);
  if (roundTripMs === undefined) return { passes: false, detail: "no reply to an echo request" };
  return { passes: true, detail: `echo reply in ${inMilliseconds(roundTripMs)}` };
}

async function connectionTo(
  source: PacketSource,
  { ipv4, ipv6 }: PacketTarget,
  port: number,
  instead: string | undefined,
): Promise<Arrival> {
  const overlay = [
    ...(ipv4 === undefined ? [] : [{ name: "IPv4", address: ipv4Bytes(ipv4) }]),
    { name: "IPv6", address: ipv6Bytes(ipv6) },
  ];
  const tries = instead === undefined ? overlay : [{ name: instead, address: addressBytes(instead) }];
  const results = await Promise.all(
    tries.map(async ({ name, address }) => {
      const result = await tryConnection(source, address, port);
      if (typeof result === "number")
        return { result, text: `${name} accepted in ${inMilliseconds(result)}` };
      return { result, text: `${name} ${result === "silent" ? "timed out" : result}` };
    }),
  );
  const passes = results.some(({ result }) => typeof result === "number");
  const isRefused = results.every(({ result }) => result === "refused");
  return {
    passes,
    ...(isRefused && { isRefused }),
    detail: `TCP connection: ${results.map(({ text }) => text).join(", ")}`,
  };
}

function hexOf(ipv6: string): string {
  return ipv6Bytes(ipv6).toString("hex");
}
