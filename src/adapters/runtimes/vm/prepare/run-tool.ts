/** A runner for the host programs that prepare a guest. Their output can be binary. */
const timeoutMs = 1_800_000;

/** Returns the program's standard output. Rejects with its error output if the program fails. */
export async function runTool(
  argv: readonly [string, ...string[]],
  options: { readonly cwd?: string; readonly stdin?: Uint8Array } = {},
): Promise<Buffer> {
  if (Bun.which(argv[0]) === null) throw new Error(`${argv[0]} is not installed`);
  const child = Bun.spawn([...argv], {
    ...options,
    env: { ...process.env, LC_ALL: "C", DEBIAN_FRONTEND: "noninteractive", NEEDRESTART_SUSPEND: "1" },
    stderr: "pipe",
    timeout: timeoutMs,
  });
  const [output, errors, exitCode] = await Promise.all([
    child.stdout.bytes(),
    child.stderr.text(),
    child.exited,
  ]);
  if (exitCode !== 0)
    throw new Error(`${argv.join(" ")} failed: ${errors.trim() || `exit code ${exitCode}`}`);
  return Buffer.from(output);
}
