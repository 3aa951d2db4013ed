/** Tests of a node's UDP sockets, on loopback in a fresh network namespace. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { DatagramSockets } from "../../src/adapters/transports/tls/datagram-sockets.ts";
import { waitFor } from "../wait-for.ts";
import { enterFreshNetwork, run } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";

describe.if(canRun("UDP sockets", networkPrograms))("a node's UDP socket", () => {
  let leave: () => void;
  let sockets: DatagramSockets;
  let received: number[];
  beforeEach(async () => {
    leave = await enterFreshNetwork();
    received = [];
    sockets = new DatagramSockets({ received: (_, bytes) => received.push(...bytes) });
    await sockets.bind("127.0.0.1", 7440);
    await sockets.bind("::1", 7440);
  });
  afterEach(() => {
    sockets.close();
    leave();
  });

  test.each(["127.0.0.1", "[::1]"])("sends to a peer right after a closed port of %s", async (host) => {
    sockets.send(`${host}:7441`, Uint8Array.of(1));
    sockets.send(`${host}:7440`, Uint8Array.of(2));
    await waitFor("the datagram arrives", () => received.length > 0);
    expect(received).toEqual([2]);
  });

  test("does not hide the loss in its own machine's packet filter", async () => {
    const rules = "type filter hook output priority 0; udp dport 7440 numgen inc mod 2 == 0 drop;";
    await run("nft", `table inet lossy { chain out { ${rules} }; }`);
    for (const byte of [1, 2, 3, 4]) sockets.send("127.0.0.1:7440", Uint8Array.of(byte));
    await waitFor("the last datagram arrives", () => received.includes(4));
    expect(received).toEqual([2, 4]);
  });
});
