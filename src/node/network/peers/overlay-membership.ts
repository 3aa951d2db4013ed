/**
 * This node's membership in the overlay network: joins the overlay with the claimed block, and gossips the
 * block, the WireGuard key and the encryption mode.
 */
import type { NodeId } from "../../../model/ids.ts";
import type { EncryptionMode } from "../../../model/network/encryption.ts";
import type { Overlay, OverlayPath, OverlayPeer } from "../../../ports/overlay.ts";
import { DroppedMembers, type DroppedMembersSource } from "../../fleet/membership/dropped-members.ts";
import type { MetaGossip } from "../../fleet/membership/meta-gossip.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";
import type { ClaimContext } from "../blocks/block-claim.ts";
import { formatBlock } from "../blocks/address-blocks.ts";
import { nextHistory, withEncryption } from "./encryption-policy.ts";
import { OwnBlock, type OwnBlockPorts } from "../blocks/own-block.ts";

export interface OverlayMembershipPorts extends OwnBlockPorts {
  readonly overlay: Pick<Overlay, "join" | "wireguardKey">;
  readonly membership: DroppedMembersSource;
  /** Sends the access rules to the overlay. */
  readonly syncRules: () => Promise<void>;
  readonly promiseTable: Pick<PromiseTableDriver, "endpointsChanged">;
  /** Gossips this node's block and WireGuard key. */
  readonly gossip: Pick<MetaGossip, "setBlock" | "setWireguardKey" | "setEncryption">;
}

export interface OverlayMembershipOptions {
  readonly id: NodeId;
  readonly fleetPrefix: string;
  readonly isEncryptionOff?: boolean;
}

/** Time for other nodes to receive the block by gossip and configure their kernels. */
const propagationMs = 1_500;

export class OverlayMembership {
  readonly #ports: OverlayMembershipPorts;
  readonly #options: OverlayMembershipOptions;
  readonly #own: OwnBlock;
  readonly #dropped: DroppedMembers;
  #joined: number | undefined;
  #cancelReport = (): void => {};

  constructor(ports: OverlayMembershipPorts, options: OverlayMembershipOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#own = new OwnBlock(ports, options.id);
    this.#dropped = new DroppedMembers(ports.membership);
  }

  /**
   * Gossips the persisted block and key before the overlay is set up. Otherwise other nodes would conclude
   * that this node no longer has a block.
   */
  async start(): Promise<void> {
    await this.#own.start();
    if (this.encryption === "off") this.#own.setHistory({ ...this.#own.history, isInherited: false });
    this.#ports.gossip.setEncryption(this.encryption);
    this.#ports.gossip.setWireguardKey(this.#own.key);
    this.#ports.gossip.setBlock(this.#own.block);
  }

  get encryption(): EncryptionMode {
    if (this.#options.isEncryptionOff === true) return "off";
    return this.#own.history.isInherited ? "inherited" : "on";
  }

  withEncryption(peer: OverlayPeer, other: EncryptionMode = "on"): OverlayPeer {
    const wasEncrypted = other !== "on" && this.#own.history.encrypted.includes(peer.node);
    return withEncryption(peer, { own: this.encryption, other, wasEncrypted });
  }

  /** Updates the encryption history, and returns true if it has changed. */
  recordPaths(paths: readonly OverlayPath[], modes: ReadonlyMap<NodeId, EncryptionMode>): boolean {
    // Without any encrypted path, a member that gossip has dropped could return only to a plain one.
    const isPlain = this.encryption === "inherited" && !paths.some(({ isEncrypted }) => isEncrypted);
    const isComplete = !this.#ports.discovery.isPartial && !(isPlain && this.#dropped.records().length > 0);
    const history = nextHistory(this.#own.history, paths, modes, isComplete);
    if (Bun.deepEquals(history, this.#own.history)) return false;
    this.#own.setHistory(history);
    this.#ports.gossip.setEncryption(this.encryption);
    return true;
  }

  /** The claimed block. */
  get block(): number | undefined {
    return this.#own.block;
  }

  /** The block with which this node has joined the overlay. */
  get joined(): number | undefined {
    return this.#joined;
  }

  /** The time at which to re-evaluate the claim even if nothing changes. */
  get deadline(): OwnBlock["deadline"] {
    return this.#own.deadline;
  }

  get isPending(): boolean {
    return this.#own.isPending;
  }

  evaluate(context: ClaimContext): void {
    this.#own.evaluate(context);
  }

  async join(): Promise<void> {
    const { block } = this.#own;
    if (block === undefined || block === this.#joined) return;
    const { clock, syncRules, overlay, promiseTable } = this.#ports;
    const { id, fleetPrefix } = this.#options;
    // Joining activates the packet filter, so send the access rules first. Otherwise running replicas would
    // briefly lose permitted connections.
    await syncRules();
    await overlay.join({ node: id, fleetPrefix, block: formatBlock(block) });
    this.#joined = block;
    // Delay reporting the replicas' new addresses to their leaders. Other nodes send traffic to an address as
    // soon as they learn of it, so those nodes must first have a route to the block.
    this.#cancelReport();
    this.#cancelReport = clock.at(clock.now() + propagationMs, () => promiseTable.endpointsChanged());
  }

  close(): void {
    this.#own.close();
    this.#cancelReport();
  }

  /**
   * Gossips the current WireGuard key. The key can appear or disappear at any time, along with the kernel
   * module or program that provides WireGuard.
   */
  async gossipKey(): Promise<void> {
    const key = await this.#ports.overlay.wireguardKey();
    this.#own.setKey(key);
    this.#ports.gossip.setWireguardKey(key);
  }
}
