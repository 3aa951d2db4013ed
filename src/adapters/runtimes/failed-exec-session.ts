import type { ExecSession } from "../../model/container/exec.ts";

/**
 * Returns a finished exec session for a command that could not be executed, with the reason as its output. As
 * in shells and Docker, the exit code is 127 if the command was not found, otherwise 126. Omit `isMissing` only
 * for the output of a runtime, which has no code.
 */
export function endedSession(
  reason: string,
  isTerminal: boolean,
  isMissing = /not found|no such file/i.test(reason),
): ExecSession {
  const data = new TextEncoder().encode(`${reason}${isTerminal ? "\r\n" : "\n"}`);
  async function* output(): ExecSession["output"] {
    yield { stream: isTerminal ? "stdout" : "stderr", data };
  }
  return {
    output: output(),
    write: async () => {},
    closeInput: async () => {},
    resize: () => {},
    kill: () => {},
    exitCode: Promise.resolve(isMissing ? 127 : 126),
  };
}
