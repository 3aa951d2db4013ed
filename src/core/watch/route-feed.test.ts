import { expect, test } from "bun:test";
import { RouteFeed } from "./route-feed.ts";

const state = (version: string) => ({ version, is: { settings: {}, ports: [], replicas: [], draining: [] } });

test("a reader gets only the newest state of each name, and no version that it already has", () => {
  const feed = new RouteFeed({ "a/had": "1", "a/old": "1" }, 10);
  feed.set("a/had", state("1"));
  feed.set("a/never", undefined);
  feed.set("a/new", state("1"));
  feed.set("a/old", undefined);
  feed.set("a/new", state("2"));
  expect(feed.ack(12)).toBe(false);
  expect(feed.take()).toMatchObject([
    { route: "a/old", n: 11, gone: true },
    { route: "a/new", n: 12, version: "2" },
  ]);
  expect(feed.ack(11)).toBe(true);
  expect(["a/had", "a/old", "a/new"].map((name) => feed.pendingAck(name))).toEqual([
    undefined,
    undefined,
    12,
  ]);
});

test("stops wait for a late reader again once it has acked the line that it missed", () => {
  const feed = new RouteFeed({}, 1);
  feed.set("a/web", state("1"));
  feed.take();
  feed.missed(1);
  feed.set("a/web", state("2"));
  expect(feed.pendingAck("a/web")).toBeUndefined();
  feed.ack(1);
  expect(feed.pendingAck("a/web")).toBe(2);
});
