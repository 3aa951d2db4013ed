/** `internal-mount` for a kernel without NFS and SMB: a share is a bind mount of a directory in the first argument. */
import { basename, join } from "node:path";
import { mountCallOf } from "../../src/adapters/remote-volumes/mount-call.ts";
import { mountMain } from "../../src/adapters/remote-volumes/mount-child.ts";

const [shares = "", ...args] = process.argv.slice(2);
const bindFlag = 0x1000;

process.exitCode = await mountMain(args, async (source) => ({
  ...(await mountCallOf(source)),
  device: join(shares, basename(source.device)),
  flags: bindFlag,
}));
