/** Tells the fleet what is free here, not at every change and never the same twice; and at once when this node leaves or stands still. */
import type { Resources } from "../../model/spec.ts";
import {
  usualBlocks,
  type MemberCondition,
  type MemberMeta,
  type ToldSurroundings,
} from "../../model/member.ts";
import type { NodeMarks } from "../../model/node-marks.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Entropy } from "../../ports/entropy.ts";
import { gossipedMeta, toldMarks } from "./fleet-picture.ts";
import type { Membership } from "./membership.ts";
import type { AgentOptions } from "../options.ts";

/** Free resources are gossiped at most this often. */
const metaPauseMs = 1_000;

export interface MetaGossipPorts {
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly free: () => Resources;
  readonly marks: () => NodeMarks;
  /** How many replicas are promised here. */
  readonly promises: () => number;
  readonly tell: (meta: MemberMeta) => void;
  readonly membership: Pick<Membership, "isNew">;
}

export class MetaGossip {
  readonly #ports: MetaGossipPorts;
  readonly #options: AgentOptions;
  #cancel: (() => void) | undefined;
  #told = "";
  #condition: MemberCondition | undefined;
  #block: number | undefined;
  #wireguard: string | undefined;
  #surroundings: ToldSurroundings = {};
  #keys: string | undefined;
  /** Of this very agent. */
  readonly #life: number;
  #isClosed = false;

  constructor(ports: MetaGossipPorts, options: AgentOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#life = new DataView(ports.entropy.bytes(4).slice().buffer).getUint32(0);
  }

  /** Something that was reserved is free, or the other way round; or there are other members. */
  changed(): void {
    if (this.#cancel !== undefined || this.#isClosed) return;
    const { clock } = this.#ports;
    this.#cancel = clock.at(clock.now() + metaPauseMs, () => {
      this.#cancel = undefined;
      this.#tell();
    });
  }

  /** The condition, undefined when there is nothing to say any more, or labels and taints. */
  conditionIs(condition: MemberCondition | undefined): void {
    if (this.#isClosed) return;
    this.#condition = condition;
    this.#tell();
  }

  /** What this node claims of the fleet's addresses; undefined while it has none. */
  blockIs(block: number | undefined): void {
    if (block === this.#block || this.#isClosed) return;
    this.#block = block;
    this.#tell();
  }

  /** Undefined while it cannot encrypt. Nobody hears of it without the block. */
  wireguardIs(key: string | undefined): void {
    if (key === this.#wireguard || this.#isClosed) return;
    this.#wireguard = key;
    this.#tell();
  }

  surroundingsAre(surroundings: ToldSurroundings): void {
    if (Bun.deepEquals(surroundings, this.#surroundings) || this.#isClosed) return;
    this.#surroundings = surroundings;
    this.#tell();
  }

  /** Undefined before the fleet's keys have changed. */
  keysAre(mark: string | undefined): void {
    if (mark === this.#keys || this.#isClosed) return;
    this.#keys = mark;
    this.#tell();
  }

  #tell(): void {
    const { free, marks, promises, membership, tell } = this.#ports;
    const { metricsListen } = this.#options;
    const block = this.#block;
    const meta = gossipedMeta(this.#options, free(), {
      ...(this.#condition === undefined ? {} : { condition: this.#condition }),
      ...toldMarks(marks()),
      promises: promises(),
      ...(block === undefined ? {} : block < usualBlocks ? { block } : { farBlock: block }),
      ...(block === undefined || this.#wireguard === undefined ? {} : { wireguard: this.#wireguard }),
      ...(this.#keys === undefined ? {} : { keys: this.#keys }),
      ...this.#surroundings,
      ...(metricsListen === undefined ? {} : { metricsListen }),
      life: this.#life,
      ...(membership.isNew ? { isNew: true } : {}),
    });
    // It ends by itself.
    if (membership.isNew) this.changed();
    const text = JSON.stringify(meta);
    if (text === this.#told) return;
    this.#told = text;
    tell(meta);
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel?.();
  }
}
