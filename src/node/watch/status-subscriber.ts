/**
 * Subscriptions to the status update streams of other nodes and of this one. The streams are open
 * while a client of this node watches deployments.
 */
import * as v from "valibot";
import type { WatchInput } from "../../core/watch/protocol.ts";
import type { NodeId } from "../../model/ids.ts";
import { isUp } from "../../model/fleet/member.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { jsonAs } from "../../wire/encoding/codec.ts";
import { statusUpdatesFrameSchema, statusUpdatesMethod } from "../../wire/views/watch.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import { MessageStream } from "../peers/message-stream.ts";
import type { Peers } from "../peers/peers.ts";
import { frameMs, type Frame, type StatusPublisher } from "./status-publisher.ts";

const openTimeoutMs = 1_000;
const reopenPauseMs = 500;
/**
 * A stream without a frame for this long is reopened. A stream can break silently while its source stays
 * alive in the fleet's membership, because other nodes still reach the source.
 */
const idleTimeoutMs = 2.5 * frameMs;

export interface StatusSubscriberPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly peers: Peers;
  readonly membership: Pick<Membership, "record" | "rejections">;
  readonly publisher: StatusPublisher;
  /** The namespaces whose updates are passed on. Undefined means all. */
  readonly scope: readonly string[] | undefined;
  readonly feed: (input: WatchInput) => void;
}

export class StatusSubscriber {
  readonly #ports: StatusSubscriberPorts;
  readonly #followed = new Map<NodeId, AbortController>();

  constructor(ports: StatusSubscriberPorts) {
    this.#ports = ports;
  }

  /** Opens the missing streams, and closes those of other nodes and of dead ones. */
  reconcile(nodes: Iterable<NodeId>): void {
    const { membership, peers, feed } = this.#ports;
    const others = [...nodes].filter((node) => isUp(membership.record(node) ?? { status: "alive" }));
    const wanted = new Set([peers.self, ...others]);
    for (const node of this.#followed.keys()) if (!wanted.has(node)) this.#drop(node);
    for (const node of wanted) {
      if (this.#followed.has(node)) continue;
      const abort = new AbortController();
      this.#followed.set(node, abort);
      // Make watch clients wait for the node's first updates, unless the node is suspect and may have just
      // died.
      if (membership.record(node)?.status !== "suspect")
        feed({ kind: "source", node, stage: "awaited", bulletins: [], withdrawn: [] });
      void this.#follow(node, abort.signal);
    }
  }

  close(): void {
    for (const node of this.#followed.keys()) this.#drop(node);
  }

  #drop(node: NodeId): void {
    this.#followed.get(node)?.abort();
    this.#followed.delete(node);
    this.#ports.feed({ kind: "source-lost", node });
  }

  async #follow(node: NodeId, signal: AbortSignal): Promise<void> {
    const { clock, logger, peers, publisher, feed, scope } = this.#ports;
    while (!signal.aborted) {
      const attempt = new AbortController();
      const end = (): void => attempt.abort();
      signal.addEventListener("abort", end, { once: true });
      try {
        const frames = node === peers.self ? publisher.frames(node, attempt) : this.#framesOf(node, attempt);
        for await (const { isWhole, ...news } of frames) {
          const bulletins = news.bulletins.filter(({ is }) => scope?.includes(is.namespace) ?? true);
          if (!attempt.signal.aborted)
            feed({ kind: "source", node, stage: isWhole ? "whole" : "telling", ...news, bulletins });
        }
      } catch (error) {
        this.#ports.membership.rejections.note(node, statusUpdatesMethod, error);
        logger.debug("status update stream from a node failed", { from: node, error: String(error) });
      }
      signal.removeEventListener("abort", end);
      end();
      if (!signal.aborted) feed({ kind: "source-lost", node });
      await pause(clock, reopenPauseMs, signal);
    }
  }

  async *#framesOf(node: NodeId, attempt: AbortController): AsyncGenerator<Frame> {
    const { clock, peers } = this.#ports;
    const duplex = await peers.open(node, statusUpdatesMethod, {}, openTimeoutMs);
    if (attempt.signal.aborted) return duplex.abort();
    attempt.signal.addEventListener("abort", () => duplex.abort(), { once: true });
    const startIdleTimer = () =>
      clock.at(clock.now() + idleTimeoutMs + peers.leewayMs, () => attempt.abort());
    let cancel = startIdleTimer();
    try {
      for await (const message of new MessageStream(duplex).messages()) {
        cancel();
        cancel = startIdleTimer();
        yield jsonAs(statusUpdatesFrameSchema, v.parse(v.string(), message));
      }
    } finally {
      cancel();
    }
  }
}
