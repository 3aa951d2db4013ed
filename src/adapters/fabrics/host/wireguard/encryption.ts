/**
 * WireGuard encryption for the tunnel, if this machine supports WireGuard. Traffic to a peer switches once
 * both nodes have each other's key and a reply has arrived over WireGuard. A fleet therefore migrates one
 * machine at a time, without packet loss.
 */
import { errorMessage } from "../../../../model/error-message.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";
import type { OverlayPeer, OverlayPlace } from "../../../../ports/overlay.ts";
import { tableMain } from "../../../../linux/network/routing.ts";
import type { KernelEntry } from "../tunnel/kernel-entry.ts";
import { addressBytes, addressOf } from "../tunnel/tunnel-entries.ts";
import { overheadBytes } from "../tunnel/underlay.ts";
import { Wireguard, type WireguardOptions, type WireguardPorts } from "./wireguard.ts";
import { loadOrCreateWireguardKey, parseAdvertisedKey, formatAdvertisedKey } from "./wireguard-key.ts";

export interface EncryptionOptions extends WireguardOptions {
  /** Path of the node's private key, which is created if missing. */
  readonly keyPath: string;
}

export interface EncryptionPorts extends WireguardPorts {
  readonly log: Logger;
}

const metric = 1_024;
/**
 * Delay between attempts to create the device. Each attempt makes the kernel try to load the WireGuard
 * module.
 */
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
    const key = loadOrCreateWireguardKey(options.keyPath);
    this.#clock = ports.clock;
    this.#log = ports.log;
    this.#link = options.link;
    this.#use = options.use;
    this.#publicKey = key.publicKey;
    this.#wireguard = new Wireguard(ports, options, key);
  }

  /** Interface index of the device, or undefined if the machine cannot encrypt. */
  get index(): number | undefined {
    return this.#index;
  }

  /** The key to advertise to peers. */
  get key(): string | undefined {
    return this.#index === undefined ? undefined : formatAdvertisedKey(this.#publicKey, this.#wireguard.port);
  }

  /** Human-readable reason why encryption is unavailable. */
  get problem(): string | undefined {
    return this.#index === undefined ? this.#reason : undefined;
  }

  /**
   * Creates the WireGuard device if it is missing. Returns true if the device is new. `mtuBytes` is the
   * tunnel's MTU. After a failure, `key` is undefined until a later call succeeds.
   */
  async ensure(mtuBytes: number): Promise<boolean> {
    if (this.#use === "off") {
      this.#wireguard.remove();
      this.#reason = "the agent runs with --encryption off";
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

  /** Adjusts the device's MTU to that of the tunnel. */
  resize(mtuBytes: number): void {
    if (this.#index !== undefined) this.#wireguard.resize(this.#index, mtuBytes + overheadBytes[6]);
  }

  /** Configures the WireGuard peers. Does nothing if they are unchanged. */
  async setPeers(place: OverlayPlace, peers: readonly OverlayPeer[]): Promise<void> {
    if (this.#index === undefined) return;
    await this.#wireguard.setPeers(
      peers.flatMap(({ node, address: machine, key }) => {
        const advertised = key === undefined ? undefined : parseAdvertisedKey(key);
        if (advertised === undefined) return [];
        const address = addressOf(place.fleetPrefix, node, "tunnel");
        return [{ key: advertised.publicKey, port: advertised.port, machine, address }];
      }),
    );
  }

  /** Returns the WireGuard device's address and its routes to the peers. */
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
