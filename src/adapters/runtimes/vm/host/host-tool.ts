/** The runner of the host programs that set up a VM. */
import { runProgram } from "../../../../linux/run-program.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";

/** Long enough to build the root disk of a large image. */
const timeoutMs = 1_800_000;

/** Returns the program's output. Rejects with its error output if it fails. */
export async function hostTool(argv: readonly string[], input = "", signal?: AbortSignal): Promise<string> {
  const { exitCode, stdout, stderr } = await runProgram(argv, {
    input,
    timeoutMs,
    ...omitUndefined({ signal }),
  });
  if (exitCode !== 0) throw new Error(`${argv.join(" ")} exited with ${exitCode}: ${stderr.trim()}`);
  return stdout;
}
