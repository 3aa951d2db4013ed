/**
 * The agent's side of restoring a fleet from a backup. A short-lived child process (restore-child.ts) writes
 * the fleet's keys to disk.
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
   * Validates the backup without changing anything, and returns a note for the user. Rejects with ProblemError
   * if the backup cannot be read or if machines of the backed-up fleet are still running.
   */
  check(): Promise<string> {
    return this.#runChild(this.#source);
  }

  /**
   * Writes the restored node identity and the list of deployments to recreate to `dataDirectory`, and
   * resolves once both are durable. Rejects with ProblemError.
   */
  async save(dataDirectory: string, viewSize?: number): Promise<void> {
    await this.#runChild({ ...this.#source, dataDirectory, viewSize });
  }

  async #runChild(request: RestoreRequest): Promise<string> {
    const { exitCode, stdout, stderr } = await runProgram([...this.#selfCommand, "internal-restore"], {
      input: JSON.stringify(request),
      timeoutMs: childTimeoutMs,
      // Keeps Ctrl-C from killing the child. After Ctrl-C the agent still finishes starting before it shuts
      // down, so the child must write the complete node identity.
      detached: true,
      env: {},
    });
    if (exitCode !== 0)
      throw new ProblemError(parseProblem(stdout, stderr.trim() || `exit code ${exitCode}`));
    return stdout;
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
