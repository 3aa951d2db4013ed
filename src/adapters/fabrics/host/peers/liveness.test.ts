import { expect, test } from "bun:test";
import type { Logger } from "../../../../ports/logger.ts";
import { netlinkFamily, NetlinkSocket } from "../kernel/netlink.ts";
import { openNetworkCalls } from "../kernel/network-syscalls.ts";
import { PeerTable } from "./peer-table.ts";
import { PeerPaths } from "./path-mtu.ts";
import { PeerLiveness } from "./liveness.ts";

test("failing to open a socket is logged and does not crash the agent", async () => {
  const output: string[] = [];
  const say = (text: string): void => void output.push(text);
  const log: Logger = { debug: say, info: say, warn: say, error: say, child: () => log };
  const within = (): never => {
    throw new Error("too many open files");
  };
  const clock = { now: () => 0, wallMs: () => 0, at: () => () => {} };
  const machine = new NetlinkSocket(openNetworkCalls(), netlinkFamily.route);
  const peers = new PeerTable(new PeerPaths({ clock, machine, within }), () => {});
  await new PeerLiveness({ clock, log, peers, within }).beat("fd685dc9");
  machine.close();
  expect(output).toEqual(["could not probe other machines"]);
});
