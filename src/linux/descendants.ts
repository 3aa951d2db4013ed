/**
 * Tracks and signals all descendants of this process, including orphans and processes that started their own
 * session. Needs neither privileges nor a cgroup.
 */
import { readdirSync, readFileSync } from "node:fs";
import { isErrno } from "./files.ts";
import { openLibc, SystemCallError } from "./libc.ts";

/** PR_SET_CHILD_SUBREAPER from linux/prctl.h, and WNOHANG from sys/wait.h. */
const setChildSubreaper = 36;
const noHang = 1;

export class Descendants {
  readonly #libc = openLibc({
    prctl: { args: ["i32", "u64", "u64", "u64", "u64"], returns: "i32" },
    waitpid: { args: ["i32", "ptr", "i32"], returns: "i32" },
  });

  /**
   * Makes this process a child subreaper, so that orphaned descendants are reparented to this process instead
   * of PID 1.
   */
  constructor() {
    if (this.#libc.symbols.prctl(setChildSubreaper, 1, 0, 0, 0) !== 0)
      throw new SystemCallError("prctl(PR_SET_CHILD_SUBREAPER)", this.#libc.errno());
  }

  /**
   * Signals every descendant and returns their count. Reaps zombies, except for the child with the pid `own`,
   * which Bun waits for.
   */
  signal(signal: NodeJS.Signals | 0, own: number): number {
    const all = readdirSync("/proc").flatMap((name) => (/^\d+$/.test(name) ? (statOf(name) ?? []) : []));
    const children = Map.groupBy(all, ({ parent }) => parent);
    const found = new Set(children.get(process.pid));
    for (const { pid } of found) for (const child of children.get(pid) ?? []) found.add(child);
    for (const { pid, isZombie } of found) {
      if (isZombie && pid !== own) this.#libc.symbols.waitpid(pid, null, noHang);
      try {
        process.kill(pid, signal);
      } catch (error) {
        if (!isErrno(error, "ESRCH", "EPERM")) throw error;
      }
    }
    return found.size;
  }
}

/**
 * Returns whether this process is in the terminal's foreground process group, in which case Ctrl-C signals
 * this process and its children.
 */
export function isInForeground(): boolean {
  return statOf("self")?.isInForeground ?? false;
}

/** Parses /proc/PID/stat; see proc_pid_stat(5). Returns undefined if the process has exited or is hidden. */
function statOf(name: string) {
  try {
    const text = readFileSync(`/proc/${name}/stat`, "latin1");
    const [state, parent, group, , , foreground] = text.slice(text.lastIndexOf(")") + 2).split(" ");
    const pid = Number.parseInt(text, 10);
    return { pid, parent: Number(parent), isZombie: state === "Z", isInForeground: group === foreground };
  } catch (error) {
    if (isErrno(error, "ENOENT", "ESRCH", "EACCES", "EPERM")) return undefined;
    throw error;
  }
}
