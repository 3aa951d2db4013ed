/** The rotation of the key for secrets when a machine is forgotten. */
import { afterEach, expect, test } from "bun:test";
import { checkSecretKeys } from "../../src/backup/saved-secrets.ts";
import { createRng } from "../../src/core/rng.ts";
import { assert, defined } from "../../src/model/assert.ts";
import { secretsIn } from "../../src/model/container/secret-file.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { secretKeysOf, withSecretKeys } from "../../src/model/fleet/key-chain.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import type { Problem } from "../../src/model/problems/problem.ts";
import { FileSeal } from "../../src/node/identity/file-seal.ts";
import { pause } from "../../src/ports/clock.ts";
import { isLong, seeds } from "../../test/rounds.ts";
import { agentOf, closeWorld, keyOf, nextRequest, settled, world } from "../large-fleets/harness.ts";
import { bootWorld } from "../storage/harness.ts";
import type { SimulatedNode } from "../world/world.ts";

afterEach(closeWorld);

const store = keyOf("notes");
const at = (index: number) => agentOf(world.node(index));
const last = () => world.node(world.nodes.length);
const forget = (by = 1, name = last().name, force = false) =>
  at(by).fleet.forget(name, { ...nextRequest(), force });
const specOf = (content: string, replicas = 1) => ({
  ...keyOf("db"),
  replicas,
  template: singleContainer({ image: "web", files: [{ path: "/key", mode: 0o400, secret: true, content }] }),
});
const put = (by: number, key: string) =>
  at(by).stores.put(store, { key, bytes: Buffer.from(key), secret: true }, {}, nextRequest());
const get = async (by: number, key: string) =>
  Buffer.from((await done(at(by).stores.get(store, key, {}))).bytes).toString();
const opens = (node: SimulatedNode, sealed: string) =>
  new FileSeal(() => node.keys).open(sealed) !== undefined;
const sealedBy = async (by: number) =>
  defined(secretsIn((await done(at(by).deployments.sealed(specOf("later")))).template)[0], "a secret");

async function done<T>(request: Promise<Outcome<T, Problem>>): Promise<T> {
  const outcome = await settled(request, 60_000);
  assert(outcome.ok, JSON.stringify(outcome));
  return outcome.value;
}

/** Starts a fleet whose last machine is dead. */
async function boot(nodes: number, options: Partial<Parameters<typeof bootWorld>[0]> = {}): Promise<void> {
  await bootWorld({ seed: 1, nodes, ...options });
  world.powerOff(last());
  // New machines count as witnesses only after ten seconds of contact with a quorum.
  await world.run(15_000);
}

function isolate(...side: readonly number[]): void {
  for (const one of side)
    for (const other of world.nodes)
      if (!side.includes(other.index)) world.net.cut(world.node(one).host, other.host);
}

async function restart(index: number): Promise<void> {
  const node = world.node(index);
  if (node.agent !== undefined) world.killAgent(node);
  await world.startAgent(node);
  await world.run(3_000);
}

test("values that are set again change nothing, and only new values are hidden from the forgotten machine", async () => {
  await boot(4);
  const setAll = async (by: number, content: string) => {
    const { deployments, configs, documents, stores } = at(by);
    const value = { key: "key", bytes: Buffer.from(content), secret: true };
    return [
      await done(deployments.declare(specOf(content), nextRequest())),
      await done(
        configs.set({ ...keyOf("password"), kind: "secret" }, { content, again: false }, nextRequest()),
      ),
      await done(documents.put({ ...keyOf("tls"), content, secret: true }, nextRequest())),
      await done(stores.put(store, value, {}, nextRequest())),
    ].map(({ changed }) => changed);
  };
  const inspect = () => done(at(1).deployments.inspect(keyOf("db")));
  await setAll(1, "first");
  await world.run(3_000);
  const before = await inspect();
  expect((await done(forget())).secretKey).toEqual({ isRotated: true, waitsFor: [] });
  expect(await setAll(2, "first")).toEqual([false, false, false, false]);
  for (const spec of [specOf("first"), before.spec])
    expect<unknown>({
      reach: [],
      ...(await done(at(3).deployments.sealed(spec, { isConfined: true }))).template,
    }).toEqual(before.spec.template);
  expect(await setAll(2, "second")).toEqual([true, true, true, true]);
  expect(await setAll(3, "second")).toEqual([false, false, false, false]);
  const { spec } = await inspect();
  const { document } = await done(at(1).documents.saved(keyOf("tls")));
  const all = [...secretsIn(before.spec.template), ...secretsIn(spec.template), document.content];
  expect(all.map((one) => opens(last(), one))).toEqual([true, false, false]);

  const fleet = { rootPem: "", issuingKeyPem: "", datagramKey: new Uint8Array(32) };
  const backup = { fleet, deployments: [{ epoch: 1, spec }], documents: [document], missing: [] };
  expect(() => checkSecretKeys(backup)).toThrow(
    "lacks the rotated key for the secrets of default/db, default/tls",
  );
  checkSecretKeys({ ...backup, fleet: { ...fleet, chain: world.node(1).keys } });

  // The former version keeps its hash, but a new value outside the hash still gets the new key.
  const login = { name: "login", content: "user:new", secret: true, registry: "example.org" } as const;
  const template = { ...specOf("first").template, ownConfigs: [login] };
  const former = await done(at(3).deployments.sealed({ ...spec, template }));
  expect(secretsIn(former.template).map((one) => opens(last(), one))).toEqual([true, false]);
});

