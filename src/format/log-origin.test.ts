import { expect, test } from "bun:test";
import { restartedHash, strayHash } from "../model/deployment/spec-version.ts";
import { formatLogOrigin } from "./log-origin.ts";

test("two builds of one template have different labels without a version number", () => {
  const first = "0123456789abcdef";
  const hashes = [first, strayHash(first), restartedHash(first, 4)];
  expect(hashes.map((templateHash) => formatLogOrigin({ templateHash }))).toEqual([
    "0123456",
    "0123456",
    "0123456+4",
  ]);
});
