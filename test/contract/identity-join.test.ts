import { afterEach, beforeEach, expect, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import { chmod, mkdtemp, readdir, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ProblemError } from "../../src/model/problems/problem.ts";
import { oldestProtocol } from "../../src/model/fleet/protocol.ts";
import { defined } from "../../src/model/assert.ts";
import { MemoryDisk, MemoryStore } from "../../src/adapters/stores/memory-store.ts";
import { requestJoin, JoinDialError } from "../../src/adapters/transports/tls/tls-join.ts";
import { TlsTransport } from "../../src/adapters/transports/tls/tls-transport.ts";
import type { Logger } from "../../src/ports/logger.ts";
import type { TransportHandlers } from "../../src/ports/transport.ts";
import { createFleet } from "../../src/node/identity/bootstrap-fleet.ts";
import { loadIdentity, saveIdentity, type Identity } from "../../src/node/identity/identity.ts";
import { IdentityError } from "../../src/node/identity/identity-error.ts";
import { identityProblem } from "../../src/node/identity/identity-problem.ts";
import { createInvite, inviteTtlMsMax, parseInvite } from "../../src/node/identity/invite.ts";
import { joinFleet, JoinService, type JoinDial } from "../../src/node/identity/join.ts";
import { identityFor } from "../../src/node/identity/own-identity.ts";
import { InviteStore } from "../../src/node/identity/invite-store.ts";
import { freePort } from "./free-port.ts";
import { longTimeoutMs } from "./long-timeout.ts";

const logger: Logger = { error() {}, warn() {}, info() {}, debug() {}, child: () => logger };
const handlers: TransportHandlers = {
  datagram() {},
  post() {},
  call: async (_, __, payload) => payload,
  open: (_, __, ___, stream) => stream.abort(),
};

let directory = "";
const open: TlsTransport[] = [];
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "muster-identity-"));
});
afterEach(async () => {
  for (const transport of open.splice(0)) await transport.close();
  await rm(directory, { recursive: true });
});

const nowMs = Date.now();
/** Invite lifetimes count from when this file loads, and members check them against the real clock. */
const ttlMs = 86_400_000;
const createIdentity = async (name: string, at = name): Promise<Identity> =>
  saveIdentity(join(directory, at), await createFleet({ name }));

/** Invite books by member ID. */
const tables = new Map<string, InviteStore>();

async function startMember(
  identity: Identity,
  refusals: string[] = [],
  inUse = oldestProtocol,
  more: Partial<ConstructorParameters<typeof JoinService>[0]> = {},
): Promise<TlsTransport> {
  const inviteStore = new InviteStore(new MemoryStore({ disk: new MemoryDisk() }));
  tables.set(identity.id, inviteStore);
  const service: JoinService = new JoinService(
    {
      wallMs: Date.now,
      seeds: () => [{ id: identity.id, addresses: transport.addresses() }],
      inviteStore,
      isTakenBack: async (id) => (await inviteStore.revoked()).some((one) => one.id === id),
      isInDoubt: async ({ madeAtMs = 0 }) => madeAtMs > Date.now(),
      chain: () => identity.chain,
      isInUse: (version) => version <= inUse,
      refusal: () => refusals.shift(),
      ...more,
    },
    { identity },
  );
  const transport: TlsTransport = new TlsTransport(
    { logger, join: (request) => service.admit(request) },
    { identity, listen: ["127.0.0.1:0"], advertise: [] },
  );
  await transport.start(handlers);
  open.push(transport);
  return transport;
}

async function joinAs(name: string, token: string, addresses: readonly string[] = []): Promise<Identity> {
  const options = { dataDirectory: join(directory, name), addresses, token };
  return (await joinFleet({ dial: requestJoin }, options)).identity;
}

async function codeOf(promise: Promise<unknown>): Promise<string> {
  try {
    await promise;
    return "ok";
  } catch (error) {
    return error instanceof IdentityError ? error.code : String(error);
  }
}

