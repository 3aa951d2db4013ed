/** Tests the parsing and upload of certificates and keys, in the forms that openssl writes. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../memory-node.ts";
import { ingressKey } from "../../src/model/ingress/status.ts";
import { readPair } from "../../src/client/ingress/pem.ts";
import { keyOf } from "../../src/addons/ingress/certificates/stored.ts";
import { MusterClient } from "../../src/client/muster-client.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-pem-"));
const file = (name: string): string => readFileSync(join(directory, name), "utf8");

function openssl(text: string): string {
  const { stdout, stderr, success } = Bun.spawnSync(["openssl", ...text.split(" ")], { cwd: directory });
  if (!success) throw new Error(stderr.toString());
  return stdout.toString();
}

function make(name: string, more: string, key = "ec -pkeyopt ec_paramgen_curve:P-256"): string {
  openssl(
    `req -x509 -nodes -days 30 -newkey ${key} -subj /CN=${name} -keyout ${name}.key -out ${name}.crt ${more}`.trim(),
  );
  return file(`${name}.key`) + file(`${name}.crt`);
}

const host = "shop.example.org";
const names = `-addext subjectAltName=DNS:Example.org,DNS:*.example.org`;
make("root", "");
make("middle", "-CA root.crt -CAkey root.key");
const alone = make("leaf", `-CA middle.crt -CAkey middle.key ${names}`);
const [key, leaf, middle] = [file("leaf.key"), file("leaf.crt"), file("middle.crt")];
const clean = key + leaf + middle;
let node: MemoryNode;

beforeAll(async () => void (node = await createMemoryNode()));
afterAll(async () => {
  await node.close();
  rmSync(directory, { recursive: true });
});

test.each([
  ["in any order", middle + leaf + key],
  [
    "with CRLF line endings",
    [key, leaf, middle].map((one) => `\ufeff${one.replaceAll("\n", "\r\n")}`).join(""),
  ],
  ["with blank lines and indentation", clean.replaceAll("\n", "\n\n  ")],
  ["from files without a final newline", key.trim() + leaf.trim() + middle.trim()],
  [
    "with a duplicate certificate and text between blocks",
    `${key}Bag Attributes\n${leaf}${leaf}subject=x\n${middle}`,
  ],
  [
    "with an EC key and its parameters",
    openssl("ecparam -name prime256v1") + openssl("ec -in leaf.key") + leaf + middle,
  ],
])("PEM %s parses to the same result as clean PEM", (_how, text) => {
  expect(readPair(text, host, Date.now())).toMatchObject({ pem: clean });
});

test("a key in PKCS#1 is read", () => {
  const pem = make("rsa", names, "rsa:2048");
  expect(readPair(openssl("rsa -traditional -in rsa.key") + file("rsa.crt"), host)).toMatchObject({ pem });
});

test.each([
  ["the input is empty", "\n"],
  ["the input is not PEM", "0\u0082\u0004"],
  ["no private key", leaf + middle],
  ["no certificate", key],
  ["does not match any", file("root.key") + leaf + middle],
  ["the key is encrypted", openssl("pkey -aes128 -passout pass:word -in leaf.key") + leaf],
  ["the key is encrypted", openssl("ec -aes128 -passout pass:word -in leaf.key") + leaf],
  ["PEM block 3 (CERTIFICATE) is corrupt", clean.slice(0, -100)],
  ["no subjectAltName", make("bare", "")],
  ["only 1024 bits", make("weak", names, "rsa:1024")],
  ["keys of type ed25519", make("edwards", names, "ed25519")],
])("refused: %s", (cause, text) => {
  expect(readPair(text, host, Date.now())).toMatchObject({ fault: expect.stringContaining(cause) });
});

test("a wildcard covers one label, and a certificate is accepted only within its validity period", () => {
  expect(readPair(clean, `a.${host}`)).toEqual({
    fault: `the certificate is for example.org, *.example.org, not for a.${host}`,
  });
  expect(readPair(clean, host, Date.now() + 31 * 86_400_000)).toMatchObject({
    fault: expect.stringContaining("expired on"),
  });
  expect(readPair(clean, host, 0)).toMatchObject({ fault: expect.stringContaining("not valid before") });
});

test("--renew resets the backoff after failed requests, but keeps the CA's retry time", async () => {
  const own = await createMemoryNode();
  const { stores } = new MusterClient(own.socketPath);
  const failed = { atMs: 1, why: "rate limit", retryAtMs: 2 };
  const attempt = { host, authority: "a", isBlind: false, failures: 5, failed };
  const renew = async (name: string) =>
    JSON.parse((await own.muster(`entrance certificate ${name} --renew --json`)).out);
  try {
    await stores.put(ingressKey, keyOf("attempt", host), JSON.stringify(attempt), { secret: true });
    await stores.put(
      ingressKey,
      keyOf("notes"),
      JSON.stringify({ byHost: [["new.example.org", { message: "waits" }]] }),
    );
    expect([await renew(host), await renew(host), await renew("new.example.org")]).toMatchObject([
      { changed: true },
      { changed: false },
      { changed: false },
    ]);
    const stored = await stores.get(ingressKey, keyOf("attempt", host));
    expect(stored?.secret).toBe(true);
    expect(JSON.parse(Buffer.from(stored?.bytes ?? []).toString())).toEqual({ ...attempt, failures: 0 });
  } finally {
    await own.close();
  }
});

test("the command stores the pair as a secret, changes nothing on an error, and removes it with --remove", async () => {
  const listed = async () => (await node.muster("store ls muster/entrance --json")).out;
  expect((await node.muster("entrance certificate *.Example.org", alone)).out).toContain(
    "issuer's certificate is missing",
  );
  const given = await node.muster("entrance certificate *.example.org", clean);
  expect(given.out).toMatch(/^\*\.example\.org: your own certificate is stored\. [^\n]+\n$/);
  const before = await listed();
  expect(JSON.parse(before)).toMatchObject({ values: [{ key: "tls.own:_.example.org", secret: true }] });
  const wrong = await node.muster("entrance certificate example.net", clean);
  expect([wrong.code === 0, wrong.errors]).toEqual([false, expect.stringContaining("not for example.net")]);
  expect((await node.muster(`entrance certificate ${host} --remove`)).errors).toContain(
    "'*.example.org' --remove",
  );
  expect((await node.muster(`entrance certificate ${host} --renew`)).errors).toContain(
    "uploaded certificate",
  );
  expect((await node.muster("entrance certificate example.net --renew")).errors).toContain(
    "no automatic certificate",
  );
  expect(await listed()).toBe(before);
  expect((await node.muster("entrance certificate *.example.org --remove")).code).toBe(0);
  expect(JSON.parse(await listed())).toMatchObject({ values: [] });
});
