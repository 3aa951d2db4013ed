/**
 * State machine that distributes the endpoints of ready replicas from deployment leaders to the nodes that
 * route connections to those replicas.
 *
 * Each node runs one `EndpointsMachine` with two roles: publisher for the cohorts that the node leads, and
 * subscriber for the deployments that the node needs. All state is in memory. A restarted agent starts empty
 * and sends `hello` to its peers.
 */
import { unreachable } from "../../model/assert.ts";
import type { DeploymentEndpoints } from "../../model/network/endpoints.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import type { Instant, Machine } from "../machine.ts";
import type { Rng } from "../rng.ts";
import { endpointsIn, Subscriber } from "./subscriber.ts";
import type { EndpointsOptions } from "./options.ts";
import type { EndpointsEffect, EndpointsInput, EndpointsMessage } from "./protocol.ts";
import { Publisher } from "./publisher.ts";

/** This node's cached endpoints of one deployment. */
export interface Followed {
  readonly deployment: DeploymentId;
  /**
   * Undefined until the first response arrives. If undefined while `isFresh` is true, the deployment does not
   * exist.
   */
  readonly endpoints: DeploymentEndpoints | undefined;
  /**
   * True if the leader has confirmed the endpoints and will send changes. If false, `endpoints` is only the
   * last known value.
   */
  readonly isFresh: boolean;
  readonly leader?: NodeId | undefined;
}

export class EndpointsMachine implements Machine<EndpointsInput, EndpointsEffect> {
  readonly #publisher: Publisher;
  readonly #follower: Subscriber;
  /** Undefined with a full view. */
  #peers: ReadonlySet<NodeId> | undefined;

  constructor({ self, rng }: { readonly self: NodeId; readonly rng: Rng }, options: EndpointsOptions) {
    this.#publisher = new Publisher(self, options);
    this.#follower = new Subscriber(self, rng, options);
    if (options.isPartial) this.#peers = new Set();
  }

  /**
   * Returns the deployment's cached endpoints, or undefined if this node does not subscribe to the
   * deployment.
   */
  current(deployment: DeploymentId): Followed | undefined {
    const watch = this.#follower.watches.get(deployment);
    if (watch === undefined) return undefined;
    return {
      deployment,
      endpoints: endpointsIn(watch.listing),
      isFresh: watch.isFresh,
      leader: watch.publisher,
    };
  }

  all(): readonly Followed[] {
    return [...this.#follower.watches.keys()].flatMap((deployment) => this.current(deployment) ?? []);
  }

  deadline(): Instant | undefined {
    const earliest = Math.min(this.#publisher.deadline(), this.#follower.deadline());
    return earliest === Infinity ? undefined : earliest;
  }

  step(input: EndpointsInput, now: Instant): readonly EndpointsEffect[] {
    const effects = this.#handle(input, now);
    const all = [...effects, ...this.#publisher.advance(now), ...this.#follower.advance(now)];
    // Skip acks, because each change causes an ack from every subscriber.
    if (this.#peers === undefined || (input.kind === "message" && input.message.kind === "took")) return all;
    const nodes = new Set([...this.#publisher.followers(), ...this.#follower.leaders()]);
    if (nodes.symmetricDifference(this.#peers).size === 0) return all;
    this.#peers = nodes;
    return [{ kind: "peers", nodes }, ...all];
  }

  #handle(input: EndpointsInput, now: Instant): readonly EndpointsEffect[] {
    switch (input.kind) {
      case "members":
        this.#publisher.membersChanged(new Set(input.nodes.map(({ id }) => id)));
        this.#follower.membersChanged(input.nodes, now);
        return [];
      case "message":
        return this.#receive(input.from, input.message, now);
      case "leading":
        this.#publisher.leading(input, now);
        return [];
      case "led":
        return this.#publisher.handleLeaderChange(input);
      case "follow":
        this.#follower.follow(input.deployment, now);
        return [];
      case "unfollow":
        this.#follower.unfollow(input.deployment);
        return [];
      case "found":
        this.#follower.found(input.deployment, input.record, now);
        return [];
      case "taken":
        this.#follower.taken(input.pendingAck);
        return [];
      case "settle":
        this.#publisher.settle(input);
        return [];
      case "timeout":
        return [];
      default:
        return unreachable(input);
    }
  }

  #receive(from: NodeId, message: EndpointsMessage, now: Instant): readonly EndpointsEffect[] {
    switch (message.kind) {
      case "tell":
        this.#follower.receiveUpdate(from, message.pieces, now);
        return [];
      case "leads":
        this.#follower.leads(from, message, now);
        return [];
      case "hearsay":
        this.#follower.hearsay(from, message, now);
        return [];
      case "took":
        this.#publisher.receiveAck(from, message.versions);
        return [];
      case "ask":
        return this.#publisher.asked(from, message.versions);
      case "leave":
        this.#publisher.unsubscribe(from, message.groups);
        return [];
      case "hello":
        this.#publisher.receiveHello(from);
        return [];
      default:
        return unreachable(message);
    }
  }
}
