/**
 * This node's address block. The node claims a block once it knows the fleet's members, and then persists and
 * gossips the block. The WireGuard public key is stored in the same record, so that a restarted agent can
 * gossip both before it has set up the overlay. So is the encryption history, whose absence marks an upgraded member.
 */
import * as v from "valibot";
import type { Instant } from "../../../core/machine.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { blockSchema, wireguardSchema } from "../../../wire/membership/messages.ts";
import { idSchema } from "../../../wire/schemas/scalars.ts";
import type { EncryptionHistory } from "../peers/encryption-policy.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";
import { BlockClaim, type ClaimContext } from "./block-claim.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { BlockLease, type BlockLeasePorts } from "./block-lease.ts";
import { formatBlock, fits } from "./address-blocks.ts";

const recordSchema = v.object({
  block: blockSchema,
  key: v.exactOptional(wireguardSchema),
  history: v.exactOptional(
    v.object({ isInherited: v.boolean(), encrypted: v.pipe(v.array(idSchema), v.readonly()) }),
  ),
});

export interface OwnBlockPorts extends PersistedRecordPorts, Omit<BlockLeasePorts, "clock"> {
  readonly discovery: Pick<Discovery, "isPartial" | "locate">;
}

export class OwnBlock {
  readonly #ports: OwnBlockPorts;
  readonly #record: PersistedRecord<v.InferOutput<typeof recordSchema>>;
  readonly #self: NodeId;
  #claim: BlockClaim | BlockLease;
  #key: string | undefined;
  #history: EncryptionHistory = { isInherited: false, encrypted: [] };

  constructor(ports: OwnBlockPorts, self: NodeId) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "block",
      schema: recordSchema,
      subject: "this node's address block",
    });
    this.#self = self;
    this.#claim = this.#claimOf(undefined);
  }

  #claimOf(block: number | undefined): BlockClaim | BlockLease {
    if (this.#ports.discovery.isPartial) return new BlockLease(this.#ports, this.#self, block);
    return new BlockClaim(this.#self, block, this.#ports.clock.now());
  }

  /** True until the directory has granted or refused a first lease. */
  get isPending(): boolean {
    return this.#claim instanceof BlockLease && this.#claim.isPending;
  }

  /** Restores the block and key of the previous agent run. */
  async start(): Promise<void> {
    const stored = await this.#record.read();
    if (stored === undefined) return;
    this.#key = stored.key;
    this.#history = stored.history ?? { isInherited: true, encrypted: [] };
    this.#claim = this.#claimOf(stored.block);
  }

  close(): void {
    this.#record.close();
  }

  /** Undefined until a block has been claimed. */
  get block(): number | undefined {
    return this.#claim.block;
  }

  /** The last gossiped WireGuard key, or undefined if this node does not encrypt. */
  get key(): string | undefined {
    return this.#key;
  }

  setKey(key: string | undefined): void {
    this.#key = key;
    this.#write();
  }

  get history(): EncryptionHistory {
    return this.#history;
  }

  setHistory(history: EncryptionHistory): void {
    this.#history = history;
    this.#write();
  }

  /** The time at which to re-evaluate the claim even if nothing changes. */
  get deadline(): Instant | undefined {
    return this.#claim.deadline;
  }

  evaluate(context: ClaimContext): void {
    const { clock, logger } = this.#ports;
    const before = this.#claim.block;
    this.#claim.evaluate(context, clock.now());
    const { block } = this.#claim;
    if (block === before) return;
    if (before !== undefined)
      logger.warn(
        fits(before, context.constraints)
          ? "another node has claimed the same address block; choosing a new one"
          : "this node's address block overlaps a host network or is outside the configured range; choosing a new one",
        { block: formatBlock(before) },
      );
    if (block === undefined) logger.error("no free block of IPv4 addresses is left for this node's replicas");
    else logger.info("claimed an address block for this node's replicas", { block: formatBlock(block) });
    this.#write();
  }

  #write(): void {
    const { block } = this;
    if (block === undefined) return;
    this.#record.saveInBackground(() => ({
      block,
      ...omitUndefined({ key: this.#key }),
      history: this.#history,
    }));
  }
}