test("a former version whose secrets have different keys keeps its hash", async () => {
  await boot(4);
  const declare = async (...contents: readonly string[]) => {
    const files = contents.map(
      (content, n) => ({ path: `/${n}`, mode: 0o400, secret: true, content }) as const,
    );
    const spec = { ...specOf(""), template: singleContainer({ image: "web", files }) };
    return (await done(at(1).deployments.declare(spec, nextRequest()))).templateHash;
  };
  await declare("a1", "b1");
  await done(forget());
  const mixed = await declare("a1", "b2");
  await world.run(15_000);
  await declare("a3", "b3");
  expect(await declare("a1", "b2")).toBe(mixed);
});

test.each(["dead", "hung"])("a %s member does not delay each secret of an apply", async (how) => {
  await boot(how === "dead" ? 2 : 4, {
    doubles: {
      transport: (real) => ({
        ...real,
        call: async (to, method, payload, options) => {
          if (method !== "fleet.secret-keys" || to.id !== world.node(2).id)
            return real.call(to, method, payload, options);
          await pause(world.clock, options.timeoutMs);
          throw new Error("timed out");
        },
      }),
    },
  });
  const start = world.clock.now();
  for (let count = 0; count < 20; count++) await sealedBy(1);
  expect(world.clock.now() - start).toBeLessThan(4_000);
});

test.each(["off", "cut off"])("a member that was %s uses the new key for its first secret", async (how) => {
  await boot(4);
  if (how === "off") world.powerOff(world.node(3));
  else isolate(3);
  await world.run(10_000);
  await done(forget());
  await world.run(12_000);
  world.net.healAll();
  expect(world.node(3).keys.changes).toEqual([]);
  if (how === "off") await world.startAgent(world.node(3));
  const sealed = await sealedBy(3);
  expect(world.nodes.map((node) => opens(node, sealed))).toEqual([true, true, true, false]);
});

test("a key change that an earlier release made without a rotation takes effect at the next secret", async () => {
  await boot(4);
  await done(forget());
  for (const node of world.live) {
    world.killAgent(node);
    node.keys = JSON.parse(
      JSON.stringify(node.keys, (key, value) => (key === "rotatesSecretKey" ? undefined : value)),
    );
    expect(secretKeysOf(node.keys).isRotated).toBe(false);
  }
  for (const index of [1, 2, 3]) await restart(index);
  for (const by of [2, 3, 1]) expect(opens(last(), await sealedBy(by))).toBe(false);
});

test("a member that cannot get the key refuses secrets, and its replica waits for the key", async () => {
  let isBlocked = true;
  await boot(4, {
    doubles: {
      transport: (real, node) => ({
        ...real,
        call: async (to, method, ...rest) => {
          if (isBlocked && method === "fleet.keys" && [node.id, to.id].includes(world.node(3).id))
            throw new Error("lost");
          return real.call(to, method, ...rest);
        },
      }),
    },
  });
  await done(forget());
  await done(put(1, "later"));
  await done(at(1).deployments.declare(specOf("later", 3), nextRequest()));
  expect(JSON.stringify(await settled(put(3, "other")))).toContain("does not have the fleet's newest key");
  expect(await settled(at(3).stores.get(store, "later", {}))).toMatchObject({
    error: { code: "unreachable" },
  });
  await world.run(1_000);
  expect(JSON.stringify(await done(at(1).deployments.inspect(keyOf("db"))))).toContain("waiting for the key");
  isBlocked = false;
  expect(await get(3, "later")).toBe("later");
  expect(await world.until(() => world.running().some(({ node }) => node.index === 3), 20_000)).toBe(true);
});

