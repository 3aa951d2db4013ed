/**
 * X.509 certificate generation. Generation uses a library, because a mistake here would be a security hole.
 * Parsing and verification use the JavaScript runtime's built-in API.
 */
import type { NodeId } from "../../model/ids.ts";

/**
 * Certificates never expire (RFC 5280, 4.1.2.5). Dates would protect nothing, because every node can issue
 * certificates. No node checks the dates, so a stored certificate with an expiry stays usable.
 */
const validity = { notBefore: new Date(0), notAfter: new Date("9999-12-31T23:59:59Z") };
/**
 * The DNS name in every node certificate, which TLS clients request as the server name. A node is identified
 * by its key, not by this name.
 */
const nodeName = "muster";
const algorithm = { name: "Ed25519" };

/**
 * Loads the X.509 library lazily, because certificates are rarely created. A static import would add 0.1 s to
 * every command when Muster runs from source, as in the npm package.
 */
async function loadLibrary() {
  // The library's dependency injection needs this polyfill.
  await import("reflect-metadata");
  const x509 = await import("@peculiar/x509");
  x509.cryptoProvider.set(crypto);
  return x509;
}

function pkcs8Of(keyPem: string): Uint8Array<ArrayBuffer> {
  return new Uint8Array(Buffer.from(keyPem.replace(/-----[^-]+-----|\s/g, ""), "base64"));
}

function importPrivate(keyPem: string): Promise<CryptoKey> {
  return crypto.subtle.importKey("pkcs8", pkcs8Of(keyPem), algorithm, false, ["sign"]);
}

function importPublic(raw: Uint8Array): Promise<CryptoKey> {
  return crypto.subtle.importKey("raw", new Uint8Array(raw), algorithm, true, ["verify"]);
}

function serial(): string {
  return `01${Buffer.from(crypto.getRandomValues(new Uint8Array(15))).toString("hex")}`;
}

/** Returns a self-signed root certificate named after the fleet, as PEM. */
export async function createRootCertificate(options: {
  readonly fleetName: string;
  readonly issuingKeyPem: string;
  readonly publicKey: Uint8Array;
}): Promise<string> {
  const x509 = await loadLibrary();
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    serialNumber: serial(),
    name: `CN=${options.fleetName}`,
    keys: {
      privateKey: await importPrivate(options.issuingKeyPem),
      publicKey: await importPublic(options.publicKey),
    },
    signingAlgorithm: algorithm,
    ...validity,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
      await x509.SubjectKeyIdentifierExtension.create(await importPublic(options.publicKey)),
    ],
  });
  return `${certificate.toString("pem").trim()}\n`;
}

/** Returns a node certificate as PEM. It is valid for TLS client and server authentication only. */
export async function issueNodeCertificate(options: {
  readonly id: NodeId;
  readonly extraNames?: readonly string[];
  readonly publicKey: Uint8Array;
  readonly rootPem: string;
  readonly issuingKeyPem: string;
}): Promise<string> {
  const x509 = await loadLibrary();
  const root = new x509.X509Certificate(options.rootPem);
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: serial(),
    subject: `CN=${options.id}`,
    issuer: root.subject,
    publicKey: await importPublic(options.publicKey),
    signingKey: await importPrivate(options.issuingKeyPem),
    signingAlgorithm: algorithm,
    ...validity,
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([
        x509.ExtendedKeyUsage.serverAuth,
        x509.ExtendedKeyUsage.clientAuth,
      ]),
      new x509.SubjectAlternativeNameExtension(
        [nodeName, ...(options.extraNames ?? [])].map((value) => ({ type: "dns", value })),
      ),
      await x509.SubjectKeyIdentifierExtension.create(await importPublic(options.publicKey)),
      await x509.AuthorityKeyIdentifierExtension.create(root.publicKey),
    ],
  });
  return `${certificate.toString("pem").trim()}\n`;
}