test("creating a fleet saves a complete, private identity that can be loaded", async () => {
  const identity = await createIdentity("home");
  expect(await loadIdentity(join(directory, "home"))).toEqual(identity);
  expect(identity.fleetName).toBe("home");
  expect(identity.fingerprint).toBe(
    new X509Certificate(identity.rootPem).fingerprint256.replaceAll(":", "").toLowerCase(),
  );
  const path = join(directory, "home", "identity");
  expect((await stat(path)).mode & 0o777).toBe(0o700);
  for (const file of await readdir(path)) expect((await stat(join(path, file))).mode & 0o777).toBe(0o600);
  expect(await readdir(join(directory, "home"))).toEqual(["identity"]);
  expect(await codeOf(createIdentity("home"))).toBe("exists");
});

test("an identity with mismatched files or loose permissions does not load", async () => {
  const home = await createIdentity("home");
  const other = await createIdentity("other");
  expect(await loadIdentity(join(directory, "nothing"))).toBeUndefined();
  const path = join(directory, "home", "identity");
  const swaps: [string, string, string][] = [
    ["node-key.pem", other.keyPem, home.keyPem],
    ["fleet-root.pem", other.rootPem, home.rootPem],
    ["fleet-key.pem", other.issuingKeyPem, home.issuingKeyPem],
    ["node-certificate.pem", "", home.certificatePem],
    ["datagram-key", "00", Buffer.from(home.datagramKey).toString("hex")],
  ];
  for (const [file, wrong, right] of swaps) {
    await writeFile(join(path, file), wrong);
    expect(await codeOf(loadIdentity(join(directory, "home")))).toBe("corrupt");
    await writeFile(join(path, file), right);
  }
  expect(await loadIdentity(join(directory, "home"))).toEqual(home);
  await chmod(path, 0o755);
  expect(await codeOf(loadIdentity(join(directory, "home")))).toBe("corrupt");
});

/** Returns a dialer whose join requests state this protocol version. */
function dialWith(protocol: number | undefined): JoinDial {
  return (address, options) => {
    const request = JSON.stringify({ ...JSON.parse(Buffer.from(options.request).toString()), protocol });
    return requestJoin(address, { ...options, request: Buffer.from(request) });
  };
}

test("a machine of an earlier release joins only while a member also runs that release", async () => {
  const home = await createIdentity("home");
  const joinAt = async (inUse: number): Promise<string> => {
    const addresses = (await startMember(home, [], inUse)).addresses();
    const { token } = createInvite(home, { ttlMs, addresses, nowMs });
    const options = { dataDirectory: join(directory, "late"), addresses, token };
    return codeOf(joinFleet({ dial: dialWith(oldestProtocol) }, options));
  };
  expect(await joinAt(oldestProtocol + 1)).toBe("unsupported");
  expect(await joinAt(oldestProtocol)).toBe("ok");
});

type Side = "on" | "off" | "on, without WireGuard" | "off, without WireGuard";
test.each<[machine: Side, member: Side, installOn: string | undefined]>([
  ["on", "on", undefined],
  ["on", "off", undefined],
  ["off", "on", undefined],
  ["off, without WireGuard", "off, without WireGuard", undefined],
  ["on, without WireGuard", "off", "this machine"],
  ["off, without WireGuard", "on", "this machine"],
  ["on", "off, without WireGuard", "the member"],
  ["off", "on, without WireGuard", "the member"],
])(
  "a machine with encryption %s joins a member with %s, unless %p needs WireGuard",
  async (own, other, installOn) => {
    const problemOf = (side: Side) => () => (side.includes("without") ? "wg is missing" : undefined);
    const home = await createIdentity("home");
    const more = { allowsPlain: () => other.startsWith("off"), wireguardProblem: problemOf(other) };
    const addresses = (await startMember(home, [], oldestProtocol, more)).addresses();
    const { token: invite } = createInvite(home, { ttlMs, addresses, nowMs, isSingle: true });
    const start = (name: string, wireguardProblem = problemOf(own), outboundOnly = false) =>
      identityFor(
        { dial: requestJoin, logger, wireguardProblem },
        {
          dataDirectory: join(directory, name),
          join: [],
          invite,
          outboundOnly,
          encryption: own.startsWith("off") ? "off" : "auto",
        },
      ).then(
        () => "joined",
        (error: unknown) => (error instanceof ProblemError ? JSON.stringify(error.problem) : String(error)),
      );
    const result = await start("new");
    if (installOn === undefined) return expect(result).toBe("joined");
    expect(result).toMatch(new RegExp(`install wireguard-tools on ${installOn}.*--encryption off`));
    expect(await loadIdentity(join(directory, "new"))).toBeUndefined();
    // The single-use invite still admits a machine that may stay outside the overlay.
    expect(await start("outside", problemOf(own), true)).toBe("joined");
  },
);

