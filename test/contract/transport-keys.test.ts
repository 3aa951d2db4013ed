/** Tests of fleet key rotation while the machines communicate over real TLS. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { MemoryDisk, MemoryStore } from "../../src/adapters/stores/memory-store.ts";
import { requestJoin } from "../../src/adapters/transports/tls/tls-join.ts";
import { FleetRoots } from "../../src/adapters/transports/tls/peer-check.ts";
import { TlsTransport } from "../../src/adapters/transports/tls/tls-transport.ts";
import { WebSocketStreams } from "../../src/adapters/transports/tls/websocket/websocket-streams.ts";
import { defined } from "../../src/model/assert.ts";
import { issueNodeCertificate } from "../../src/node/identity/certificates.ts";
import { createAuthority, createFleet } from "../../src/node/identity/bootstrap-fleet.ts";
import { issuerOf, loadIdentity, saveIdentity, type Identity } from "../../src/node/identity/identity.ts";
import { InviteStore } from "../../src/node/identity/invite-store.ts";
import { createInvite } from "../../src/node/identity/invite.ts";
import { joinFleet, JoinService } from "../../src/node/identity/join.ts";
import { identityFor } from "../../src/node/identity/own-identity.ts";
import type { Keyring } from "../../src/node/identity/keyring.ts";
import { createKeyPem, nodeIdOfKey, publicKeyOf } from "../../src/node/identity/keys.ts";
import { openKeyring } from "../../src/node/identity/own-keyring.ts";
import type { Logger } from "../../src/ports/logger.ts";
import { TransportError, type PeerAddress } from "../../src/ports/transport.ts";
import { waitFor } from "../wait-for.ts";
import { redated, type Changes } from "./redated-certificate.ts";
import { handshakeAs } from "./tls-client.ts";
import { longTimeout } from "./long-timeout.ts";

const warnings: string[] = [];
const logger: Logger = {
  error() {},
  warn: (message) => void warnings.push(message),
  info() {},
  debug() {},
  child: () => logger,
};

interface Machine {
  readonly name: string;
  readonly identity: Identity;
  readonly keyring: Keyring;
  readonly transport: TlsTransport;
  readonly peer: PeerAddress;
  /** Received datagrams and posts. */
  readonly heard: string[];
}

let directory = "";
let isWebSocket = false;
const open: TlsTransport[] = [];
beforeEach(() => {
  isWebSocket = false;
  directory = mkdtempSync(join(tmpdir(), "muster-keys-"));
});
afterEach(async () => {
  warnings.length = 0;
  for (const transport of open.splice(0)) await transport.close();
  rmSync(directory, { recursive: true });
});

async function start(name: string, identity: Identity): Promise<Machine> {
  const { keyring, keys } = openKeyring(identity, join(directory, name));
  const heard: string[] = [];
  const service = new JoinService(
    {
      wallMs: Date.now,
      seeds: () => [{ id: identity.id, addresses: transport.addresses() }],
      inviteStore: new InviteStore(new MemoryStore({ disk: new MemoryDisk() })),
      isTakenBack: async () => false,
      chain: () => keyring.chain,
    },
    { identity },
  );
  const transport: TlsTransport = new TlsTransport(
    { logger, join: (request) => service.admit(request), streams: async () => new WebSocketStreams({}) },
    {
      identity,
      keys: keys(),
      ...(isWebSocket ? { listen: [], webSocket: { listen: "127.0.0.1:0" } } : { listen: ["127.0.0.1:0"] }),
      advertise: [],
    },
  );
  keyring.listen(() => transport.changeKeys(keys()));
  await transport.start({
    datagram: (_, payload) => void heard.push(new TextDecoder().decode(payload)),
    post: (_, __, payload) => void heard.push(new TextDecoder().decode(payload)),
    call: async (_, __, payload) => payload,
    open: (_, __, ___, stream) => stream.abort(),
  });
  open.push(transport);
  return {
    name,
    identity,
    keyring,
    transport,
    heard,
    peer: { id: identity.id, addresses: transport.addresses() },
  };
}

