/**
 * The directories of nft, runc and other system programs. A plain `su`, cron and some services omit half of
 * them from PATH.
 */
const directories = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"] as const;
/**
 * The directories that PATH must contain. The rest of `directories` are often empty, or symlinks to the two
 * below.
 */
const needed = ["/usr/sbin", "/usr/bin"] as const;

/** Returns PATH with the missing directories appended, or undefined if it is already sufficient. */
export function completedPath(path: string | undefined): string | undefined {
  const given = (path ?? "").split(":").filter((directory) => directory !== "");
  if (needed.every((directory) => given.includes(directory))) return undefined;
  return [...given, ...directories.filter((directory) => !given.includes(directory))].join(":");
}

/**
 * Re-executes the process with a completed PATH if necessary, because program lookup uses the PATH that the
 * process started with.
 */
export function ensureSystemPath(command: readonly string[], env: NodeJS.ProcessEnv): void {
  const path = completedPath(env["PATH"]);
  const program = command[0];
  if (path === undefined || program === undefined) return;
  try {
    process.execve?.(program, command, { ...env, PATH: path });
  } catch {
    // Continue with the original PATH. A missing program is reported later, when it is needed.
  }
}