test("a joining machine gets the fleet's view size, and another size or an earlier release is refused", async () => {
  const start = async (
    name: string,
    more: Partial<Parameters<typeof identityFor>[1]>,
    dial: JoinDial = dialWith(oldestProtocol + 1),
  ) =>
    (await identityFor({ dial, logger }, { dataDirectory: join(directory, name), join: [], ...more }))
      .identity;
  const first = await start("first", { viewSize: 10 });
  const addresses = (await startMember(first, [], oldestProtocol + 1)).addresses();
  const { token: invite } = createInvite(first, { ttlMs, addresses, nowMs, isSingle: true });
  expect(await start("late", { invite, viewSize: 12 }).catch(String)).toContain("with the view size 10");
  expect(await start("late", { invite }, dialWith(oldestProtocol)).catch(String)).toContain(
    "upgrade this machine",
  );
  const webSocket = { isOnly: true, listen: "127.0.0.1:0", url: undefined };
  for (const more of [{ invite }, { viewSize: 10 }])
    expect(await start("late", { ...more, webSocket }).catch(String)).toContain("only the WebSocket");
  expect(await loadIdentity(join(directory, "late"))).toBeUndefined();
  expect((await start("late", { invite })).viewSize).toBe(10);
  expect(await start("late", { viewSize: 48 }).catch(String)).toContain("cannot change");
  expect((await start("late", {})).viewSize).toBe(10);
  await start("small", {});
  expect(await start("small", { viewSize: 10 }).catch(String)).toContain("without a view size");
});

test("a join that exceeds a limit of the fleet needs no new invite", async () => {
  const first = await createIdentity("home");
  const addresses = (await startMember(first, ["the fleet is full"])).addresses();
  const { token } = createInvite(first, { ttlMs, addresses: [], nowMs, isSingle: true });
  const joining = () =>
    joinFleet({ dial: requestJoin }, { dataDirectory: join(directory, "late"), addresses, token });
  expect(await joining().catch((error: IdentityError) => identityProblem(error).problem)).toMatchObject({
    message: expect.stringContaining("the fleet is full"),
    next: expect.stringContaining("did not use up the invite"),
  });
  expect(await codeOf(joining())).toBe("ok");
});

test("an outdated machine is asked to upgrade, and the invite stays valid", async () => {
  const first = await createIdentity("home");
  const addresses = (await startMember(first)).addresses();
  const { token } = createInvite(first, { ttlMs, addresses: [], nowMs, isSingle: true });
  const options = { dataDirectory: join(directory, "late"), addresses, token };
  for (const protocol of [undefined, oldestProtocol - 1])
    await expect(joinFleet({ dial: dialWith(protocol) }, options)).rejects.toThrow(
      "too old for this fleet: upgrade it",
    );
  expect(await codeOf(joinFleet({ dial: requestJoin }, options))).toBe("ok");
});

test("a single-use invite admits one machine, and only at the member that created it", async () => {
  const first = await createIdentity("home");
  const addresses = (await startMember(first)).addresses();
  const join1 = async (at: string, token: string, asked = addresses): Promise<Identity> =>
    (await joinFleet({ dial: requestJoin }, { dataDirectory: join(directory, at), addresses: asked, token }))
      .identity;
  const single = (): string => createInvite(first, { ttlMs, addresses: [], nowMs, isSingle: true }).token;
  const used = single();
  const second = await join1("second", used);
  await expect(join1("third", used)).rejects.toThrow("single-use and has already been used");
  const others = (await startMember(second)).addresses();
  await expect(join1("third", single(), others)).rejects.toThrow("valid only at the machine that created it");
  await expect(join1("third", single().replace("muster2", "muster1"))).rejects.toThrow("damaged");
  expect((await join1("third", single(), [...others, ...addresses])).fingerprint).toBe(first.fingerprint);
});

