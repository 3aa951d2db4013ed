/** Runs system tools (ip, nft, nsenter) with argument arrays, never through a shell. */
import { runProgram } from "../linux/run-program.ts";
import { LabError } from "./errors.ts";

export interface CommandOptions {
  readonly input?: string;
  /** Return undefined on failure instead of throwing. */
  readonly mayFail?: boolean;
}

/** Returns the command's standard output. Throws LabError `command-failed` on a non-zero exit code. */
export async function command(
  args: readonly string[],
  options: CommandOptions & { readonly mayFail: true },
): Promise<string | undefined>;
export async function command(args: readonly string[], options?: CommandOptions): Promise<string>;
export async function command(
  args: readonly string[],
  { mayFail, ...options }: CommandOptions = {},
): Promise<string | undefined> {
  const { exitCode, stdout, stderr } = await runProgram(args, options);
  if (exitCode === 0) return stdout;
  if (mayFail === true) return undefined;
  throw new LabError(`${args.join(" ")}: ${stderr.trim() || `exit code ${exitCode}`}`, {
    code: "command-failed",
    command: args.join(" "),
    output: stderr.trim(),
  });
}
