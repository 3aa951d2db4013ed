import { afterEach, expect, test } from "bun:test";
import { createKeyPem, nodeIdOfKey, publicKeyOf } from "../../src/node/identity/keys.ts";
import { createRootCertificate, issueNodeCertificate } from "../../src/node/identity/certificates.ts";
import type { Logger } from "../../src/ports/logger.ts";
import type { TransportHandlers } from "../../src/ports/transport.ts";
import { DatagramSealer } from "../../src/adapters/transports/tls/datagram-seal.ts";
import {
  FrameDecoder,
  encodeFrame,
  encodeNamed,
  frameTypes,
} from "../../src/adapters/transports/tls/frames.ts";
import { tlsOptions, type TlsIdentity } from "../../src/adapters/transports/tls/peer-check.ts";
import { TlsTransport } from "../../src/adapters/transports/tls/tls-transport.ts";
import { createRng } from "../../src/core/rng.ts";
import { runSeed } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { longTimeoutMs, longTimeout } from "./long-timeout.ts";
import { codeOf, probeStranger } from "./transport-suite.ts";

const logger: Logger = { error() {}, warn() {}, info() {}, debug() {}, child: () => logger };

const open: TlsTransport[] = [];
afterEach(async () => {
  for (const transport of open.splice(0)) await transport.close();
});

async function createFleet(fleetName: string) {
  const issuingKeyPem = createKeyPem();
  const rootPem = await createRootCertificate({
    fleetName,
    issuingKeyPem,
    publicKey: publicKeyOf(issuingKeyPem),
  });
  const datagramKey = crypto.getRandomValues(new Uint8Array(32));
  return async (): Promise<TlsIdentity> => {
    const keyPem = createKeyPem();
    const id = nodeIdOfKey(keyPem);
    const certificatePem = await issueNodeCertificate({
      id,
      publicKey: publicKeyOf(keyPem),
      rootPem,
      issuingKeyPem,
    });
    return { id, keyPem, certificatePem, rootPem, datagramKey };
  };
}

/** Returns handlers that record everything they receive. */
function counting() {
  const seen: string[] = [];
  const handlers: TransportHandlers = {
    datagram: () => void seen.push("datagram"),
    post: () => void seen.push("post"),
    call: async (_, __, payload) => {
      seen.push("call");
      return payload;
    },
    open: (_, __, ___, stream) => {
      seen.push("open");
      stream.abort();
    },
  };
  return { seen, handlers };
}

async function start(
  identity: TlsIdentity,
  handlers: TransportHandlers,
  listen: readonly string[] = ["127.0.0.1:0"],
) {
  const transport = new TlsTransport({ logger, join: undefined }, { identity, listen, advertise: [] });
  await transport.start(handlers);
  open.push(transport);
  return { transport, peer: { id: identity.id, addresses: transport.addresses() } };
}

const portOf = (address: string | undefined): number => Number(address?.split(":").at(-1));

/** Sends bytes over TLS with the given options. Resolves with the received bytes when the peer closes. */
function attack(port: number, tls: Bun.TLSOptions, bytes: Uint8Array): Promise<Buffer> {
  return new Promise((resolve) => {
    const got: Buffer[] = [];
    const done = (): void => resolve(Buffer.concat(got));
    Bun.connect({
      hostname: "127.0.0.1",
      port,
      tls,
      socket: {
        handshake: (socket) => void socket.write(bytes),
        data: (_, data) => void got.push(data),
        close: done,
        error: done,
      },
    }).catch(done);
  });
}

