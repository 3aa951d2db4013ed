import { expect, test } from "bun:test";
import { formatExit } from "./causes.ts";

test.each([
  ["ended with 3", "replica 0 exited with 3"],
  ["proxy ended with 3", "replica 0 failed: proxy exited with 3"],
  [
    "proxy ended, and nobody saw how (the machine or its monitor stopped)",
    "replica 0 failed: proxy exited with an unknown status (the machine or its monitor stopped)",
  ],
  ["text of a newer release", "replica 0 failed: text of a newer release"],
])("the stored exit cause %p is shown in plain English", (cause, shown) => {
  expect(formatExit("replica 0", cause)).toBe(shown);
});
