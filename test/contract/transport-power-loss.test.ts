/**
 * Tests of a machine that loses power and returns, over real kernel TCP. The file reruns itself in a
 * temporary network namespace, where a packet filter simulates the dead machine.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { createRootCertificate, issueNodeCertificate } from "../../src/node/identity/certificates.ts";
import { createKeyPem, nodeIdOfKey, publicKeyOf } from "../../src/node/identity/keys.ts";
import type { Logger } from "../../src/ports/logger.ts";
import type { PeerAddress, TransportHandlers } from "../../src/ports/transport.ts";
import { encodeFrame, frameTypes } from "../../src/adapters/transports/tls/frames.ts";
import { tlsOptions, type TlsIdentity } from "../../src/adapters/transports/tls/peer-check.ts";
import { defined } from "../../src/model/assert.ts";
import { TlsTransport } from "../../src/adapters/transports/tls/tls-transport.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { longTimeout } from "./long-timeout.ts";
import { codeOf } from "./transport-suite.ts";

const isInside = process.env["MUSTER_TEST_NAMESPACE"] === "1";
const canEnter =
  process.getuid?.() === 0 &&
  Bun.which("unshare") !== null &&
  Bun.which("nft") !== null &&
  Bun.which("ip") !== null;
if (!isInside && !canEnter) console.log("skipped: power loss needs root, unshare, ip and nft");

test.skipIf(isInside || !canEnter)("the power loss tests pass in their own network namespace", async () => {
  const test = [process.execPath, "test", import.meta.path];
  const child = Bun.spawn(["unshare", "--net", ...test], {
    env: { ...process.env, MUSTER_TEST_NAMESPACE: "1" },
    stdout: "pipe",
    stderr: "pipe",
  });
  const output = await new Response(child.stderr).text();
  expect(await child.exited, output).toBe(0);
});

const logger: Logger = { error() {}, warn() {}, info() {}, debug() {}, child: () => logger };

async function run(...command: string[]): Promise<void> {
  const child = Bun.spawn(command, { stdout: "ignore", stderr: "pipe" });
  const errors = await new Response(child.stderr).text();
  if ((await child.exited) !== 0) throw new Error(`${command.join(" ")}: ${errors}`);
}

let machines = 0;

/** Returns a loopback address of its own and its power switch, so that the tests can run at the same time. */
function newMachine() {
  machines += 1;
  const [host, table] = [`127.0.1.${machines}`, `inet off${machines}`];
  const rules = `type filter hook input priority 0; ip daddr ${host} drop; ip saddr ${host} drop;`;
  return {
    host,
    powerOff: () => run("nft", `table ${table} { chain in { ${rules} }; }`),
    powerOn: () => run("nft", `delete table ${table}`),
  };
}

/**
 * Sends a numbered post every 10 ms. The tests bound a recovery by the number of posts sent meanwhile: both ends run in
 * this process, which sends none while a busy machine keeps it waiting.
 */
function startPosting(from: TlsTransport, to: PeerAddress) {
  let sent = 0;
  const timer = setInterval(() => from.post(to, "raft", Buffer.from(String(sent++))), 10);
  return { sent: () => sent, [Symbol.dispose]: () => clearInterval(timer) };
}

