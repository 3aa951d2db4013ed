import { expect, test } from "bun:test";
import { findListeners } from "./listening-sockets.ts";

const tcp = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 111 1 0 100 0 0 10 0
   1: 0100007F:1F91 0100007F:C000 01 00000000:00000000 00:00000000 00000000     0        0 222 1 0 100 0 0 10 0
`;
const udp6 = `  sl  local_address                         remote_address                        st tx_queue
  9: 00000000000000000000000000000000:0035 00000000000000000000000000000000:0000 07 0:0 00:0 0 0 0 333 2 0 0
`;

test("a listening socket holds a port, but a connected socket does not", () => {
  expect(findListeners(tcp, { port: 8080, protocol: "tcp" })).toEqual(["111"]);
  expect(findListeners(tcp, { port: 8081, protocol: "tcp" })).toEqual([]);
  expect(findListeners(tcp, { port: 80, protocol: "tcp" })).toEqual([]);
  expect(findListeners(udp6, { port: 53, protocol: "udp" })).toEqual(["333"]);
  expect(findListeners("", { port: 53, protocol: "udp" })).toEqual([]);
});

test("a port on one address is held by a listener on that address or on the wildcard address", () => {
  const on = (address: string) => findListeners(tcp, { port: 8080, protocol: "tcp", address });
  expect(on("127.0.0.1")).toEqual(["111"]);
  expect(on("10.0.0.1")).toEqual([]);
  expect(findListeners(udp6, { port: 53, protocol: "udp", address: "2001:db8::7" })).toEqual(["333"]);
});
