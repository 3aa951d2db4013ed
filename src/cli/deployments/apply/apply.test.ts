/** Tests of `apply` when the agent rejects some deployments of a file. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { uncheckedImages } from "../../../../test/unchecked-images.ts";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { defined } from "../../../model/assert.ts";
import { runAgainst, type CliResult } from "../../testing/cli-harness.ts";

const file = ["a", "b", "c", "d"].map((name) => `name: ${name}\nimage: web\n`).join("---\n");
let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode();
  const { deployments } = node.agent;
  const declare = deployments.declare.bind(deployments);
  spyOn(deployments, "declare").mockImplementation(async (spec, options) => {
    if (spec.name === "b")
      return { ok: false, error: { code: "unplaceable", message: "no room", next: "wait" } };
    if (spec.name === "d")
      return { ok: false, error: { code: "conflict", message: "default/d is being deleted" } };
    return declare(spec, options);
  });
});
afterEach(() => node.close());

function apply(...args: readonly string[]): Promise<CliResult> {
  return runAgainst(node.socketPath, ["apply", "-f", "-", ...args], file);
}

test("apply continues with the other deployments, waits for them, and reports every rejection", async () => {
  expect(await apply("--wait")).toEqual({
    code: 1,
    out: "default/a: running, 1 replica\ndefault/c: running, 1 replica\n",
    errors:
      "note: default/a: one node: no loss is tolerated\nnote: default/c: one node: no loss is tolerated\n" +
      "muster: default/b: no room\nnext: wait\nmuster: default/d is being deleted\n",
  });
});

test("with --json, apply prints one value for the writes and one line per problem", async () => {
  const { code, out, errors } = await apply("--json");
  expect(code).toBe(1);
  expect(JSON.parse(out)).toMatchObject([{ name: "a" }, { name: "c" }]);
  const problems = errors.trimEnd().split("\n");
  expect(problems.map((line) => JSON.parse(line).problem.code)).toEqual(["unplaceable", "conflict"]);
});

test("a deployment that cannot start is reported together with those that run", async () => {
  using _unchecked = uncheckedImages();
  const some = "name: a\nimage: nowhere\n---\nname: c\nimage: web\n";
  const args = ["apply", "-f", "-", "--wait"];
  const { code, out, errors } = await runAgainst(node.socketPath, args, some);
  expect([code, out]).toEqual([1, "default/c: running, 1 replica\n"]);
  expect(errors).toContain("muster: default/a/0 cannot start with this spec");
});

test("losing the agent is reported once, not once per deployment", async () => {
  const { deployments } = node.agent;
  const declaring = spyOn(deployments, "declare");
  const declare = defined(declaring.getMockImplementation(), "what refuses some");
  declaring.mockImplementation(async (spec, options) => {
    if (spec.name === "c") await node.api.close(0);
    return declare(spec, options);
  });
  const { errors } = await apply("--wait");
  expect(errors.match(/no agent is listening/g)).toHaveLength(1);
});
