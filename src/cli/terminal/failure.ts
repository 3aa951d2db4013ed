/** Maps errors to exit codes and formats them for the user. */
import { ProblemError } from "../../model/problems/problem.ts";
import { OpenQuestion, usageFailure } from "../../applying/failures.ts";
import { withoutControlChars } from "../../model/sanitize.ts";
import {
  AgentUnreachable,
  CommandFailure,
  Interrupted,
  InterruptedWrite,
  type ReportedProblem,
} from "../../client/failures.ts";
import { withVolumeNames } from "../../format/volume-names.ts";

export { usageFailure };

/**
 * The exit codes, which are part of the CLI's contract (docs/reference/cli.md). `exec` exits with the code of
 * the process in the container instead of 0.
 */
export const exitCodes = {
  ok: 0,
  refused: 1,
  usage: 2,
  unreachable: 3,
  timeout: 4,
  /** `plan` found that `apply` would change something. */
  changes: 5,
  /**
   * `run --rm` could not start the container's process or did not observe its exit, or a stream of `exec`,
   * `attach` or `cp` broke. Docker uses the same code.
   */
  notRun: 125,
  /** 128 + SIGINT: the user interrupted the command before it finished. */
  interrupted: 130,
  /** 128 + SIGPIPE: the reader closed the output pipe. Other programs exit with the same code. */
  brokenPipe: 141,
} as const;

/** Several errors of one command, which continued with its remaining work after each of them. */
export class SeveralFailures extends Error {
  override readonly name = "SeveralFailures";
  readonly failures: readonly unknown[];
  constructor(failures: readonly unknown[]) {
    super(`${failures.length} failures`);
    this.failures = failures;
  }
}

/**
 * A failure of `run --rm` itself, or a broken stream of `exec`, `attach` or `cp`. The CLI exits with 125, so
 * that the failure is not mistaken for the exit code of the container's process.
 */
export class RunFailure extends Error {
  override readonly name = "RunFailure";
  constructor(cause: unknown) {
    super("the run has failed", { cause });
  }
}

export interface FailureReport {
  readonly problem: ReportedProblem;
  readonly exitCode: number;
}

/** Returns one report per failure. */
export function reportsOf(error: unknown): readonly FailureReport[] {
  return error instanceof SeveralFailures ? error.failures.map(reportOf) : [reportOf(error)];
}

/** Returns the exit code that all reports share, or `exitCodes.refused` if they differ. */
export function exitCodeOf(reports: readonly FailureReport[]): number {
  const codes = new Set(reports.map(({ exitCode }) => exitCode));
  const [code = exitCodes.refused] = codes;
  return codes.size === 1 ? code : exitCodes.refused;
}

/**
 * Converts an `OpenQuestion` (a decision that `apply` needs from the user) to an error that names the flag to
 * add. The CLI does not prompt for these decisions.
 */
function errorForQuestion({ question, message }: OpenQuestion): Error {
  switch (question.kind) {
    case "is-whole":
      return usageFailure(
        "--prune deletes every deployment that is not in these files, but the files may be only part of the application",
        `add --application ${question.application ?? "NAME"} if the files declare the complete application`,
      );
    case "may-give-way":
      return new ProblemError({
        code: "unplaceable",
        message,
        next: `add --prune to replace ${question.holder}`,
      });
    case "which-compose-file":
      return usageFailure("--env-file and --profile require a Compose file, but none was given");
  }
}

function reportOf(error: unknown): FailureReport {
  if (error instanceof RunFailure) {
    const report = reportOf(error.cause);
    const isKept = report.exitCode === exitCodes.usage || report.exitCode === exitCodes.interrupted;
    return isKept ? report : { ...report, exitCode: exitCodes.notRun };
  }
  if (error instanceof OpenQuestion) return reportOf(errorForQuestion(error));
  if (error instanceof AgentUnreachable) return { problem: error.problem, exitCode: exitCodes.unreachable };
  if (error instanceof Interrupted) {
    const next = "the request may still have been applied; check with muster ps";
    return {
      problem: {
        code: "interrupted",
        message: error.message,
        next,
        ...(error instanceof InterruptedWrite && { isOutcomeUnknown: true }),
      },
      exitCode: exitCodes.interrupted,
    };
  }
  if (error instanceof ProblemError) return { problem: error.problem, exitCode: exitCodes.refused };
  if (error instanceof CommandFailure) {
    const { code } = error.problem;
    return {
      problem: error.problem,
      exitCode:
        code === "usage" || code === "timeout" || code === "interrupted"
          ? exitCodes[code]
          : exitCodes.refused,
    };
  }
  return {
    problem: { code: "internal", message: messageOf(error) },
    exitCode: exitCodes.refused,
  };
}

/**
 * Returns the message of a system error. Any other error is a bug, so its stack trace is returned instead.
 */
function messageOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return "code" in error ? error.message : (error.stack ?? error.message);
}

/** Formats a problem: its message, one line per source location, and the hint. */
export function formatProblem(problem: ReportedProblem): string {
  const lines = [`muster: ${withVolumeNames(problem.message)}`];
  for (const place of problem.places ?? []) {
    const where = [place.file, place.line, place.column].filter((part) => part !== undefined).join(":");
    const parts = [where, place.path ?? ""].filter((part) => part !== "");
    lines.push(`  ${[...parts, place.message].join(": ")}`);
  }
  if (problem.next !== undefined) lines.push(`next: ${withVolumeNames(problem.next)}`);
  return withoutControlChars(`${lines.join("\n")}\n`);
}