/** Returns a new identity signed with the fleet's original keys. */
async function certified({ identity: { rootPem, issuingKeyPem, datagramKey } }: Machine): Promise<Identity> {
  const keyPem = createKeyPem();
  const certificatePem = await issueNodeCertificate({
    id: nodeIdOfKey(keyPem),
    publicKey: publicKeyOf(keyPem),
    rootPem,
    issuingKeyPem,
  });
  const at = join(directory, nodeIdOfKey(keyPem));
  return saveIdentity(at, { keyPem, certificatePem, rootPem, issuingKeyPem, datagramKey });
}

async function fleet(viewSize?: number): Promise<readonly [Machine, Machine, Machine]> {
  const first = await start(
    "n1",
    saveIdentity(join(directory, "n1"), {
      ...(await createFleet({ name: "home" })),
      viewSize,
    }),
  );
  const join1 = async (name: string): Promise<Machine> => {
    const { rootPem, issuingKeyPem, datagramKey, keyPem, certificatePem } = await certified(first);
    return start(
      name,
      saveIdentity(join(directory, name), {
        rootPem,
        issuingKeyPem,
        datagramKey,
        keyPem,
        certificatePem,
        viewSize,
      }),
    );
  };
  return [first, await join1("n2"), await join1("n3")];
}

const call = (from: Machine, to: Machine): Promise<string> =>
  from.transport.call(to.peer, "echo", new TextEncoder().encode("hello"), longTimeout).then(
    (answer) => new TextDecoder().decode(answer),
    (error: unknown) =>
      error instanceof TransportError && "detail" in error.info ? error.info.detail : String(error),
  );

/** Returns the key chain that the first machine creates to forget a node. */
const without = (first: Machine, { name, identity }: Machine, members: readonly Machine[]) =>
  first.keyring.without(
    { id: identity.id, name, atMs: Date.now() },
    members.map((one) => one.identity.id),
  );

test("with partial views, a node proves that it has the new keys, and only a known node may lack them", async () => {
  const [n1, n2, n3] = await fleet(10);
  const newId = await start("new-id", await certified(n3));
  const chain = await without(n1, n3, []);
  const knowing = (...machines: readonly Machine[]) => ({
    ...chain,
    changes: chain.changes.map((change) => ({ ...change, known: machines.map(({ peer }) => peer.id) })),
  });
  await n1.keyring.adopt(knowing(n2));
  expect([await call(n1, n2), await call(n2, n1)]).toEqual(["hello", "hello"]);
  await n2.keyring.adopt(knowing());
  expect(await call(n2, n1)).toBe("hello");
  const restarted = await start("n1", defined(await loadIdentity(join(directory, "n1")), "an identity"));
  expect(restarted.keyring.chain).toEqual(knowing(n2));
  expect(await call(restarted, n2)).toBe("hello");
  expect(await call(n3, n2)).toContain("has forgotten n3");
  for (const member of [n1, n2]) expect(await call(newId, member)).toContain("must join again");

  const proof = new X509Certificate(restarted.identity.certificatePem).subjectAltName?.split("DNS:").at(-1);
  const { identity } = newId;
  const copied = { publicKey: publicKeyOf(identity.keyPem), extraNames: [defined(proof, "a proof")] };
  const certificatePem = await issueNodeCertificate({ ...identity, ...copied });
  expect(await call(await start("copy", { ...identity, certificatePem }), n2)).toContain("must join again");
});