test("of machines that use one single-use invite at once through two members, one is admitted", async () => {
  const first = await createIdentity("home");
  const addresses = (await startMember(first)).addresses();
  const second = await joinAs("second", createInvite(first, { ttlMs, addresses, nowMs }).token);
  const others = (await startMember(second)).addresses();
  const { token } = createInvite(first, { ttlMs, addresses, nowMs, isSingle: true });
  const routes = [addresses, others, addresses, [...others, ...addresses]];
  const codes = await Promise.all(routes.map((route, at) => codeOf(joinAs(`new${at}`, token, route))));
  expect(codes.toSorted()).toEqual(["ok", "refused", "refused", "refused"]);
});

test("only the machine whose join was interrupted can use its single-use invite again", async () => {
  const first = await createIdentity("home");
  const addresses = (await startMember(first)).addresses();
  const { token } = createInvite(first, { ttlMs, addresses, nowMs, isSingle: true });
  const dataDirectory = join(directory, "late");
  const dial: JoinDial = (...args) => requestJoin(...args).then(() => Promise.reject(new Error("lost")));
  expect(await codeOf(joinFleet({ dial }, { dataDirectory, addresses, token }))).toBe("unreachable");
  expect(await joinAs("other", token).catch(String)).toContain("already been used");
  expect(await codeOf(joinAs("late", token))).toBe("ok");
  expect(await readdir(dataDirectory)).toEqual(["identity"]);
});

test("no member of a restored fleet accepts an earlier invite, whatever its date", async () => {
  const files = await createFleet({ name: "home" });
  const lost = saveIdentity(join(directory, "lost"), { ...files, restoreId: "earlier" });
  const first = saveIdentity(join(directory, "first"), { ...files, restoreId: "latest" });
  const tokenOf = (creator: Identity) => createInvite(creator, { ttlMs, addresses: [], nowMs }).token;
  const addresses = (await startMember(first)).addresses();
  await joinAs("second", tokenOf(first), addresses);
  const second = defined(await loadIdentity(join(directory, "second")), "the second identity");
  const others = (await startMember(second)).addresses();
  for (const route of [addresses, others])
    for (const creator of [lost, { ...lost, restoreId: undefined }])
      expect(await joinAs("third", tokenOf(creator), route).catch(String)).toContain("restore from a backup");
  expect(await codeOf(joinAs("third", tokenOf(first), others))).toBe("ok");
});

test("the invite store lists valid invites, and a revoked invite is rejected", async () => {
  const first = await createIdentity("home");
  const addresses = (await startMember(first)).addresses();
  const inviteStore = defined(tables.get(first.id), "the member's invite store");
  const make = async (isSingle: boolean) => {
    const invite = createInvite(first, { ttlMs, addresses, nowMs, isSingle });
    await inviteStore.record(invite);
    return invite;
  };
  const [many, single] = [await make(false), await make(true)];
  const good = async () => (await inviteStore.listValid(nowMs)).map(({ id }) => id);
  expect(await good()).toEqual([many.made.id, single.made.id]);
  expect(await inviteStore.listValid(nowMs + ttlMs + 1_000)).toEqual([]);

  const join1 = (at: string, token: string) =>
    joinFleet({ dial: requestJoin }, { dataDirectory: join(directory, at), addresses: [], token });
  await join1("second", single.token);
  expect(await good()).toEqual([many.made.id]);
  await inviteStore.revoke(many.made, nowMs);
  expect(await good()).toEqual([]);
  await expect(join1("third", many.token)).rejects.toThrow("the invite was revoked");
});

test("a member refuses an invite whose dates it doubts, and names its clock", async () => {
  const first = await createIdentity("home");
  const addresses = (await startMember(first)).addresses();
  const { token } = createInvite(first, { ttlMs, addresses, nowMs: nowMs + 365 * ttlMs });
  const joining = joinFleet(
    { dial: requestJoin },
    { dataDirectory: join(directory, "new"), addresses: [], token },
  );
  await expect(joining).rejects.toThrow("do not fit this member's clock");
});

