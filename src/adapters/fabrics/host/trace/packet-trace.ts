/**
 * Traces the path of a packet between replicas through this machine's current kernel state. The trace changes
 * nothing. It sends only ICMP echo requests, and a TCP connection attempt if a port is given.
 */
import { advise } from "../../../../model/advice-words.ts";
import type { NodeId } from "../../../../model/ids.ts";
import { stepAdvice } from "../../../../model/network/network-views.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { PacketQuestion, PacketStep, PacketTarget } from "../../../../ports/overlay.ts";
import { ipv4Bytes, ipv6Bytes } from "../kernel/addresses.ts";
import type { Ground } from "../ground.ts";
import { interfacePrefix } from "../own-names.ts";
import type { Balancer } from "../services/balancer.ts";
import { slotsMax } from "../services/service-tables.ts";
import { tunnelLinks } from "../tunnel/kernel-entry.ts";
import type { Tunnel } from "../tunnel/tunnel.ts";
import { linkTowards } from "./kernel-ways.ts";
import { askForEcho, inMilliseconds, tryConnection, type PacketSource } from "./real-packets.ts";
import { ReplicaLook } from "./replica-look.ts";

export interface PacketTracePorts {
  readonly clock: Clock;
  /** This node's ID. */
  readonly node: NodeId;
  readonly ground: Ground;
  readonly tunnel: Pick<Tunnel, "wayTo" | "hears" | "ways">;
  readonly balancer: Pick<Balancer, "ledBy">;
  /** Human-readable reason why the tunnel is unavailable. */
  readonly problem: string | undefined;
}

type Question<Kind extends PacketQuestion["part"]> = Extract<PacketQuestion, { readonly part: Kind }>;

const loopback = "lo";
const whenLed = stepAdvice(
  advise`a replica gets traffic when it is ready and its machine responds: check with ${{ kind: "inspect" }} and ${{ kind: "look-at-network" }}`,
);
const dropped =
  "a rule on the path drops it: in a firewall, in the replica itself, or for namespace isolation";

/** Treats a sender that uses host networking as the host itself. */
function asSent(question: PacketQuestion): PacketQuestion {
  const isSender = question.part === "leaving" || question.part === "whole";
  return isSender && question.from?.networkMode === "host" ? { ...question, from: undefined } : question;
}

export class PacketTrace {
  readonly #ports: PacketTracePorts;
  readonly #replica: ReplicaLook;

  constructor(ports: PacketTracePorts) {
    this.#ports = ports;
    this.#replica = new ReplicaLook(ports);
  }

  /** Returns the steps up to and including the first one that fails. */
  async follow(question: PacketQuestion): Promise<readonly PacketStep[]> {
    const steps: PacketStep[] = [];
    for (const look of this.#looks(asSent(question))) {
      const step = await look();
      if (step !== undefined) steps.push(step);
      if (step?.passes === false) break;
    }
    return steps;
  }

