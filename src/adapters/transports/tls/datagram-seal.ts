/**
 * Authenticated encryption of datagrams. The format, with sizes in bytes, is:
 *
 * `version (1) || key (1) || sender (16) || nonce (12) || ciphertext || tag (16)`
 *
 * The ciphertext is AES-256-GCM of `kind (1) || boot (6) || sequence (6) || payload`. The fields before the
 * nonce are authenticated as associated data. The `key` byte is always 0.
 *
 * Each sender derives its own key from the fleet's key. `boot` is the sender's wall clock time at startup, and
 * the sequence number restarts with each boot.
 *
 * A key may last for decades, and random nonces are safe for only 2^32 messages. Nonces therefore count up from a
 * random start. With S starts and N messages in all, one repeats with a probability of at most S * N / 2^96,
 * which stays below 2^-32 for 2^20 starts and 2^44 messages: 500 years at 1,000 datagrams a second.
 */
import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from "node:crypto";
import { idPattern, type NodeId } from "../../../model/ids.ts";
import { assert } from "../../../model/assert.ts";

const version = 1;
const headerBytes = 18;
const nonceBytes = 12;
const tagBytes = 16;
const innerBytes = 13;
export const sealBytes = headerBytes + nonceBytes + innerBytes + tagBytes;

/** Size of the anti-replay window behind the highest sequence number. */
const windowSize = 64;
/**
 * A datagram whose `boot` time is older than the sender's last one counts as a replay, unless the sender has
 * sent nothing valid for this long. The exception admits a sender that restarted after its clock was set
 * back.
 */
const bootForgetMs = 10_000;
/** Maximum number of tracked senders. The least recently seen one is evicted. */
const sendersMax = 16_384;
/**
 * Limit on failed decryptions from unknown senders. Without it, anyone could use up the node's CPU with
 * forged datagrams.
 */
const unknownSendersPerSecond = 1_000;
const secondMs = 1_000;
/**
 * After a gap of this length, the nonces get a new random start. The machine may have resumed from a snapshot
 * with memory, and the original has used the next nonces.
 */
const resumedAfterMs = 5_000;

export type DatagramKind = "payload" | "knock" | "answer";
const kinds: readonly DatagramKind[] = ["payload", "knock", "answer"];

export interface OpenedDatagram {
  readonly sender: NodeId;
  readonly kind: DatagramKind;
  readonly payload: Uint8Array;
}

interface Sender {
  readonly key: Uint8Array;
  boot: number;
  highest: number;
  /** Bit n is set if sequence number `highest - n` was seen. */
  seen: bigint;
  receivedAtMs: number;
}

function keyOf(fleetKey: Uint8Array, sender: NodeId): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", fleetKey, "", `muster datagram 1 ${sender}`, 32));
}

export class DatagramSealer {
  readonly #header: Uint8Array;
  readonly #key: Uint8Array;
  readonly #boot: number;
  #sequence = 0;
  #nonce = 0n;
  #sealedAtMs = -Infinity;

  constructor(options: { readonly sender: NodeId; readonly fleetKey: Uint8Array; readonly bootMs: number }) {
    assert(idPattern.test(options.sender), "a node id is 32 hex digits");
    this.#header = Buffer.concat([Buffer.from([version, 0]), Buffer.from(options.sender, "hex")]);
    this.#key = keyOf(options.fleetKey, options.sender);
    this.#boot = options.bootMs;
  }

