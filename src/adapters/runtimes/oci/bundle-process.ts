/** Starts `muster internal-bundle` (../bundle-child.ts), which touches the mounts with `mayHang` for the agent. */
import { serialize } from "node:v8";
import { runProgram } from "../../../linux/run-program.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { RuntimeError } from "../../../ports/container-runtime.ts";
import type { NewContainer } from "../monitored/container-kind.ts";

/** The exit code of a child that has printed a RuntimeError as JSON. */
export const runtimeErrorExitCode = 3;

/** Runs one operation, and returns its output. The request goes to stdin, because a spec may hold secrets. */
export async function runBundleProcess(
  command: readonly string[],
  { paths, signal }: Pick<NewContainer, "paths" | "signal">,
  operation: "fill" | "group" | "share" | "unstage",
  request: object = {},
): Promise<string> {
  // The teardown of an interrupted create finds this process by the bundle directory in its arguments.
  const { exitCode, stdout, stderr } = await runProgram([...command, operation, paths.directory], {
    input: serialize(request).toString("base64"),
    ...omitUndefined({ signal }),
  });
  if (exitCode === 0) return stdout;
  if (exitCode !== runtimeErrorExitCode)
    throw new Error(stderr.trim() || `the process that prepares the mounts exited with ${exitCode}`);
  const { message, info }: Pick<RuntimeError, "message" | "info"> = JSON.parse(stdout);
  throw new RuntimeError(message, info);
}