  #looks(
    question: PacketQuestion,
  ): readonly (() => Promise<PacketStep | undefined> | PacketStep | undefined)[] {
    switch (question.part) {
      case "leaving":
        return [
          () =>
            question.from === undefined
              ? this.#machine(question)
              : this.#replica.sends(question.from, question.to.ipv6),
          async () => this.#service(question),
          () => this.#fabric(question),
          async () => this.#tunnel(question),
          () => this.#isLedAround(question),
        ];
      case "tunnel":
        return [() => this.#hearing(question)];
      case "arriving":
        return [
          () => this.#replica.isLedTo(question.to),
          async () => this.#replica.answers(question.to),
          () => question.port && this.#replica.listens(question.to, question.port),
        ];
      case "whole":
        return [async () => this.#whole(question)];
    }
  }

  #machine({ to }: Question<"leaving">): PacketStep {
    const { machine, joint } = this.#ports.ground;
    const link = linkTowards(machine, ipv6Bytes(to.ipv6));
    if (link === joint.link)
      return { at: "machine", passes: true, detail: `${link} routes to the replicas' network` };
    return {
      at: "machine",
      passes: false,
      detail: `the machine's route to ${to.ipv6} is ${link === undefined ? "missing" : `via ${link}`}; expected via ${joint.link}`,
      advice: "the agent restores its routes within seconds: check which program on the machine removes them",
    };
  }

  #service({ service, to }: Question<"leaving">): PacketStep | undefined {
    if (service === undefined) return undefined;
    const { led, isAmong } = this.#ledBy(service, to);
    const addresses = `${service.ipv4} and ${service.ipv6}`;
    if (led === 0)
      return {
        at: "service",
        passes: false,
        detail: `${addresses} route to no replica: connections are refused`,
        ...whenLed,
      };
    const all = led === 1 ? "this replica" : `${led} replicas, including this one`;
    return {
      at: "service",
      passes: true,
      detail: `${addresses} route to ${isAmong ? all : `${led} others, but not to this one`}`,
    };
  }

  /**
   * Fails if the service does not route to the replica. This runs last, because earlier steps usually show
   * the cause.
   */
  #isLedAround({ service, to }: Question<"leaving">): PacketStep | undefined {
    if (service === undefined) return undefined;
    const { led, isAmong } = this.#ledBy(service, to);
    // If all slots are in use, each node routes to a different subset of the replicas.
    if (isAmong || led === slotsMax) return undefined;
    return { at: "service", passes: false, detail: "does not route to this replica", ...whenLed };
  }

  #ledBy(service: { readonly ipv6: string }, to: PacketTarget) {
    const replicas = this.#ports.balancer.ledBy(hexOf(service.ipv6));
    return { led: replicas.length, isAmong: replicas.includes(hexOf(to.ipv6)) };
  }

  #fabric({ to }: Question<"leaving">): PacketStep | undefined {
    const { ground, problem } = this.#ports;
    const socket = ground.space.routing;
    const ways = [to.ipv6, ...(to.ipv4 === undefined ? [] : [to.ipv4])].flatMap((address) => {
      const link = socket && linkTowards(socket, bytesOf(address));
      const isRemote = Object.values<string | undefined>(tunnelLinks).includes(link);
      const isReplica = link?.startsWith(interfacePrefix) === true;
      return isRemote || isReplica || link === loopback ? [{ address, isRemote, isReplica }] : [];
    });
    const [way] = ways;
    if (way === undefined)
      return {
        at: "fabric",
        passes: false,
        detail: problem ?? `no route to ${to.ipv6}: connections are refused`,
        ...stepAdvice(
          advise`${{ kind: "look-at-network" }} shows the state of each machine, and ${{ kind: "inspect" }} whether the replica is ready`,
        ),
      };
    // The `arriving` part of the trace checks a local replica.
    if (way.isReplica) return undefined;
    const only = way.address === to.ipv6 ? "" : ", over IPv4 only while the replica is not ready";
    return {
      at: "fabric",
      passes: true,
      detail: `routes ${way.isRemote ? "into the tunnel" : "to this node"}${only}`,
    };
  }

  async #tunnel({ to }: Question<"leaving">): Promise<PacketStep | undefined> {
    const way = await this.#ports.tunnel.wayTo(to.node);
    if (way === undefined && to.node === this.#ports.node) return undefined;
    if (way === undefined)
      return {
        at: "tunnel",
        passes: false,
        detail: "that machine is not a peer of this one: it is dead, or has not joined the network",
        ...stepAdvice(advise`${{ kind: "list-nodes" }} and ${{ kind: "look-at-network" }} show its state`),
      };
    const { address, port, roundTripMs } = way;
    const where = `UDP port ${port} of ${address}`;
    if (roundTripMs !== undefined)
      return { at: "tunnel", passes: true, detail: `${where} replied in ${inMilliseconds(roundTripMs)}` };
    return {
      at: "tunnel",
      passes: false,
      detail: `no reply from ${where}`,
      advice: `allow UDP port ${port} on that machine, and in any firewall in between`,
    };
  }

  async #hearing({ from }: Question<"tunnel">): Promise<PacketStep> {
    const { tunnel } = this.#ports;
    if (!(await tunnel.hears(from)))
      return { at: "tunnel", passes: false, detail: "none of its packets arrive here" };
    const way = tunnel.ways().find(({ node }) => node === from);
    const advice = way && `allow UDP port ${way.port} on ${way.address}, and in any firewall in between`;
    return { at: "tunnel", passes: true, detail: "its packets arrive here", ...(advice && { advice }) };
  }

  async #whole({ from, to, port }: Question<"whole">): Promise<PacketStep> {
    const { clock, ground } = this.#ports;
    const within = <T>(open: () => T): T =>
      from === undefined ? open() : ground.namespaces.within(from.networkNamespace, open);
    const source = { clock, within };
    const { passes, detail } =
      port?.protocol === "tcp" ? await connectionTo(source, to, port.number) : await echoFrom(source, to);
    return { at: "way", passes, detail, ...(passes ? {} : { advice: dropped }) };
  }
}

interface Arrival {
  readonly passes: boolean;
  readonly detail: string;
}

async function echoFrom(source: PacketSource, { ipv6 }: PacketTarget): Promise<Arrival> {
  const answer = await askForEcho(source, ipv6);
  if (answer === undefined) return { passes: false, detail: "no reply to an echo request" };
  return { passes: true, detail: `echo reply in ${inMilliseconds(answer)}` };
}

async function connectionTo(
  source: PacketSource,
  { ipv4, ipv6 }: PacketTarget,
  port: number,
): Promise<Arrival> {
  const tries = [
    ...(ipv4 === undefined ? [] : [{ name: "IPv4", address: ipv4Bytes(ipv4) }]),
    { name: "IPv6", address: ipv6Bytes(ipv6) },
  ];
  const results = await Promise.all(
    tries.map(async ({ name, address }) => {
      const result = await tryConnection(source, address, port);
      if (typeof result === "number")
        return { isTaken: true, words: `${name} accepted in ${inMilliseconds(result)}` };
      return { isTaken: false, words: `${name} ${result === "silent" ? "timed out" : result}` };
    }),
  );
  const passes = results.some(({ isTaken }) => isTaken);
  return { passes, detail: `TCP connection: ${results.map(({ words }) => words).join(", ")}` };
}

function bytesOf(address: string): Buffer {
  return address.includes(":") ? ipv6Bytes(address) : ipv4Bytes(address);
}

function hexOf(ipv6: string): string {
  return ipv6Bytes(ipv6).toString("hex");
}