test("any member can admit a machine, and the new member can admit the next", async () => {
  const first = await createIdentity("home");
  const firstTransport = await startMember(first);
  const invite = createInvite(first, { ttlMs, addresses: firstTransport.addresses(), nowMs });
  const second = await joinFleet(
    { dial: requestJoin },
    {
      dataDirectory: join(directory, "second"),
      addresses: [`127.0.0.1:${freePort()}`, ...firstTransport.addresses()],
      token: invite.token,
    },
  );
  expect(second.members).toEqual([{ id: first.id, addresses: [...firstTransport.addresses()] }]);
  expect(second.identity.fingerprint).toBe(first.fingerprint);
  expect(await loadIdentity(join(directory, "second"))).toEqual(second.identity);
  const secondTransport = await startMember(second.identity);
  const call = firstTransport.call(
    { id: second.identity.id, addresses: secondTransport.addresses() },
    "m",
    new Uint8Array([1]),
    { timeoutMs: longTimeoutMs },
  );
  expect([...(await call)]).toEqual([1]);
  await firstTransport.close();
  const next = createInvite(second.identity, { ttlMs, addresses: [], nowMs });
  const third = await joinFleet(
    { dial: requestJoin },
    {
      dataDirectory: join(directory, "third"),
      addresses: secondTransport.addresses(),
      token: next.token,
    },
  );
  expect(third.identity.fingerprint).toBe(first.fingerprint);
  expect(new Set([first.id, second.identity.id, third.identity.id]).size).toBe(3);
});

test("a failed join reports the cause and saves no identity", async () => {
  const home = await createIdentity("home");
  const other = await createIdentity("other");
  const addresses = (await startMember(home)).addresses();
  const dataDirectory = join(directory, "new");
  const attempt = (token: string, at: readonly string[] = addresses): Promise<string> =>
    codeOf(joinFleet({ dial: requestJoin }, { dataDirectory, addresses: at, token }));
  const good = createInvite(home, { ttlMs, addresses: [], nowMs }).token;
  expect(await attempt("hello")).toBe("bad-token");
  expect(await attempt(good.slice(0, 40))).toBe("bad-token");
  expect(
    await attempt(createInvite(home, { ttlMs: 1_000, addresses: [], nowMs: nowMs - 60_000 }).token),
  ).toBe("refused");
  expect(
    await attempt(
      createInvite({ ...home, issuingKeyPem: other.issuingKeyPem }, { ttlMs, addresses: [], nowMs }).token,
    ),
  ).toBe("refused");
  expect(await attempt(createInvite(other, { ttlMs, addresses: [], nowMs }).token)).toBe("wrong-fleet");
  expect(await attempt(good, [])).toBe("unreachable");
  const dead = `127.0.0.1:${freePort()}`;
  expect(await attempt(good, [dead])).toBe("unreachable");
  await joinFleet({ dial: requestJoin }, { dataDirectory, addresses: [dead], token: good }).catch(
    (error: unknown) => expect(String(error)).toContain(dead),
  );
  expect(await loadIdentity(dataDirectory)).toBeUndefined();
  expect(await attempt(good)).toBe("ok");
  expect(await attempt(good)).toBe("exists");
});

test("an impostor at the join address never sees the token", async () => {
  const home = await createIdentity("home");
  const other = await createIdentity("other");
  const seen: string[] = [];
  const impostor = new TlsTransport(
    {
      logger,
      join: async (request) => {
        seen.push(new TextDecoder().decode(request));
        return new Uint8Array();
      },
    },
    // The impostor has the real root certificate, which is public, but no certificate signed by it.
    { identity: { ...other, rootPem: home.rootPem }, listen: ["127.0.0.1:0"], advertise: [] },
  );
  await impostor.start(handlers);
  open.push(impostor);
  const { token } = createInvite(home, { ttlMs, addresses: impostor.addresses(), nowMs });
  expect(
    await codeOf(
      joinFleet({ dial: requestJoin }, { dataDirectory: join(directory, "new"), addresses: [], token }),
    ),
  ).toBe("wrong-fleet");
  expect(seen).toEqual([]);
});

