import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { loadOrCreateWireguardKey, parseAdvertisedKey, formatAdvertisedKey } from "./wireguard-key.ts";

let directory = "";
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "muster-key-"));
});
afterEach(() => {
  rmSync(directory, { recursive: true });
});

const base64 = (hex: string): string => Buffer.from(hex, "hex").toString("base64");

test("the public key matches the Curve25519 test vector (RFC 7748, 6.1)", () => {
  const path = join(directory, "key");
  writeFileSync(path, base64("77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a"));
  const expected = base64("8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a");
  expect(loadOrCreateWireguardKey(path).publicKey).toBe(expected);
});

test("a key is generated once and is readable only by its owner", () => {
  const path = join(directory, "network", "key");
  const { publicKey } = loadOrCreateWireguardKey(path);
  expect(formatAdvertisedKey(publicKey, 51_820)).toBe(publicKey);
  for (const port of [51_820, 51_821])
    expect(parseAdvertisedKey(formatAdvertisedKey(publicKey, port))).toEqual({ publicKey, port });
  expect(loadOrCreateWireguardKey(path).publicKey).toBe(publicKey);
  expect(statSync(path).mode & 0o777).toBe(0o600);
  expect(readFileSync(path, "utf8")).not.toContain(publicKey);
  expect(readdirSync(join(directory, "network"))).toEqual(["key"]);
});

test("an invalid key file is rejected with its path, and invalid peer keys are ignored", () => {
  const path = join(directory, "key");
  writeFileSync(path, "no key");
  expect(() => loadOrCreateWireguardKey(path)).toThrow(`${path} is not a valid WireGuard key`);
  for (const text of [
    "",
    "x",
    `${"A".repeat(43)}=\nEndpoint = 10.0.0.1:1`,
    `${"A".repeat(42)}B=`,
    `${"A".repeat(43)}=:0`,
  ])
    expect(parseAdvertisedKey(text)).toBeUndefined();
});

test("a key file that a power loss has left empty is replaced", () => {
  const path = join(directory, "key");
  writeFileSync(path, "");
  expect(loadOrCreateWireguardKey(path)).toEqual(loadOrCreateWireguardKey(path));
});
