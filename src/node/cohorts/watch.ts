/**
 * Liveness monitoring of the nodes that share cohorts with this one, which lets idle groups quiesce
 * (`src/core/consensus/rest.ts`). One check per pair of nodes replaces the heartbeats of all the groups that
 * they share.
 *
 * A peer is healthy if a message from it arrived recently, its agent has not restarted, and membership
 * reports it as alive. In a small fleet the membership probes are sufficient. Peers that rarely probe each
 * other, or only reach each other through a third node, also exchange keepalives, unless an active group
 * already sends heartbeats between them.
 */
import type { Instant } from "../../core/machine.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import { judged } from "../fleet/fleet-picture.ts";
import type { Membership } from "../fleet/membership.ts";
import type { GroupPeers } from "./mates.ts";

/**
 * Health timeout. It does not exceed an election timeout, so an isolated leader notices as quickly as it
 * would with heartbeats.
 */
const wellMs = 1_000;
/**
 * The interval at which membership probes each peer in a three-node fleet. Wakeups are the main cost of an
 * idle node, so no extra checks run while probes arrive this often.
 */
const probedMs = 620;
/** After a peer misses that probe interval, it gets keepalives for this long. */
const seldomMs = 10_000;
const greetMs = 500;
const doubtMs = 250;
/** Interval for refreshing the set of peers. A new group may have to wait this long before it can quiesce. */
const rollMs = 5_000;

export interface WatchPorts {
  readonly clock: Clock;
  readonly groups: { all(): readonly { readonly peers: Pick<GroupPeers, "ids" | "watched"> }[] };
  readonly membership: Pick<Membership, "record" | "heardAt">;
  /** Sends a keepalive. */
  readonly greet: (to: NodeId) => void;
}

export class Watch {
  readonly #ports: WatchPorts;
  readonly #self: NodeId;
  readonly #postedAt = new Map<NodeId, Instant>();
  /** The last time that each peer exceeded the probe interval. */
  readonly #seldomAt = new Map<NodeId, Instant>();
  /** The last time that a keepalive or heartbeat was sent to each peer. */
  readonly #wroteAt = new Map<NodeId, Instant>();
  readonly #lives = new Map<NodeId, number | undefined>();
  /** The healthy peers. The set keeps its identity until its contents change. */
  #well: ReadonlySet<NodeId> = new Set();
  #peers: ReadonlySet<NodeId> = new Set();
  #rollAt: Instant = 0;
  #timer: (() => void) | undefined;
  #isClosed = false;

  constructor(ports: WatchPorts, options: { readonly self: NodeId }) {
    this.#ports = ports;
    this.#self = options.self;
  }

  /**
   * Records a direct message from a peer. Starts the checks if necessary, because this may be the node's
   * first shared group.
   */
  heard(from: NodeId): void {
    const { clock } = this.#ports;
    this.#postedAt.set(from, clock.now());
    if (!this.#isClosed) this.#timer ??= clock.at(clock.now() + doubtMs, () => this.look());
  }

  /** Records a message sent to a peer, which makes a keepalive unnecessary. */
  wrote(to: NodeId): void {
    this.#wroteAt.set(to, this.#ports.clock.now());
  }

  /** Checks all peers, and schedules the next check if there are any. */
  look(): void {
    if (this.#isClosed) return;
    this.#timer?.();
    this.#timer = undefined;
    const { clock, groups } = this.#ports;
    const isRollDue = clock.now() >= this.#rollAt;
    if (isRollDue) this.#callRoll();
    const well = new Set([...this.#peers].filter((id) => this.#isWell(id)));
    const again = Math.min(...Array.from(this.#peers, (id) => (well.has(id) ? this.#nextLook(id) : 0)));
    const isNews = well.size !== this.#well.size || [...well].some((id) => !this.#well.has(id));
    if (isNews) this.#well = well;
    if (isNews || isRollDue) for (const { peers } of groups.all()) peers.watched(this.#well);
    if (this.#peers.size > 0)
      this.#timer = clock.at(Math.max(again, clock.now() + doubtMs), () => this.look());
  }

  #callRoll(): void {
    const { clock, groups } = this.#ports;
    this.#rollAt = clock.now() + rollMs;
    const ids = new Set(groups.all().flatMap(({ peers }) => peers.ids));
    ids.delete(this.#self);
    this.#peers = ids;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.();
  }

  #isWell(id: NodeId): boolean {
    const { clock, membership } = this.#ports;
    const record = judged(membership.record(id), this.#self);
    const life = record?.meta.life;
    const isSameLife = this.#lives.get(id) === life;
    this.#lives.set(id, life);
    // Without a boot ID, the peer does not support quiescence or the fleet has not enabled it yet.
    if (life === undefined || record?.status !== "alive") return false;
    this.#greetIfSeldomProbed(id);
    return isSameLife && clock.now() - this.#heardAt(id) < wellMs;
  }

  #greetIfSeldomProbed(id: NodeId): void {
    const { clock, membership, greet } = this.#ports;
    const now = clock.now();
    const isProbed = now - (membership.heardAt(id) ?? -Infinity) <= probedMs;
    if (!isProbed || !this.#seldomAt.has(id)) this.#seldomAt.set(id, now);
    if (!this.#isSeldomProbed(id) || now - (this.#wroteAt.get(id) ?? -Infinity) < greetMs) return;
    this.wrote(id);
    greet(id);
  }

  #isSeldomProbed(id: NodeId): boolean {
    return this.#ports.clock.now() - (this.#seldomAt.get(id) ?? -Infinity) < seldomMs;
  }

  #heardAt(id: NodeId): Instant {
    return Math.max(this.#ports.membership.heardAt(id) ?? -Infinity, this.#postedAt.get(id) ?? -Infinity);
  }

  #nextLook(id: NodeId): Instant {
    const endsAt = this.#heardAt(id) + wellMs;
    return this.#isSeldomProbed(id) ? Math.min(endsAt, (this.#wroteAt.get(id) ?? 0) + greetMs) : endsAt;
  }
}