test("a member with a full disk refuses secrets until it has stored the key", async () => {
  await boot(4);
  world.node(3).disk.isFull = true;
  expect((await done(forget())).untold).toEqual(["n3"]);
  expect(await settled(put(3, "later"))).toMatchObject({ error: { code: "unreachable" } });
  world.node(3).disk.isFull = false;
  expect(opens(last(), await sealedBy(3))).toBe(false);
});

test("after both sides of a partition forced a rotation, a rejoin gives every member both keys", async () => {
  await boot(4);
  isolate(3);
  await world.run(10_000);
  for (const by of [1, 3]) await done(forget(by, "n4", true));
  const secrets = [await sealedBy(1), await sealedBy(3)];
  expect(secrets.map((one) => opens(world.node(1), one))).toEqual([true, false]);
  const rejoining = world.node(3);
  rejoining.keys = withSecretKeys(world.node(1).keys, secretKeysOf(rejoining.keys));
  world.net.healAll();
  await restart(3);
  await world.run(15_000);
  for (const one of secrets)
    expect(world.nodes.map((node) => opens(node, one))).toEqual([true, true, true, false]);
});

test.if(isLong)(
  "with partial views, every member uses the new key when the command has returned",
  async () => {
    await boot(24, { viewSize: 10 });
    await world.run(120_000);
    expect((await done(forget())).secretKey).toEqual({ isRotated: true, waitsFor: [] });
    for (const { index } of world.live) expect(opens(last(), await sealedBy(index))).toBe(false);
  },
);

const faults: readonly ((other: number) => void)[] = [
  () => world.destroy(world.node(1)),
  () => world.live.forEach((node) => world.powerOff(node)),
  (other) => isolate(1, other),
  () => isolate(1),
  (other) => isolate(other),
  (other) => world.powerOff(world.node(other)),
];
/** The sending and the response of each request for an agreement, and of each transfer of the chain. */
const steps = 16;

test.if(isLong).each(seeds(1, faults.length * steps))(
  "seed %d: a power cut or partition during the rotation loses no secret",
  async (seed) => {
    let stepsLeft = 1 + ((12 + Math.floor(seed / faults.length)) % steps);
    const acknowledged: string[] = [];
    const write = (key: string): void => {
      for (const { index } of world.live)
        put(index, `${key}-${index}`).then(
          ({ ok }) => ok && acknowledged.push(`${key}-${index}`),
          () => undefined,
        );
    };
    const step = (method: string): void => {
      if (!["fleet.keys", "fleet.agree-on-keys"].includes(method) || --stepsLeft !== 0) return;
      world.clock.at(world.clock.now(), () => {
        write("during");
        faults[seed % faults.length]?.(2 + createRng(seed).int(4));
      });
    };
    await boot(6, {
      seed,
      doubles: {
        transport: (real) => ({
          ...real,
          call: (to, method, ...rest) => {
            step(method);
            return real.call(to, method, ...rest).finally(() => step(method));
          },
        }),
      },
    });
    await done(put(2, "before"));
    await world.run(3_000);
    void forget().catch(() => undefined);
    for (const ms of [10, 1_000, 11_000]) {
      await world.run(ms);
      write(`after-${ms}`);
    }
    expect(stepsLeft).toBeLessThanOrEqual(0);
    world.net.healAll();
    for (const node of world.nodes.slice(0, -1))
      if (!node.isPowered && !node.isGone) await world.startAgent(node);
    await world.run(45_000);
    await done(forget(2));
    await done(put(3, "last"));
    for (const { index } of world.live) {
      for (const key of ["before", "last", ...acknowledged]) expect(await get(index, key)).toBe(key);
      expect(opens(last(), await sealedBy(index))).toBe(false);
    }
  },
);
