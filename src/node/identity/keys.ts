/** Ed25519 key generation, encoding and signatures. */
import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  sign,
  verify,
  X509Certificate,
  type KeyObject,
} from "node:crypto";
import type { NodeId } from "../../model/ids.ts";
import { nodeIdOf } from "../../wire/encoding/digest.ts";

/** Returns a new private key as PKCS#8 PEM. */
export function createKeyPem(): string {
  const { privateKey } = generateKeyPairSync("ed25519");
  return privateKey.export({ type: "pkcs8", format: "pem" }).toString();
}

/** Returns the 32 raw bytes of the public key. */
export function publicKeyOf(keyPem: string): Uint8Array {
  return rawOf(createPublicKey(createPrivateKey(keyPem)));
}

export function rawOf(publicKey: KeyObject): Uint8Array {
  return new Uint8Array(Buffer.from(publicKey.export({ format: "jwk" }).x ?? "", "base64url"));
}

/** Returns undefined if the bytes are not an Ed25519 public key. */
export function parsePublicKey(raw: Uint8Array): KeyObject | undefined {
  if (raw.byteLength !== 32) return undefined;
  try {
    return createPublicKey({
      key: { kty: "OKP", crv: "Ed25519", x: Buffer.from(raw).toString("base64url") },
      format: "jwk",
    });
  } catch {
    return undefined;
  }
}

export function nodeIdOfKey(keyPem: string): NodeId {
  return nodeIdOf(publicKeyOf(keyPem));
}

export function nodeIdOfCertificate(certificatePem: string): NodeId {
  return nodeIdOf(rawOf(new X509Certificate(certificatePem).publicKey));
}

/**
 * Signs `purpose`, a NUL byte and `text`. Including the purpose keeps a signature from being reused in
 * another context.
 */
export function signText(keyPem: string, purpose: string, text: string): Uint8Array {
  return new Uint8Array(sign(null, Buffer.from(`${purpose}\0${text}`), createPrivateKey(keyPem)));
}

export function isSignedText(
  publicKey: KeyObject,
  purpose: string,
  text: string,
  signature: Uint8Array,
): boolean {
  return verify(null, Buffer.from(`${purpose}\0${text}`), publicKey, signature);
}
