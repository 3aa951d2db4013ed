import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { StoredPort, takenUdpPorts } from "./wireguard-port.ts";

let directory = "";
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "muster-port-"));
});
afterEach(() => {
  rmSync(directory, { recursive: true });
});

test("the next free port is chosen if the default is in use, and is kept afterwards", () => {
  const path = join(directory, "port");
  const port = new StoredPort(path);
  expect(port.number).toBe(51_820);
  port.choose(new Set([51_820, 51_821]));
  expect(port.number).toBe(51_822);
  const next = new StoredPort(path);
  next.choose(new Set());
  expect(next.number).toBe(51_822);
  writeFileSync(path, "none");
  expect(new StoredPort(path).number).toBe(51_820);
});

test("takenUdpPorts finds bound IPv4 and IPv6 ports", async () => {
  for (const hostname of ["127.0.0.1", "::1"]) {
    const socket = await Bun.udpSocket({ hostname });
    expect(takenUdpPorts().has(socket.port)).toBe(true);
    socket.close();
  }
});
