import { expect, test } from "bun:test";
import { releaseProblem } from "./releases.ts";
import { nodeView } from "../../../testing/fleet-views.ts";

test.each([
  ["0.4.0", "0.4.0", "0.5.0-dev (1a2b)", "allowed"],
  ["0.5.0", "0.4.0", "0.4.0", "allowed"],
  ["0.4.1", "0.4.1", "0.4.0", "allowed"],
  ["0.9.0", "0.9.0", "1.0.0", "allowed"],
  ["0.5.0", "0.5.0", "0.4.0", "cannot go back"],
  ["0.3.0", "0.3.0", "0.5.0", "cannot share a fleet"],
  ["0.4.0", "0.3.0", "0.5.0", "cannot share a fleet"],
])("for a node with %s beside %s, the verdict on %s is: %s", (own, other, target, verdict) => {
  const node = nodeView("n1", { version: own });
  const problem = releaseProblem([node, nodeView("n2", { version: other })], node, target);
  expect(problem?.message ?? "allowed").toContain(verdict);
});

test("a dead machine with 0.3.0 stops an upgrade until it has left the fleet", () => {
  const problemBeside = (status: "dead" | "left") =>
    releaseProblem([nodeView("n2", { status, version: "0.3.0", protocol: 4 })], nodeView("n1"), "0.5.0");
  expect(problemBeside("dead")?.next).toContain("upgrade that machine to 0.4.0");
  expect(problemBeside("left")).toBeUndefined();
});
