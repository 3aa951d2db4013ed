/** The download of one layer: piece by piece from other nodes, and from the registry when the tracker says so. */
import type { Instant } from "../../core/machine.ts";
import {
  longPollMs,
  pieceBytes,
  pieceEnd,
  type Copy,
  type Layer,
  type Source,
} from "../../core/tracker/machine.ts";
import type { NodeId } from "../../model/ids.ts";
import { pause } from "../../ports/clock.ts";
import type { PartialBlob } from "../../ports/image-store.ts";
import type { Logger } from "../../ports/logger.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { HolderError } from "./blob-streams.ts";
import { isUp, type NamedHoldersPorts } from "./named-holders.ts";
import type { TrackerPorts } from "./tracker-driver.ts";

interface LayerDownloadPorts extends TrackerPorts, NamedHoldersPorts {
  readonly logger: Logger;
  readonly onRegistryBytes: (bytes: number) => void;
}

export const trackersMax = 8;
/** A holder is excluded after this many consecutive failures. Each failure doubles its timeout. */
const failuresMax = 3;
/** A more distant holder is probably at another site, whose uplink is slower than the registry. */
const roundTripMaxMs = 20;
/** The registry replaces a slow holder only if it is this many times as fast, because a site shares its uplink. */
const registrySpeedupMin = 2;
const pingsMax = 8;
const pollMs = 50;
const heartbeatMs = 1_000;
/** Other nodes stop waiting for a download from the registry that has received nothing for this long. */
const stallMs = 15_000;

export class LayerDownload {
  readonly #ports: LayerDownloadPorts;
  readonly #blob: PartialBlob;
  readonly #layer: Layer;
  readonly #signal: AbortSignal;
  readonly #timeoutMs: number;
  readonly #failedTrackers = new Set<NodeId>();
  readonly #failures = new Map<NodeId, number>();
  readonly #excluded = new Set<NodeId>();
  readonly #measured = new Set<NodeId>();
  readonly #senders = new Set<NodeId>();
  /** The bytes per millisecond of each holder that has needed more than `#timeoutMs` for its last piece. */
  readonly #slow = new Map<NodeId, number>();
  #registrySpeed: Promise<number> | undefined;
  /** The time of the last progress of the download from the registry. */
  #progressAt: Instant = -Infinity;

  constructor(ports: LayerDownloadPorts, blob: PartialBlob, signal: AbortSignal, timeoutMs: number) {
    this.#ports = ports;
    this.#blob = blob;
    this.#layer = { digest: blob.digest, size: blob.size };
    this.#signal = signal;
    this.#timeoutMs = timeoutMs;
  }

  get copy(): Copy {
    const { received: bytes, registry } = this.#blob;
    return this.#ports.clock.now() - this.#progressAt < stallMs ? { bytes, registry } : { bytes };
  }

  async run(): Promise<void> {
    const ended = new AbortController();
    let announcing = Promise.resolve();
    let bytes = 0;
    try {
      if (!(await this.#fromPeers())) {
        this.#progressAt = this.#ports.clock.now();
        announcing = this.#announceUntil(ended.signal);
        await this.#blob.finishFromRegistry((count) => {
          this.#progressAt = this.#ports.clock.now();
          this.#ports.onRegistryBytes(count);
        });
      }
      bytes = this.#blob.size;
    } finally {
      ended.abort();
      void announcing.then(() => this.#announce({ bytes }));
    }
  }

