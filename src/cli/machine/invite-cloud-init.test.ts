import { afterAll, expect, spyOn, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";

const node = await createMemoryNode();
const invite = spyOn(node.agent.fleet, "invite");
afterAll(() => node.close());
const sum = "AB".repeat(32);

test.each([
  ["--cloud-init", "either --url with --sha256, or --installed"],
  ["--cloud-init --url https://example.org/muster", "either --url with --sha256"],
  ["--cloud-init --url https://example.org/muster --sha256 abc", "64 hex digits"],
  [`--cloud-init --url https://example.org/muster.deb --sha256 ${sum}`, "the executable itself"],
  [`--cloud-init --url https://a:b@example.org/muster --sha256 ${sum}`, "contains a login"],
  ["--cloud-init --installed --once --reusable", "cannot be used together"],
  ["--cloud-init --installed -- --zome a", "unknown option"],
  ["--cloud-init --installed -- --detach", "invite --cloud-init cannot pass --detach"],
  ["--cloud-init --installed --reusable -- --name a", "cannot share one --name"],
  ["--installed", "require --cloud-init"],
  ["lsit", "unknown command"],
])("invite %s is refused and creates no invite", async (words, message) => {
  expect(await node.muster(`invite ${words}`)).toEqual({
    code: 2,
    out: "",
    errors: expect.stringContaining(message),
  });
  expect(invite).not.toHaveBeenCalled();
});

test("user data admits one machine for an hour, unless it is reusable", async () => {
  const once = await node.muster(`invite --cloud-init --url https://example.org/a'b --sha256 ${sum}`);
  expect(once.out).toContain(`'https://example.org/a'\\''b'`);
  expect(invite).toHaveBeenLastCalledWith({ ttlMs: 3_600_000, isSingle: true });
  const many = await node.muster("invite --cloud-init --installed --reusable -- --join [2001:db8::1]:7440");
  expect(many.errors).toStartWith("warning:");
  expect(many.out.match(/'--join' \S+/g)).toEqual(["'--join' '[2001:db8::1]:7440'"]);
  expect(invite).toHaveBeenLastCalledWith({ ttlMs: 3_600_000, isSingle: false });
});
