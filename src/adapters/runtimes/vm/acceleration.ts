/**
 * The choice between KVM and emulation. Some machines have a /dev/kvm that cannot run the guest, so only a
 * trial boot counts. The result is stored beside the guest's kernel, and is valid until the host reboots.
 */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { tryLock } from "../../../linux/file-lock.ts";
import { readIfExists } from "../../../linux/files.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { Acceleration } from "../../../model/runtimes/vm.ts";
import { guestFiles, type GuestFiles } from "./guest-files.ts";
import { qemuProgram } from "./host/qemu-command.ts";
import { trialBoot } from "./prepare/trial-boot.ts";

const lockRetryMs = 100;

/**
 * Returns how VMs run on this machine. The first call after the host's boot can take as long as the trial's
 * time limit. An unprepared machine starts no process, and counts as `emulated`.
 */
export async function acceleration(guestDirectory: string): Promise<Acceleration> {
  const isPrepared = existsSync(join(guestDirectory, "kernel")) && Bun.which(qemuProgram) !== null;
  if (!isPrepared || !existsSync("/dev/kvm")) return "emulated";
  const guest = await guestFiles(guestDirectory);
  for (;;) {
    const known = storedResult(guest);
    if (known !== undefined) return known;
    const lock = tryLock(`${resultPath(guest)}.lock`);
    if (lock === undefined) await Bun.sleep(lockRetryMs);
    else if (storedResult(guest) === undefined) await tryKvm(guest).finally(() => lock.release());
    else lock.release();
  }
}

/** Boots the guest with KVM, and stores the result. */
export async function tryKvm(
  guest: GuestFiles,
): Promise<{ readonly readyMs: number } | { readonly failure: string }> {
  if (!existsSync("/dev/kvm")) return { failure: "this machine has no /dev/kvm" };
  const result = await trialBoot(guest, "kvm").then(
    (readyMs) => ({ readyMs }),
    (error: unknown) => ({ failure: errorMessage(error) }),
  );
  writeFileSync(resultPath(guest), resultText("readyMs" in result ? "kvm" : "emulated"));
  return result;
}

function storedResult(guest: GuestFiles): Acceleration | undefined {
  const stored = readIfExists(resultPath(guest));
  return (["kvm", "emulated"] as const).find((result) => resultText(result) === stored);
}

function resultPath({ kernel }: GuestFiles): string {
  return join(dirname(kernel), "acceleration");
}

function resultText(result: Acceleration): string {
  return `${result} ${readFileSync("/proc/sys/kernel/random/boot_id", "utf8")}`;
}
