/** Turns a network volume into the arguments of mount(2), as mount.nfs and mount.cifs would. */
import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { isAddressOption, serverOf, splitOptions } from "../../model/storage/remote-volume.ts";
import type { RemoteSource } from "../../model/storage/sources.ts";

export interface MountCall {
  readonly type: string;
  readonly device: string;
  readonly flags: number;
  readonly data: string;
}

/** The options that are flags of mount(2): the name that sets each, the name that clears it, and its bit. */
const flagOptions: readonly (readonly [string, string, number])[] = [
  ["ro", "rw", 0x1],
  ["nosuid", "suid", 0x2],
  ["nodev", "dev", 0x4],
  ["noexec", "exec", 0x8],
  ["sync", "async", 0x10],
  ["noatime", "atime", 0x400],
  ["nodiratime", "diratime", 0x800],
  ["relatime", "norelatime", 0x20_0000],
  ["strictatime", "nostrictatime", 0x100_0000],
];

/** Options that are copied from /etc/fstab, and that the kernel rejects. */
const fstabOption = /^(defaults|_netdev|nofail|(no)?auto|(no)?users?|x-.*)$/;

export async function mountCallOf(source: RemoteSource): Promise<MountCall> {
  const { type, device } = source;
  const options = splitOptions(source.options);
  // Each mount gets its own superblock, so that aborting its requests does not fail those of other replicas.
  const data = [type === "cifs" ? "nosharesock" : "nosharecache"];
  const address = await addressOf(
    serverOf(source),
    options.some((one) => /^proto=\w+6$/.test(one)),
  );
  data.push(`addr=${address}`);
  let flags = 0;
  for (const option of ["nosuid", "nodev", ...options]) {
    const flag = flagOptions.find(([set, clear]) => option === set || option === clear);
    if (flag !== undefined) flags = option === flag[0] ? flags | flag[2] : flags & ~flag[2];
    else if (type === "cifs" && option === "guest") data.push("username=");
    else if (!isAddressOption(option) && !fstabOption.test(option)) data.push(option);
  }
  return { type, device, flags, data: data.join(",") };
}

/** The kernel accepts no host name. */
async function addressOf(server: string, wantsIpv6: boolean): Promise<string> {
  if (isIP(server) !== 0) return server;
  const all = await lookup(server, { all: true }).catch(() => []);
  const found = all.find(({ family }) => family === (wantsIpv6 ? 6 : 4)) ?? all[0];
  if (found === undefined)
    throw new Error("this machine cannot resolve the server's name: check it, or use an IP address");
  return found.address;
}
