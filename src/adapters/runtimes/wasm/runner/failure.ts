/** The runner's errors and their exit codes. */
import { errorMessage } from "../../../../model/error-message.ts";
import { shortList } from "../../../../model/short-list.ts";

/** The first two are a shell's codes. A trap is reported like SIGABRT. */
export const exitCodes = { cannotRun: 126, notFound: 127, trap: 134 } as const;

const listedMax = 8;

export class RunnerFailure extends Error {
  override readonly name = "RunnerFailure";
  readonly exitCode: number;

  constructor(message: string, exitCode: number = exitCodes.cannotRun) {
    super(message);
    this.exitCode = exitCode;
  }
}

export function invalidFile(path: string, error: unknown): RunnerFailure {
  const detail = errorMessage(error).replaceAll(/\s+/g, " ");
  return new RunnerFailure(`${path} is truncated or is not valid WebAssembly: ${detail}`);
}

export function trapped(path: string, error: unknown): RunnerFailure {
  // JavaScriptCore appends the runner's own source text.
  const detail = errorMessage(error).replace(/ \((evaluating|near) '.*/s, "");
  return new RunnerFailure(`${path} trapped: ${detail}`, exitCodes.trap);
}

export function unsupportedImports(path: string, names: readonly string[], provided: string): RunnerFailure {
  return new RunnerFailure(
    `${path} imports ${formatNames(names)}, but the runtime provides only ${provided}`,
  );
}

export function formatNames(names: readonly string[]): string {
  return names.length === 0 ? "nothing" : shortList(names, listedMax);
}

/** Prints an error to the container's log, and returns the exit code for it. */
export function report(error: unknown): number {
  process.stderr.write(`wasm: ${errorMessage(error)}\n`);
  return error instanceof RunnerFailure ? error.exitCode : exitCodes.cannotRun;
}
