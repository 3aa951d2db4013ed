/** The reason for a failed boot, from the output of QEMU and the guest's console. */
import { printable } from "./control-channel.ts";

/** A panic gives its reason first, and ends with a long stack trace. */
export function bootFailure(log: string): string {
  return printable(/Kernel panic.*/.exec(log)?.[0] ?? log);
}
