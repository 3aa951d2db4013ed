import { expect, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { hasPrograms } from "../../../test/integration/machine-needs.ts";
import { createFleet, bootstrapFleet } from "./bootstrap-fleet.ts";
import { loadIdentity } from "./identity.ts";
import { nodeIdOfKey } from "./keys.ts";

function openssl(...args: string[]): string {
  const { stdout, stderr, exitCode } = Bun.spawnSync(["openssl", ...args]);
  return exitCode === 0 ? stdout.toString() : `failed: ${stderr.toString()}${stdout.toString()}`;
}

test("the runtime parses the root and node certificates and verifies the chain", async () => {
  const { rootPem, certificatePem, keyPem } = await createFleet({ name: "f2-staging" });
  const id = nodeIdOfKey(keyPem);
  const root = new X509Certificate(rootPem);
  const node = new X509Certificate(certificatePem);
  expect(root.subject).toBe("CN=f2-staging");
  expect(root.ca).toBe(true);
  expect(root.verify(root.publicKey)).toBe(true);
  expect(node.subject).toBe(`CN=${id}`);
  expect(node.issuer).toBe("CN=f2-staging");
  expect(node.ca).toBe(false);
  expect(node.subjectAltName).toBe("DNS:muster");
  expect(node.checkIssued(root)).toBe(true);
  expect(node.verify(root.publicKey)).toBe(true);
  expect(Date.parse(node.validFrom)).toBe(0);
  // X.509 encodes years after 2049 with four digits.
  expect(new Date(root.validTo).getUTCFullYear()).toBe(9999);
});

const hasOpenssl = hasPrograms("openssl's check of certificates", ["openssl"]);

test.skipIf(!hasOpenssl)("openssl verifies the certificates under the strict rules of RFC 5280", async () => {
  const directory = mkdtempSync(join(tmpdir(), "muster-certificates-"));
  try {
    const [root, node, stranger] = ["root", "node", "stranger"].map((name) => join(directory, `${name}.pem`));
    const { rootPem, certificatePem } = await createFleet({ name: "muster" });
    writeFileSync(root ?? "", rootPem);
    writeFileSync(node ?? "", certificatePem);
    writeFileSync(stranger ?? "", (await createFleet({ name: "muster" })).certificatePem);
    const verify = (path: string | undefined, purpose: string): string =>
      openssl("verify", "-x509_strict", "-purpose", purpose, "-CAfile", root ?? "", path ?? "");
    expect(verify(node, "sslserver")).toBe(`${node}: OK\n`);
    expect(verify(node, "sslclient")).toBe(`${node}: OK\n`);
    expect(verify(stranger, "sslserver")).toStartWith("failed:");
    const text = openssl("x509", "-in", node ?? "", "-noout", "-text");
    expect(text).toContain("Signature Algorithm: ED25519");
    expect(text).toMatch(/X509v3 Basic Constraints: critical\s+CA:FALSE/);
    expect(text).toMatch(/X509v3 Key Usage: critical\s+Digital Signature\n/);
    expect(text).toContain("TLS Web Server Authentication, TLS Web Client Authentication");
    const authority = openssl("x509", "-in", root ?? "", "-noout", "-text");
    expect(authority).toMatch(/X509v3 Basic Constraints: critical\s+CA:TRUE, pathlen:0\n/);
    expect(authority).toMatch(/X509v3 Key Usage: critical\s+Certificate Sign, CRL Sign\n/);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});

test("a second fleet cannot be created in the same directory", async () => {
  const directory = mkdtempSync(join(tmpdir(), "muster-founding-"));
  try {
    const identity = await bootstrapFleet(directory, { name: "muster" });
    expect(await loadIdentity(directory)).toEqual(identity);
    await expect(bootstrapFleet(directory, { name: "muster" })).rejects.toThrow(
      `cannot create a fleet in ${directory}: ${directory}/identity already holds an identity`,
    );
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});
