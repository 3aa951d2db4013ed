import { expect, test } from "bun:test";
import {
  parseAdvertised,
  parseJoinAddress,
  parseWebSocketUrl,
  webSocketOptions,
} from "./transport-settings.ts";

test("a reverse proxy's URL always has a path, and an agent's own address has none", () => {
  expect(parseWebSocketUrl(" WSS://Example.com:443/N1\r")).toEqual({
    ok: true,
    value: "wss://example.com/N1",
  });
  expect(parseWebSocketUrl("ws://proxy:81")).toEqual({ ok: true, value: "ws://proxy:81/" });
  expect(parseJoinAddress("ws://[fd00::1]:7440")).toEqual({ ok: true, value: "ws://[fd00::1]:7440" });
});

test.each(["https://a/n1", "wss://ann:x@a/", "wss://a/?b", "wss://a/$(id)", `wss://a/${"0".repeat(32)}`])(
  "the URL %s is rejected",
  (text) => expect(parseJoinAddress(text).ok).toBe(false),
);

test("the transports follow from the setting, or else from the join addresses", () => {
  const listen = "[::]:7440";
  expect(webSocketOptions({ join: ["a:1", "wss://a/"] }, listen)).toEqual({});
  expect(webSocketOptions({ join: ["wss://a/"] }, listen).webSocket).toMatchObject({ isOnly: true, listen });
  expect(webSocketOptions({ transport: ["tls", "websocket"] }, listen).webSocket?.listen).toBe("[::]:7480");
  expect(() => webSocketOptions({ websocketUrl: "wss://a/" }, listen)).toThrow(
    "requires the WebSocket transport",
  );
});

test("a node that would advertise nothing but a reverse proxy is rejected", () => {
  const config = {
    transport: ["websocket"],
    websocketUrl: "wss://a/",
    websocketListen: "127.0.0.1:1",
  } as const;
  expect(() => webSocketOptions(config, "[::]:7440")).toThrow("no address of this machine");
  expect(webSocketOptions({ ...config, advertise: "a:7440" }, "[::]:7440").webSocket?.isOnly).toBe(true);
});

test("--advertise takes one address that fits in a member record", () => {
  expect(parseAdvertised("10.0.0.1")).toEqual({ ok: true, value: "10.0.0.1:7440" });
  expect(parseAdvertised("10.0.0.1,10.0.0.2")).toEqual({
    ok: false,
    error: expect.stringContaining("is a list"),
  });
  expect(parseAdvertised("a".repeat(196))).toEqual({
    ok: false,
    error: expect.stringContaining("200 characters"),
  });
});
