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

test("a dead machine with 0.3.0 stops an upgrade from 0.4.0, whose agents extend no lease beside it", () => {
  const missed = nodeView("n2", { status: "dead", version: "0.3.0", protocol: 4 });
  const problemFrom = (version: string) => releaseProblem([missed], nodeView("n1", { version }), "0.5.1");
  expect(problemFrom("0.4.0")?.message).toContain("cannot share a fleet with 0.3.0");
  expect(problemFrom("0.5.0")).toBeUndefined();
});
