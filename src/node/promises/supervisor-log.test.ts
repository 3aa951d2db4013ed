import { expect, test } from "bun:test";
import type { SupervisorEvent } from "../../core/supervisor/protocol.ts";
import type { LogFields, Logger } from "../../ports/logger.ts";
import { logSupervisor } from "./supervisor-log.ts";

function logged(event: SupervisorEvent): string {
  let text = "";
  // As in the real logger, the line's own message replaces a field of that name.
  const warn = (message: string, fields: LogFields) => void (text += JSON.stringify({ ...fields, message }));
  logSupervisor({ warn } as unknown as Logger, event);
  return text;
}

const failure = { promise: "p", code: "failed", message: "the cause" };

test("the log has the cause of a failed pull or mount", () => {
  expect(logged({ name: "step-failed", step: "ensure-image", ...failure })).toContain("the cause");
  expect(logged({ name: "mount-failed", step: "mount", ...failure })).toContain("the cause");
});

test("the log omits a cause that may quote a hook's output or an expanded command", () => {
  for (const step of ["pre-stop", "create", "start"] as const)
    expect(logged({ name: "step-failed", step, ...failure })).not.toContain("the cause");
});
