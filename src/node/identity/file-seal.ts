/**
 * Encryption of secret files, with a key that only the nodes of the fleet have. The format is the base64url
 * encoding of a 16-byte salt, the AES-256-GCM ciphertext and a 16-byte tag. The plaintext is the content's
 * length (u32), the content, and zero padding to a multiple of 64 bytes.
 *
 * The salt is an HMAC of the content and of `place`, a string that says where the content belongs. An
 * unchanged file therefore has the same ciphertext, and a repeated `muster apply` changes nothing. With
 * another `place` the ciphertext differs, which hides that two deployments share a password. Each salt
 * derives its own key, which encrypts a single message, so a zero nonce is safe.
 *
 * With any key but the fleet's first, a 4-byte marker precedes the salt and the tag has 12 bytes, so that the
 * length stays the same. Decryption tries each key.
 */
import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from "node:crypto";
import { hasRotatedKey, rotatedMarker, sealedPrefix } from "../../model/container/secret-file.ts";
import { isSecretKeyRotated, secretKeysOf, type KeyChain } from "../../model/fleet/key-chain.ts";
import { causeText } from "../../model/causes/cause.ts";
import { defined } from "../../model/assert.ts";

const saltBytes = 16;
const tagBytes = 16;
const lengthBytes = 4;
/** Padding unit, which hides the length of short contents. */
const blockBytes = 64;
const cipher = "aes-256-gcm";
const nonce = new Uint8Array(12);
const marker = Buffer.from(rotatedMarker, "base64url");

interface Key {
  readonly hex: string;
  readonly header: Uint8Array;
}

/** Receives the ciphertexts of one content under each key, the newest key first. */
type OnNew = (ciphertexts: readonly string[]) => void;

export class FileSeal {
  readonly #chain: () => KeyChain;
  readonly #stored: readonly string[];
  readonly #onNew: OnNew | undefined;

  constructor(chain: () => KeyChain, stored: readonly string[] = [], onNew?: OnNew) {
    this.#chain = chain;
    this.#stored = stored;
    this.#onNew = onNew;
  }

  /**
   * Returns an encryption whose `seal` returns the first of `stored` that has the same content and place, so
   * that a key rotation does not look like a change. `onNew` is called for every other content.
   */
  reusing(stored: readonly string[], onNew?: OnNew): FileSeal {
    return new FileSeal(this.#chain, stored, onNew);
  }

  /** True if a stored secret may have another key than the current one. */
  get isRotated(): boolean {
    return isSecretKeyRotated(this.#chain());
  }

  /**
   * Encrypts `content` and returns the ciphertext as text. `place` says where the content belongs: for a
   * file, its deployment, container and path.
   */
  seal(content: string | Uint8Array, place: string): string {
    const [keys, bytes] = [this.#keys(), Buffer.from(content)];
    const sealWith = (key: Key): string => sealedText(encrypt(key, bytes, place));
    if (this.#stored.length > 0 || this.#onNew !== undefined) {
      const ciphertexts = keys.map(sealWith);
      const stored = this.#stored.find((one) => ciphertexts.includes(one));
      if (stored !== undefined) return stored;
      this.#onNew?.(ciphertexts);
    }
    return sealWith(this.#currentKey());
  }

  /** Returns an HMAC of `text` in 64 hex digits. Every node of the fleet computes the same, and no user can. */
  readonly keyedHash = (text: string): string =>
    createHmac("sha256", derive(this.#currentKey().hex, "keyed hash")).update(text).digest("hex");

  /** Returns whether this fleet has encrypted `sealed` for this place. */
  isSealedFor(sealed: string, place: string): boolean {
    const plain = this.unseal(sealed);
    return plain !== undefined && this.reusing([sealed]).seal(plain, place) === sealed;
  }

  /** Returns whether `sealed` needs the key of a rotation that this node does not know. */
  lacksKeyOf(sealed: string): boolean {
    return hasRotatedKey(sealed) && this.unseal(sealed) === undefined;
  }

  /** Throws if this node lacks the key of a replica's secret. The replica's step is then retried. */
  requireKeyOf(sealed: string): void {
    if (this.lacksKeyOf(sealed)) throw new Error(causeText("secret-key-missing"));
  }

  /** Decrypts `sealed`. Returns undefined if this node lacks the key or the text was modified. */
  open(sealed: string): string | undefined {
    const opened = this.unseal(sealed);
    return opened === undefined ? undefined : Buffer.from(opened).toString();
  }

  /** Like `open`, but returns bytes, for binary content. */
  unseal(sealed: string): Uint8Array | undefined {
    return this.openBytes(sealedBytes(sealed));
  }

  openBytes(sealed: Uint8Array): Uint8Array | undefined {
    const bytes = Buffer.from(sealed);
    if (bytes.byteLength < saltBytes + blockBytes + tagBytes) return undefined;
    return this.#keys()
      .values()
      .map((key) => decrypt(key, bytes))
      .find((plain) => plain !== undefined);
  }

  #currentKey(): Key {
    return defined(this.#keys().at(this.isRotated ? 0 : -1), "a key");
  }

  /** Returns all keys, from the newest to the fleet's first. */
  #keys(): readonly Key[] {
    const chain = this.#chain();
    const rotated = secretKeysOf(chain).keys.map((hex) => ({ hex, header: marker }));
    return [...rotated, { hex: chain.founding.datagramKey, header: new Uint8Array() }];
  }
}

export function sealedText(bytes: Uint8Array): string {
  return `${sealedPrefix}${Buffer.from(bytes).toString("base64url")}`;
}

export function sealedBytes(text: string): Uint8Array {
  return Buffer.from(text.slice(sealedPrefix.length), "base64url");
}

function encrypt({ hex, header }: Key, text: Uint8Array, place: string): Uint8Array {
  const padded = Buffer.alloc(Math.ceil((lengthBytes + text.byteLength) / blockBytes) * blockBytes);
  padded.writeUInt32BE(text.byteLength);
  padded.set(text, lengthBytes);
  const hash = createHmac("sha256", derive(hex, "salt")).update(`${place}\0`).update(text).digest();
  const salt = hash.subarray(0, saltBytes);
  const authTagLength = tagBytes - header.length;
  const sealing = createCipheriv(cipher, derive(hex, salt.toHex()), nonce, { authTagLength });
  return Buffer.concat([header, salt, sealing.update(padded), sealing.final(), sealing.getAuthTag()]);
}

function decrypt({ hex, header }: Key, sealed: Buffer): Uint8Array | undefined {
  if (!sealed.subarray(0, header.length).equals(header)) return undefined;
  const [bytes, authTagLength] = [sealed.subarray(header.length), tagBytes - header.length];
  const key = derive(hex, bytes.subarray(0, saltBytes).toHex());
  const opening = createDecipheriv(cipher, key, nonce, { authTagLength });
  opening.setAuthTag(bytes.subarray(-authTagLength));
  try {
    const padded = Buffer.concat([
      opening.update(bytes.subarray(saltBytes, -authTagLength)),
      opening.final(),
    ]);
    return padded.subarray(lengthBytes, lengthBytes + padded.readUInt32BE());
  } catch {
    return undefined;
  }
}

function derive(hex: string, purpose: string): Uint8Array {
  return new Uint8Array(
    hkdfSync("sha256", Buffer.from(hex, "hex"), "", `muster secret file 1 ${purpose}`, 32),
  );
}
