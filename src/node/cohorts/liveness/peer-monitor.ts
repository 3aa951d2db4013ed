/**
 * Liveness monitoring of the nodes that share cohorts with this one, which lets idle groups quiesce
 * (`src/core/consensus/quiescence.ts`). One check per pair of nodes replaces the heartbeats of all the groups that
 * they share.
 *
 * A peer is healthy if a message from it arrived recently, its agent has not restarted, and membership
 * reports it as alive. In a small fleet the membership probes are sufficient. Peers that rarely probe each
 * other, or only reach each other through a third node, also exchange keepalives, unless an active group
 * already sends heartbeats between them.
 */
import type { Instant } from "../../../core/machine.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Clock } from "../../../ports/clock.ts";
import { withEffectiveStatus } from "../../fleet/membership/fleet-state.ts";
import type { Membership } from "../../fleet/membership/membership.ts";
import type { GroupPeers, PeerHealth } from "./group-peers.ts";

/**
 * A peer is unhealthy after this long without a message. The timeout does not exceed an election timeout, so
 * a leader notices its isolation as quickly as it would with heartbeats.
 */
const healthTimeoutMs = 1_000;
/**
 * The interval at which the membership protocol probes each peer in a three-node fleet. While a peer's probes
 * arrive this often, it is sent no keepalives, because wakeups are the main CPU cost of an idle node.
 */
const probeIntervalMs = 620;
/** A peer from which no probe arrived within `probeIntervalMs` is sent keepalives for this long. */
const keepaliveWindowMs = 10_000;
export const keepaliveIntervalMs = 500;
const minCheckIntervalMs = 250;
/** Interval for refreshing the set of peers. A group with a new peer may wait this long to quiesce. */
export const peerRefreshMs = 5_000;

export interface PeerMonitorPorts {
  readonly clock: Clock;
  readonly cohortMembers: {
    all(): readonly {
      readonly peers: Pick<GroupPeers, "ids" | "watched">;
      readonly leader?: NodeId | undefined;
    }[];
  };
  readonly discovery?: { readonly isPartial: boolean };
  readonly membership: Pick<Membership, "record" | "lastDatagramAt">;
  readonly sendKeepalive: (to: NodeId) => void;
}

export class PeerMonitor {
  readonly #ports: PeerMonitorPorts;
  readonly #self: NodeId;
  readonly #postedAt = new Map<NodeId, Instant>();
  /** For each peer, the last time that no probe had arrived from it within `probeIntervalMs`. */
  readonly #probeMissedAt = new Map<NodeId, Instant>();
  /** The last time that a keepalive or heartbeat was sent to each peer. */
  readonly #sentAt = new Map<NodeId, Instant>();
  readonly #bootIds = new Map<NodeId, number | undefined>();
  /** The object is replaced only when its contents change, so it can be compared by reference. */
  #health: PeerHealth = { healthy: new Set(), dead: new Set() };
  #peers: ReadonlySet<NodeId> = new Set();
  #refreshAt: Instant = 0;
  #timer: (() => void) | undefined;
  #isClosed = false;

  constructor(ports: PeerMonitorPorts, options: { readonly self: NodeId }) {
    this.#ports = ports;
    this.#self = options.self;
  }

