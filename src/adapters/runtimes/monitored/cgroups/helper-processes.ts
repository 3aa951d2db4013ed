/**
 * Recognises a node's helper processes: those that outlive the agent outside the containers' cgroups. Everything is
 * read from /proc, so the helpers of an earlier agent are found too. VMs and virtiofsd are no helpers,
 * because they run in their container's cgroup.
 */
import { readdirSync, readlinkSync, realpathSync } from "node:fs";
import { isErrno, readIfExists } from "../../../../linux/files.ts";
import { argumentsOf } from "../../../../linux/processes.ts";

export interface HelperMarks {
  readonly dataDirectory: string;
  /** The parent cgroup of the containers, which is also an argument of the guard. */
  readonly cgroupParent: string;
  readonly wireguardLink: string;
  /** The file that starts with the pid of the process that holds the DNS socket. */
  readonly holderPath: string;
}

export function allProcesses(): readonly number[] {
  return readdirSync("/proc").map(Number).filter(Number.isInteger);
}

/** Returns whether a container or a replicated volume of the node still has a process. */
export function hasWorkloads(dataDirectory: string): boolean {
  return allProcesses().some((pid) => servesWorkload(pid, nameOf(pid), dataDirectory) && isHostRoot(pid));
}

export function isHelper(pid: number, marks: HelperMarks): boolean {
  const name = nameOf(pid);
  return (
    (servesWorkload(pid, name, marks.dataDirectory) || servesNode(pid, name, marks)) &&
    // A process can choose its name and arguments, and must not escape its limits that way.
    isHostRoot(pid) &&
    readIfExists(`/proc/${pid}/cgroup`)?.includes(`:${marks.cgroupParent}/`) === false
  );
}

function servesWorkload(pid: number, name: string, dataDirectory: string): boolean {
  // A conmon that leads no session is about to exit, or to become the OCI runtime.
  if (name === "conmon")
    return (
      statusOf(pid, "NSsid") === pid && argumentsOf(pid).some((word) => word.startsWith(`${dataDirectory}/`))
    );
  if (!["qemu-storage-da", "nbdfuse", "socat"].includes(name)) return false;
  const copies = unlessGone(() => realpathSync(`${dataDirectory}/copies`));
  return copies !== undefined && linkOf(pid, "cwd")?.startsWith(`${copies}/`) === true;
}

function servesNode(pid: number, name: string, marks: HelperMarks): boolean {
  if (name === "muster-guard") return argumentsOf(pid).includes(marks.cgroupParent);
  if (name.startsWith("wireguard")) return argumentsOf(pid).includes(marks.wireguardLink);
  return name === "sleep" && readIfExists(marks.holderPath)?.startsWith(`${pid} `) === true;
}

function isHostRoot(pid: number): boolean {
  return statusOf(pid, "Uid") === 0 && linkOf(pid, "ns/mnt") === linkOf(process.pid, "ns/mnt");
}

/** The kernel keeps the first 15 characters of a name. */
function nameOf(pid: number): string {
  return readIfExists(`/proc/${pid}/comm`)?.trimEnd() ?? "";
}

function statusOf(pid: number, field: "Uid" | "NSsid"): number {
  return Number(new RegExp(`\\n${field}:\\t(\\d+)`).exec(readIfExists(`/proc/${pid}/status`) ?? "")?.[1]);
}

function linkOf(pid: number, name: string): string | undefined {
  return unlessGone(() => readlinkSync(`/proc/${pid}/${name}`));
}

function unlessGone(read: () => string): string | undefined {
  try {
    return read();
  } catch (error) {
    // The links of a process that is exiting can fail with EACCES.
    if (isErrno(error, "ENOENT", "ESRCH", "EACCES")) return undefined;
    throw error;
  }
}
