/**
 * `muster internal-launch FILE`: the launcher of the process runtime. The launcher waits on a FIFO until the
 * container is started, joins the cgroups and network namespace, drops privileges, and execs the program that
 * FILE describes. The program thus has the pid that conmon knows, and the launcher leaves nothing in memory.
 */
import { closeSync, openSync, readFileSync, readSync, writeFileSync, writeSync } from "node:fs";
import { constants } from "node:os";
import * as v from "valibot";
import { causeText } from "../../../model/causes/cause.ts";
import { cString, cStringArray, openLibc, SystemCallError } from "../../../linux/libc.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { openFiles } from "../monitored/process-config/open-files.ts";
import { launchRequestSchema, type LaunchRequest } from "./launch-request.ts";

/** The shell's exit code for a program that exists but cannot be executed. */
const cannotRun = 126;
const notFound = 127;

/** From the kernel's headers, the same on x86-64 and arm64. */
const newNetwork = 0x40000000;
const closeRangeNumber = 436;
const closeRangeOnExec = 4;
const capabilityBoundDrop = 24;
const setNoNewPrivileges = 38;
const capabilityAmbient = 47;
const capabilityAmbientClearAll = 4;
const signalsMax = 64;
const capabilitiesMax = 64;
const setMask = 2;
const limitOfOpenFiles = 7;
const outputMask = 0o022;

/** Entry point. Returns an exit status only on failure. */
export function launchMain(args: readonly string[]): number {
  try {
    const text = readFileSync(args[0] ?? "", "utf8");
    launch(v.parse(launchRequestSchema, JSON.parse(text)));
  } catch (error) {
    writeSync(2, `muster: ${errorMessage(error)}\n`);
    return error instanceof SystemCallError && error.errno === constants.errno.ENOENT ? notFound : cannotRun;
  }
}

function launch(request: LaunchRequest): never {
  const { symbols: libc, errno } = openCalls();
  const check = (what: string, result: number): void => {
    if (result === -1) throw new SystemCallError(what, errno());
  };
  if (request.gate !== undefined) {
    // Ignore EEXIST: the FIFO may be left from an agent that died, and can be reused.
    libc.mkfifo(cString(request.gate), 0o600);
    waitAt(request.gate);
  }
  if (request.hasOwnSession) libc.setsid();
  if (request.networkNamespace !== undefined) {
    const fd = openSync(request.networkNamespace, "r");
    check(`join the network namespace ${request.networkNamespace}`, libc.setns(fd, newNetwork));
    closeSync(fd);
  }
  process.chdir(request.workingDirectory);
  process.umask(outputMask);
  writeFileSync("/proc/self/oom_score_adj", "0");
  const kept = new Set(request.capabilities);
  for (let capability = 0; capability < capabilitiesMax; capability += 1)
    if (!kept.has(capability)) libc.prctl(capabilityBoundDrop, capability, 0, 0, 0);
  libc.prctl(capabilityAmbient, capabilityAmbientClearAll, 0, 0, 0);
  const [path, argv, env] = [cString(request.path), cStringArray(request.args), cStringArray(request.env)];
  limitOpenFiles(libc);
  for (const [number, soft, hard] of request.rlimits)
    check("set a ulimit", libc.setrlimit(number, BigUint64Array.of(BigInt(soft), BigInt(hard))));
  // Join the cgroups as late as possible, so that little of the launcher's resource usage counts towards the
  // container's limits.
  for (const file of request.groupFiles) writeFileSync(file, String(process.pid));
  const gids = Uint32Array.from(request.additionalGids);
  check("set the supplementary groups", libc.setgroups(BigInt(gids.length), gids));
  check("set the group", libc.setgid(request.gid));
  check("set the user", libc.setuid(request.uid));
  if (request.noNewPrivileges) check("set no_new_privs", libc.prctl(setNoNewPrivileges, 1, 0, 0, 0));
  // Reset signals, because the program would inherit ignored and blocked ones.
  for (let signal = 1; signal <= signalsMax; signal += 1) libc.signal(signal, null);
  libc.sigprocmask(setMask, new Uint8Array(128), null);
  libc.syscall(closeRangeNumber, 3, 0xffff_ffff, closeRangeOnExec);
  check(
    causeText("exec-failed", { error: `"${request.args[0] ?? request.path}"` }),
    libc.execve(path, argv, env),
  );
  throw new Error("execve returned without an error");
}

/**
 * Lowers the soft limit on open files to the default for containers. Bun raises its own soft limit to the
 * hard limit, and the program would inherit that.
 */
function limitOpenFiles(libc: ReturnType<typeof openCalls>["symbols"]): void {
  const limits = new BigUint64Array(2);
  if (libc.getrlimit(limitOfOpenFiles, limits) !== 0) return;
  const hard = limits[1] ?? 0n;
  limits[0] = hard < openFiles.soft ? hard : BigInt(openFiles.soft);
  libc.setrlimit(limitOfOpenFiles, limits);
}

/** Blocks until the agent writes to the FIFO. EOF without a byte means that the start was cancelled. */
function waitAt(gate: string): void {
  const fd = openSync(gate, "r");
  const begun = readSync(fd, Buffer.alloc(1), 0, 1, null);
  closeSync(fd);
  if (begun === 0) throw new Error("the container's start was cancelled before its program ran");
}

function openCalls() {
  return openLibc({
    syscall: { args: ["i64", "u32", "u32", "u32"], returns: "i64" },
    mkfifo: { args: ["ptr", "u32"], returns: "i32" },
    setsid: { args: [], returns: "i32" },
    setns: { args: ["i32", "i32"], returns: "i32" },
    setgroups: { args: ["u64", "ptr"], returns: "i32" },
    setgid: { args: ["u32"], returns: "i32" },
    setuid: { args: ["u32"], returns: "i32" },
    getrlimit: { args: ["i32", "ptr"], returns: "i32" },
    setrlimit: { args: ["i32", "ptr"], returns: "i32" },
    prctl: { args: ["i32", "u64", "u64", "u64", "u64"], returns: "i32" },
    signal: { args: ["i32", "ptr"], returns: "ptr" },
    sigprocmask: { args: ["i32", "ptr", "ptr"], returns: "i32" },
    execve: { args: ["ptr", "ptr", "ptr"], returns: "i32" },
  });
}