  /**
   * Records a direct message from a peer. Starts the periodic checks if they are not running, because the
   * message may belong to the first group that this node shares with a peer.
   */
  received(from: NodeId): void {
    const { clock } = this.#ports;
    this.#postedAt.set(from, clock.now());
    if (!this.#isClosed) this.#timer ??= clock.at(clock.now() + minCheckIntervalMs, () => this.check());
  }

  get health(): PeerHealth {
    return this.#health;
  }

  /** Records a message sent to a peer, which makes a keepalive unnecessary. */
  sent(to: NodeId): void {
    this.#sentAt.set(to, this.#ports.clock.now());
  }

  /** Checks the health of all peers, and schedules the next check unless there are no peers. */
  check(): void {
    if (this.#isClosed) return;
    this.#timer?.();
    this.#timer = undefined;
    const { clock, cohortMembers } = this.#ports;
    const isRefreshDue = clock.now() >= this.#refreshAt;
    if (isRefreshDue) this.#refreshPeers();
    const healthy = new Set([...this.#peers].filter((id) => this.#isHealthy(id)));
    const again = Math.min(...Array.from(this.#peers, (id) => (healthy.has(id) ? this.#nextCheckAt(id) : 0)));
    const dead = new Set([...this.#peers].filter((id) => this.#isDead(id)));
    const hasChanged =
      healthy.symmetricDifference(this.#health.healthy).size > 0 ||
      dead.symmetricDifference(this.#health.dead).size > 0;
    if (hasChanged) this.#health = { healthy, dead };
    if (hasChanged || isRefreshDue) for (const { peers } of cohortMembers.all()) peers.watched(this.#health);
    if (this.#peers.size > 0)
      this.#timer = clock.at(Math.max(again, clock.now() + minCheckIntervalMs), () => this.check());
  }

  #refreshPeers(): void {
    const { clock, cohortMembers, discovery, membership } = this.#ports;
    this.#refreshAt = clock.now() + peerRefreshMs;
    // With partial views, nearly every peer costs keepalives, so a follower monitors only its leader.
    const isPartial = discovery?.isPartial === true;
    const ids = new Set(
      cohortMembers
        .all()
        .flatMap(({ peers, leader = this.#self }) =>
          isPartial && leader !== this.#self ? leader : peers.ids,
        ),
    );
    for (const table of [this.#postedAt, this.#probeMissedAt, this.#sentAt, this.#bootIds])
      for (const id of table.keys())
        if (!ids.has(id) && (isPartial || membership.record(id) === undefined)) table.delete(id);
    ids.delete(this.#self);
    this.#peers = ids;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.();
  }

  #isDead(id: NodeId): boolean {
    const status = this.#ports.membership.record(id)?.status;
    // Membership forgets a dead node after a while. A partial view also lacks live nodes.
    if (status === undefined) return this.#ports.discovery?.isPartial !== true;
    return status === "dead" || status === "left";
  }

  #isHealthy(id: NodeId): boolean {
    const { clock, membership } = this.#ports;
    const record = withEffectiveStatus(membership.record(id), this.#self);
    const life = record?.meta.life;
    const isSameLife = this.#bootIds.get(id) === life;
    this.#bootIds.set(id, life);
    // Without a boot ID (`life`), a restart of the peer would go unnoticed.
    if (life === undefined || record?.status !== "alive") return false;
    this.#sendKeepaliveIfNeeded(id);
    return isSameLife && clock.now() - this.#lastContactAt(id) < healthTimeoutMs;
  }

  #sendKeepaliveIfNeeded(id: NodeId): void {
    const { clock, membership, sendKeepalive } = this.#ports;
    const now = clock.now();
    const isProbed = now - (membership.lastDatagramAt(id) ?? -Infinity) <= probeIntervalMs;
    if (!isProbed || !this.#probeMissedAt.has(id)) this.#probeMissedAt.set(id, now);
    if (!this.#isRarelyProbed(id) || now - (this.#sentAt.get(id) ?? -Infinity) < keepaliveIntervalMs) return;
    this.sent(id);
    sendKeepalive(id);
  }

  #isRarelyProbed(id: NodeId): boolean {
    return this.#ports.clock.now() - (this.#probeMissedAt.get(id) ?? -Infinity) < keepaliveWindowMs;
  }

  #lastContactAt(id: NodeId): Instant {
    return Math.max(
      this.#ports.membership.lastDatagramAt(id) ?? -Infinity,
      this.#postedAt.get(id) ?? -Infinity,
    );
  }

  #nextCheckAt(id: NodeId): Instant {
    const endsAt = this.#lastContactAt(id) + healthTimeoutMs;
    return this.#isRarelyProbed(id)
      ? Math.min(endsAt, (this.#sentAt.get(id) ?? 0) + keepaliveIntervalMs)
      : endsAt;
  }
}
