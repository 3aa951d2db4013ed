/** Loop devices, also where /dev is no devtmpfs and so lacks the nodes of new devices. */
import { existsSync, readFileSync } from "node:fs";
import { programOutput, runProgram } from "./run-program.ts";

/** Another process can take a free device first. */
const attemptsMax = 5;

/** Attaches `file` to a free loop device, and returns the device's path. `flags` are passed to losetup. */
export async function attachLoopDevice(file: string, flags: readonly string[] = []): Promise<string> {
  return (await runWithFreeDevice(["losetup", "--find", "--show", ...flags, "--", file])).trim();
}

/** Runs a program that takes a free loop device, such as `mount -o loop`, and returns its stdout. */
export async function runWithFreeDevice(argv: readonly string[]): Promise<string> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await programOutput(argv);
    } catch (error) {
      if (attempt === attemptsMax) throw error;
      await createFreeNode();
    }
  }
}

/**
 * Detaches a device. The kernel defers that until a mounted device is unmounted. Call this only once, because
 * the device may belong to another process afterwards.
 */
export async function detachLoopDevice(device: string): Promise<void> {
  await programOutput(["losetup", "--detach", device]);
}

async function createFreeNode(): Promise<void> {
  const name = /loop\d+/.exec((await runProgram(["losetup", "--find"])).stdout)?.[0];
  if (name === undefined || existsSync(`/dev/${name}`)) return;
  const numbers = readFileSync(`/sys/block/${name}/dev`, "utf8").trim().split(":");
  // If this fails, so does the next attempt, with the message of losetup.
  await runProgram(["mknod", "-m", "600", `/dev/${name}`, "b", ...numbers]);
}
