/**
 * Encryption of secret files, with a key that only the nodes of the fleet have. The format is the base64url
 * encoding of a 16-byte salt, the AES-256-GCM ciphertext and a 16-byte tag. The plaintext is the content's
 * length (u32), the content, and zero padding to a multiple of 64 bytes.
 *
 * The salt is an HMAC of the content and of `place`, a string that says where the content belongs. An
 * unchanged file therefore has the same ciphertext, and a repeated `muster apply` changes nothing. With
 * another `place` the ciphertext differs, which hides that two deployments share a password. Each salt
 * derives its own key, which encrypts a single message, so a zero nonce is safe.
 */
import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from "node:crypto";
import { sealedPrefix } from "../../model/container/secret-file.ts";

const saltBytes = 16;
const tagBytes = 16;
const lengthBytes = 4;
/** Padding unit, which hides the length of short contents. */
const blockBytes = 64;
const cipher = "aes-256-gcm";
const nonce = new Uint8Array(12);

export class FileSeal {
  readonly #fleetKey: Uint8Array;

  constructor(fleetKey: Uint8Array) {
    this.#fleetKey = fleetKey;
  }

  /**
   * Encrypts `content` and returns the ciphertext as text. `place` says where the content belongs: for a
   * file, its deployment, container and path.
   */
  seal(content: string | Uint8Array, place: string): string {
    return `${sealedPrefix}${Buffer.from(this.sealBytes(Buffer.from(content), place)).toString("base64url")}`;
  }

  /** Like `seal`, but returns raw bytes without the prefix and base64 encoding. */
  sealBytes(text: Uint8Array, place: string): Uint8Array {
    const padded = Buffer.alloc(Math.ceil((lengthBytes + text.byteLength) / blockBytes) * blockBytes);
    padded.writeUInt32BE(text.byteLength);
    padded.set(text, lengthBytes);
    const hash = createHmac("sha256", this.#key("salt")).update(`${place}\0`).update(text).digest();
    const salt = hash.subarray(0, saltBytes);
    const sealing = createCipheriv(cipher, this.#key(salt.toString("hex")), nonce);
    return Buffer.concat([salt, sealing.update(padded), sealing.final(), sealing.getAuthTag()]);
  }

  /** Decrypts `sealed`. Returns undefined if another fleet sealed it or it was modified. */
  open(sealed: string): string | undefined {
    const opened = this.unseal(sealed);
    return opened === undefined ? undefined : Buffer.from(opened).toString();
  }

  /** Like `open`, but returns bytes, for binary content. */
  unseal(sealed: string): Uint8Array | undefined {
    return this.openBytes(Buffer.from(sealed.slice(sealedPrefix.length), "base64url"));
  }

  openBytes(sealed: Uint8Array): Uint8Array | undefined {
    const bytes = Buffer.from(sealed);
    if (bytes.byteLength < saltBytes + blockBytes + tagBytes) return undefined;
    const key = this.#key(bytes.subarray(0, saltBytes).toString("hex"));
    const opening = createDecipheriv(cipher, key, nonce);
    opening.setAuthTag(bytes.subarray(-tagBytes));
    try {
      const padded = Buffer.concat([opening.update(bytes.subarray(saltBytes, -tagBytes)), opening.final()]);
      return padded.subarray(lengthBytes, lengthBytes + padded.readUInt32BE());
    } catch {
      return undefined;
    }
  }

  #key(purpose: string): Uint8Array {
    return new Uint8Array(hkdfSync("sha256", this.#fleetKey, "", `muster secret file 1 ${purpose}`, 32));
  }
}
