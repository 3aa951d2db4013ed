/**
 * The cgroup freezer. The kernel holds all state, so a restarted agent can thaw what an earlier one froze.
 *
 * A hybrid machine has both freezers. The v2 freezer is preferred, because SIGKILL ends a process that v2 has
 * frozen. A process that v1 has frozen dies only after the thaw.
 */
import { readIfExists } from "../../../../linux/files.ts";
import { type Clock, pause } from "../../../../ports/clock.ts";
import { type CgroupTree, writeCgroupFile } from "./cgroups.ts";

/** A process that takes longer to freeze is blocked in the kernel, for example on a network file system. */
const freezeTimeoutMs = 5_000;
const pollMaxMs = 250;

interface Freezer {
  readonly directory: string;
  /** The path of the control file, which accepts the values `frozen` and `thawed`. */
  readonly control: string;
  readonly frozen: string;
  readonly thawed: string;
  /** Returns whether all processes have stopped. */
  isComplete(): boolean;
}

function freezerV2(directory: string): Freezer {
  const isComplete = (): boolean => /^frozen 1$/m.test(read(`${directory}/cgroup.events`));
  return { directory, control: `${directory}/cgroup.freeze`, frozen: "1", thawed: "0", isComplete };
}

function freezerV1(directory: string): Freezer {
  const control = `${directory}/freezer.state`;
  const isComplete = (): boolean => read(control) === "FROZEN";
  return { directory, control, frozen: "FROZEN", thawed: "THAWED", isComplete };
}

/** Returns the freezers of the mounted hierarchies, the preferred one first. */
function freezersOf({ unified, controllers }: CgroupTree, group: string): readonly Freezer[] {
  const v1 = controllers.get("freezer");
  return [
    ...(unified === undefined ? [] : [freezerV2(`${unified}${group}`)]),
    ...(v1 === undefined ? [] : [freezerV1(`${v1}${group}`)]),
  ];
}

/**
 * Freezes the cgroup, and resolves when all its processes have stopped or a thaw has cancelled the freeze.
 * After a timeout or an abort, thaws the cgroup and rejects.
 */
export async function freezeCgroup(
  tree: CgroupTree,
  group: string,
  clock: Clock,
  signal?: AbortSignal,
): Promise<void> {
  const available = freezersOf(tree, group).filter(({ control }) => read(control) !== "");
  // On a hybrid machine, an OCI runtime may leave the v2 cgroup empty.
  const freezer =
    available.find(({ directory }) => read(`${directory}/cgroup.procs`) !== "") ?? available.at(-1);
  if (freezer === undefined) throw new Error("this machine has no cgroup freezer; use `sleep: stop`");
  const end = clock.now() + freezeTimeoutMs;
  for (let pauseMs = 1; clock.now() < end; pauseMs = Math.min(2 * pauseMs, pollMaxMs)) {
    if (signal?.aborted === true) break;
    if (pauseMs === pollMaxMs) {
      // A process cannot freeze while it waits in the kernel for a frozen one, as gVisor can in ptrace(2), so
      // let both run briefly. The sleep blocks, because a concurrent thaw would otherwise go unnoticed.
      writeCgroupFile(freezer.control, freezer.thawed);
      Bun.sleepSync(1);
    }
    // The write is repeated, because v1 can miss a process that is forking.
    writeCgroupFile(freezer.control, freezer.frozen);
    await pause(clock, pauseMs, signal);
    if (freezer.isComplete() || !isRequested(freezer)) return;
  }
  thawCgroup(tree, group);
  signal?.throwIfAborted();
  throw new Error(`a process did not freeze within ${freezeTimeoutMs / 1_000} s, and may be blocked on I/O`);
}

/** Thaws the cgroup. Does nothing if the cgroup is missing or not frozen. */
export function thawCgroup(tree: CgroupTree, group: string): void {
  for (const freezer of freezersOf(tree, group))
    if (isRequested(freezer)) writeCgroupFile(freezer.control, freezer.thawed);
}

/** Returns the writes that thaw the cgroup, for another process. */
export function thawWrites(
  tree: CgroupTree,
  group: string,
): readonly (readonly [value: string, path: string])[] {
  return freezersOf(tree, group).map(({ thawed, control }) => [thawed, control]);
}

/** Returns whether the cgroup is frozen or freezing. */
export function isFrozen(tree: CgroupTree, group: string): boolean {
  return freezersOf(tree, group).some(isRequested);
}

function isRequested({ control, thawed }: Freezer): boolean {
  const state = read(control);
  return state !== "" && state !== thawed;
}

function read(path: string): string {
  return readIfExists(path)?.trim() ?? "";
}
