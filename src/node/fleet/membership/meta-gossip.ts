/**
 * Gossip of this node's metadata. Changes of free resources are debounced and deduplicated. A change of
 * condition, such as leaving the fleet or a stalled disk, is sent immediately.
 */
import type { Resources } from "../../../model/deployment/spec.ts";
import { usualBlocks, type MemberMeta, type HostNetworkMeta } from "../../../model/fleet/member.ts";
import type { LabelsAndTaints } from "../../../model/fleet/labels-and-taints.ts";
import { encryptionBits, type EncryptionMode } from "../../../model/network/encryption.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Entropy } from "../../../ports/entropy.ts";
import { gossipedMeta, gossipedLabelsAndTaints } from "./fleet-state.ts";
import type { Membership } from "./membership.ts";
import type { AgentOptions } from "../../options.ts";
import type { Outages } from "../../../model/fleet/outages.ts";
import type { Store } from "../../../ports/store.ts";
import type { Maintenance } from "../../../model/fleet/maintenance.ts";
import { areSameWarnings, type ResourceWarning } from "../../../model/usage/warnings.ts";

/** Free resources are gossiped at most this often. */
const debounceMs = 1_000;
/** Interval for polling the available disk space and the outage score, which change without an event. */
const pollMs = 60_000;

export interface MetaGossipPorts {
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly free: () => Resources;
  readonly condition: () => Pick<MemberMeta, "condition" | keyof Maintenance>;
  readonly labelsAndTaints: () => LabelsAndTaints;
  readonly runtimeBits: () => number | undefined;
  readonly store: Pick<Store, "availableBytes">;
  readonly outages: () => Outages | undefined;
  readonly hasLoadedImages: () => boolean;
  /** How many replicas are promised here. */
  readonly promises: () => number;
  readonly gossip: (meta: MemberMeta) => void;
  readonly membership: Pick<Membership, "newcomer">;
}

export class MetaGossip {
  readonly #ports: MetaGossipPorts;
  readonly #options: AgentOptions;
  #cancel: (() => void) | undefined;
  #cancelPoll: (() => void) | undefined;
  #lastGossiped = "";
  #block: number | undefined;
  #wireguard: string | undefined;
  #encryption: EncryptionMode = "on";
  #surroundings: HostNetworkMeta = {};
  #keys: string | undefined;
  #warnings: readonly ResourceWarning[] = [];
  /** A random boot ID that identifies this agent run. */
  readonly #bootId: number;
  #isRestarting = false;
  #isClosed = false;

  constructor(ports: MetaGossipPorts, options: AgentOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#bootId = new DataView(ports.entropy.bytes(4).slice().buffer).getUint32(0);
  }

  /**
   * Schedules a debounced update. Called when this node's reserved resources or the fleet's members have
   * changed.
   */
  changed(): void {
    if (this.#cancel !== undefined || this.#isClosed) return;
    const { clock } = this.#ports;
    this.#cancel = clock.at(clock.now() + debounceMs, () => {
      this.#cancel = undefined;
      this.#gossip();
    });
  }

  /** Gossips immediately. Also call this after labels or taints have changed. */
  conditionChanged(): void {
    if (!this.#isClosed) this.#gossip();
  }

  /** Sets the block of the fleet's address range that this node claims, or undefined if it has none. */
  setBlock(block: number | undefined): void {
    if (block === this.#block || this.#isClosed) return;
    this.#block = block;
    this.#gossip();
  }

  /**
   * Sets the WireGuard public key, or undefined if this node cannot encrypt. The key is gossiped only
   * together with a block.
   */
  setWireguardKey(key: string | undefined): void {
    if (key === this.#wireguard || this.#isClosed) return;
    this.#wireguard = key;
    this.#gossip();
  }

  setEncryption(mode: EncryptionMode): void {
    if (mode === this.#encryption) return;
    this.#encryption = mode;
    this.conditionChanged();
  }

  setWarnings(warnings: readonly ResourceWarning[]): void {
    if (areSameWarnings(warnings, this.#warnings)) return;
    this.#warnings = warnings;
    this.conditionChanged();
  }

  setSurroundings(surroundings: HostNetworkMeta): void {
    if (Bun.deepEquals(surroundings, this.#surroundings) || this.#isClosed) return;
    this.#surroundings = surroundings;
    this.#gossip();
  }

  /**
   * Sets the fingerprint of the current fleet keys, from which other nodes detect a missed key rotation.
   * `mark` is undefined before the first rotation.
   */
  setKeysMark(mark: string | undefined): void {
    if (mark === this.#keys || this.#isClosed) return;
    this.#keys = mark;
    this.#gossip();
  }

  /** Announces that this agent is about to stop, and that another will follow. */
  announceRestart(): void {
    this.#isRestarting = true;
    this.conditionChanged();
  }

  #gossip(): void {
    const { free, labelsAndTaints, promises, membership, gossip } = this.#ports;
    const { metricsListen } = this.#options;
    const block = this.#block;
    const runtimes = this.#ports.runtimeBits();
    const runtimeBits = runtimes === undefined ? undefined : runtimes | encryptionBits[this.#encryption];
    const meta = gossipedMeta(this.#options, free(), {
      ...this.#ports.condition(),
      ...gossipedLabelsAndTaints(labelsAndTaints()),
      promises: promises(),
      ...(block === undefined ? {} : block < usualBlocks ? { block } : { farBlock: block }),
      ...(block === undefined || this.#wireguard === undefined ? {} : { wireguard: this.#wireguard }),
      ...omitUndefined({ keys: this.#keys }),
      ...this.#surroundings,
      ...(this.#warnings.length > 0 && { warnings: this.#warnings }),
      ...omitUndefined({ metricsListen, runtimeBits }),
      ...(this.#ports.hasLoadedImages() ? { hasLoadedImages: true } : {}),
      ...this.#placementHints(),
      ...(this.#isRestarting ? { isRestarting: true } : {}),
      life: this.#bootId,
      ...(membership.newcomer.isNew ? { isNew: true } : {}),
    });
    // `isNew` expires without an event, so keep polling while it is set.
    if (membership.newcomer.isNew) this.changed();
    const text = JSON.stringify(meta);
    if (text === this.#lastGossiped) return;
    this.#lastGossiped = text;
    gossip(meta);
  }

  #placementHints(): Pick<MemberMeta, "disk" | "outages"> {
    const { clock, free, store } = this.#ports;
    const [outages, capacity] = [this.#ports.outages(), this.#options.capacity.diskBytes];
    if ((outages ?? capacity) === undefined) return {};
    this.#cancelPoll?.();
    this.#cancelPoll = clock.at(clock.now() + pollMs, () => this.#gossip());
    const freeBytes = Math.min(free().diskBytes ?? 0, roundedDown(store.availableBytes()));
    return { ...(capacity !== undefined && { disk: [freeBytes, capacity] }), ...omitUndefined({ outages }) };
  }

  close(): void {
    this.#cancelPoll?.();
    this.#isClosed = true;
    this.#cancel?.();
  }
}

/** Rounds down by at most 1/32, so that ordinary writes to the disk cause no gossip. */
function roundedDown(bytes: number): number {
  return bytes - (bytes % 2 ** Math.max(20, Math.floor(Math.log2(bytes)) - 5));
}
