/** WireGuard encryption for the tunnel: the device's life cycle, and its peers and routes. */
import { errorMessage } from "../../../../model/error-message.ts";
import type { NodeId } from "../../../../model/ids.ts";
import { encryptionOffReason } from "../../../../model/network/encryption.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";
import {
  isOutboundOnly,
  type OverlayPeer,
  type OverlayPlace,
  type UdpEndpoint,
} from "../../../../ports/overlay.ts";
import type { NatPaths } from "../nat/nat-paths.ts";
import { allowedIps, ownAddresses } from "../nat/relay-addresses.ts";
import { tableMain } from "../../../../linux/network/routing.ts";
import type { KernelEntry } from "../tunnel/kernel-entry.ts";
import { addressBytes } from "../tunnel/tunnel-entries.ts";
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
/** Shorter than the 30 s after which some routers drop an idle UDP mapping. */
const keepaliveSeconds = 25;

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
  /** Undefined until the peers are known. */
  #isNeeded: boolean | undefined;
  #ensuring: Promise<unknown> = Promise.resolve();

  constructor(ports: EncryptionPorts, options: EncryptionOptions) {
    const key = loadOrCreateWireguardKey(options.keyPath);
    this.#clock = ports.clock;
    this.#log = ports.log;
    this.#link = options.link;
    this.#use = options.use;
    this.#isNeeded = options.use === "on" || undefined;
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
   * Records whether a path needs WireGuard. From the first such path until the agent stops, the node uses
   * WireGuard in any mode, and may start wireguard-go. Returns true if `ensure` should be called again.
   */
  setNeeded(isNeeded: boolean): boolean {
    if (this.#isNeeded === true || this.#isNeeded === isNeeded) return false;
    this.#isNeeded = isNeeded;
    if (isNeeded) this.#nextTry = -Infinity;
    return isNeeded ? this.#index === undefined : this.#use === "off";
  }

  /**
   * Creates the WireGuard device if it is missing. Returns true if the device is new. `mtuBytes` is the
   * tunnel's MTU. After a failure, `key` is undefined until a later call succeeds.
   */
  ensure(mtuBytes: number): Promise<boolean> {
    const result = this.#ensuring.then(() => this.#ensure(mtuBytes));
    this.#ensuring = result.catch(() => {});
    return result;
  }

  async #ensure(mtuBytes: number): Promise<boolean> {
    // The device of the previous agent run stays until the peers are known, because one may need it.
    const isWanted = this.#isNeeded ?? this.#wireguard.exists();
    if (this.#use === "off" && !isWanted) {
      this.#wireguard.remove();
      this.#index = undefined;
      this.#reason = encryptionOffReason;
      return false;
    }
    const now = this.#clock.now();
    if (this.#index === undefined && now < this.#nextTry) return false;
    try {
      const { index, isNew } = await this.#wireguard.ensure(
        mtuBytes + overheadBytes[6],
        this.#isNeeded === true,
      );
      this.#index = index;
      return isNew;
    } catch (error) {
      const reason = errorMessage(error);
      if (reason !== this.#reason) this.#log.info("WireGuard is not in use", { reason });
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
  async setPeers(
    place: OverlayPlace,
    peers: readonly OverlayPeer[],
    paths: Pick<NatPaths, "attemptOf">,
  ): Promise<void> {
    if (this.#index === undefined) return;
    await this.#wireguard.setPeers(
      peers.flatMap((peer) => {
        const advertised = parseAdvertisedKey(peer.key ?? "");
        if (advertised === undefined) return [];
        const isRoaming = isOutboundOnly(peer);
        const { attempt, endpoint } = paths.attemptOf(peer.node);
        const target = isRoaming ? endpoint : { address: peer.address, port: advertised.port };
        return {
          key: advertised.publicKey,
          endpoint: target && formatEndpoint(target),
          isRoaming,
          allowed: allowedIps(place, peer),
          keepaliveSeconds: peer.nat === "local" || peer.nat === "both" ? keepaliveSeconds : 0,
          attempt,
        };
      }),
    );
  }

  /** Returns the current endpoint of each of `peers` that has completed a handshake. */
  async endpoints(peers: readonly OverlayPeer[]): Promise<ReadonlyMap<NodeId, UdpEndpoint>> {
    const endpoints = new Map<NodeId, UdpEndpoint>();
    if (this.#index === undefined || peers.length === 0) return endpoints;
    const device = await this.#wireguard.read();
    for (const { node, key = "" } of peers) {
      const found = device.peers.get(parseAdvertisedKey(key)?.publicKey ?? "");
      const [, address, port] = /^\[?([\da-f.:]+)\]?:(\d+)$/.exec(found?.endpoint ?? "") ?? [];
      if (address !== undefined && found?.handshakeMs !== 0)
        endpoints.set(node, { address, port: Number(port) });
    }
    return endpoints;
  }

  /** Returns the WireGuard device's addresses and its routes to the peers. */
  entries(place: OverlayPlace, peers: readonly OverlayPeer[]): readonly KernelEntry[] {
    const link = this.#link;
    if (this.#index === undefined) return [];
    return [
      ...ownAddresses(place, peers).map((address): KernelEntry => ({ kind: "address", link, address })),
      ...peers
        .filter(
          (peer) =>
            peer.key !== undefined && (isOutboundOnly(peer) || addressBytes(peer.address) !== undefined),
        )
        .flatMap((peer) => allowedIps(place, peer))
        .map((to): KernelEntry => ({ kind: "route", to, table: tableMain, metric, link })),
    ];
  }

  remove(): void {
    this.#wireguard.remove();
  }
}

function formatEndpoint({ address, port }: UdpEndpoint): string {
  return `${address.includes(":") ? `[${address}]` : address}:${port}`;
}
