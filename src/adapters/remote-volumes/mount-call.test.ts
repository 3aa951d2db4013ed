import { expect, test } from "bun:test";
import { mountCallOf } from "./mount-call.ts";
import type { RemoteSource } from "../../model/storage/sources.ts";

test.each<[RemoteSource["type"], string, string, number, string]>([
  ["nfs", ":/a", "addr=localhost,nolock,soft,rw", 0x6, "nosharecache,addr=127.0.0.1,nolock,soft"],
  ["nfs4", "[::1]:/a", "", 0x6, "nosharecache,addr=::1"],
  [
    "nfs",
    "localhost:/a",
    "defaults,_netdev, ro,noatime,suid,vers=4.1",
    0x405,
    "nosharecache,addr=127.0.0.1,vers=4.1",
  ],
  [
    "cifs",
    "//localhost/a",
    "username=u,password=a,,ro,vers=3.0",
    0x6,
    "nosharesock,addr=127.0.0.1,username=u,password=a,,ro,vers=3.0",
  ],
  ["cifs", "\\\\nas\\a", "ip=127.0.0.2,guest", 0x6, "nosharesock,addr=127.0.0.2,username="],
])(
  "%s %s with the options '%s' becomes a call with an address and flags",
  async (type, device, options, flags, data) => {
    expect(await mountCallOf({ type, device, options })).toEqual({ type, device, flags, data });
  },
);
