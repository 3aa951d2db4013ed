/** How commands end when they do not succeed, and how that is told. */
import { ProblemError } from "../../model/problem.ts";
import { OpenQuestion } from "../../applying/failures.ts";
import { withoutUnseen } from "../../model/unseen.ts";
import {
  AgentUnreachable,
  CommandFailure,
  Interrupted,
  type ReportedProblem,
} from "../../client/failures.ts";

/** Part of the CLI's contract (docs/reference/cli.md). `exec` ends with the command's own code instead of 0. */
export const exitCodes = {
  ok: 0,
  refused: 1,
  usage: 2,
  unreachable: 3,
  timeout: 4,
  /** `plan`: apply would change something. */
  changes: 5,
  /** `run --rm` could not start the program or did not see its end, or a stream of `exec`, `attach` or `cp` broke. Docker's code. */
  notRun: 125,
  /** 128 + SIGINT: what was waited for had not come when the caller gave up. */
  interrupted: 130,
  /** Nobody reads the output any more: 128 + SIGPIPE, as other programs end then. */
  brokenPipe: 141,
} as const;

/** What one command failed at where it went on with the rest. */
export class SeveralFailures extends Error {
  override readonly name = "SeveralFailures";
  readonly failures: readonly unknown[];
  constructor(failures: readonly unknown[]) {
    super(`${failures.length} failures`);
    this.failures = failures;
  }
}

/** A failure of `run --rm` itself, or a broken stream. Its exit code must not be taken for the program's. */
export class RunFailure extends Error {
  override readonly name = "RunFailure";
  constructor(cause: unknown) {
    super("the run has failed", { cause });
  }
}

export function usageFailure(message: string, next?: string): CommandFailure {
  return new CommandFailure({ code: "usage", message, ...(next === undefined ? {} : { next }) });
}

export interface FailureReport {
  readonly problem: ReportedProblem;
  readonly exitCode: number;
}

/** One for each thing that failed. */
export function reportsOf(error: unknown): readonly FailureReport[] {
  return error instanceof SeveralFailures ? error.failures.map(reportOf) : [reportOf(error)];
}

/** Theirs where they agree, otherwise that of a refusal. */
export function exitCodeOf(reports: readonly FailureReport[]): number {
  const codes = new Set(reports.map(({ exitCode }) => exitCode));
  const [code = exitCodes.refused] = codes;
  return codes.size === 1 ? code : exitCodes.refused;
}

/** Nobody is there to be asked: a flag is the answer. */
function asked({ question, message }: OpenQuestion): Error {
  switch (question.kind) {
    case "is-whole":
      return usageFailure(
        "--prune deletes what these files do not name, and they may be only a part of the application",
        `add --application ${question.application ?? "NAME"} if they are all of it`,
      );
    case "may-give-way":
      return new ProblemError({
        code: "unplaceable",
        message,
        next: `add --prune, and ${question.holder} gives way`,
      });
    case "which-compose-file":
      return usageFailure("--env-file and --profile are for Compose files, and none is named");
  }
}

function reportOf(error: unknown): FailureReport {
  if (error instanceof RunFailure) {
    const report = reportOf(error.cause);
    const isKept = report.exitCode === exitCodes.usage || report.exitCode === exitCodes.interrupted;
    return isKept ? report : { ...report, exitCode: exitCodes.notRun };
  }
  if (error instanceof OpenQuestion) return reportOf(asked(error));
  if (error instanceof AgentUnreachable) return { problem: error.problem, exitCode: exitCodes.unreachable };
  if (error instanceof Interrupted) {
    const next = "what was asked for may have been done all the same: muster ps shows it";
    return {
      problem: { code: "interrupted", message: error.message, next },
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

/** A system's refusal speaks for itself; anything else is a bug, and its trace says where. */
function messageOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return "code" in error ? error.message : (error.stack ?? error.message);
}

/** The problem, its places one a line, and what to do next. */
export function formatProblem(problem: ReportedProblem): string {
  const lines = [`muster: ${problem.message}`];
  for (const place of problem.places ?? []) {
    const where = [place.file, place.line, place.column].filter((part) => part !== undefined).join(":");
    const parts = [where, place.path ?? ""].filter((part) => part !== "");
    lines.push(`  ${[...parts, place.message].join(": ")}`);
  }
  if (problem.next !== undefined) lines.push(`next: ${problem.next}`);
  return withoutUnseen(`${lines.join("\n")}\n`);
}
