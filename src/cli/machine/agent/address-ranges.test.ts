import { expect, test } from "bun:test";
import { rangeConflict, parseReplicaRange } from "./address-ranges.ts";

test.each([
  ["172.20.0.0", "is not a range"],
  ["fd00::/64", "is not a range"],
  ["172.20.0.1/16", "write 172.20.0.0/16"],
  ["172.20.0.0/24", "the minimum is a /23"],
  ["172.32.0.0/16", "not inside any of the private ranges"],
  ["10.223.0.0/20", "is inside 10.223.0.0/16"],
])("%s is rejected as a replica range: %s", (text, reason) => {
  expect(parseReplicaRange(text)).toEqual({ ok: false, error: expect.stringContaining(reason) });
});

test("the service range may cover part of the replica range, but not all of it", () => {
  expect(parseReplicaRange("100.64.0.0/10").ok).toBe(true);
  expect(rangeConflict("172.20.0.0/14", "172.20.0.0/16")).toBeUndefined();
  expect(rangeConflict("172.20.0.0/16", "172.20.0.0/16")).toContain("covers all");
});