test.each(["TLS", "WebSocket"])(
  "%s: calls between members succeed during key rotation, and the forgotten node is rejected immediately",
  async (transport) => {
    isWebSocket = transport === "WebSocket";
    const [n1, n2, n3] = await fleet();
    expect(await Promise.all([call(n1, n2), call(n2, n1), call(n3, n1), call(n1, n3)])).toEqual([
      "hello",
      "hello",
      "hello",
      "hello",
    ]);
    const answers: string[] = [];
    const over = new AbortController();
    const talking = (async () => {
      while (!over.signal.aborted) {
        answers.push(...(await Promise.all([call(n1, n2), call(n2, n1)])));
        for (const [from, to] of [
          [n1, n2],
          [n2, n1],
        ] as const)
          expect(await from.transport.probe(to.peer, longTimeout)).toBe("answered");
      }
    })();
    /** Waits until new calls have succeeded in both directions. */
    const talkOn = async (): Promise<void> => {
      const enough = answers.length + 4;
      await waitFor("more calls have succeeded", async () => (answers.length >= enough ? true : undefined));
    };
    const chain = await without(n1, n3, [n1, n2]);
    expect(await n2.keyring.adopt(chain)).toBe(true);
    expect(await call(n3, n2)).toContain("the fleet has forgotten n3, by muster node forget");
    await talkOn();
    expect(await n1.keyring.adopt(chain)).toBe(true);
    await talkOn();
    over.abort();
    await talking;
    expect(new Set(answers)).toEqual(new Set(["hello"]));

    n3.transport.datagram(n1.peer.addresses[0] ?? "", new TextEncoder().encode("from n3"));
    n2.transport.datagram(n1.peer.addresses[0] ?? "", new TextEncoder().encode("from n2"));
    await waitFor("n1 has received a message", () => n1.heard.length > 0);
    expect(n1.heard).toEqual(["from n2"]);
    expect(await call(n3, n1)).toContain("the fleet has forgotten n3");
    expect(await call(n1, n3)).toContain("the fleet has forgotten n3");
    // An identity that a thief could forge with the stolen keys.
    const forged = await start("forged", await certified(n3));
    expect(await call(forged, n1)).toContain("it must join again");
    expect(await call(forged, n2)).toContain("it must join again");
  },
);

/** Returns the kernel's lines for the TCP sockets on a port of 127.0.0.1 that a process has open. */
function openSocketsOn(port: number): readonly string[] {
  const local = `0100007F:${port.toString(16).toUpperCase().padStart(4, "0")}`;
  return readFileSync("/proc/net/tcp", "utf8")
    .split("\n")
    .filter((line) => {
      const fields = line.trim().split(/\s+/);
      const inode = fields[9];
      return fields[1] === local && inode !== "0";
    });
}

test("close leaves no socket open, including sockets from before the rotation", async () => {
  const [n1, n2, n3] = await fleet();
  const port = Number(n1.peer.addresses[0]?.split(":").at(-1));
  const ended = Promise.withResolvers<void>();
  // This client sends nothing, so it stays unauthenticated.
  await Bun.connect({
    hostname: "127.0.0.1",
    port,
    socket: { data() {}, close: () => ended.resolve(), error: () => ended.resolve() },
  });
  // Key generation takes long enough for n1 to accept the connection.
  await n1.keyring.adopt(await without(n1, n3, [n1, n2]));
  await n1.transport.close();
  // A timer also closes idle connections, so the test counts sockets without waiting.
  expect(openSocketsOn(port)).toEqual([]);
  await ended.promise;
});

