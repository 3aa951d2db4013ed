import { expect, test } from "bun:test";
import { oldestProtocol, oldestRelease } from "../../../../model/fleet/protocol.ts";
import { releaseProblem } from "./releases.ts";
import { nodeView } from "../../../testing/fleet-views.ts";

test.each([
  ["0.6.0", "0.6.0", "0.7.0-dev (1a2b)", "allowed"],
  ["0.7.0", "0.6.0", "0.6.0", "allowed"],
  ["0.6.1", "0.6.1", "0.6.0", "allowed"],
  ["0.9.0", "0.9.0", "1.0.0", "allowed"],
  ["0.7.0", "0.7.0", "0.6.0", "cannot go back"],
  ["0.5.0", "0.5.0", "0.7.0", "cannot share a fleet"],
  ["0.6.0", "0.5.0", "0.7.0", "cannot share a fleet"],
])("for a node with %s beside %s, the verdict on %s is: %s", (own, other, target, verdict) => {
  const node = nodeView("n1", { version: own });
  const problem = releaseProblem([node, nodeView("n2", { version: other })], node, target);
  expect(problem?.message ?? "allowed").toContain(verdict);
});

test("an outdated machine stops an upgrade, also while it is dead, until it has left the fleet", () => {
  const problemBeside = (status: "alive" | "dead" | "left") => {
    const old = nodeView("n2", { status, version: "0.4.0", protocol: oldestProtocol - 1 });
    return releaseProblem([old], nodeView("n1", { version: oldestRelease }), oldestRelease);
  };
  for (const status of ["alive", "dead"] as const)
    expect(problemBeside(status)?.next).toContain(`upgrade that machine to ${oldestRelease}`);
  expect(problemBeside("left")).toBeUndefined();
});
