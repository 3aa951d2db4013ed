import { expect, test } from "bun:test";
import { formatRelays } from "./relays.ts";

test.each([
  ["alive", "outbound-only via n1,n2"],
  ["dead", "outbound-only"],
  ["left", "outbound-only"],
])("an outbound-only node with the status %s is shown as %s", (status, text) => {
  expect(formatRelays({ status, relays: ["n1", "n2"] })).toBe(text);
});
