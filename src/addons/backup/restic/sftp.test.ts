/** test/integration/backup-sftp.test.ts has the tests with real keys and a real server. */
import { expect, test } from "bun:test";
import { normalizeHostKeys, parsePrivateKey, parseSftpAddress, pinnedKeysOf } from "./sftp.ts";

test.each([
  ["sftp:ann@nas.test:/srv/shop", "ann", "nas.test", 22],
  ["sftp:ann@corp@nas.test:shop", "ann@corp", "nas.test", 22],
  ["sftp://u1-sub2@nas.test:23/shop", "u1-sub2", "nas.test", 23],
  ["sftp://ann@[2001:db8::1]:2222//srv/shop", "ann", "2001:db8::1", 2222],
])("the address %s names its user, host and port", (address, user, host, port) => {
  expect(parseSftpAddress(address)).toEqual({ ok: true, value: { user, host, port } });
});

test.each([
  "sftp:nas.test:/shop",
  "sftp:ann@nas.test",
  "sftp:ann@nas.test:2222:/shop",
  "sftp:ann@nas.test:2222/shop",
  "sftp:ann@nas.test:~/shop",
  "sftp://ann@nas.test:70000/shop",
  "sftp://ann:sesame@nas.test/shop",
  "sftp:-v@nas.test:/shop",
  "sftp:ann@-v:/shop",
  "sftp:ann -v@nas.test:/shop",
  "sftp:ann,x=y@nas.test:/shop",
  "sftp://ann%20-v@nas.test/shop",
])("the address %s is refused", (address) => {
  expect(parseSftpAddress(address).ok).toBe(false);
});

const [own, other] = ["ssh-ed25519 AAAAown", "ssh-ed25519 AAAAother"];

test.each([
  [`${own} root@nas`, [own]],
  [`# localhost:22 SSH-2.0\r\nlocalhost ${own}\r\nlocalhost ssh-rsa AAAAb=`, [own, "ssh-rsa AAAAb="]],
  [`ssh-gateway ${other}\n[NAS.test]:23,[192.0.2.1]:23 ${own}`, [own]],
  [`nas.test ${own}\nother.test ${other}`, []],
  [`@revoked * ${other}\n${other}\n${own}`, [own]],
  [`@cert-authority * ${other}`, []],
])("the host key file %j pins %j", (text, keys) => {
  const stored = normalizeHostKeys(text);
  expect(stored.ok && pinnedKeysOf({ user: "ann", host: "nas.test", port: 23 }, stored.value)).toEqual(keys);
});

test.each([
  [normalizeHostKeys, "# nas.test:22 SSH-2.0", "has no key"],
  [normalizeHostKeys, "-----BEGIN OPENSSH PRIVATE KEY-----\nsesame", "line 1 is not a public key"],
  [parsePrivateKey, own, "not its .pub file"],
  [parsePrivateKey, "PuTTY-User-Key-File-3: ssh-ed25519", "puttygen"],
])("a file of the wrong kind is refused (%#)", (parse, text, message) => {
  expect(parse(text)).toEqual({ ok: false, error: expect.stringContaining(message) });
});
