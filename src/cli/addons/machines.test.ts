import { afterAll, expect, setSystemTime, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { cloudConfig } from "../../client/provisioning/cloud-init.ts";
import { apiFor } from "../../server/permissions/restricted-api.ts";
import { nodesWithoutData, pendingCount } from "../../addons/machines/capacity.ts";
import { settingsOf } from "../../addons/machines/machines.ts";
import { redactedOutput } from "../../addons/machines/redact.ts";
import { portsOf } from "../../addons/machines/run.ts";

const node = await createMemoryNode({ images: ["registry.example.com/ops/hcloud:1"] });
afterAll(() => node.close());
const client = new MusterClient(node.socketPath);
const self = { namespace: "muster", name: "machines" };
const values = { hook: "cloud", max: "1", cpu: "1", memory: "1Gi", arch: "amd64" };

function ports(signal = new AbortController().signal): ReturnType<typeof portsOf> {
  const settings = settingsOf(self, values);
  if (!settings.ok) throw new Error(settings.error);
  return portsOf({ client, self, log: () => {} }, settings.value, { lock: "", fence: 0, signal });
}

test.each([
  [{ hook: "ops/cloud" }, "must be in the namespace muster"],
  [{ max: "101" }, "from 0 to 100"],
  [{ memory: "lots" }, "memory "],
  [{ labels: "zone=a" }, "built-in label"],
  [{ flags: "--name=a" }, "flags cannot contain --name"],
  [{ url: "https://example.org/muster" }, "must be set together"],
  [{ "up-after": "0s" }, "expected a duration"],
])("add machines refuses %j", async (change, message) => {
  const words = Object.entries({ ...values, ...change }).map((entry) => entry.join("="));
  expect(await node.muster(`add machines ${words.join(" ")}`)).toMatchObject({
    code: 2,
    errors: expect.stringContaining(message),
  });
});

test("the add-on's clock ignores a step of the wall clock", () => {
  const before = ports().now();
  setSystemTime(before + 365 * 86_400_000);
  const after = ports().now();
  setSystemTime();
  expect(after - before).toBeLessThan(60_000);
});

test("an editor or viewer of all namespaces cannot read the log of a hook's run", async () => {
  // This image keeps running after the end of its input.
  await node.muster("run -n muster --name cloud --replicas 0 deaf");
  const stop = new AbortController();
  const call = ports(stop.signal)
    .hook(["list"])
    .catch(() => undefined);
  const run = await waitFor("the hook runs", async () =>
    (await client.deployments("muster")).find((one) => "running" in one && one.running === 1),
  );
  const logs = (role: "viewer" | "editor" | "operator") =>
    apiFor(node.agent, { name: "ann", role })
      .containers.logs(run, { follow: false, signal: stop.signal })
      .catch(String);
  expect(await logs("viewer")).toContain("operator role");
  expect(await logs("editor")).toContain("operator role");
  expect(await logs("operator")).toMatchObject({ ok: true });
  const { containers } = apiFor(node.agent, { name: "ann", role: "viewer" });
  const all = await Array.fromAsync(
    await containers.namespaceLogs("muster", { follow: false, signal: stop.signal }),
  );
  expect(all.map(({ name }) => name)).not.toContain(run.name);
  stop.abort();
  await call;
});

test("the example hook is a valid, stopped deployment", async () => {
  await node.muster("secret set cloud-token -n muster", "abc");
  const manifest = await Bun.file(`${import.meta.dir}/../../../examples/cloud/hook.yaml`).text();
  expect(await node.muster("apply -f -", manifest)).toMatchObject({ code: 0 });
  expect((await client.inspect({ ...self, name: "cloud" })).desired).toBe(0);
});

test("a new deployment that fits no node waits only while the add-on is installed", async () => {
  const apply = (name: string) =>
    node.muster("apply -f -", `{ name: ${name}, image: web, resources: { memory: 900Gi } }`);
  expect((await apply("early")).errors).toContain("no node can run");
  expect(await node.muster("add machines hook=cloud max=1 cpu=1 memory=1000Gi --no-wait")).toMatchObject({
    code: 0,
  });
  expect(await apply("big")).toMatchObject({ code: 0 });
  await waitFor(
    "the replica is pending",
    async () => pendingCount(await client.inspect({ namespace: "default", name: "big" })) === 1,
  );
  expect((await node.muster("run --rm --memory 900Gi web")).errors).toContain("no node can run");
  expect(await node.muster("run --name batch --memory 900Gi --completions 9 --parallel 2 job")).toMatchObject(
    { code: 0 },
  );
  await waitFor(
    "the job's parallel replicas are pending",
    async () => pendingCount(await client.inspect({ namespace: "default", name: "batch" })) === 2,
  );
  await node.muster("namespace quota default --replicas 5");
  expect((await node.muster("scale big 9")).errors).toContain("quota");
  await node.muster("namespace quota default --replicas 50");
  await node.muster("delete muster/machines --yes --wait");
  expect((await apply("late")).errors).toContain("no node can run");
});

test("remove names the machines that still exist", async () => {
  await node.muster("add machines hook=cloud max=1 cpu=1 memory=1Gi --no-wait");
  const machines = ["running", "deleted", "joining"].map((phase, at) => ({ name: `m${at}`, phase }));
  await client.stores.put(self, "machines.1", JSON.stringify({ machines, refused: [] }));
  expect(await node.muster("remove machines --data")).toMatchObject({
    code: 0,
    errors: expect.stringContaining("keeps charging for them: m0, m2\n"),
  });
});

test("the only copy of a loaded image and a displaced volume count as data", () => {
  const old = { namespace: "default", volume: "data", atMs: 0 };
  const nodes = [[], [old], [{ ...old, movedTo: "n0" }]].map((oldCopies, at) => ({
    node: `id${at}`,
    nodeName: `n${at}`,
    volumes: [],
    oldCopies,
  }));
  const image = { reference: "web:1", digest: "", sizeBytes: 0, loadedAtMs: 0, architecture: "amd64" };
  const images = [["n0"], ["n1", "n2"]].map((holders) => ({ ...image, nodes: holders }));
  expect(nodesWithoutData({ nodes, unreachable: [] }, { promises: [], unreachable: [] }, [], images)).toEqual(
    ["id2"],
  );
});

test("no invite is created while the namespace muster has an editor", async () => {
  await node.muster("access add ann --role editor -n muster");
  expect(await ports().invite("m1").catch(String)).toContain("could read the invite");
});

test("a snapshot counts as data", async () => {
  const record = {
    id: "a".repeat(16),
    of: { namespace: "shop", name: "db" },
    name: "old",
    atMs: 0,
    volumes: [],
    bytes: 0,
  };
  const { snapshots } = node.world.node(1).volumes;
  snapshots.set(record.id, { volumes: new Map(), record });
  expect(await ports().mayHaveData((await client.status()).id)).toBe(true);
  snapshots.clear();
});

test("the volume of a deleted deployment counts as data, and a cache does not", async () => {
  const { id } = await client.status();
  const cache = "name: cached\nimage: web\nmounts: [{ volume: tmp, target: /tmp, cache: true }]";
  expect(await node.muster("apply -f - --wait", cache)).toMatchObject({ code: 0 });
  expect(await ports().mayHaveData(id)).toBe(false);
  expect(await ports().mayHaveData("f".repeat(id.length))).toBe(true);
  await node.muster("run --name db -v data:/data --wait web");
  expect(await node.muster("delete db --yes --wait")).toMatchObject({ code: 0 });
  expect(await ports().mayHaveData(id)).toBe(true);
});

test("a hook's output loses the invite in plain, wrapped and encoded form", () => {
  const random = (seed: string): string => new Bun.CryptoHasher("sha512").update(seed).digest("base64url");
  const token = `muster2.${random("body")}.${random("signature")}`;
  const userData = cloudConfig({ token, join: [] }, { download: undefined, flags: [] });
  for (const form of [
    token,
    token.replaceAll(/.{26}/g, "$&\r\n"),
    btoa(token),
    Buffer.from(token).toString("hex"),
  ])
    expect(redactedOutput(`rejected: ${form} (400)`, userData)).toMatch(
      /^rejected: (muster2\.)?(\[redacted\] )+\(400\)$/,
    );
});
