import { expect, test } from "bun:test";
import { destinationOf, parseHost } from "./host.ts";

test.each([
  ["ssh://n1", "-- n1", undefined],
  ["ssh://ann@n1.example:2222/", "-l ann -p 2222 -- n1.example", undefined],
  ["ssh://ann@corp.example@10.0.0.1", "-l ann@corp.example -- 10.0.0.1", undefined],
  ["ssh://[fe80::1%eth0]:22/srv/muster.sock", "-p 22 -- fe80::1%eth0", "/srv/muster.sock"],
])("%s", (url, words, socketPath) => {
  const host = parseHost(url);
  expect(host.ok && [destinationOf(host.value).join(" "), host.value.socketPath]).toEqual([
    words,
    socketPath,
  ]);
});

test.each([
  ...[
    "",
    "ssh://",
    "tcp://n1",
    "ssh://@n1",
    "ssh://-v",
    "ssh://-v@n1",
    "ssh://[-v]",
    "ssh://n 1",
    "ssh://n1\n",
  ],
  ...["ssh://n$1", "ssh://n1:0", "ssh://n1:65536", "ssh://n1:", "ssh://::1", "ssh://n1/a:b", "ssh://n1/%h"],
  `ssh://n1/${"a".repeat(107)}`,
])("%j is refused", (url) => {
  expect(parseHost(url).ok).toBe(false);
});

test("an error suggests the intended form, and never shows a password", () => {
  expect(parseHost("ann@n1")).toMatchObject({ error: expect.stringContaining("ssh://ann@n1") });
  expect(parseHost("ssh://ann:secret@n1")).toMatchObject({ error: expect.not.stringContaining("secret") });
});
