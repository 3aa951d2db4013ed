/** The attribute `S` of chattr(1), with which a write to an image completes only when it is durable. */
import { open, statfs } from "node:fs/promises";
import { openLibc } from "../../../../linux/libc.ts";
import { runProgram } from "../../../../linux/run-program.ts";
import { toolCommand } from "../tools.ts";
import { EXT4_SUPER_MAGIC } from "./ext4.ts";

const FS_IOC_GETFLAGS = 0x80_08_66_01;
const FS_SYNC_FL = 0x8;

/**
 * Sets or clears the attribute of an image that is not in use. Returns true only if the attribute is wanted and
 * was read back, and all earlier writes are durable. Only ext4 has passed the power-cut test (W2).
 */
export async function setSynchronous(image: string, isWanted: boolean): Promise<boolean> {
  if ((await statfs(image)).type !== EXT4_SUPER_MAGIC) return false;
  await using file = await open(image, "r");
  // A change can wait for the disk, so a child makes it.
  if (hasAttribute(file.fd) !== isWanted)
    await runProgram(toolCommand("chattr", isWanted ? "+S" : "-S", image));
  if (!isWanted || !hasAttribute(file.fd)) return false;
  await file.sync();
  return true;
}

function hasAttribute(fd: number): boolean {
  const libc = openLibc({ ioctl: { args: ["i32", "u64", "ptr"], returns: "i32" } });
  try {
    const flags = Buffer.alloc(8);
    return libc.symbols.ioctl(fd, FS_IOC_GETFLAGS, flags) === 0 && (flags.readUInt32LE() & FS_SYNC_FL) !== 0;
  } finally {
    libc.close();
  }
}
