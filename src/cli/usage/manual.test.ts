import { expect, test } from "bun:test";
import { join } from "node:path";
import { runAgainst, type CliResult } from "../testing/cli-harness.ts";

const manual = (...args: readonly string[]): Promise<CliResult> =>
  runAgainst(join(import.meta.dir, "no-agent.sock"), ["manual", ...args]);
const textOf = (page: string): Promise<string> =>
  Bun.file(join(import.meta.dir, `../../../docs/${page}.md`)).text();

test("manual prints the contents without an argument, and needs no agent", async () => {
  expect(await manual()).toEqual({ code: 0, out: await textOf("README"), errors: "" });
});

test.each(["guides/failover", "failover", "docs/guides/failover.md", "../guides/failover.md#what-to-expect"])(
  "manual %s prints the page unchanged",
  async (name) => {
    expect((await manual(name)).out).toBe(await textOf("guides/failover"));
  },
);

test("manual --json prints the page's name and text", async () => {
  const { out } = await manual("failover", "--json");
  expect(JSON.parse(out)).toEqual({ page: "guides/failover", text: await textOf("guides/failover") });
});

test("manual suggests each page that has an ambiguous name", async () => {
  const { code, errors } = await manual("backup.md");
  expect(code).toBe(2);
  expect(errors).toContain("muster manual guides/backup, or muster manual reference/backup");
});

test.each(["", "over", "guides", "page.png", "../SCOPE.md"])("manual %j is a usage error", async (name) => {
  expect(await manual(name)).toEqual({ code: 2, out: "", errors: expect.stringContaining("has no page") });
});
