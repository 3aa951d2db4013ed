import { expect, test } from "bun:test";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { webSocketRefusal } from "./websocket-limits.ts";

function member(name: string, address = "10.0.0.1:7440", protocol = 4): MemberRecord {
  const meta = { freeCpuMillis: 0, freeMemoryBytes: 0, protocolVersions: [3, protocol] } as const;
  return { id: name, name, addresses: [address], incarnation: 1, status: "alive", meta };
}

const fleet = Array.from({ length: 199 }, (_, i) => member(`n${i}`));
const [webSocket, tls] = [
  { id: "new", isWebSocketOnly: true },
  { id: "new", isWebSocketOnly: false },
] as const;

test("member 201 is refused if it or another member has only the WebSocket transport", () => {
  expect(webSocketRefusal(fleet, webSocket)).toBeUndefined();
  expect(webSocketRefusal([...fleet, member("last")], tls)).toBeUndefined();
  expect(webSocketRefusal([...fleet, member("last")], webSocket)).toContain("200 members");
  expect(webSocketRefusal([...fleet, member("last", "ws://a:1")], tls)).toStartWith("last has only");
});

test("a member on protocol 3 keeps out a machine with only the WebSocket transport", () => {
  expect(webSocketRefusal([member("old", "a:1", 3)], webSocket)).toContain("newer release on old");
  expect(webSocketRefusal([member("old", "a:1", 3)], tls)).toBeUndefined();
});