test("machines join with invites created after the rotation, and trust the members from before it", async () => {
  const [n1, n2, n3] = await fleet();
  const invite = (machine: Machine, addresses = machine.peer.addresses): string =>
    createInvite(issuerOf(machine.identity, machine.keyring.chain), {
      ttlMs: 60_000,
      addresses,
      nowMs: Date.now(),
    }).token;
  const before = invite(n1);
  const chain = await without(n1, n3, [n1, n2]);
  for (const machine of [n1, n2]) await machine.keyring.adopt(chain);
  const joining = (name: string, token: string, addresses: readonly string[] = []) =>
    joinFleet({ dial: requestJoin }, { dataDirectory: join(directory, name), addresses, token });
  expect(await joining("n4", before).catch(String)).toContain(
    "the invite was created before a machine was forgotten",
  );
  expect(await joining("n4", invite(n3, n1.peer.addresses)).catch(String)).toContain(
    "the invite was created before",
  );
  // The forgotten machine still accepts its own invites. It is contacted only if its address is given, and
  // then a member objects.
  const at = (...machines: readonly Machine[]) => machines.flatMap(({ peer }) => peer.addresses);
  for (const addresses of [at(n1, n2), at(n1, n3), at(n3, n1)])
    expect(await joining("n4", invite(n3), addresses).catch(String)).toContain(
      "the invite was created before",
    );
  const { identity, admittedBy } = await joining("n4", invite(n2));
  expect(at(n2)).toContain(admittedBy.address);
  expect(await loadIdentity(join(directory, "n4"))).toEqual(identity);
  expect(identity.chain).toEqual(chain);
  const n4 = await start("n4", identity);
  expect(await Promise.all([call(n4, n1), call(n2, n4), call(n4, n3), call(n3, n4)])).toEqual([
    "hello",
    "hello",
    expect.stringContaining("the fleet has forgotten n3"),
    expect.stringContaining("another fleet"),
  ]);
  // n4 is a full member: it admits the next machine and follows the next key rotation.
  const n5 = await start("n5", (await joining("n5", invite(n4))).identity);
  const next = await without(n5, n2, [n1, n4, n5]);
  for (const machine of [n1, n4, n5]) expect(await machine.keyring.adopt(next)).toBe(true);
  expect(await Promise.all([call(n1, n5), call(n5, n1), call(n4, n5), call(n1, n4)])).toEqual([
    "hello",
    "hello",
    "hello",
    "hello",
  ]);
  expect(await call(n2, n4)).toContain("the fleet has forgotten n2");
});

test("new keys are written atomically before they take effect, and a restarted agent loads them", async () => {
  const [n1, n2, n3] = await fleet();
  const chain = await without(n1, n3, [n1, n2]);
  const home = join(directory, "n1");
  writeFileSync(join(home, "identity", "fleet-key-changes.json.part"), "what a killed agent was wri");
  expect(await loadIdentity(home)).toEqual(n1.identity);
  n1.keyring.listen(() => expect(readdirSync(join(home, "identity"))).toContain("fleet-key-changes.json"));
  await n1.keyring.adopt(chain);
  const next = defined(await loadIdentity(home), "an identity");
  expect(next.chain).toEqual(chain);
  expect(readdirSync(join(home, "identity")).filter((name) => name.endsWith(".part"))).toEqual([]);
  await n1.transport.close();
  const again = await start("n1", next);
  await n2.keyring.adopt(chain);
  expect([await call(again, n2), await call(n2, again)]).toEqual(["hello", "hello"]);
  expect(await call(n3, again)).toContain("the fleet has forgotten n3");
});

test("a machine that was unknown during the rotation rejoins with an invite and keeps its ID", async () => {
  const [n1, n2, n3] = await fleet();
  const chain = await without(n1, n3, [n1]);
  await n1.keyring.adopt(chain);
  expect(await call(n2, n1)).toContain("it must join again with an invite");
  const invite = (): string =>
    createInvite(issuerOf(n1.identity, n1.keyring.chain), {
      ttlMs: 60_000,
      addresses: n1.peer.addresses,
      nowMs: Date.now(),
    }).token;
  const comeBack = (name: string) =>
    identityFor(
      {
        dial: requestJoin,
        logger: { ...logger, warn: (_, fields) => void refusals.push(`${fields?.["reason"]}`) },
      },
      { dataDirectory: join(directory, name), join: [], invite: invite() },
    );
  const refusals: string[] = [];
  expect((await comeBack("n3")).identity).toEqual(n3.identity);
  expect(refusals).toEqual([expect.stringContaining("this machine was removed from the fleet permanently")]);
  saveIdentity(join(directory, "x"), await createFleet({ name: "home" }));
  expect(await comeBack("x").catch(String)).toContain("the invite appears to be for a different fleet");
  const { identity } = await comeBack("n2");
  expect([identity.id, identity.chain]).toEqual([n2.identity.id, chain]);
  await n2.transport.close();
  const again = await start("n2", identity);
  expect([await call(again, n1), await call(n1, again)]).toEqual(["hello", "hello"]);
  // The machine stays a member through the next rotation and an agent restart.
  const other = await certified(n1);
  const next = await again.keyring.without({ id: other.id, name: "other", atMs: 0 }, [
    identity.id,
    n1.identity.id,
  ]);
  for (const machine of [again, n1]) expect(await machine.keyring.adopt(next)).toBe(true);
  await again.transport.close();
  const third = await start("n2", defined(await loadIdentity(join(directory, "n2")), "an identity"));
  expect([await call(third, n1), await call(n1, third)]).toEqual(["hello", "hello"]);
});

