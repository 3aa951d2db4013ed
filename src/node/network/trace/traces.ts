/**
 * Traces a packet from one replica to another replica, or to each replica of a deployment. Each node on the
 * path first checks its own segment of the path. Finally, a real packet is sent end to end.
 */
import type { DeploymentKey } from "../../../api/deployments.ts";
import type { TraceRequest } from "../../../api/network.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { callersOf } from "../../../model/deployment/programs.ts";
import { nodeAddress } from "../../../model/network/address.ts";
import { advise, commandName } from "../../../model/problems/advice-text.ts";
import type { Advised } from "../../../model/problems/advice.ts";
import type { NodeId } from "../../../model/ids.ts";
import { isCalled } from "../../../model/fleet/member-filter.ts";
import { labelOf } from "../../../model/deployment/dns-label.ts";
import {
  stepAdvice,
  type TraceStepView,
  type TraceView,
  type PacketPort,
} from "../../../model/network/network-views.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import {
  formatAliasMap,
  formatPortRange,
  includesPort,
  isCaller,
  portsAllowedTo,
  targetOf,
  type Reach,
} from "../../../model/network/reach.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { DeploymentView, ReplicaView } from "../../../model/views.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { PacketTarget } from "../../../ports/overlay.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { isRunning, noReplica } from "../../containers/chosen-container.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { findMember } from "../../fleet/node-settings/run-on-node.ts";
import type { Namespaces } from "../../fleet/namespaces.ts";
import type { Peers } from "../../peers/peers.ts";
import { areMutuallyOpen } from "../services/open-namespaces.ts";
import type { NamedAlias, NameDirectory } from "../../names/name-directory.ts";
import { explainReach } from "./reach-steps.ts";
import { emptyAliasProblem } from "../../names/alias-records.ts";

export interface TracesPorts {
  readonly discovery: Discovery;
  readonly peers: Peers;
  /** Undefined if this node is not part of the overlay network. */
  readonly network: { readonly names: Pick<NameDirectory, "findAliasMap"> } | undefined;
  readonly namespaces: Pick<Namespaces, "open">;
  readonly inspect: (key: DeploymentKey) => Promise<Outcome<DeploymentView, Problem>>;
}

/** One end of the path. */
interface End {
  readonly name: string;
  readonly node: NodeId;
  readonly nodeName: string;
  /** Undefined if the end is the node itself. */
  readonly replica: ReplicaView | undefined;
}

interface Ends {
  readonly ends: readonly End[];
  /** The deployment that the replicas belong to. */
  readonly deployment?: DeploymentView;
  /** True if the request named one replica instead of the whole deployment. */
  readonly isSingle: boolean;
}

/** The receiving end of one path. */
interface Receiver extends Omit<Ends, "ends"> {
  readonly end: End;
  /** The port at the replica. */
  readonly port: PacketPort | undefined;
  /** Whether and how an alias map leads to the replica. */
  readonly aliasStep?: Omit<TraceStepView, "nodeName">;
}

type TraceCall = Parameters<typeof query>[2];

const pathsMax = 8;
const deadNodeHint = advise`${{ kind: "list-nodes" }} shows which nodes are up`;
/** RPC timeout for a node's checks: twice the 2 s that a probe of an unresponsive peer takes. */
const timeoutMs = 4_000;
/**
 * RPC timeout for the sender's checks: twice the sum of a 2 s probe and a 2 s uncached lookup of the
 * deployment.
 */
const leavingTimeoutMs = 8_000;

export class Traces {
  readonly #ports: TracesPorts;
  readonly #fleetPrefix: string;

  constructor(ports: TracesPorts, { fleetPrefix }: { readonly fleetPrefix: string }) {
    this.#ports = ports;
    this.#fleetPrefix = fleetPrefix;
  }

