/**
 * State machine that distributes the endpoints of ready replicas from deployment leaders to the nodes that
 * route connections to them.
 *
 * Each node runs one machine with two roles: publisher for the cohorts that it leads, and subscriber for the
 * deployments that it needs. All state is in memory. A restarted agent starts empty and sends `hello` to its
 * peers.
 */
import { unreachable } from "../../model/assert.ts";
import type { DeploymentEndpoints } from "../../model/network/endpoints.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import type { Instant, Machine } from "../machine.ts";
import type { Rng } from "../rng.ts";
import { endpointsIn, Follower } from "./follower.ts";
import type { FollowingOptions } from "./options.ts";
import type { FollowingEffect, FollowingInput, FollowingMessage } from "./protocol.ts";
import { Publisher } from "./publisher.ts";

/** What this node knows of one deployment. */
export interface Followed {
  readonly deployment: DeploymentId;
  /**
   * Undefined until the first response arrives. If undefined while `isFresh` is true, the deployment does not
   * exist.
   */
  readonly endpoints: DeploymentEndpoints | undefined;
  /**
   * True if the leader has confirmed the endpoints and will send changes. Otherwise they are the last known
   * value.
   */
  readonly isFresh: boolean;
}

export class FollowingMachine implements Machine<FollowingInput, FollowingEffect> {
  readonly #publisher: Publisher;
  readonly #follower: Follower;

  constructor({ self, rng }: { readonly self: NodeId; readonly rng: Rng }, options: FollowingOptions) {
    this.#publisher = new Publisher(self, options);
    this.#follower = new Follower(self, rng, options);
  }

  /** Returns the deployment's cached endpoints, or undefined if this node does not follow it. */
  current(deployment: DeploymentId): Followed | undefined {
    const watch = this.#follower.watches.get(deployment);
    if (watch === undefined) return undefined;
    return { deployment, endpoints: endpointsIn(watch.listing), isFresh: watch.isFresh };
  }

  all(): readonly Followed[] {
    return [...this.#follower.watches.keys()].flatMap((deployment) => this.current(deployment) ?? []);
  }

  deadline(): Instant | undefined {
    const earliest = Math.min(this.#publisher.deadline(), this.#follower.deadline());
    return earliest === Infinity ? undefined : earliest;
  }

  step(input: FollowingInput, now: Instant): readonly FollowingEffect[] {
    const answers = this.#take(input, now);
    return [...answers, ...this.#publisher.advance(now), ...this.#follower.advance(now)];
  }

  #take(input: FollowingInput, now: Instant): readonly FollowingEffect[] {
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
        return this.#publisher.led(input);
      case "follow":
        this.#follower.follow(input.deployment, now);
        return [];
      case "unfollow":
        this.#follower.unfollow(input.deployment);
        return [];
      case "found":
        this.#follower.found(input.deployment, input.charter, now);
        return [];
      case "taken":
        this.#follower.taken(input.debt);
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

  #receive(from: NodeId, message: FollowingMessage, now: Instant): readonly FollowingEffect[] {
    switch (message.kind) {
      case "tell":
        this.#follower.told(from, message.pieces, now);
        return [];
      case "leads":
        this.#follower.leads(from, message, now);
        return [];
      case "hearsay":
        this.#follower.hearsay(from, message, now);
        return [];
      case "took":
        this.#publisher.took(from, message.versions);
        return [];
      case "ask":
        return this.#publisher.asked(from, message.versions);
      case "leave":
        this.#publisher.left(from, message.groups);
        return [];
      case "hello":
        this.#publisher.greeted(from);
        return [];
      default:
        return unreachable(message);
    }
  }
}