test.each(["TLS", "WebSocket"])(
  "%s: forgetting a node closes its reverse connections in both directions, and no others",
  async (transport) => {
    isWebSocket = transport === "WebSocket";
    const [n1, n2, n3] = await fleet();
    await n2.transport.listenThrough(n1.peer, longTimeout);
    const inbound = await n3.transport.listenThrough(n1.peer, longTimeout);
    const outbound = await n1.transport.listenThrough(n3.peer, longTimeout);
    await n1.keyring.adopt(await without(n1, n3, [n1, n2]));
    await Promise.all([inbound.closed, outbound.closed]);
    expect(await n3.transport.listenThrough(n1.peer, longTimeout).catch(String)).toContain("forgotten n3");
    expect(await n1.transport.probe({ id: n2.peer.id, addresses: [] }, longTimeout)).toBe("answered");
  },
);

test("a node that gets two key changes at once disconnects a new ID that only the second change lists", async () => {
  const [n1, late, n3] = await fleet();
  await n1.keyring.adopt(await without(n1, n3, [n1, late]));
  const newId = await start("new-id", await certified(n3));
  expect([await call(newId, late), await call(late, newId)]).toEqual(["hello", "hello"]);
  // Gossip from the late member has made the new ID known to n1.
  const other = await start("other", await certified(n1));
  await late.keyring.adopt(await without(n1, other, [n1, late, newId]));
  expect([await call(newId, late), await call(late, newId)]).not.toContain("hello");
  expect(await call(n1, late)).toBe("hello");
});

const yearMs = 365 * 86_400_000;

/** Returns two members of a fleet whose certificates expire, and were issued at `atMs`. */
async function datedFleet(atMs: number): Promise<readonly [Identity, Identity]> {
  const authority = await createAuthority({ name: "muster" });
  const dates = (years: number) => ({ fromMs: atMs - 86_400_000, toMs: atMs + years * yearMs });
  const rootPem = await redated(authority.rootPem, authority.issuingKeyPem, dates(30));
  const member = async (name: string): Promise<Identity> => {
    const keyPem = createKeyPem();
    const subject = { id: nodeIdOfKey(keyPem), publicKey: publicKeyOf(keyPem) };
    const issued = await issueNodeCertificate({ ...authority, ...subject });
    const certificatePem = await redated(issued, authority.issuingKeyPem, dates(10));
    const datagramKey = Uint8Array.fromHex(authority.datagramKey);
    return saveIdentity(join(directory, name), {
      ...authority,
      rootPem,
      keyPem,
      certificatePem,
      datagramKey,
    });
  };
  return [await member("n1"), await member("n2")];
}

const wrongDates = {
  "in 1970": 0,
  "a year ahead": Date.now() + yearMs,
  "31 years ago": Date.now() - 31 * yearMs,
};