  async trace(request: TraceRequest): Promise<Outcome<TraceView, Problem>> {
    const { from, to, namespace } = request;
    const [sender, receivers] = await Promise.all([this.#find(from, namespace), this.#receivers(request)]);
    if (!sender.ok) return sender;
    if (!receivers.ok) return receivers;
    const [first] = sender.value.ends;
    if (first === undefined)
      return refused({ code: "internal", message: `${from} matches no replica or node` });
    const paths = await Promise.all(
      receivers.value.slice(0, pathsMax).map(async (receiver) => {
        const steps = await this.#steps(first, sender.value.deployment, receiver);
        const passes = steps.every((step) => step.passes);
        return { to: receiver.end.name, nodeName: receiver.end.nodeName, passes, steps };
      }),
    );
    return ok({ from: first.name, to, paths, others: Math.max(0, receivers.value.length - pathsMax) });
  }

  async #steps(
    sender: End,
    deployment: DeploymentView | undefined,
    receiver: Receiver,
  ): Promise<readonly TraceStepView[]> {
    const { open } = this.#ports.namespaces;
    const { aliasStep, port, end } = receiver;
    const start = aliasStep === undefined ? [] : [{ nodeName: sender.nodeName, ...aliasStep }];
    if (aliasStep?.passes === false) return start;
    // A one-off run has the network access of the deployment that it was started from.
    const caller = deployment && {
      ...deployment,
      name: deployment.spec.template.oneOff?.from ?? deployment.name,
    };
    const packet = port && { ...port, wasSent: port.protocol === "tcp" && !isAsleep(end) };
    const found = await this.#follow(sender, receiver);
    return [
      ...start,
      ...found.map((step) =>
        explainReach(
          explainStep(step, caller, receiver.deployment, { open, packet }),
          deployment,
          receiver.deployment,
          port,
        ),
      ),
    ];
  }

  /** As in DNS, an alias map takes precedence over a deployment of the same name. */
  async #receivers({ to, namespace, port }: TraceRequest): Promise<Outcome<readonly Receiver[], Problem>> {
    const { isSingle, name, inNamespace, rest } = parseEnd(to, namespace);
    const names = isSingle || rest.length > 0 ? undefined : this.#ports.network?.names;
    const alias = await names?.findAliasMap(labelOf(inNamespace), name.toLowerCase()).catch(() => undefined);
    if (alias?.members.length === 0) return refused(emptyAliasProblem(alias));
    if (alias !== undefined) return this.#aliasReceivers(alias, port);
    const found = await this.#find(to, namespace);
    if (!found.ok) return found;
    if (port?.protocol === "udp" && found.value.deployment === undefined)
      return refused({
        code: "invalid-request",
        message: `${to} is a node, and only its TCP ports can be traced`,
        next: "name a deployment or a replica, or omit the port",
      });
    return ok(found.value.ends.map((end) => ({ ...found.value, end, port })));
  }

