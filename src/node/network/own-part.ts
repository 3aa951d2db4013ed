/** This node's own part in the network between machines: it joins the overlay by the block that it claims, and tells the others what they have to know. */
import type { NodeId } from "../../model/ids.ts";
import type { Overlay } from "../../ports/overlay.ts";
import type { MetaGossip } from "../fleet/meta-gossip.ts";
import type { Book } from "../promises/book.ts";
import type { ClaimSurroundings } from "./block-claim.ts";
import { blockText } from "./blocks.ts";
import type { RememberedPorts } from "../turn/remembered.ts";
import { OwnBlock } from "./own-block.ts";

export interface OwnPartPorts extends RememberedPorts {
  readonly overlay: Pick<Overlay, "join" | "view">;
  /** Tells the overlay who reaches whom. */
  readonly tellRules: () => Promise<void>;
  readonly book: Pick<Book, "endpointsChanged">;
  /** Tells the others this node's block, and the key by which they encrypt. */
  readonly gossip: Pick<MetaGossip, "blockIs" | "wireguardIs">;
}

/** In this time nodes hear of each other's blocks, and tell their kernels. */
const acquaintedMs = 1_500;

export class OwnPart {
  readonly #ports: OwnPartPorts;
  readonly #options: { readonly id: NodeId; readonly fleetPrefix: string };
  readonly #own: OwnBlock;
  #joined: number | undefined;
  #cancelTelling = (): void => {};

  constructor(ports: OwnPartPorts, options: { readonly id: NodeId; readonly fleetPrefix: string }) {
    this.#ports = ports;
    this.#options = options;
    this.#own = new OwnBlock(ports, options.id);
  }

  /** Others take a node that tells no block for one that has none: what an earlier agent told is told again before it is set up. */
  async start(): Promise<void> {
    await this.#own.start();
    this.#ports.gossip.wireguardIs(this.#own.key);
    this.#ports.gossip.blockIs(this.#own.block);
  }

  /** The one that it claims. */
  get block(): number | undefined {
    return this.#own.block;
  }

  /** The one by which the overlay knows this node. */
  get joined(): number | undefined {
    return this.#joined;
  }

  /** When to look again, even if nothing changes. */
  get deadline(): OwnBlock["deadline"] {
    return this.#own.deadline;
  }

  look(around: ClaimSurroundings): void {
    this.#own.look(around);
  }

  async join(): Promise<void> {
    const { block } = this.#own;
    if (block === undefined || block === this.#joined) return;
    const { clock, tellRules, overlay, book } = this.#ports;
    const { id, fleetPrefix } = this.#options;
    // Rules begin with it, and replicas go on reaching whom they did.
    await tellRules();
    await overlay.join({ node: id, fleetPrefix, block: blockText(block) });
    this.#joined = block;
    // Whoever is told where replicas are leads connections there: all nodes have to know the way before.
    this.#cancelTelling();
    this.#cancelTelling = clock.at(clock.now() + acquaintedMs, () => book.endpointsChanged());
  }

  close(): void {
    this.#own.close();
    this.#cancelTelling();
  }

  /** It may come or go at any time, with a module of the kernel or a program. */
  async tellKey(): Promise<void> {
    const { key } = await this.#ports.overlay.view();
    this.#own.keyIs(key);
    this.#ports.gossip.wireguardIs(key);
  }
}