test.each(
  Object.entries(wrongDates).flatMap(([when, atMs]) =>
    ["TLS", "WebSocket"].map((transport) => ({ transport, when, atMs })),
  ),
)(
  "$transport: machines with certificates from $when connect and join, and a bad signature is still refused",
  async ({ transport, atMs }) => {
    isWebSocket = transport === "WebSocket";
    const [first, second] = await datedFleet(atMs);
    const [n1, n2] = [await start("n1", first), await start("n2", second)];
    const { token } = createInvite(first, { ttlMs: 60_000, addresses: n1.peer.addresses, nowMs: Date.now() });
    const joining = {
      dataDirectory: join(directory, "n3"),
      addresses: [],
      token,
      isWebSocketOnly: isWebSocket,
    };
    const n3 = await start("n3", (await joinFleet({ dial: requestJoin }, joining)).identity);
    expect([await call(n1, n2), await call(n2, n3), await call(n3, n1)]).toEqual(["hello", "hello", "hello"]);

    // The certificate names the fleet's root and has the same dates, but another key has signed it.
    const certificatePem = await redated(second.certificatePem, createKeyPem(), {});
    const forged = await start("forged", { ...second, certificatePem });
    for (const refusal of [await call(forged, n1), await call(n3, forged)])
      expect(refusal).toContain("another fleet");
  },
);

test("a certificate from the fleet's root is refused unless it is for a node", async () => {
  const [n1, n2] = await fleet();
  const { identity } = n2;
  const callWith = async (changes: Changes) => {
    const certificatePem = await redated(identity.certificatePem, identity.issuingKeyPem, changes);
    return call(await start("other", { ...identity, certificatePem }), n1);
  };
  expect(await callWith({})).toBe("hello");
  for (const without of ["2.5.29.37", "2.5.29.17"])
    expect(await callWith({ without })).toContain("not for a node");
  const root = { ...identity, keyPem: identity.issuingKeyPem, certificatePem: identity.rootPem };
  expect(await call(await start("root", root), n1)).toContain("closed the connection");
});

test("a client with a member's certificate and another key gets no session", async () => {
  const [n1, { identity }] = await fleet();
  const port = Number(n1.peer.addresses[0]?.split(":").at(-1));
  using checks = spyOn(FleetRoots.prototype, "memberOf");
  expect(await handshakeAs(port, identity.certificatePem, identity.keyPem)).toBe("data");
  expect(await handshakeAs(port, identity.certificatePem, createKeyPem())).toBe("closed");
  // The socket of the failed handshake has a certificate too, which must not count.
  expect(checks).toHaveBeenCalledTimes(1);
  expect(await call(await start("n2", identity), n1)).toBe("hello");
});

test("after 100 key changes a connection costs two signatures, and a machine that missed them returns or is told how", async () => {
  const [n1, away, n3] = await fleet();
  const first = await without(n1, n3, [n1, away]);
  const changes = [...first.changes];
  while (changes.length < 100) {
    const forgotten = { id: String(changes.length).padStart(32, "0"), name: "gone", atMs: 0 };
    changes.push({ ...(await createAuthority({ name: "home" })), forgotten, members: [n1.peer.id] });
  }
  await n1.keyring.adopt({ ...first, changes });
  {
    using checks = spyOn(X509Certificate.prototype, "checkIssued");
    expect(await call(away, n1)).toBe("hello");
    expect(checks).toHaveBeenCalledTimes(2);
  }
  expect(await call(n3, n1)).toContain("the fleet has forgotten n3");

  const invite = ({ identity, keyring, peer }: Machine): string =>
    createInvite(issuerOf(identity, keyring.chain), {
      ttlMs: 60_000,
      addresses: peer.addresses,
      nowMs: Date.now(),
    }).token;
  const joinAs = async (name: string, at: Machine): Promise<Machine> => {
    const options = { dataDirectory: join(directory, name), join: [], invite: invite(at) };
    return start(name, (await identityFor({ dial: requestJoin, logger }, options)).identity);
  };
  const n4 = await joinAs("n4", n1);
  expect(await call(away, n4)).toContain("keys that this node has missed");
  expect(warnings).toEqual([expect.stringContaining("start this agent with --invite")]);
  const back = await joinAs("n2", n4);
  expect([back.peer.id, await call(back, n4)]).toEqual([away.peer.id, "hello"]);
});
