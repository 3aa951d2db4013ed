/**
 * Authentication of the peer of a TLS connection. Bun's TLS stack must report the peer as `authorized`. The
 * certificate is also verified here against the fleet's root, so that a bug in one library cannot admit a
 * peer.
 */
import { createPublicKey, X509Certificate, type KeyObject } from "node:crypto";
import type { NodeId } from "../../../model/ids.ts";
import { exclusionOf, rootsOf, type KeyChain } from "../../../model/fleet/key-chain.ts";
import { nodeIdOf } from "../../../wire/encoding/digest.ts";
import { keyProofOf } from "../../../wire/membership/key-chain.ts";
import type { TlsSettings } from "./tls-socket.ts";

/** The name in all node certificates. A node is identified by its key, not by this name. */
export const certificateName = "muster";

/** A node's credentials, and the root against which it verifies peers. */
export interface TlsIdentity {
  readonly id: NodeId;
  /** Ed25519, PKCS#8 PEM. */
  readonly keyPem: string;
  readonly certificatePem: string;
  readonly rootPem: string;
  /** The key from which datagram encryption keys are derived: 32 bytes, shared by the fleet. */
  readonly datagramKey: Uint8Array;
}

type Verdict = { readonly id: NodeId } | { readonly fault: string };

const otherFleet = "its certificate is from another fleet";

/** A fleet's root certificate, parsed for verification. */
export class FleetRoot {
  readonly #certificate: X509Certificate;
  readonly #key: KeyObject;

  constructor(rootPem: string) {
    this.#certificate = new X509Certificate(rootPem);
    this.#key = this.#certificate.publicKey;
  }

  /** Returns the node ID for `certificate`, or the reason why the certificate is not valid for this fleet. */
  memberOf(certificate: X509Certificate, nowMs: number): Verdict {
    if (certificate.publicKey.asymmetricKeyType !== "ed25519") return { fault: "its key is not Ed25519" };
    if (certificate.ca) return { fault: "it presents a CA certificate" };
    if (!certificate.checkIssued(this.#certificate) || !certificate.verify(this.#key))
      return { fault: otherFleet };
    const [fromMs, toMs] = [Date.parse(certificate.validFrom), Date.parse(certificate.validTo)];
    if (nowMs < fromMs || nowMs > toMs)
      return {
        fault: `its certificate is for ${day(fromMs)} to ${day(toMs)}, the clock here says ${day(nowMs)}`,
      };
    return { id: nodeIdOf(rawPublicKey(certificate.publicKey)) };
  }
}

/** Verifies node certificates against all current and past roots of the fleet. */
export class FleetRoots {
  readonly #chain: KeyChain;
  readonly #roots: readonly FleetRoot[];

  constructor(chain: KeyChain) {
    this.#chain = chain;
    this.#roots = rootsOf(chain).map((pem) => new FleetRoot(pem));
  }

  memberOf(certificate: X509Certificate, nowMs: number): Verdict {
    for (const [at, root] of this.#roots.entries()) {
      const verdict = root.memberOf(certificate, nowMs);
      if ("fault" in verdict && verdict.fault === otherFleet) continue;
      if ("fault" in verdict) return verdict;
      // A proof of later keys counts as a certificate from their root.
      const proved = this.#chain.changes
        .toReversed()
        .slice(0, at)
        .findIndex((change) => certificate.subjectAltName?.includes(keyProofOf(change, verdict.id)));
      const fault = exclusionOf(this.#chain, verdict.id, proved === -1 ? at : proved);
      return fault === undefined ? verdict : { fault };
    }
    return { fault: otherFleet };
  }
}

function day(ms: number): string {
  return new Date(ms).toISOString().slice(0, 10);
}

/** Returns the 32-byte public key of an Ed25519 public or private key. */
function rawPublicKey(key: KeyObject): Uint8Array {
  const publicKey = key.type === "private" ? createPublicKey(key) : key;
  const { x } = publicKey.export({ format: "jwk" });
  return new Uint8Array(Buffer.from(x ?? "", "base64url"));
}

/**
 * Returns the TLS options for both listening and dialling. Each end presents a certificate and verifies the
 * other's.
 */
export function tlsOptions(
  identity: TlsIdentity,
  roots: readonly string[] = [identity.rootPem],
): TlsSettings & { readonly minVersion: number } {
  return {
    key: identity.keyPem,
    cert: identity.certificatePem,
    ca: [...roots],
    requestCert: true,
    // A machine that asks to join has no certificate yet, so TLS must accept clients without one. The caller
    // checks `authorized` instead.
    rejectUnauthorized: false,
    minVersion: 0x0304,
  };
}