test("join requests are limited in size and rate, and must prove possession of their key", async () => {
  const home = await createIdentity("home");
  const transport = await startMember(home);
  const address = transport.addresses()[0] ?? "";
  const ask = (request: Uint8Array): Promise<string> =>
    requestJoin(address, { fingerprint: home.fingerprint, request, timeoutMs: longTimeoutMs }).then(
      () => "ok",
      (error: unknown) =>
        error instanceof JoinDialError ? `${error.code}: ${error.message}` : String(error),
    );
  expect(await ask(new Uint8Array(9_000))).toStartWith("unreachable");
  expect(await ask(new Uint8Array([0xff]))).toStartWith("refused");
  const { token } = createInvite(home, { ttlMs, addresses: [], nowMs });
  let request = new Uint8Array();
  const steal: JoinDial = async (_, options) => {
    request = new Uint8Array(options.request);
    throw new JoinDialError("unreachable", "kept");
  };
  await codeOf(
    joinFleet({ dial: steal }, { dataDirectory: join(directory, "new"), addresses: [address], token }),
  );
  const parsed: unknown = JSON.parse(new TextDecoder().decode(request));
  const forged = JSON.stringify({
    ...(typeof parsed === "object" ? parsed : {}),
    publicKey: Buffer.alloc(32, 9).toString("base64url"),
  });
  expect(await ask(new TextEncoder().encode(forged))).toStartWith("refused");
  const startedAt = performance.now();
  const answers = await Promise.all(Array.from({ length: 25 }, () => ask(new Uint8Array([0xff]))));
  expect(answers.filter((answer) => !answer.includes("is malformed"))).toEqual([]);
  expect(performance.now() - startedAt).toBeGreaterThan(1_000);
});

test("an unresponsive address does not stop a machine from trying the next", async () => {
  const home = await createIdentity("home");
  const transport = await startMember(home);
  const { token } = createInvite(home, { ttlMs, addresses: transport.addresses(), nowMs });
  const silent = Promise.withResolvers<Uint8Array>();
  const dial: JoinDial = (address, options) =>
    address === "192.0.2.1:7440" ? silent.promise : requestJoin(address, options);
  const addresses = ["192.0.2.1:7440", ...transport.addresses()];
  const { identity } = await joinFleet({ dial }, { dataDirectory: join(directory, "new"), addresses, token });
  expect(identity.fingerprint).toBe(home.fingerprint);
});

test("a rejection carries an explicit objection flag, independent of its message", async () => {
  const identity = await createIdentity("home");
  const refusals = [
    new IdentityError("refused", "no", { isObjection: true }),
    new IdentityError("refused", "no; ask for a new one with muster invite"),
  ];
  const transport = new TlsTransport(
    { logger, join: () => Promise.reject(refusals.shift()) },
    { identity, listen: ["127.0.0.1:0"], advertise: [] },
  );
  await transport.start(handlers);
  open.push(transport);
  const options = { fingerprint: identity.fingerprint, request: new Uint8Array(1), timeoutMs: longTimeoutMs };
  const ask = () =>
    requestJoin(defined(transport.addresses()[0], "an address"), options).catch((error: unknown) => error);
  expect([await ask(), await ask()]).toMatchObject([
    { code: "refused", isObjection: true },
    { code: "refused", isObjection: false },
  ]);
});

test("an invite carries its addresses and is valid for at most 30 days", async () => {
  const home = await createIdentity("home");
  const { token, expiresAtMs } = createInvite(home, {
    ttlMs: Infinity,
    addresses: ["[fd00::1]:7400"],
    nowMs,
  });
  expect(expiresAtMs).toBe(nowMs + inviteTtlMsMax);
  expect(parseInvite(` ${token}\n`)).toMatchObject({
    addresses: ["[fd00::1]:7400"],
    fingerprint: home.fingerprint,
    expiresAtMs,
  });
});

test("a join retries a member that times out, and fails immediately if it is unreachable", async () => {
  const home = await createIdentity("home");
  const ports = {
    wallMs: () => nowMs,
    seeds: () => [],
    inviteStore: { spend: async () => true },
    isTakenBack: async () => false,
    chain: () => home.chain,
  };
  const service = new JoinService(ports, { identity: home });
  const { token } = createInvite(home, { ttlMs, addresses: ["10.0.0.1:7440"], nowMs });
  const failing = (code: string, times: number): JoinDial => {
    let left = times;
    return async (_, { request }) => {
      if (left-- > 0) throw Object.assign(new Error("no answer"), { code });
      return service.admit(request);
    };
  };
  const joinWith = async (dial: JoinDial) =>
    joinFleet({ dial }, { dataDirectory: join(directory, "new"), addresses: [], token });
  expect(await codeOf(joinWith(failing("unreachable", 1)))).toBe("unreachable");
  expect((await joinWith(failing("silent", 3))).identity.fingerprint).toBe(home.fingerprint);
});
