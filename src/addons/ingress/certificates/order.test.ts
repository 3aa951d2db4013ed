import { expect, test } from "bun:test";
import type { Authorization, Order } from "acme-client";
import { AuthorityError } from "./acme-client.ts";
import { afterFailure } from "./order.ts";
import { failureOf } from "./validation.ts";

const host = "shop.test";
const pending = { url: "https://authority.test/order/1", key: "KEY" };
const attempt = { host, authority: "a", isBlind: false, failures: 0, pending };

test("an order that the CA cannot find keeps its key for one retry", () => {
  const missing = new AuthorityError("no such order", 404, "malformed");
  const first = afterFailure(attempt, missing, 0);
  expect(first).toMatchObject({ pending, failures: 0 });
  expect(afterFailure(first, missing, 0)).toMatchObject({ pending: undefined, failures: 1 });
});

test.each([
  ["dns-01", "unauthorized", "did not find the expected TXT record at _acme-challenge.shop.test"],
  ["http-01", "unauthorized", "a response that is not from this fleet"],
  ["http-01", "caa", "a CAA record forbids"],
])("a %s challenge that fails with %s reports the cause", (type, problem, cause) => {
  const challenges = [{ type, error: { type: `urn:ietf:params:acme:error:${problem}`, detail: "detail" } }];
  expect(failureOf(host, {} as Order, { challenges } as unknown as Authorization).message).toContain(cause);
});
