/**
 * This node's claim to an address block with a partial view: a lease in the directory. The node rereads the
 * lease regularly, because the other side of a partition may have leased the same block.
 */
import type { Instant } from "../../../core/machine.ts";
import { isFuture } from "../../../model/future-time.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Clock } from "../../../ports/clock.ts";
import { namespaceKeyOf } from "../../../wire/encoding/digest.ts";
import type { Directory } from "../../fleet/directory/directory.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { chooseBlock, fits, smallBlockSize } from "./address-blocks.ts";
import type { ClaimContext } from "./block-claim.ts";

/** A lease is renewed after half of this time. */
const leaseMs = 7_200_000;
const checkMs = { min: 1_000, max: 30_000 };
const triesPerCheck = 256;

export interface BlockLeasePorts {
  readonly clock: Pick<Clock, "now" | "wallMs">;
  readonly directory: Pick<Directory, "get" | "put" | "claimEntry">;
  readonly discovery: Pick<Discovery, "locate">;
  readonly checked: () => void;
}

export class BlockLease {
  block: number | undefined;
  /** The time of the next check. Undefined while a check runs. */
  deadline: Instant | undefined;
  isPending = true;
  readonly #ports: BlockLeasePorts;
  readonly #self: NodeId;
  readonly #taken = new Set<number>();
  #leased: number | undefined;
  #isChecking = false;
  #delayMs = checkMs.min;

  constructor(ports: BlockLeasePorts, self: NodeId, block: number | undefined) {
    this.#ports = ports;
    this.#self = self;
    this.block = this.#leased = block;
  }

  evaluate(context: ClaimContext, now: Instant): void {
    this.block = this.#leased;
    if (this.#isChecking || now < (this.deadline ?? now)) return;
    [this.#isChecking, this.deadline] = [true, undefined];
    // A node that cannot reach the directory keeps its block.
    void Promise.allSettled([this.#check(context)]).then(() => {
      [this.#isChecking, this.deadline] = [false, this.#ports.clock.now() + this.#delayMs];
      this.#delayMs = Math.min(checkMs.max, 2 * this.#delayMs);
      this.#ports.checked();
    });
  }

  async #check({ constraints }: ClaimContext): Promise<void> {
    const isTaken = (block: number): boolean => this.#taken.has(block);
    const bestIn = (where: typeof constraints): number | undefined =>
      this.#leased !== undefined && fits(this.#leased, where)
        ? this.#leased
        : chooseBlock(this.#self, isTaken, where, smallBlockSize);
    for (let tries = 0; tries < triesPerCheck; tries++) {
      const block = bestIn(constraints) ?? bestIn({ ...constraints, avoided: [] });
      if (block === undefined || (await this.#acquire(block))) {
        this.#leased = block ?? this.#leased;
        this.#taken.clear();
        break;
      }
      this.#taken.add(block);
      if (block === this.#leased) this.#leased = undefined;
    }
    this.isPending = false;
  }

  /** Takes or renews the lease. Returns false if another node has it. */
  async #acquire(block: number): Promise<boolean> {
    const { clock, directory } = this.#ports;
    const ref = { kind: "address-block", key: namespaceKeyOf(`block ${block}`) } as const;
    const [held] = (await directory.get(ref)).entries;
    const [node, nowMs] = [this.#self, Math.floor(clock.wallMs())];
    const isOwn = held?.node === node;
    // A lease that began in the future counts as expired. Only a new epoch can shorten such a lease.
    const isMisdated = held !== undefined && isFuture(held.untilMs - leaseMs, nowMs);
    if (held !== undefined && !isMisdated && held.untilMs > nowMs + (isOwn ? leaseMs / 2 : 0)) return isOwn;
    if (held !== undefined && !isOwn && (await this.#mayUse(held.node, block))) return false;
    const owner = isOwn && !isMisdated ? held : { node, epoch: (held?.epoch ?? 0) + 1, sinceMs: nowMs };
    const lease = { ...owner, untilMs: nowMs + leaseMs };
    if (block !== this.#leased && (await directory.claimEntry(ref, lease))?.entry.node !== node) return false;
    return (await directory.put(ref, lease)).every((stored) => stored.node === node);
  }

  /** Returns false if the node is gone or has another block. A wrong clock can make any lease look expired. */
  async #mayUse(node: NodeId, block: number): Promise<boolean> {
    const located = await this.#ports.discovery.locate(node);
    if (located.kind !== "found") return located.kind === "failed";
    const { status, meta } = located.member;
    return (status === "alive" || status === "suspect") && (meta.block ?? meta.farBlock ?? block) === block;
  }
}