test("a client without a valid certificate of this fleet reaches no handler", async () => {
  const ours = await createFleet("ours");
  const theirs = await createFleet("ours");
  const { seen, handlers } = counting();
  const { peer } = await start(await ours(), handlers);
  const port = portOf(peer.addresses[0]);
  const foreign = await theirs();
  const bytes = Buffer.concat([
    encodeFrame(frameTypes.bind, 0, new Uint8Array()),
    encodeFrame(frameTypes.post, 1, encodeNamed("raft")),
    encodeFrame(frameTypes.call, 2, encodeNamed("m")),
    encodeFrame(frameTypes.open, 3, encodeNamed("m")),
  ]);
  const mine = await ours();
  const refusals = await Promise.all([
    attack(port, { rejectUnauthorized: false }, bytes),
    attack(port, tlsOptions(foreign), bytes),
    attack(port, { ...tlsOptions(foreign), ca: mine.rootPem }, bytes),
  ]);
  const answered = refusals.flatMap((answer) => new FrameDecoder().push(answer).map(({ type }) => type));
  expect(answered.toSorted((x, y) => x - y)).toEqual([frameTypes.refuse, frameTypes.refuse, frameTypes.root]);
  for (const identity of [foreign, { ...foreign, rootPem: mine.rootPem }]) {
    const stranger = await start(identity, counting().handlers);
    expect(await codeOf(stranger.transport.call(peer, "m", new Uint8Array(), longTimeout))).toBe("identity");
    expect(await codeOf(stranger.transport.open(peer, "m", new Uint8Array(), longTimeout))).toBe("identity");
    expect(await probeStranger(stranger.transport, peer)).toBe("timeout");
    stranger.transport.post(peer, "raft", new Uint8Array(1));
  }
  expect(seen).toEqual([]);
  const friend = await start(mine, counting().handlers);
  expect(await codeOf(friend.transport.call(peer, "m", new Uint8Array(), longTimeout))).toBe("ok");
  expect(seen).toEqual(["call"]);
});

test("TLS below 1.3 and malformed frames close only the offending connection", async () => {
  const ours = await createFleet("ours");
  const { seen, handlers } = counting();
  const { peer } = await start(await ours(), handlers);
  const port = portOf(peer.addresses[0]);
  const member = await ours();
  const old: Bun.TLSOptions = {
    ...tlsOptions(member),
    minVersion: "TLSv1.2",
    maxVersion: "TLSv1.2",
  };
  expect((await attack(port, old, new Uint8Array([1]))).byteLength).toBe(0);
  const rng = createRng(runSeed);
  const bad = [
    new Uint8Array([0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0]),
    encodeFrame(frameTypes.post, 1, new Uint8Array([200, 1])),
    encodeFrame(frameTypes.answer, 1, new Uint8Array()),
    encodeFrame(frameTypes.join, 1, new Uint8Array()),
    Uint8Array.from({ length: 4_096 }, () => rng.int(256)),
  ];
  await Promise.all(bad.map((bytes) => attack(port, tlsOptions(member), bytes)));
  expect(seen).toEqual([]);
  const friend = await start(await ours(), counting().handlers);
  expect(await codeOf(friend.transport.call(peer, "m", new Uint8Array(), longTimeout))).toBe("ok");
});

test("idle connections do not lock members out", async () => {
  const ours = await createFleet("ours");
  const { peer } = await start(await ours(), counting().handlers);
  const port = portOf(peer.addresses[0]);
  const idle = await Promise.all(
    Array.from({ length: 300 }, () =>
      Bun.connect({ hostname: "127.0.0.1", port, socket: { data() {}, error() {} } }),
    ),
  );
  const friend = await start(await ours(), counting().handlers);
  expect(await codeOf(friend.transport.call(peer, "m", new Uint8Array(), longTimeout))).toBe("ok");
  for (const socket of idle) socket.terminate();
});

test("foreign, forged and replayed datagrams are dropped", async () => {
  const ours = await createFleet("ours");
  const theirs = await createFleet("theirs");
  const { seen, handlers } = counting();
  const { peer } = await start(await ours(), handlers);
  const sender = await ours();
  const foreign = await theirs();
  const socket = await Bun.udpSocket({ hostname: "127.0.0.1" });
  const send = (bytes: Uint8Array): boolean => socket.send(bytes, portOf(peer.addresses[0]), "127.0.0.1");
  const sealerOf = (identity: TlsIdentity) =>
    new DatagramSealer({ sender: identity.id, fleetKey: identity.datagramKey, bootMs: Date.now() });
  const ownSealer = sealerOf(sender);
  const good = ownSealer.seal("payload", new Uint8Array([1]));
  send(sealerOf(foreign).seal("payload", new Uint8Array([1])));
  send(new Uint8Array(100));
  send(good.map((byte, i) => (i === good.length - 1 ? byte ^ 1 : byte)));
  send(good.map((byte, i) => (i === 5 ? byte ^ 1 : byte)));
  send(good);
  send(good);
  send(ownSealer.seal("payload", new Uint8Array([2])));
  await waitFor("two datagrams arrive", () => seen.length >= 2);
  socket.close();
  // A call takes longer than a datagram, so a third datagram would have arrived by the time it returns.
  const friend = await start(await ours(), counting().handlers);
  await friend.transport.call(peer, "m", new Uint8Array(), longTimeout);
  expect(seen).toEqual(["datagram", "datagram", "call"]);
});

