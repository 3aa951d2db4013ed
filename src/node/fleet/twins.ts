/**
 * Two machines with one identity: one was cloned together with its agent's data. Each hears its own name from an address that is not its
 * own. They ask each other who started first, and the other one is the copy: it ends, because votes, promises and reports under one
 * name from two machines make every cohort that counts on the name unsafe.
 */
import * as v from "valibot";
import type { NodeId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { type Address, type Transport } from "../../ports/transport.ts";
import { decodeAs, encode } from "../../wire/codec.ts";

/** Asked only of whoever has this very identity. */
export const twinMethod = "fleet.twin";

const timeoutMs = 1_000;
/** Who started so close together cannot be told apart by it. */
const closeMs = 2_000;

const startSchema = v.object({ address: v.string(), upForMs: v.number() });
const verdictSchema = v.object({ isCopy: v.boolean() });
type Start = v.InferOutput<typeof startSchema>;

export interface TwinsPorts {
  readonly transport: Pick<Transport, "call">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** This machine is the copy of the one at an address. */
  readonly isCopy: (of: Address) => void;
  /** This machine is the original: what the copy has said in its name is to be said anew. */
  readonly isOriginal: () => void;
}

export class Twins {
  readonly #ports: TwinsPorts;
  readonly #self: { readonly id: NodeId; readonly address: Address };
  readonly #startedAt: number;
  #isAsking = false;
  #isCopy = false;

  constructor(ports: TwinsPorts, options: { readonly id: NodeId; readonly addresses: readonly Address[] }) {
    this.#ports = ports;
    this.#self = { id: options.id, address: options.addresses[0] ?? "" };
    this.#startedAt = ports.clock.now();
  }

  /** It is, or the other machine has yet to answer. */
  get mayBeCopy(): boolean {
    return this.#isCopy || this.#isAsking;
  }

  /** This node is said to be elsewhere. Mostly it was: then nobody answers there, or somebody else. Never rejects. */
  async ask(addresses: readonly Address[]): Promise<void> {
    if (this.#isAsking) return;
    this.#isAsking = true;
    const { transport, logger } = this.#ports;
    try {
      const own = encode(this.#start());
      const answer = await transport.call({ id: this.#self.id, addresses }, twinMethod, own, { timeoutMs });
      this.#settle(decodeAs(verdictSchema, answer).isCopy, addresses[0] ?? "");
    } catch (error) {
      logger.debug("no other machine with this identity", { at: addresses.join(", "), error: String(error) });
    } finally {
      this.#isAsking = false;
    }
  }

  /** The other machine asks; the answer says whether it is the copy. */
  answer(from: NodeId, payload: Uint8Array): Uint8Array {
    if (from !== this.#self.id) throw new Error("only a machine with the same identity asks this");
    const other = decodeAs(startSchema, payload);
    const isCopy = isFirst(this.#start(), other);
    this.#settle(!isCopy, other.address);
    return encode({ isCopy });
  }

  #start(): Start {
    return { address: this.#self.address, upForMs: this.#ports.clock.now() - this.#startedAt };
  }

  #settle(isCopy: boolean, other: Address): void {
    const { logger } = this.#ports;
    if (isCopy) {
      if (!this.#isCopy) this.#ports.isCopy(other);
      this.#isCopy = true;
      return;
    }
    logger.warn(
      "another machine runs with this node's identity: it is a copy of this one, and is told to end",
      {
        at: other,
      },
    );
    this.#ports.isOriginal();
  }
}

function isFirst(own: Start, other: Start): boolean {
  const earlierMs = own.upForMs - other.upForMs;
  return Math.abs(earlierMs) > closeMs ? earlierMs > 0 : own.address < other.address;
}
