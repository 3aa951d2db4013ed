/** Maps lab errors to CLI problem codes. */
import { CommandFailure, type ReportedProblem } from "../client/failures.ts";
import { LabError, type LabErrorInfo } from "./errors.ts";
import { omitUndefined } from "../model/omit-undefined.ts";

const codes: Readonly<Record<LabErrorInfo["code"], ReportedProblem["code"]>> = {
  exists: "already-exists",
  "no-lab": "not-found",
  "no-machine": "not-found",
  "machine-state": "conflict",
  "agent-state": "conflict",
  "command-failed": "internal",
  "agent-failed": "internal",
  unsuitable: "unsupported",
  disturbed: "conflict",
  interrupted: "interrupted",
  timeout: "timeout",
};

/** Runs the command, and converts a LabError to a CommandFailure with its code and hint. */
export async function reportLabErrors(run: () => Promise<void>): Promise<void> {
  try {
    await run();
  } catch (error) {
    if (!(error instanceof LabError)) throw error;
    throw new CommandFailure({
      code: codes[error.info.code],
      message: error.message,
      ...omitUndefined({ next: error.next }),
    });
  }
}
