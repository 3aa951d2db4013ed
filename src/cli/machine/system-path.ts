/** Where nft, runc and others are. A plain `su`, cron and some services leave half of these out of PATH. */
const directories = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"] as const;
/** Without these something is missed for certain; the others are often links to them, or empty. */
const needed = ["/usr/sbin", "/usr/bin"] as const;

/** PATH with what it lacks at its end; undefined when it will do. */
export function completedPath(path: string | undefined): string | undefined {
  const given = (path ?? "").split(":").filter((directory) => directory !== "");
  if (needed.every((directory) => given.includes(directory))) return undefined;
  return [...given, ...directories.filter((directory) => !given.includes(directory))].join(":");
}

/** Programs are looked for where PATH said when the process began. So where that will not do, it begins once more. */
export function reachSystemPrograms(command: readonly string[], env: NodeJS.ProcessEnv): void {
  const path = completedPath(env["PATH"]);
  const program = command[0];
  if (path === undefined || program === undefined) return;
  try {
    process.execve?.(program, command, { ...env, PATH: path });
  } catch {
    // Whatever is missed then is named when it is needed.
  }
}
