/** A node's WireGuard key pair (Curve25519). The private key is stored only in a file with mode 0600. */
import { generateKeyPairSync, createPrivateKey, createPublicKey, type KeyObject } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { defaultWireguardPort } from "./wireguard-port.ts";

/** The PKCS #8 prefix for a 32-byte X25519 private key (RFC 8410, section 7). */
const pkcs8Header = Buffer.from("302e020100300506032b656e04220420", "hex");

export interface WireguardKey {
  /** The public key, in the base64 format of `wg`. */
  readonly publicKey: string;
  /** Path of the file with the private key, also in base64. */
  readonly path: string;
}

/** Loads the key at `path`, generating it first if the file is missing. */
export function loadOrCreateWireguardKey(path: string): WireguardKey {
  // Earlier releases could leave an empty file at a power loss.
  if (!existsSync(path) || statSync(path).size === 0) {
    const { privateKey } = generateKeyPairSync("x25519");
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    // Write atomically, so that a power loss cannot leave a partial key.
    writeFileSync(`${path}.new`, `${halfOf(privateKey, "d")}\n`, { mode: 0o600, flush: true });
    renameSync(`${path}.new`, path);
  }
  const bytes = Buffer.from(readFileSync(path, "utf8").trim(), "base64");
  if (bytes.length !== 32)
    throw new Error(`${path} is not a valid WireGuard key: remove the file to generate a new key`);
  const key = createPrivateKey({ key: Buffer.concat([pkcs8Header, bytes]), format: "der", type: "pkcs8" });
  return { publicKey: halfOf(createPublicKey(key), "x"), path };
}

/**
 * Formats the key that a node advertises: the public key, followed by a colon and the UDP port unless the
 * port is the default.
 */
export function formatAdvertisedKey(publicKey: string, port: number): string {
  return port === defaultWireguardPort ? publicKey : `${publicKey}:${port}`;
}

/** Parses a key advertised by a peer. Returns undefined if it is invalid. */
export function parseAdvertisedKey(
  text: string,
): { readonly publicKey: string; readonly port: number } | undefined {
  const [, publicKey = "", port] = /^([A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=)(?::(\d{1,5}))?$/.exec(text) ?? [];
  const number = port === undefined ? defaultWireguardPort : Number(port);
  return publicKey === "" || number < 1 || number > 65_535 ? undefined : { publicKey, port: number };
}

function halfOf(key: KeyObject, half: "d" | "x"): string {
  return Buffer.from(key.export({ format: "jwk" })[half] ?? "", "base64url").toString("base64");
}
