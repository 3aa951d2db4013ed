/** Allows the overlay to remove the leftovers of the previous agent run, once the desired state is known. */
import type { Instant } from "../../core/machine.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Overlay } from "../../ports/overlay.ts";
import type { EndpointsDriver } from "../endpoints/endpoints-driver.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import { formatBlock } from "./blocks/address-blocks.ts";
import type { PeerTable } from "./peers/peer-table.ts";

export interface StartupCleanupPorts {
  readonly clock: Clock;
  readonly discovery: Pick<Discovery, "subscribe">;
  readonly overlay: Pick<Overlay, "settled" | "setDeadBlocks">;
  readonly endpointsDriver: Pick<EndpointsDriver, "all">;
}

const retryMs = 5_000;
/**
 * Minimum time after startup before leftover network configuration from the previous agent run is removed. In
 * a healthy fleet, all leaders have sent their endpoints within this time.
 */
const settleMs = 15_000;
/**
 * After this time, leftover network configuration is removed even if the leader of a followed deployment has
 * never sent its endpoints.
 */
const settleMaxMs = 600_000;

export class StartupCleanup {
  readonly #ports: StartupCleanupPorts;
  #startedAt: Instant = Infinity;
  #isDone = false;
  /** The block of each dead node. A node stays here when it is forgotten or leaves the view. */
  readonly #deadBlocks = new Map<NodeId, string>();
  #syncedBlocks: string | undefined = "";

  constructor(ports: StartupCleanupPorts) {
    this.#ports = ports;
  }

  /** Keeps the previous run's peers in the view until the cleanup, so that a restart closes no tunnel. */
  start(peers: readonly NodeId[]): void {
    this.#ports.discovery.subscribe("former peers", peers);
    this.#startedAt = this.#ports.clock.now();
  }

  /** Keeps the previous run's services away from dead nodes, while their endpoints have not arrived. */
  async avoidDead(
    members: readonly MemberRecord[],
    peers: Pick<PeerTable, "blockOf" | "peers">,
    ownBlock: number,
  ): Promise<void> {
    if (this.#isDone) return;
    for (const { id, status } of members) {
      const block = peers.blockOf(id);
      if (status !== "dead") this.#deadBlocks.delete(id);
      else if (block !== undefined) this.#deadBlocks.set(id, formatBlock(block));
    }
    // A live node may have claimed a dead node's block.
    const live = new Set([formatBlock(ownBlock), ...peers.peers.map(({ block }) => block)]);
    const blocks = [...new Set(this.#deadBlocks.values()).difference(live)];
    if (blocks.join() === this.#syncedBlocks) return;
    this.#syncedBlocks = undefined;
    await this.#ports.overlay.setDeadBlocks(blocks);
    this.#syncedBlocks = blocks.join();
  }

  /** The time at which to call `runIfDue` again. */
  get deadline(): Instant {
    return this.#isDone ? Infinity : Math.max(this.#startedAt + settleMs, this.#ports.clock.now() + retryMs);
  }

  async runIfDue(): Promise<void> {
    if (this.#isDone) return;
    const forMs = this.#ports.clock.now() - this.#startedAt;
    const isFresh = (): boolean => this.#ports.endpointsDriver.all().every((followed) => followed.isFresh);
    if (forMs < settleMaxMs && !(forMs >= settleMs && isFresh())) return;
    await this.#ports.overlay.settled();
    this.#ports.discovery.subscribe("former peers", []);
    this.#isDone = true;
  }
}
