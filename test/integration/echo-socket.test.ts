/** Tests of ICMP echo sockets, on loopback in a fresh network namespace. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { NetlinkSocket } from "../../src/linux/network/netlink.ts";
import { openNetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import { EchoSocket, echoTypes } from "../../src/adapters/fabrics/host/peers/echo-socket.ts";
import { PeerEcho } from "../../src/adapters/fabrics/host/peers/peer-echo.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { waitFor } from "../wait-for.ts";
import { enterFreshNetwork } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";

const loopback = "1".padStart(32, "0");

function request(data: string): Buffer {
  return Buffer.concat([Buffer.from([echoTypes.request, 0, 0, 0, 0, 0, 0, 0]), Buffer.from(data)]);
}

describe.if(canRun("ICMP echo sockets", networkPrograms))("an ICMP echo socket", () => {
  let leave: () => void;
  beforeEach(async () => {
    leave = await enterFreshNetwork();
  });
  afterEach(() => leave());

  test("receives only echo replies, and can filter for its own", async () => {
    const [own, all] = [new EchoSocket("reply"), new EchoSocket("reply")];
    const heard = Buffer.alloc(12);
    const next = (socket: EchoSocket) => async (): Promise<string | undefined> =>
      socket.receive(heard) === undefined ? undefined : `${heard[0]} ${heard.toString("latin1", 8)}`;
    own.filterByPrefix(Buffer.from("mine"));
    const sentAtMs = own.send(request("else"), loopback);
    own.send(request("mine"), loopback);
    expect(await waitFor("the first reply arrives", next(all))).toBe(`${echoTypes.reply} else`);
    expect(await waitFor("the second reply arrives", next(all))).toBe(`${echoTypes.reply} mine`);
    expect(await waitFor("the filtered socket receives its reply", next(own))).toBe(
      `${echoTypes.reply} mine`,
    );
    expect(own.receive(heard)).toBeUndefined();
    own.send(request("mine"), loopback);
    const answer = await waitFor("a timestamped reply arrives", async () => own.receive(heard));
    expect(answer.source).toBe(loopback);
    expect(answer.atMs).toBeGreaterThan(sentAtMs);
    own.close();
    all.close();
  });

  test("an exchange or a second close after close leaves a socket that reused the descriptor alone", async () => {
    const libc = openNetworkCalls();
    const echo = new PeerEcho({ clock: new SystemClock(), within: (open) => open() });
    echo.close();
    const next = new NetlinkSocket(libc);
    expect(await echo.exchange([{ address: loopback, bytes: 100 }])).toBeEmpty();
    expect(next.link("lo")).toBeDefined();
    echo.close();
    expect(next.link("lo")).toBeDefined();
    next.close();
    libc.close();
  });
});
