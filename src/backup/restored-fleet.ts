/**
 * Restores a fleet from a backup instead of creating a new one. A short-lived child process writes its keys
 * to disk (restore-child.ts).
 */
import { runProgram } from "../linux/run-program.ts";
import { ProblemError, type Problem } from "../model/problems/problem.ts";
import type { RestoreRequest } from "./restore-child.ts";

/** Timeout for the child. Decrypting a large file takes a few seconds on a slow machine. */
const childTimeoutMs = 60_000;

export class RestoredFleet {
  readonly #selfCommand: readonly string[];
  readonly #source: Omit<RestoreRequest, "dataDirectory">;

  constructor(selfCommand: readonly string[], source: Omit<RestoreRequest, "dataDirectory">) {
    this.#selfCommand = selfCommand;
    this.#source = source;
  }

  /**
   * Validates the backup without changing anything. Rejects with ProblemError if it cannot be read or if
   * machines of its fleet are still running.
   */
  check(): Promise<void> {
    return this.#runChild(this.#source);
  }

  /**
   * Resolves once the identity and the deployments to recreate are durably stored in the directory. Rejects
   * with ProblemError.
   */
  save(dataDirectory: string): Promise<void> {
    return this.#runChild({ ...this.#source, dataDirectory });
  }

  async #runChild(request: RestoreRequest): Promise<void> {
    const { exitCode, stdout, stderr } = await runProgram([...this.#selfCommand, "internal-restore"], {
      input: JSON.stringify(request),
      timeoutMs: childTimeoutMs,
      // After Ctrl-C the agent finishes starting and then shuts down cleanly, so the child must survive to
      // write the complete identity.
      detached: true,
      env: {},
    });
    if (exitCode !== 0)
      throw new ProblemError(parseProblem(stdout, stderr.trim() || `exit code ${exitCode}`));
  }
}

function parseProblem(output: string, errorOutput: string): Problem {
  try {
    const problem: Problem = JSON.parse(output);
    return problem;
  } catch {
    return { code: "internal", message: `the restore process failed: ${errorOutput}` };
  }
}
