import { expect, test } from "bun:test";
import { webSocketRefusal } from "./websocket-limits.ts";

const full = { size: 200, reachable: () => [{ name: "both", addresses: ["a:1", "ws://a:2"] }] };

test("member 201 is refused if it or another member has only the WebSocket transport", () => {
  expect(webSocketRefusal({ ...full, size: 199 }, true)).toBeUndefined();
  expect(webSocketRefusal(full, false)).toBeUndefined();
  expect(webSocketRefusal(full, true)).toContain("200 members");
  const reachable = () => [{ name: "n7", addresses: ["ws://a:1"] }];
  expect(webSocketRefusal({ ...full, reachable }, false)).toStartWith("n7 has only");
});