test("a refused probe reports refused even if the process stalls past the timeout", async () => {
  const ours = await createFleet("ours");
  const [gone, asking] = [
    await start(await ours(), counting().handlers),
    await start(await ours(), counting().handlers),
  ];
  await gone.transport.close();
  const outcome = asking.transport.probe(gone.peer, { timeoutMs: 50 });
  // The fault: this process stalls for longer than the timeout.
  Bun.sleepSync(100);
  expect(await outcome).toBe("refused");
});

test("an accepted probe reports accepted even if the process stalls past the timeout", async () => {
  const ours = await createFleet("ours");
  const asking = await start(await ours(), counting().handlers);
  using mute = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data() {} } });
  const outcome = asking.transport.probe(
    { id: "a".repeat(32), addresses: [`127.0.0.1:${mute.port}`] },
    { timeoutMs: 50 },
  );
  // The fault: this process stalls for longer than the timeout.
  Bun.sleepSync(100);
  expect(await outcome).toBe("accepted");
});

test("a call returns its response even if the process stalls past the timeout", async () => {
  const ours = await createFleet("ours");
  const [asked, asking] = [
    await start(await ours(), counting().handlers),
    await start(await ours(), counting().handlers),
  ];
  const call = (timeoutMs: number) =>
    asking.transport.call(asked.peer, "echo", Uint8Array.of(7), { timeoutMs });
  await call(longTimeoutMs);
  const answer = call(500);
  // The fault: this process stalls for longer than the timeout.
  Bun.sleepSync(700);
  expect([...(await answer)]).toEqual([7]);
});

test("a post arrives even if the process stalls while it dials", async () => {
  const ours = await createFleet("ours");
  const { seen, handlers } = counting();
  const { peer } = await start(await ours(), handlers);
  const { transport } = await start(await ours(), counting().handlers);
  transport.post(peer, "raft", new Uint8Array(1));
  const response = transport.call(peer, "echo", new Uint8Array(), longTimeout);
  // The fault: this process stalls for longer than a dial may take.
  Bun.sleepSync(1_050);
  await response;
  expect(seen).toEqual(["post", "call"]);
});

test("the transport listens on several IPv4 and IPv6 addresses, and fails to start if one is in use", async () => {
  const ours = await createFleet("ours");
  const both = await start(await ours(), counting().handlers, ["127.0.0.1:0", "[::1]:0"]);
  expect(both.peer.addresses).toHaveLength(2);
  const friend = await start(await ours(), counting().handlers, ["127.0.0.1:0", "[::1]:0"]);
  for (const address of both.peer.addresses)
    expect(await friend.transport.probe({ id: both.peer.id, addresses: [address] }, longTimeout)).toBe(
      "answered",
    );
  const taken = both.peer.addresses[0] ?? "";
  const late = new TlsTransport(
    { logger, join: undefined },
    { identity: await ours(), listen: ["127.0.0.2:0", taken], advertise: [] },
  );
  let code = "";
  await late.start(counting().handlers).catch((error: unknown) => {
    code = error instanceof Error && "code" in error ? String(error.code) : String(error);
  });
  expect(code).toBe("EADDRINUSE");
});

test("a wildcard listen address is advertised as the machine's address", async () => {
  const ours = await createFleet("ours");
  const { peer } = await start(await ours(), counting().handlers, ["0.0.0.0:0"]);
  expect(peer.addresses.length).toBeGreaterThan(0);
  expect(peer.addresses.every((address) => !address.startsWith("0.0.0.0"))).toBe(true);
});
