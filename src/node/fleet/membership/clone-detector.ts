/**
 * Detection of cloned machines. If a machine is cloned with its agent's data, two machines have one identity,
 * and each sees its own ID gossiped with a foreign address. The two agents compare uptimes, and the one that
 * started later counts as the clone and exits. Otherwise votes, promises and reports from two machines under
 * one ID would make every cohort that includes that ID unsafe.
 */
import * as v from "valibot";
import type { NodeId } from "../../../model/ids.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import { type Address, type Transport } from "../../../ports/transport.ts";
import { decodeAs, encode } from "../../../wire/encoding/codec.ts";

/** This RPC is sent only to a machine with this node's own identity. */
export const cloneCheckMethod = "fleet.twin";

const timeoutMs = 1_000;
/** Uptimes that differ by less than this count as equal, and the address breaks the tie. */
const uptimeToleranceMs = 2_000;

const startSchema = v.object({ address: v.string(), upForMs: v.number() });
const verdictSchema = v.object({ isCopy: v.boolean() });
type Start = v.InferOutput<typeof startSchema>;

export interface CloneDetectorPorts {
  readonly transport: Pick<Transport, "call">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called if this machine is a clone of the machine at the given address. */
  readonly cloneDetected: (of: Address) => void;
}

export class CloneDetector {
  readonly #listeners: (() => void)[] = [];
  readonly #ports: CloneDetectorPorts;
  readonly #self: { readonly id: NodeId; readonly address: Address };
  readonly #startedAt: number;
  /** The request of the check in progress. */
  #request: Uint8Array | undefined;
  #isCopy = false;
  /** When the first check arrived from an older agent with this machine's address. */
  #firstOlderCheckAt: number | undefined;

  constructor(
    ports: CloneDetectorPorts,
    options: { readonly id: NodeId; readonly addresses: readonly Address[] },
  ) {
    this.#ports = ports;
    this.#self = { id: options.id, address: options.addresses[0] ?? "" };
    this.#startedAt = ports.clock.now();
  }

  /** Calls `listener` when a check has found a clone of this machine. */
  onOriginal(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** True if this machine is the clone, or a check is still in progress. */
  get mayBeClone(): boolean {
    return this.#isCopy || this.#request !== undefined;
  }

  /**
   * Checks whether a clone runs at addresses that gossip attributes to this node's ID. Usually they are just
   * this node's old addresses, where nothing or a different node responds. Never rejects.
   */
  async check(addresses: readonly Address[]): Promise<void> {
    if (this.#request !== undefined) return;
    const own = (this.#request = encode(this.#start()));
    const { transport, logger } = this.#ports;
    try {
      const response = await transport.call({ id: this.#self.id, addresses }, cloneCheckMethod, own, {
        timeoutMs,
      });
      this.#settle(decodeAs(verdictSchema, response).isCopy, addresses[0] ?? "");
    } catch (error) {
      logger.debug("no other machine with this identity", { at: addresses.join(", "), error: String(error) });
    } finally {
      this.#request = undefined;
    }
  }

  /**
   * Handles a clone check from the other machine with this ID. The response says whether the caller is the
   * clone.
   */
  respond(from: NodeId, payload: Uint8Array): Uint8Array {
    if (from !== this.#self.id)
      throw new Error("only a machine with this node's own identity may request a clone check");
    // A relayed address may lead back to this agent.
    if (this.#request?.toHex() === payload.toHex())
      throw new Error("the clone check has reached its own sender");
    const other = decodeAs(startSchema, payload);
    const isCopy = isFirst(this.#start(), other);
    if (isCopy || !this.#mayBeFromPreviousRun(other)) this.#settle(!isCopy, other.address);
    return encode({ isCopy });
  }

  /**
   * A slow relay can deliver the checks of this machine's previous agent run, all at once. A running original
   * checks again later, or responds to this agent's own check.
   */
  #mayBeFromPreviousRun({ address }: Start): boolean {
    if (address !== this.#self.address) return false;
    const now = this.#ports.clock.now();
    this.#firstOlderCheckAt ??= now;
    return now < this.#firstOlderCheckAt + timeoutMs;
  }

  #start(): Start {
    return { address: this.#self.address, upForMs: this.#ports.clock.now() - this.#startedAt };
  }

  #settle(isCopy: boolean, other: Address): void {
    const { logger } = this.#ports;
    if (isCopy) {
      if (!this.#isCopy) this.#ports.cloneDetected(other);
      this.#isCopy = true;
      return;
    }
    logger.warn(
      "a clone of this machine runs with the same node identity; the clone has been told to shut down",
      {
        at: other,
      },
    );
    for (const listener of this.#listeners) listener();
  }
}

function isFirst(own: Start, other: Start): boolean {
  const earlierMs = own.upForMs - other.upForMs;
  // Machines behind different routers may have the same private address.
  return Math.abs(earlierMs) > uptimeToleranceMs || own.address === other.address
    ? earlierMs > 0
    : own.address < other.address;
}
