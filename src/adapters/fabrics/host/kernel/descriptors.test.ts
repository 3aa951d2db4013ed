import { expect, test } from "bun:test";
import { closeSync, fstatSync, openSync } from "node:fs";
import { TableWatch } from "../tunnel/table-watch.ts";
import { NetlinkSocket, netlinkFamily } from "../../../../linux/network/netlink.ts";
import { openNetworkCalls, type NetworkCalls } from "../../../../linux/network/network-syscalls.ts";
import { NetworkNamespaces } from "./network-namespace.ts";

const clock = { now: () => 0, wallMs: () => 0, at: () => () => {} };

test.each([
  ["a netlink socket", (libc: NetworkCalls) => new NetlinkSocket(libc, netlinkFamily.netfilter)],
  ["the namespaces", (libc: NetworkCalls) => new NetworkNamespaces(libc)],
  ["a table watch", () => new TableWatch(clock, (open) => open())],
])("closing %s twice does not close a file that reused the descriptor", (_, open) => {
  const libc = openNetworkCalls();
  const first = open(libc);
  first.close();
  const next = openSync("/dev/null", "r");
  first.close();
  expect(fstatSync(next).isCharacterDevice()).toBe(true);
  closeSync(next);
  libc.close();
});