  seal(kind: DatagramKind, payload: Uint8Array): Uint8Array {
    const inner = Buffer.allocUnsafe(innerBytes);
    inner.writeUInt8(kinds.indexOf(kind), 0);
    inner.writeUIntBE(this.#boot, 1, 6);
    inner.writeUIntBE(this.#sequence, 7, 6);
    this.#sequence += 1;
    const nonce = this.#nextNonce();
    const cipher = createCipheriv("aes-256-gcm", this.#key, nonce);
    cipher.setAAD(this.#header);
    return Buffer.concat([
      this.#header,
      nonce,
      cipher.update(inner),
      cipher.update(payload),
      cipher.final(),
      cipher.getAuthTag(),
    ]);
  }

  #nextNonce(): Uint8Array {
    const wallMs = Date.now();
    if (Math.abs(wallMs - this.#sealedAtMs) > resumedAfterMs)
      this.#nonce = BigInt(`0x${randomBytes(nonceBytes).toHex()}`);
    this.#sealedAtMs = wallMs;
    this.#nonce = BigInt.asUintN(8 * nonceBytes, this.#nonce + 1n);
    return Buffer.from(this.#nonce.toString(16).padStart(2 * nonceBytes, "0"), "hex");
  }
}

export class DatagramOpener {
  readonly #fleetKey: Uint8Array;
  /** Senders in LRU order, least recently seen first. */
  readonly #senders = new Map<NodeId, Sender>();
  /** Failed decryptions from unknown senders since `#strangersSinceMs`. */
  #strangers = 0;
  #strangersSinceMs = 0;

  constructor(options: { readonly fleetKey: Uint8Array }) {
    this.#fleetKey = options.fleetKey;
  }

  /**
   * Returns undefined if the datagram is forged, corrupt, replayed or from another fleet. While the rate
   * limit is exceeded, datagrams from all unknown senders are dropped, so even a valid new sender must
   * resend.
   */
  open(datagram: Uint8Array, nowMs: number): OpenedDatagram | undefined {
    if (datagram.byteLength < sealBytes || datagram[0] !== version || datagram[1] !== 0) return undefined;
    const bytes = Buffer.from(datagram.buffer, datagram.byteOffset, datagram.byteLength);
    const id = bytes.toString("hex", 2, headerBytes);
    const known = this.#senders.get(id);
    if (known === undefined && this.#isRateLimited(nowMs)) return undefined;
    const key = known?.key ?? keyOf(this.#fleetKey, id);
    const inner = decrypt(key, bytes);
    if (inner === undefined) {
      if (known === undefined) this.#strangers += 1;
      return undefined;
    }
    const kind = kinds[inner.readUInt8(0)];
    const boot = inner.readUIntBE(1, 6);
    const sequence = inner.readUIntBE(7, 6);
    const sender = known ?? { key, boot, highest: -1, seen: 0n, receivedAtMs: nowMs };
    if (kind === undefined || !accept(sender, boot, sequence, nowMs)) return undefined;
    this.#senders.delete(id);
    this.#senders.set(id, sender);
    if (this.#senders.size > sendersMax) {
      const [oldest] = this.#senders.keys();
      if (oldest !== undefined) this.#senders.delete(oldest);
    }
    return { sender: id, kind, payload: new Uint8Array(inner.subarray(innerBytes)) };
  }

  #isRateLimited(nowMs: number): boolean {
    if (nowMs - this.#strangersSinceMs >= secondMs) {
      this.#strangersSinceMs = nowMs;
      this.#strangers = 0;
    }
    return this.#strangers >= unknownSendersPerSecond;
  }
}

function decrypt(key: Uint8Array, bytes: Buffer): Buffer | undefined {
  const nonce = bytes.subarray(headerBytes, headerBytes + nonceBytes);
  const decipher = createDecipheriv("aes-256-gcm", key, nonce);
  decipher.setAAD(bytes.subarray(0, headerBytes));
  decipher.setAuthTag(bytes.subarray(bytes.byteLength - tagBytes));
  const inner = decipher.update(bytes.subarray(headerBytes + nonceBytes, bytes.byteLength - tagBytes));
  try {
    decipher.final();
  } catch {
    return undefined;
  }
  return inner;
}

/** Records the sequence number. Returns false for a replay. */
function accept(sender: Sender, boot: number, sequence: number, nowMs: number): boolean {
  const mayRewind = nowMs - sender.receivedAtMs > bootForgetMs;
  if (boot < sender.boot && !mayRewind) return false;
  if (boot !== sender.boot) {
    sender.boot = boot;
    sender.highest = -1;
    sender.seen = 0n;
  }
  const behind = sender.highest - sequence;
  if (behind >= windowSize) return false;
  if (behind >= 0) {
    const bit = 1n << BigInt(behind);
    if ((sender.seen & bit) !== 0n) return false;
    sender.seen |= bit;
  } else {
    const ahead = -behind;
    sender.seen = ahead >= windowSize ? 1n : BigInt.asUintN(windowSize, sender.seen << BigInt(ahead)) | 1n;
    sender.highest = sequence;
  }
  sender.receivedAtMs = nowMs;
  return true;
}
