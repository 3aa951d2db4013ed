/** Makes the certificates that this release no longer issues, such as those with an expiry. */
import { createPrivateKey } from "node:crypto";

export interface Changes {
  readonly fromMs?: number;
  readonly toMs?: number;
  /** The object identifier of an extension to leave out. */
  readonly without?: string;
}

/** Returns a copy of the certificate with the changes, signed by this key. */
export async function redated(pem: string, signingKeyPem: string, changes: Changes): Promise<string> {
  await import("reflect-metadata");
  const x509 = await import("@peculiar/x509");
  const { subject, issuer, publicKey, extensions, notBefore, notAfter } = new x509.X509Certificate(pem);
  const pkcs8 = new Uint8Array(createPrivateKey(signingKeyPem).export({ type: "pkcs8", format: "der" }));
  const copy = await x509.X509CertificateGenerator.create({
    subject,
    issuer,
    publicKey,
    extensions: extensions.filter(({ type }) => type !== changes.without),
    notBefore: new Date(changes.fromMs ?? notBefore),
    notAfter: new Date(changes.toMs ?? notAfter),
    signingKey: await crypto.subtle.importKey("pkcs8", pkcs8, "Ed25519", false, ["sign"]),
    signingAlgorithm: { name: "Ed25519" },
  });
  return `${copy.toString("pem").trim()}\n`;
}