describe.skipIf(!isInside)("inside the namespace", () => {
  const open: TlsTransport[] = [];
  let identities: readonly TlsIdentity[] = [];

  beforeAll(async () => {
    await run("ip", "link", "set", "lo", "up");
    const issuingKeyPem = createKeyPem();
    const rootPem = await createRootCertificate({
      fleetName: "home",
      issuingKeyPem,
      publicKey: publicKeyOf(issuingKeyPem),
    });
    const member = async (): Promise<TlsIdentity> => {
      const keyPem = createKeyPem();
      const id = nodeIdOfKey(keyPem);
      const certificatePem = await issueNodeCertificate({
        id,
        publicKey: publicKeyOf(keyPem),
        rootPem,
        issuingKeyPem,
      });
      return { id, keyPem, certificatePem, rootPem, datagramKey: new Uint8Array(32).fill(1) };
    };
    identities = [await member(), await member()];
  });

  afterAll(async () => {
    for (const transport of open) await transport.close();
  });

  async function start(at: number, listen: string, onPost: (number: number) => void = () => {}) {
    const identity = identities[at];
    if (identity === undefined) throw new Error("no such identity");
    const handlers: TransportHandlers = {
      datagram() {},
      post: (_, __, payload) => onPost(Number(new TextDecoder().decode(payload))),
      call: async (_, method, payload) =>
        method === "hang" ? new Promise<Uint8Array>(() => undefined) : payload,
      open: () => undefined,
    };
    const transport = new TlsTransport(
      { logger, join: undefined },
      { identity, listen: [listen], advertise: [] },
    );
    await transport.start(handlers);
    open.push(transport);
    return { transport, peer: { id: identity.id, addresses: transport.addresses() } };
  }

  async function pair(onPost?: (number: number) => void) {
    const machine = newMachine();
    const a = await start(0, "127.0.0.1:0");
    const b = await start(1, `${machine.host}:0`, onPost);
    expect(await codeOf(a.transport.call(b.peer, "echo", new Uint8Array(), longTimeout))).toBe("ok");
    return { a, b, ...machine };
  }

  test.concurrent("when a peer loses power, calls and probes time out and streams fail", async () => {
    const { a, b, powerOff } = await pair();
    const stream = await a.transport.open(b.peer, "logs", new Uint8Array(), longTimeout);
    await powerOff();
    using posting = startPosting(a.transport, b.peer);
    const code = await codeOf(a.transport.call(b.peer, "echo", new Uint8Array(), { timeoutMs: 400 }));
    expect(code).toBe("timeout");
    expect(posting.sent()).toBeLessThan(200);
    expect(await a.transport.probe(b.peer, { timeoutMs: 200 })).toBe("timeout");
    expect(await codeOf(stream.incoming[Symbol.asyncIterator]().next())).toBe("unreachable");
    expect(posting.sent()).toBeLessThan(800);
  });

  test.concurrent.each([300, 1_500, 5_000])(
    "a peer that restarts after %i ms without power is reached before 100 more posts are sent",
    async (offMs) => {
      const { a, b, powerOff, powerOn } = await pair();
      await powerOff();
      using posting = startPosting(a.transport, b.peer);
      await b.transport.close();
      // The fault: the machine stays off for this long.
      await Bun.sleep(offMs);
      let sentAtArrival: number | undefined;
      await start(1, b.peer.addresses[0] ?? "", () => (sentAtArrival ??= posting.sent()));
      await powerOn();
      const sentAtPowerOn = posting.sent();
      expect((await waitFor("a post arrives", () => sentAtArrival)) - sentAtPowerOn).toBeLessThan(100);
      expect(await codeOf(a.transport.call(b.peer, "echo", new Uint8Array(), longTimeout))).toBe("ok");
    },
  );

  test.concurrent("after a partition heals, pending calls complete and posts stay in order", async () => {
    const arrivals: { readonly number: number; readonly sent: number }[] = [];
    const { a, b, powerOff, powerOn } = await pair((number) =>
      arrivals.push({ number, sent: posting.sent() }),
    );
    using posting = startPosting(a.transport, b.peer);
    await waitFor("posts arrive", () => arrivals.length > 10);
    await powerOff();
    const waiting = codeOf(a.transport.call(b.peer, "echo", new Uint8Array(), longTimeout));
    // The fault: the partition lasts this long.
    await Bun.sleep(2_500);
    await powerOn();
    const [arrived, sent] = [arrivals.length, posting.sent()];
    const eleventh = await waitFor("posts arrive again", () => arrivals[arrived + 10]);
    expect(eleventh.sent - sent).toBeLessThan(150);
    // The connection is dropped if a busy machine prolongs the partition.
    expect(await waiting).toBeOneOf(["ok", "unreachable"]);
    const numbers = arrivals.map(({ number }) => number);
    expect(numbers).toEqual(numbers.toSorted((x, y) => x - y));
    expect(new Set(numbers).size).toBe(numbers.length);
  });

  test.concurrent("a relay tells a frozen agent from a machine without power", async () => {
    const { host, powerOff } = newMachine();
    const relay = await start(0, `${host}:7440`);
    const identity = defined(identities[1], "an identity");
    // Like a frozen agent, this client responds to nothing, while its kernel acknowledges everything.
    using _frozen = await Bun.connect({
      hostname: host,
      port: 7440,
      tls: tlsOptions(identity),
      socket: {
        handshake: (socket) => void socket.write(encodeFrame(frameTypes.reverse, 0, new Uint8Array())),
        data() {},
      },
    });
    const probe = () => relay.transport.probe({ id: identity.id, addresses: [] }, { timeoutMs: 250 });
    // These probes outlast the 5 s after which a silent connection is closed.
    for (let i = 0; i < 22; i++)
      await waitFor("the probe is accepted", async () => (await probe()) === "accepted");
    await powerOff();
    expect([await probe(), await probe()]).toContain("timeout");
  });

  test.concurrent("a large call passes a line that silently drops packets above 1280 bytes", async () => {
    const { host } = newMachine();
    const rules = `ip daddr ${host} meta length > 1280 drop; ip saddr ${host} meta length > 1280 drop;`;
    await run("nft", `table ip small { chain in { type filter hook input priority 0; ${rules} }; }`);
    // Without this limit, the filter would see several segments as one packet.
    await run("ip", "link", "set", "lo", "gso_max_segs", "1");
    const [a, b] = [await start(0, "127.0.0.1:0"), await start(1, `${host}:0`)];
    expect(await a.transport.call(b.peer, "echo", new Uint8Array(50_000), longTimeout)).toHaveLength(50_000);
  });

  test.concurrent("a missing route or neighbour is reported as unreachable, not refused", async () => {
    const { a } = await pair();
    await run("ip", "route", "add", "unreachable", "10.9.9.9/32");
    await run("ip", "link", "add", "va", "type", "veth", "peer", "name", "vb");
    for (const link of ["va", "vb"]) await run("ip", "link", "set", link, "up");
    await run("ip", "address", "add", "10.5.0.1/24", "dev", "va");
    await run("ip", "-6", "route", "add", "unreachable", "fd99::/64");
    const outcomes = ["10.9.9.9:7", "10.8.8.8:7", "10.5.0.9:7", "[fd99::1]:7", "127.0.0.1:7", "[::1]:7"].map(
      async (address, i) => {
        const to = { id: String(i).repeat(32), addresses: [address] };
        const call = codeOf(a.transport.call(to, "echo", new Uint8Array(), longTimeout));
        // The kernel gives up on a neighbour after 3 s, and the probe has to see that error.
        return (await Promise.all([call, a.transport.probe(to, { timeoutMs: 4_000 })])).join(" ");
      },
    );
    expect(await Promise.all(outcomes)).toEqual([
      "unreachable timeout",
      "unreachable timeout",
      "unreachable timeout",
      "unreachable timeout",
      "refused refused",
      "refused refused",
    ]);
  });

  test.if(isLong)("no post is lost while a queue on the line grows to seconds", async () => {
    const numbers: number[] = [];
    const { a, b } = await pair((number) => numbers.push(number));
    await run("tc", ..."qdisc add dev lo root tbf rate 400kbit burst 4k limit 10m".split(" "));
    const filler = setInterval(
      () => a.transport.datagram(b.peer.addresses[0] ?? "", new Uint8Array(1_100)),
      20,
    );
    using posting = startPosting(a.transport, b.peer);
    await waitFor("the posts are sent", () => posting.sent() > 1_200);
    clearInterval(filler);
    await waitFor("the posts arrive", () => numbers.length > 1_200);
    await run("tc", "qdisc", "del", "dev", "lo", "root");
    expect(numbers[1_200]).toBe(1_200);
  });
});
