/** The fleet of a backup, in the place of a new one: a short-lived child brings its keys to the disk (restore-child.ts). */
import { runProgram } from "../linux/run-program.ts";
import { ProblemError, type Problem } from "../model/problem.ts";
import type { RestoreOrder } from "./restore-child.ts";

/** A passphrase and a large file take a slow machine a few seconds. */
const patienceMs = 60_000;

export class RestoredFleet {
  readonly #selfCommand: readonly string[];
  readonly #source: Omit<RestoreOrder, "dataDirectory">;

  constructor(selfCommand: readonly string[], source: Omit<RestoreOrder, "dataDirectory">) {
    this.#selfCommand = selfCommand;
    this.#source = source;
  }

  /** Changes nothing. Rejects with ProblemError when the backup cannot be read, or when machines of its fleet live. */
  check(): Promise<void> {
    return this.#carryOut(this.#source);
  }

  /**
   * Resolves once the identity is in the directory and durable, and with it what is to be founded.
   * Rejects with ProblemError.
   */
  save(dataDirectory: string): Promise<void> {
    return this.#carryOut({ ...this.#source, dataDirectory });
  }

  async #carryOut(order: RestoreOrder): Promise<void> {
    const { exitCode, stdout, stderr } = await runProgram([...this.#selfCommand, "internal-restore"], {
      input: JSON.stringify(order),
      timeoutMs: patienceMs,
      // After a Ctrl-C the agent finishes its start and then ends in order, and needs the identity whole.
      detached: true,
      env: {},
    });
    if (exitCode !== 0)
      throw new ProblemError(problemIn(stdout, stderr.trim() || `it ended with ${exitCode}`));
  }
}

function problemIn(answer: string, complaint: string): Problem {
  try {
    const problem: Problem = JSON.parse(answer);
    return problem;
  } catch {
    return { code: "internal", message: `the child that restores the fleet failed: ${complaint}` };
  }
}