  /** Returns true if the blob is complete and verified, and false if the rest must come from the registry. */
  async #fromPeers(): Promise<boolean> {
    const { membership, logger } = this.#ports;
    while (this.#blob.received < this.#blob.size) {
      const source = await this.#nextSource();
      this.#signal.throwIfAborted();
      if (source?.kind === "registry") return false;
      if (source?.kind === "peer") await this.#readPiece(source.node);
    }
    if (await this.#blob.verify()) return true;
    logger.warn("a layer from other nodes has the wrong digest; downloading it from the registry", {
      digest: this.#blob.digest,
      nodes: [...this.#senders].map((node) => membership.record(node)?.name ?? node).join(","),
    });
    return false;
  }

  /** Returns undefined if the caller must ask again. */
  async #nextSource(): Promise<Source | undefined> {
    const { received: offset, registry } = this.#blob;
    const request = {
      layer: this.#layer,
      offset,
      registry,
      failed: [...this.#failures.keys(), ...this.#slow.keys()],
      excluded: [...this.#excluded],
    };
    const response = await this.#callTracker((tracker) =>
      this.#ports.peers.call(tracker, methods.layerSource, request, longPollMs + this.#timeoutMs),
    );
    if (response === undefined) return { kind: "registry" };
    const { source, nodes } = response;
    if (source === undefined || source.kind === "registry") return source;
    if (await this.#isUsable(source.node)) return source;
    // A distant site may have many holders, and one request for each would take long.
    await Promise.all(nodes.map((node) => this.#isUsable(node)));
    return undefined;
  }

  async #readPiece(node: NodeId): Promise<void> {
    const { digest, size, scopes, received: offset } = this.#blob;
    const end = pieceEnd(offset, size);
    const failures = this.#failures.get(node) ?? 0;
    const silenceMs = (this.#timeoutMs / 2) * 2 ** failures;
    const { clock } = this.#ports;
    const wasSlow = this.#slow.delete(node);
    let startedAt = clock.now();
    try {
      const range = { digest, offset, length: end - offset, scopes };
      for await (const chunk of this.#ports.streams.read(node, range, silenceMs, this.#signal)) {
        this.#senders.add(node);
        const waitedMs = clock.now() - startedAt;
        await this.#blob.append(chunk);
        // The time of this node's own disk does not count against the holder.
        startedAt = clock.now() - waitedMs;
        if (waitedMs <= this.#timeoutMs) continue;
        this.#slow.set(node, (this.#blob.received - offset) / waitedMs);
        // The tracker may know a faster holder.
        if (!wasSlow) return;
      }
    } catch (error) {
      if (!(error instanceof HolderError)) throw error;
      this.#ports.logger.debug("cannot read a piece of a layer", { digest, node, error: error.message });
    }
    if (this.#blob.received === end) this.#failures.delete(node);
    else if (failures + 1 < failuresMax) this.#failures.set(node, failures + 1);
    else this.#excluded.add(node);
  }

  /** Returns false, and excludes the node, if it is down, distant, or much slower than the registry. */
  async #isUsable(node: NodeId): Promise<boolean> {
    const isNew = !this.#measured.has(node);
    this.#measured.add(node);
    if (!isUp(this.#ports, node) || (isNew && (await this.#isDistant(node)))) this.#excluded.add(node);
    const speed = this.#slow.get(node);
    if (speed !== undefined) {
      this.#registrySpeed ??= this.#measureRegistry();
      if ((await this.#registrySpeed) > registrySpeedupMin * speed) this.#excluded.add(node);
    }
    return !this.#excluded.has(node);
  }

  /** Returns the registry's bytes per millisecond, from a download of one piece at most. */
  async #measureRegistry(): Promise<number> {
    const { clock, onRegistryBytes } = this.#ports;
    const enough = new AbortController();
    const startedAt = clock.now();
    const cancel = clock.at(startedAt + this.#timeoutMs, () => enough.abort());
    let bytes = 0;
    const count = (more: number): void => {
      onRegistryBytes(Math.max(0, more));
      if ((bytes += more) >= pieceBytes) enough.abort();
    };
    const hasFailed = await this.#blob.sampleRegistry(count, enough.signal).then(
      () => false,
      () => !enough.signal.aborted,
    );
    cancel();
    return hasFailed ? 0 : bytes / Math.max(1, clock.now() - startedAt);
  }

  /** Uses the shortest round trip, because a busy node or link only lengthens round trips. */
  async #isDistant(node: NodeId): Promise<boolean> {
    const { peers, clock, membership } = this.#ports;
    if ((membership.minRoundTripMs(node) ?? Infinity) <= roundTripMaxMs) return false;
    for (let ping = 0; ping < pingsMax; ping += 1) {
      const sentAt = clock.now();
      const response = await peers.call(node, methods.clock, {}, this.#timeoutMs).catch(() => undefined);
      // A failed ping shows no distance. If the node stays silent, the failed reads exclude it.
      if (response === undefined || clock.now() - sentAt <= roundTripMaxMs) return false;
      await pause(clock, pollMs, this.#signal);
    }
    return true;
  }

  /** Announces each complete piece, and renews the tracker's entry in between. */
  async #announceUntil(ended: AbortSignal): Promise<void> {
    const { clock } = this.#ports;
    while (!ended.aborted && !this.#signal.aborted) {
      const { copy } = this;
      const dueAt = clock.now() + heartbeatMs;
      await this.#announce(copy);
      do await pause(clock, pollMs, ended);
      while (
        !ended.aborted &&
        clock.now() < dueAt &&
        this.#blob.received < pieceEnd(copy.bytes, this.#blob.size)
      );
    }
  }

  async #announce(copy: Copy): Promise<void> {
    const request = { layer: this.#layer, copy };
    await this.#callTracker((tracker) =>
      this.#ports.peers.call(tracker, methods.layerAnnounce, request, this.#timeoutMs),
    );
  }

  /** Calls the first tracker that responds. All nodes use the same order, so they fail over to the same one. */
  async #callTracker<T>(call: (tracker: NodeId) => Promise<T>): Promise<T | undefined> {
    const { nearest, peers } = this.#ports;
    for (const tracker of [...nearest(this.#layer, trackersMax), peers.self]) {
      if (this.#failedTrackers.has(tracker)) continue;
      try {
        return await call(tracker);
      } catch {
        this.#failedTrackers.add(tracker);
        if (this.#signal.aborted) break;
      }
    }
    return undefined;
  }
}