  async #aliasReceivers(
    alias: NamedAlias,
    port: PacketPort | undefined,
  ): Promise<Outcome<readonly Receiver[], Problem>> {
    const receivers: Receiver[] = [];
    let problem: Problem = {
      code: "not-found",
      message: `the alias ${alias.name} has no port ${port?.number}/${port?.protocol}, so it refuses the connection`,
      next: alias.members.map(({ name, map }) => `${name} declares ${formatAliasMap(map)}`).join("; "),
    };
    for (const { name, map, replicas } of alias.members) {
      const number =
        port && alias.ipv4 !== undefined ? targetOf(map, port.number, port.protocol) : port?.number;
      if (port !== undefined && number === undefined) continue;
      const view = await this.#ports.inspect({ namespace: alias.namespace, name });
      if (!view.ok) return view;
      const found = endsOf(view.value, undefined);
      if (!found.ok) problem = found.error;
      const included = new Set<number | undefined>(replicas.map(({ replica }) => replica));
      const target = port && number !== undefined ? { ...port, number } : undefined;
      for (const end of found.ok ? found.value.ends : []) {
        const passes = included.has(end.replica?.replica);
        const detail = passes
          ? `the alias ${alias.name} routes to ${target === undefined ? "" : `port ${target.number} of `}the replica`
          : `the alias ${alias.name} omits the replica, which is not ready or not reachable`;
        receivers.push({
          end,
          deployment: view.value,
          isSingle: true,
          port: target,
          aliasStep: { at: "service", passes, detail },
        });
      }
    }
    return receivers.length === 0 ? refused(problem) : ok(receivers);
  }

  /** Resolves a name to a deployment in the namespace, or otherwise to a node. */
  async #find(text: string, namespace: string): Promise<Outcome<Ends, Problem>> {
    const { parts, isSingle, name, inNamespace, rest } = parseEnd(text, namespace);
    if (name === "" || inNamespace === "" || rest.length > 0)
      return refused({
        code: "invalid-request",
        message: `${JSON.stringify(text)} is not a valid replica, deployment or node name`,
        next: "use web/1, shop/web/1, web, or the name of a node",
      });
    const found = await this.#ports.inspect({ namespace: labelOf(inNamespace), name: labelOf(name) });
    if (found.ok) return endsOf(found.value, isSingle ? Number(parts.at(-1)) : undefined);
    const member = await findMember(this.#ports.discovery, text);
    if (!member.ok && member.error.code === "unreachable") return member;
    const node = member.ok && isCalled(member.value, text) ? member.value : undefined;
    if (node === undefined)
      return parts.length > 1 || found.error.code !== "not-found"
        ? found
        : refused({
            code: "not-found",
            message: `there is no deployment ${inNamespace}/${name}, and no node ${name}`,
            ...advise`${{ kind: "list-deployments" }} lists the deployments, ${{ kind: "list-nodes" }} the nodes`,
          });
    return ok({
      ends: [{ name: node.name, node: node.id, nodeName: node.name, replica: undefined }],
      isSingle: true,
    });
  }

  async #follow(
    sender: End,
    { end: receiver, deployment, isSingle, port }: Receiver,
  ): Promise<readonly TraceStepView[]> {
    const from = sender.replica === undefined ? {} : { from: sender.replica.address };
    const to = this.#targetOf(receiver);
    const portField = port === undefined ? {} : { port };
    const { namespace = "", name = "" } = deployment ?? {};
    const ofDeployment = deployment === undefined ? {} : { deployment: { namespace, name } };
    const leaving = { part: "leaving", ...from, to, ...ofDeployment, isNamed: !isSingle } as const;
    const steps = [...(await this.#query(sender, leaving))];
    const last = steps.at(-1);
    if (last?.passes === false && this.#isDead(receiver.node))
      return [
        ...steps.slice(0, -1),
        { ...last, detail: `${receiver.nodeName} is dead`, ...stepAdvice(deadNodeHint) },
      ];
    if (last?.passes === false)
      return last.at === "tunnel"
        ? [...steps.slice(0, -1), ...(await this.#diagnoseTunnel(receiver, last, sender, leaving))]
        : steps;
    if (receiver.replica !== undefined) {
      const arriving = { part: "arriving", to: receiver.replica.address, ...portField } as const;
      const found = await this.#query(receiver, arriving);
      // Replicas keep running without their agent, so an unresponsive agent is not a failure. The end-to-end
      // packet below decides the result.
      steps.push(...found.map((step) => (step.at === "agent" ? { ...step, passes: true } : step)));
    }
    if (steps.some(({ passes }) => !passes)) return steps;
    // The ports of a node are those of its machine, which has another address than its fabric.
    const machine = { node: to.node, ipv6: nodeAddress(this.#fleetPrefix, to.node, "machine") };
    // A sleeping replica gets an echo request. A connection would wake the replica, and might time out first.
    const whole = {
      part: "whole",
      ...from,
      to: port && !receiver.replica ? machine : to,
      ...(isAsleep(receiver) ? {} : portField),
    } as const;
    return [...steps, ...(await this.#query(sender, whole))];
  }

  /**
   * Determines which direction of an unresponsive tunnel is broken: the sending node resends the packet while
   * the receiving node listens for it.
   */
  async #diagnoseTunnel(
    receiver: End,
    noReplyStep: TraceStepView,
    sender: End,
    leaving: TraceCall,
  ): Promise<readonly TraceStepView[]> {
    const [[receiverStep]] = await Promise.all([
      this.#query(receiver, { part: "tunnel", from: sender.node }),
      this.#query(sender, leaving),
    ]);
    if (receiverStep?.at !== "tunnel") {
      const unknown = `${receiver.nodeName} did not report whether packets arrive`;
      return [{ ...noReplyStep, detail: `${noReplyStep.detail}; ${unknown}` }];
    }
    const { nodeName, advice } = receiverStep;
    if (!receiverStep.passes)
      return [{ ...noReplyStep, detail: `${noReplyStep.detail}, and nothing arrives there` }];
    const back = `its replies do not arrive at ${noReplyStep.nodeName}`;
    return [
      { nodeName: noReplyStep.nodeName, at: "tunnel", passes: true, detail: `packets arrive at ${nodeName}` },
      { nodeName, at: "tunnel", passes: false, detail: back, ...omitUndefined({ advice }) },
    ];
  }

  /**
   * Asks a node to check its segment of the path, and returns the results as trace steps. If the node does
   * not respond, returns a failed `agent` step.
   */
  async #query({ node, nodeName }: End, request: TraceCall): Promise<readonly TraceStepView[]> {
    const lost = (detail: string, advised: Advised): readonly TraceStepView[] => [
      { nodeName, at: "agent", passes: false, detail, ...stepAdvice(advised) },
    ];
    if (this.#isDead(node)) return lost("the node is dead", deadNodeHint);
    try {
      return (await query(this.#ports.peers, node, request)).map((step) => ({ nodeName, ...step }));
    } catch (error) {
      return lost(
        `its agent did not respond: ${errorMessage(error)}`,
        advise`${{ kind: "list-nodes" }} shows whether the node is up`,
      );
    }
  }

  #targetOf({ node, replica }: End): PacketTarget {
    if (replica === undefined) return { node, ipv6: nodeAddress(this.#fleetPrefix, node, "fabric") };
    const { address: ipv6, ipv4 } = replica;
    return ipv4 === undefined ? { node, ipv6 } : { node, ipv6, ipv4 };
  }

  #isDead(node: NodeId): boolean {
    return this.#ports.discovery.known(node)?.status === "dead";
  }
}

function isAsleep({ replica }: End): boolean {
  return replica?.sleep === "asleep" || replica?.sleep === "waking";
}

function parseEnd(text: string, namespace: string) {
  const parts = text.split("/");
  const isSingle = parts.length > 1 && /^\d{1,9}$/.test(parts.at(-1) ?? "");
  const [name = "", inNamespace = namespace, ...rest] = (isSingle ? parts.slice(0, -1) : parts).toReversed();
  return { parts, isSingle, name, inNamespace, rest };
}

/** Returns the namespaces in which the two ends of a trace are looked up. */
export function namespacesOfTrace({ from, to, namespace }: TraceRequest): readonly string[] {
  return [from, to].map((text) => labelOf(parseEnd(text, namespace).inNamespace));
}

function query(
  peers: Peers,
  node: NodeId,
  request: Parameters<typeof peers.call<typeof methods.packet.request, typeof methods.packet.response>>[2],
) {
  const callTimeoutMs = request.part === "leaving" ? leavingTimeoutMs : timeoutMs;
  return peers.call(node, methods.packet, request, callTimeoutMs);
}

/**
 * Returns the deployment's running replicas, or only replica `wanted`, as ends of a trace. Replicas that are
 * not running cannot be traced.
 */
function endsOf(view: DeploymentView, wanted: number | undefined): Outcome<Ends, Problem> {
  const running = view.replicas.filter(
    (replica) =>
      isRunning({ replica, container: "" }) && (wanted === undefined || replica.replica === wanted),
  );
  if (running.length === 0) return refused(noReplica(view, wanted));
  const ends = running
    .toSorted((a, b) => a.replica - b.replica)
    .map((replica) => ({
      name: `${deploymentName(view)}/${replica.replica}`,
      node: replica.node,
      nodeName: replica.nodeName,
      replica,
    }));
  return ok({ ends, deployment: view, isSingle: wanted !== undefined });
}

type Side = Pick<DeploymentView, "namespace" | "name"> & { readonly spec: Reach };

interface TraceContext {
  /** The open namespaces. */
  readonly open?: readonly string[] | undefined;
  /** The traced port. Unless `wasSent`, an echo request stood in for a packet to that port. */
  readonly packet?: (PacketPort & { readonly wasSent: boolean }) | undefined;
}

/** Adds an explanation to a failed end-to-end step, if the receiver's spec blocks the sender. */
export function explainStep(
  step: TraceStepView,
  sender: Side | undefined,
  receiver: Side | undefined,
  { open, packet }: TraceContext = {},
): TraceStepView {
  if (step.passes || step.at !== "way" || sender === undefined || receiver === undefined) return step;
  const [from, to] = [deploymentName(sender), deploymentName(receiver)];
  const { private: isPrivate } = receiver.spec;
  if (isCaller(callersOf(receiver.spec) ?? [], from) || from === to) return step;
  if (isPrivate !== true && areMutuallyOpen(sender.namespace, receiver.namespace, open)) return step;
  const ports = portsAllowedTo(receiver.spec.allowPorts ?? [], [from]);
  if (ports.length > 0) {
    const detail = `${to} allows ${from} only on ${ports.map(formatPortRange).join(", ")}`;
    if (packet === undefined) return { ...step, at: "rules", detail, advice: "trace one of these ports" };
    if (!includesPort(ports, packet.number, packet.protocol))
      return {
        ...step,
        at: "rules",
        detail,
        advice: `add ${packet.number}/${packet.protocol} to the ports of ${from} in the allow list of ${to}`,
      };
    return packet.wasSent
      ? step
      : {
          nodeName: step.nodeName,
          at: "rules",
          passes: true,
          detail: `${detail}; no packet was sent to the port`,
        };
  }
  const advice = `add ${from} to the allow list of ${to}`;
  if (isPrivate === true)
    return {
      ...step,
      at: "rules",
      detail: `${to} is private, and ${from} is not in its allow list`,
      advice,
    };
  return {
    ...step,
    at: "rules",
    detail: `${to} accepts only its own namespace and its allow list, and ${from} is in neither`,
    advice: `${advice}, or open both namespaces with ${commandName("open-namespace")}`,
    helps: [sender, receiver].map(({ namespace }) => ({ kind: "open-namespace", namespace })),
  };
}
