/**
 * WireGuard beneath the tunnel, as far as this machine has it. A peer is sent to by it once both have each other's key
 * and an answer came back that way, so a fleet goes over to it one machine after the other, and no packet is lost.
 */
import { errorMessage } from "../../../../model/error-message.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";
import type { OverlayPeer, OverlayPlace } from "../../../../ports/overlay.ts";
import { tableMain } from "../kernel/routing.ts";
import type { KernelEntry } from "./kernel-entry.ts";
import { addressBytes, addressOf } from "./tunnel-entries.ts";
import { overheadBytes } from "./underlay.ts";
import { Wireguard, type WireguardOptions, type WireguardPorts } from "./wireguard.ts";
import { keepWireguardKey, readToldKey, toldKey } from "./wireguard-key.ts";

export interface EncryptionOptions extends WireguardOptions {
  /** The file of the node's private key; made when it is not there. */
  readonly keyPath: string;
}

export interface EncryptionPorts extends WireguardPorts {
  readonly log: Logger;
}

const metric = 1_024;
/** Each try asks the kernel to load its module. */
const retryMs = 60_000;

export class Encryption {
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #wireguard: Wireguard;
  readonly #link: string;
  readonly #use: EncryptionOptions["use"];
  readonly #publicKey: string;
  #index: number | undefined;
  #nextTry = -Infinity;
  #reason = "";

  constructor(ports: EncryptionPorts, options: EncryptionOptions) {
    const key = keepWireguardKey(options.keyPath);
    this.#clock = ports.clock;
    this.#log = ports.log;
    this.#link = options.link;
    this.#use = options.use;
    this.#publicKey = key.publicKey;
    this.#wireguard = new Wireguard(ports, options, key);
  }

  /** The number of the device; undefined where the machine cannot encrypt. */
  get index(): number | undefined {
    return this.#index;
  }

  /** For peers to know. */
  get key(): string | undefined {
    return this.#index === undefined ? undefined : toldKey(this.#publicKey, this.#wireguard.port);
  }

  /** Why there is none, in words for people. */
  get problem(): string | undefined {
    return this.#index === undefined ? this.#reason : undefined;
  }

  /**
   * Makes the device when it is not there, and says so. `mtuBytes` is what the tunnel carries. Where it cannot be made, `key`
   * is undefined, until a later call succeeds.
   */
  async ensure(mtuBytes: number): Promise<boolean> {
    if (this.#use === "off") {
      this.#wireguard.remove();
      this.#reason = "it is started with --encryption off";
      return false;
    }
    const now = this.#clock.now();
    if (this.#index === undefined && now < this.#nextTry) return false;
    try {
      const { index, isNew } = await this.#wireguard.ensure(mtuBytes + overheadBytes[6]);
      this.#index = index;
      return isNew;
    } catch (error) {
      const reason = errorMessage(error);
      if (reason !== this.#reason)
        this.#log.info("the network between machines is not encrypted", { reason });
      this.#reason = reason;
      this.#index = undefined;
      this.#nextTry = now + retryMs;
      return false;
    }
  }

  /** With the tunnel, whose packets it carries. */
  resize(mtuBytes: number): void {
    if (this.#index !== undefined) this.#wireguard.resize(this.#index, mtuBytes + overheadBytes[6]);
  }

  /** Does nothing when they are the same. */
  async setPeers(place: OverlayPlace, peers: readonly OverlayPeer[]): Promise<void> {
    if (this.#index === undefined) return;
    await this.#wireguard.setPeers(
      peers.flatMap(({ node, address: machine, key }) => {
        const told = key === undefined ? undefined : readToldKey(key);
        if (told === undefined) return [];
        const address = addressOf(place.fleetPrefix, node, "tunnel");
        return [{ key: told.publicKey, port: told.port, machine, address }];
      }),
    );
  }

  /** What leads to the peers by it. */
  entries({ fleetPrefix, node }: OverlayPlace, peers: readonly OverlayPeer[]): readonly KernelEntry[] {
    const link = this.#link;
    if (this.#index === undefined) return [];
    return [
      { kind: "address", link, address: `${addressOf(fleetPrefix, node, "tunnel")}/128` },
      ...peers.flatMap((peer): KernelEntry[] => {
        if (peer.key === undefined || addressBytes(peer.address) === undefined) return [];
        const to = `${addressOf(fleetPrefix, peer.node, "tunnel")}/128`;
        return [{ kind: "route", to, table: tableMain, metric, link }];
      }),
    ];
  }

  remove(): void {
    this.#wireguard.remove();
  }
}
