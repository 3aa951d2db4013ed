/**
 * `muster internal-reclaim DIRECTORY`: frees the memory of the frozen cgroup in DIRECTORY.
 *
 * The cgroup's control file frees only the pages that are charged to the cgroup. The cached pages of an image
 * are charged to the process that unpacked or first read them, and can be most of a program's resident memory.
 * This process therefore first pages out the mapped files with process_madvise(2), from Linux 5.10. The kernel
 * skips pages that another process maps, so awake replicas of the same image keep theirs.
 */
import { closeSync } from "node:fs";
import { processesBelow } from "../../../../linux/cgroup-root.ts";
import { isErrno, readIfExists } from "../../../../linux/files.ts";
import { openLibc } from "../../../../linux/libc.ts";
import { writeCgroupFile } from "./cgroups.ts";

/** From the kernel's headers, the same on x86-64 and arm64. */
const pidfdOpen = 434;
const processMadvise = 440;
const advicePageOut = 21;

/** Entry point. Returns the exit status. */
export function reclaimMain([directory = ""]: readonly string[]): number {
  pageOutFiles(processesBelow(directory));
  const bytesInV2 = readIfExists(`${directory}/memory.current`);
  try {
    if (bytesInV2 === undefined) writeCgroupFile(`${directory}/memory.force_empty`, "0");
    else writeCgroupFile(`${directory}/memory.reclaim`, bytesInV2);
  } catch (error) {
    // v2 returns EAGAIN unless it frees the whole amount, and some memory always remains.
    if (!isErrno(error, "EAGAIN", "EINTR")) throw error;
  }
  return 0;
}

function pageOutFiles(pids: readonly number[]): void {
  const { symbols: libc } = openLibc({
    syscall: { args: ["i64", "i64", "ptr", "u64", "u64", "u64"], returns: "i32" },
  });
  const iovec = new BigUint64Array(2);
  for (const pid of pids) {
    const pidfd = libc.syscall(pidfdOpen, pid, null, 0, 0, 0);
    if (pidfd === -1) continue;
    // Each mapping gets its own call, because a call stops at the first that it rejects, such as a locked one.
    for (const [, start, end] of mapsOf(pid).matchAll(/^(\w+)-(\w+) .* \//gm)) {
      iovec.set([BigInt(`0x${start}`), BigInt(`0x${end}`) - BigInt(`0x${start}`)]);
      libc.syscall(processMadvise, pidfd, iovec, 1, advicePageOut, 0);
    }
    closeSync(pidfd);
  }
}

/** Returns the text of /proc/PID/maps, or an empty string if the process has exited or may not be inspected. */
function mapsOf(pid: number): string {
  try {
    return readIfExists(`/proc/${pid}/maps`) ?? "";
  } catch (error) {
    if (isErrno(error, "EACCES", "EPERM")) return "";
    throw error;
  }
}
