/**
 * Authentication of the peer of a TLS connection. A complete handshake proves that the peer has the key of
 * its certificate. The certificate itself is verified here, and the library's own verdict
 * is ignored: that verdict depends on the date, and needs all roots of the fleet for each connection.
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

export const otherFleet = "its certificate is from another fleet, or from keys that this node has missed";

/** The extended key usages `serverAuth` and `clientAuth`. */
const tlsUsages = ["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"];

/** Returns the node ID for `certificate`, or the reason why it is not a node certificate from this root. */
export function memberUnder(root: X509Certificate, certificate: X509Certificate): Verdict {
  const { publicKey, keyUsage = [] } = certificate;
  if (publicKey.asymmetricKeyType !== "ed25519") return { fault: "its key is not Ed25519" };
  if (certificate.ca) return { fault: "it presents a CA certificate" };
  if (!certificate.checkIssued(root) || !certificate.verify(root.publicKey)) return { fault: otherFleet };
  if (!tlsUsages.every((usage) => keyUsage.includes(usage)) || !certificate.checkHost(certificateName))
    return { fault: "its certificate is not for a node" };
  return { id: nodeIdOf(rawPublicKey(publicKey)) };
}

/** The DER bytes before the 20 bytes of a subject key identifier, and of an authority key identifier. */
const subjectKeyPrefix = Buffer.from("0603551d0e04160414", "hex");
const authorityKeyPrefix = Buffer.from("0603551d23041830168014", "hex");

function keyIdentifierIn(der: Buffer, prefix: Buffer): string {
  const at = der.indexOf(prefix);
  return at === -1 ? "" : der.toString("hex", at + prefix.length, at + prefix.length + 20);
}

/**
 * Verifies node certificates against all current and past roots of the fleet. A certificate's authority key
 * identifier selects the root, so each check parses one root and verifies one signature.
 */
export class FleetRoots {
  readonly #chain: KeyChain;
  /** Keyed by key identifier. `at` is the index in `rootsOf`. */
  readonly #roots = new Map<string, { readonly pem: string; readonly at: number }>();

  constructor(chain: KeyChain) {
    this.#chain = chain;
    for (const [at, pem] of rootsOf(chain).entries()) {
      const der = Buffer.from(pem.replace(/-----[^-]+-----/g, ""), "base64");
      this.#roots.set(keyIdentifierIn(der, subjectKeyPrefix), { pem, at });
    }
  }

  memberOf(certificate: X509Certificate): Verdict {
    const root = this.#roots.get(keyIdentifierIn(certificate.raw, authorityKeyPrefix));
    if (root === undefined) return { fault: otherFleet };
    const verdict = memberUnder(new X509Certificate(root.pem), certificate);
    if ("fault" in verdict) return verdict;
    // A proof of later keys counts as a certificate from their root.
    const names = certificate.subjectAltName ?? "";
    const later = names.includes(",") ? this.#chain.changes.toReversed().slice(0, root.at) : [];
    const proved = later.findIndex((change) => names.includes(keyProofOf(change, verdict.id)));
    const fault = exclusionOf(this.#chain, verdict.id, proved === -1 ? root.at : proved);
    return fault === undefined ? verdict : { fault };
  }
}

/** Returns the 32-byte public key of an Ed25519 public or private key. */
function rawPublicKey(key: KeyObject): Uint8Array {
  const publicKey = key.type === "private" ? createPublicKey(key) : key;
  const { x } = publicKey.export({ format: "jwk" });
  return new Uint8Array(Buffer.from(x ?? "", "base64url"));
}

/** Returns the TLS options for both listening and dialling. Each end presents a certificate. */
export function tlsOptions(identity: TlsIdentity): TlsSettings & { readonly minVersion: "TLSv1.3" } {
  return {
    key: identity.keyPem,
    cert: identity.certificatePem,
    // Without any root, the library would load those of the system.
    ca: [identity.rootPem],
    requestCert: true,
    // The caller checks the certificate with `FleetRoots`. A machine that asks to join has none yet.
    rejectUnauthorized: false,
    minVersion: "TLSv1.3",
  };
}
