/**
 * Tests of viewer and editor restrictions beyond the route table: redacted values, and settings that only
 * operators may use.
 */
import { afterAll, expect, spyOn, test } from "bun:test";
import { userAt, type User } from "../../../test/callers.ts";
import { threadCpuMs } from "../../../test/cpu-time.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { rootCaller } from "../../model/permissions/caller.ts";
import { refused } from "../../model/outcome.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { ContainerTemplate, DeploymentSpec, ReplicaTemplate } from "../../model/deployment/spec.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { watchKinds } from "../../model/watch/stream.ts";
import { unknownProblem } from "../../model/deployment/listed-deployment.ts";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import { waitUntilReady } from "../../client/waiting/wait.ts";
import { apiFor } from "./restricted-api.ts";
import { redacted } from "./redact.ts";
import { withLock } from "../../client/locks/with-lock.ts";
import { watchFleet } from "../../client/streams/watch-fleet.ts";

const node = await createMemoryNode({ images: ["nginx"] });
const root = userAt(node, rootCaller);
const viewer = userAt(node, { name: "ann", role: "viewer", namespaces: ["shop"] });
const editor = userAt(node, { name: "bob", role: "editor", namespaces: ["shop"] });
afterAll(async () => {
  await Promise.all([root, viewer, editor].map((user) => user.close()));
  await node.close();
});

const update = { createOnly: false };

function specOf(
  name: string,
  container: Partial<ContainerTemplate> = {},
  replica: Partial<ReplicaTemplate> = {},
): DeploymentSpec {
  return {
    namespace: "shop",
    name,
    replicas: 1,
    template: singleContainer({ image: "web", ...container }, replica),
  };
}

async function run(spec: DeploymentSpec): Promise<void> {
  const write = await root.client.declare(spec, update);
  await waitUntilReady(root.client, spec, write, { timeoutMs: 30_000, signal: new AbortController().signal });
}

async function refusalOf(asked: Promise<unknown>): Promise<string> {
  const error = await asked.then(
    () => undefined,
    (cause: unknown) => cause,
  );
  return error instanceof ProblemError
    ? `${error.problem.code}: ${error.message}`
    : `not refused: ${String(error)}`;
}

const manifest = (name: string, more = ""): string => `name: ${name}\nnamespace: shop\nimage: web\n${more}`;

test("an editor can run the usual commands in their namespace", async () => {
  const file = manifest("app", "ports: ['8080:80']\nenv: { KEY: hunter2 }\n");
  for (const words of [
    ...["apply -f - --wait", "plan -f -", "run web --name second --wait", "ps", "ps -A", "inspect app"],
    ...["logs app", "events app", "exec app exit 0", "scale second 2 --wait", "restart app --wait"],
    ...["rollout history app", "rollout undo app --wait", "stop second", "delete second --yes", "volume ls"],
  ]) {
    const { code, errors } = await editor.muster(`-n shop ${words}`, file);
    expect(code, `${words}: ${errors}`).toBe(0);
  }
  expect((await editor.muster("whoami")).out).toStartWith("bob has the editor role in shop (connected to ");
});

test("a grant for one namespace makes it the default, and -n overrides it", async () => {
  expect((await editor.muster("apply -f - --wait", "{ name: bare, image: web }")).out).toContain("shop/bare");
  expect(await viewer.muster("ps")).toMatchObject({ code: 0, out: expect.stringContaining("bare") });
  expect((await viewer.muster("logs bare")).code).toBe(0);
  expect((await viewer.muster("ps -n default")).errors).toContain("has no access to the namespace default");
});

test("volume rm uses the grant's only namespace", async () => {
  for (const words of ["run web --name kept -v data:/data --wait", "delete kept --yes --wait"])
    expect((await editor.muster(words)).code).toBe(0);
  expect(await editor.muster("volume rm kept/data")).toMatchObject({ code: 0 });
});

test("an editor cannot use the store of configs and secrets directly", async () => {
  await root.muster("secret set direct -n shop", "hunter2");
  for (const words of [
    ...["store get config direct@1", "store set config key value", "store rm config direct@1"],
    ...["store ls config", "store recover config --lost-are-off"],
  ])
    expect((await editor.muster(words)).errors, words).toContain("requires the operator role");
  const { signal } = new AbortController();
  const target = { store: { namespace: "shop", name: "config" }, lock: "mine" };
  const locked = withLock(editor.client.stores, target, { signal }, () => Promise.resolve());
  expect(await refusalOf(locked)).toStartWith("forbidden");
  const watchedBy = async ({ client }: User): Promise<string[]> => {
    const names: string[] = [];
    for await (const line of watchFleet(client, { kinds: ["value"], namespace: "shop" }, { signal })) {
      if ("synced" in line) break;
      if ("value" in line) names.push(line.value);
    }
    return names;
  };
  expect(await watchedBy(root)).toContain("shop/config/direct@1");
  expect(await watchedBy(editor)).toEqual([]);
  expect((await editor.muster("store ls")).out).toMatch(/config +1 +\? /);
});

test("a viewer reads the logs of a deleted deployment only in their own namespace", async () => {
  for (const words of ["run web --name gone --wait", "delete gone --yes --wait"])
    for (const namespace of ["shop", "default"])
      expect((await root.muster(`-n ${namespace} ${words}`)).code).toBe(0);
  for (const words of ["gone", "--all"].map((what) => `logs ${what} --since 1970-01-02T00:00:00Z`)) {
    expect((await viewer.muster(words)).out.match(/^gone.* hello$/gm)).toHaveLength(1);
    expect(await viewer.muster(`-n default ${words}`)).toMatchObject({
      out: "",
      errors: expect.stringContaining("has no access"),
    });
  }
});

test("a viewer reads a redacted spec, is told that it is redacted, and the spec cannot be applied", async () => {
  await run(specOf("keyed", { env: { KEY: "hunter2" }, command: ["hunter2"] }));
  for (const words of [
    "ps",
    "inspect keyed --json",
    "logs keyed",
    "events keyed",
    "nodes",
    "status",
    "promises",
  ]) {
    const { code, out, errors } = await viewer.muster(`-n shop ${words}`);
    expect([code, out.includes("hunter2")], `${words}: ${errors}`).toEqual([0, false]);
  }
  expect((await viewer.muster("inspect shop/keyed")).out).toContain("viewers see muster-withheld");
  const read = await viewer.muster("inspect shop/keyed --manifest");
  expect(read.errors).toContain("cannot be applied");
  const applied = await root.muster("apply -f -", read.out);
  expect([applied.code, applied.errors]).toEqual([
    1,
    expect.stringContaining("the spec was read with the viewer role"),
  ]);
  expect((await viewer.muster("port-forward shop/keyed :80")).errors).toContain("requires the editor role");
  const entered = await viewer.muster("exec shop/keyed exit 0");
  expect(entered.errors).toContain(
    "ann has the viewer role in shop, and container access (exec, attach, port-forward, cp) requires the editor role",
  );
  expect(entered.errors).toContain("muster access add ann --role editor -n shop");
});

test("an editor can set a site's password, and a viewer cannot read its hash", async () => {
  const line = (await editor.muster("entrance password ann", "hunter2\r\n")).out.trim();
  const hash = line.slice("ann:".length);
  expect(await Bun.password.verify("hunter2", hash)).toBe(true);
  const bare = { name: "site", namespace: "shop", image: "nginx", labels: { users: line } };
  await editor.muster("apply -f -", JSON.stringify(bare));
  const before = JSON.parse((await editor.muster("inspect shop/site --json")).out);
  const manifest = JSON.stringify({ ...bare, hosts: [{ host: "a.org", port: 80, users: [line] }] });
  const planned = await root.muster("plan -f -", manifest);
  expect(planned.out).toContain("hosts: (none) -> a.org");
  expect(planned.out + planned.errors).toContain("muster add ingress");
  expect(planned.out).not.toContain(hash);
  expect((await editor.muster("apply -f -", manifest)).code).toBe(0);
  const after = JSON.parse((await editor.muster("inspect shop/site --json")).out);
  expect(after.spec.template).toEqual(before.spec.template);
  const written = (await editor.muster("inspect shop/site --manifest")).out;
  expect((await editor.muster("apply -f -", written)).out).toContain("unchanged");

  for (const words of ["ps --json", "inspect site --json", "events site --json"])
    expect((await viewer.muster(`-n shop ${words}`)).out).not.toContain(hash);
  const watched = redacted(
    { name: "ann", role: "viewer" },
    { is: { programs: after.spec.programs, labels: bare.labels } },
  );
  expect(JSON.stringify([watched.is.programs, watched.is.labels])).not.toContain(hash);
  const read = (await viewer.muster("inspect shop/site --manifest")).out;
  expect((await root.muster("apply -f -", read)).code).not.toBe(0);
});

test("commands and variables are redacted for a viewer even under an unknown field", () => {
  const labels = { env: "production" };
  const response = { next: [{ command: ["login", "hunter2"], env: { KEY: "hunter2" }, labels }] };
  expect(redacted(viewer.caller, response)).toEqual({
    next: [{ command: ["muster-withheld"], env: { KEY: "muster-withheld" }, labels }],
  });
  expect(redacted(editor.caller, response)).toEqual(response);
});

test("a viewer cannot read a probe's output in the reason why a secret was declined", () => {
  const declined = {
    version: 2,
    setMs: 2,
    cause: "has failed: readiness probe failed: exited with 1: hunter2",
  };
  const configs = [{ name: "password", version: 1, setMs: 1, content: "sealed", declined }];
  expect(JSON.stringify(redacted(viewer.caller, { spec: specOf("db", {}, { configs }) }))).not.toContain(
    "hunter2",
  );
});

test("an editor of all namespaces can wait for an add-on, but cannot keep it off machines", async () => {
  const { deployments } = apiFor(node.agent, { name: "eve", role: "editor" });
  const waiting = await deployments.sealed({ ...specOf("new"), after: { "muster/entrance": "ready" } });
  expect(waiting.ok).toBe(true);
  const apart = deployments.sealed({ ...specOf("new"), place: { on: ["runs!=muster/entrance"] } });
  expect(await refusalOf(apart)).toContain("requires the operator role or a grant that names it");
});

test("an error never suggests editor access to the namespace muster", async () => {
  for (const { errors } of [
    await editor.muster("ps -n muster"),
    await viewer.muster("secret set a -n muster", "b"),
  ])
    expect(errors).toMatch(/^next: .*ask an operator$/m);
  expect((await viewer.muster("ps -n muster")).errors).toContain("--role viewer -n shop -n muster");
});

/** Reads a stream without the client, which would add an event's missing fields itself. */
async function firstLineWith({ socketPath }: User, path: string, text: string): Promise<string | undefined> {
  const { body } = await fetch(`http://muster/v1/${path}`, { unix: socketPath });
  let received = "";
  for await (const chunk of body ?? []) {
    received += Buffer.from(chunk).toString();
    const line = received
      .split("\n")
      .slice(0, -1)
      .find((one) => one.includes(text));
    if (line !== undefined) return line;
  }
  return undefined;
}

test("a viewer cannot read a probe's output", async () => {
  const times = {
    initialDelayMs: 0,
    periodMs: 1_000,
    timeoutMs: 1_000,
    successThreshold: 1,
    failureThreshold: 1,
  };
  const spec = specOf("ill", {
    probes: { liveness: { action: { kind: "exec", command: ["fatal", "1"] }, ...times } },
  });
  await root.client.declare(spec, update);
  await waitFor("the probe has failed", async () =>
    (await editor.muster("events shop/ill")).out.includes("FATAL"),
  );
  for (const words of ["events shop/ill", "inspect shop/ill --json", "promises --json"])
    expect((await viewer.muster(words)).out).not.toContain("FATAL");
  for (const [user, output] of [
    [viewer, "muster-withheld"],
    [editor, "\\u001b[31mFATAL"],
  ] as const)
    for (const path of ["deployments/shop/ill/events", "watch?kinds=event"]) {
      const line = await firstLineWith(user, path, '"reason":"probe-failed"');
      expect(line).toContain(`"message":"liveness probe failed: exited with 1: ${output}`);
    }
  await root.client.delete(spec);
});

test("a port conflict error does not name a deployment of another namespace", async () => {
  const ports = [{ container: 80, published: 9090, protocol: "tcp" } as const];
  await run({ ...specOf("vault", { ports }), namespace: "bank" });
  const taking = specOf("taking", { ports });
  expect(await refusalOf(root.client.declare(taking, update))).toContain("taken by bank/vault");
  expect(await refusalOf(editor.client.declare(taking, update))).toContain(
    "taken by a deployment of another",
  );
});

test.each([
  "made room for bank/db, which is more important",
  "with bank/db, which is to be apart from shop/web",
  "bank/db has ports of the machine for itself already",
  "port 80/tcp is taken by bank/db, replica 2",
])("names from other namespaces are redacted in: %s", (text) => {
  expect(redacted(editor.caller, [text])[0]).not.toContain("bank");
  expect(redacted({ ...editor.caller, namespaces: ["bank"] }, [text])).toEqual([text]);
});

test.each<[string, DeploymentSpec]>([
  ["privileged container", specOf("new", { privileged: true })],
  [
    "mounts host paths",
    specOf("new", { mounts: [{ kind: "bind", source: "/srv", target: "/srv", readOnly: true }] }),
  ],
  ["host networking", specOf("new", {}, { networkMode: "host" })],
  ["custom runtime executable", specOf("new", {}, { runtime: "/opt/runtime" })],
  ["the priority critical", { ...specOf("new"), place: { priority: "critical" } }],
  ["port 22/tcp", specOf("new", { ports: [{ container: 22, published: 22, protocol: "tcp" }] })],
  ["devices", specOf("new", { devices: ["nvidia.com/gpu=all"] })],
  ["ulimit rtprio", specOf("new", { ulimits: { rtprio: "99:99" } })],
  ["namespace bank", { ...specOf("new"), after: { "bank/db": "ready" } }],
  ["namespace bank", { ...specOf("new"), place: { on: ["runs!=bank/db"] } }],
])("an editor may not deploy with: %s", async (words, spec) => {
  for (const asked of [() => editor.client.declare(spec, update), () => editor.client.sealed(spec)])
    expect(await refusalOf(asked())).toMatch(
      new RegExp(`^forbidden: bob has the editor role in shop.*${words}`),
    );
  expect(await refusalOf(root.client.inspect(spec))).toStartWith("not-found");
});

test("an editor can keep privileged settings that an operator made, but cannot extend them", async () => {
  const given = (key: string, priority: "high" | "critical"): DeploymentSpec => ({
    ...specOf("mail", { env: { KEY: key }, ports: [{ container: 25, published: 25, protocol: "tcp" }] }),
    place: { on: ["runs!=bank/db"], priority },
  });
  await run(given("1", "high"));
  expect((await editor.client.declare(given("2", "high"), update)).changed).toBe(true);
  expect(await refusalOf(editor.client.declare(given("2", "critical"), update))).toStartWith("forbidden");
});

test("only operators can change or enter a deployment with host access, or roll back to such a version", async () => {
  const spec = specOf("vpn", { privileged: true });
  await run(spec);
  const { client } = editor;
  for (const asked of [
    () => client.declare(specOf("vpn"), update),
    () => client.scale(spec, 0),
    () => client.restart(spec),
    () => client.restartReplica(spec, 0),
    () => client.steer(spec, { kind: "replace-replica", promise: `${"0".repeat(32)}.1.00000000/1` }),
    () => client.steer(spec, { kind: "pause" }),
    () => client.recover(spec, true),
    () => client.delete(spec),
    () => client.exec(spec, {}, { args: ["cat"], env: [] }),
    () => client.attach(spec, {}, undefined),
    () => client.forward(spec, { port: 80 }),
    () => client.copyOut(spec, {}, "/"),
    () => client.copyIn(spec, {}, { path: "/", archive: new Blob(["x"]).stream() }),
    () => client.removeVolume(spec, "data"),
  ])
    expect(await refusalOf(asked()), String(asked)).toMatch(/^forbidden: .*shop\/vpn has host access/);

  // The old replica keeps running while the update is paused.
  await root.client.steer(spec, { kind: "pause" });
  await root.client.declare(specOf("vpn"), update);
  expect(await refusalOf(client.copyOut(spec, {}, "/"))).toContain("shop/vpn/0 has host access");
  expect(await refusalOf(client.scale(spec, 2))).toContain("version 1 of shop/vpn has host access");

  await root.client.steer(spec, { kind: "resume" });
  const hash = templateHashOf(spec.template);
  await waitFor("the first version is gone", async () =>
    (await client.inspect(spec)).replicas.every((one) => one.templateHash !== hash),
  );
  expect(await refusalOf(client.steer(spec, { kind: "undo", to: 1 }))).toContain("version 1 of shop/vpn");
  expect((await client.scale(spec, 2)).changed).toBe(true);
});

test("an editor's failing update does not roll back to a version with host access", async () => {
  const spec = specOf("tool", { privileged: true });
  await run(spec);
  await run(specOf("tool"));
  const hash = templateHashOf(spec.template);
  await waitFor("the first version is gone", async () =>
    (await root.client.inspect(spec)).replicas.every((one) => one.templateHash !== hash),
  );
  await editor.client.steer(spec, { kind: "pause" });
  await editor.client.declare(specOf("tool", { env: { KEY: "3" } }), update);
  await editor.client.steer(spec, { kind: "undo", to: 2 });
  const { rollout } = await root.client.inspect(spec);
  expect(rollout?.former.find(({ version }) => version === 1)?.outcome).toBe("replaced");
});

test("an editor can use a sealed file only in the deployment that it was sealed for", async () => {
  const files = [{ path: "/run/key", content: "hunter2", mode: 0o400, secret: true } as const];
  const theirs = await root.client.sealed({ ...specOf("keys", { files }), namespace: "bank" });
  const moved = { ...theirs, namespace: "shop" };
  expect(await refusalOf(editor.client.declare(moved, update))).toMatch(/^forbidden: .*sealed for another/);
  const own = await editor.client.sealed(specOf("keys", { files }));
  expect((await editor.client.declare(own, update)).changed).toBe(true);
  expect((await root.client.declare(moved, update)).changed).toBe(false);
});

test("a manifest with one forbidden deployment changes nothing", async () => {
  const file = `${manifest("plain")}---\n${manifest("strong", "privileged: true\n")}`;
  for (const words of ["plan -f -", "apply -f -"])
    expect((await editor.muster(words, file)).errors).toContain("shop/strong has host access");
  expect(await refusalOf(root.client.inspect(specOf("plain")))).toStartWith("not-found");
});

test("a watch reveals nothing about other namespaces, whatever the client sends in have", async () => {
  await run({ ...specOf("ledger"), namespace: "bank" });
  await run(specOf("watched", { env: { KEY: "hunter2" } }));
  const claimed = { "bank/ledger": "1.1-00000000", "bank/absent": "1.1-00000000" };
  const have = { deployment: claimed, event: claimed, namespace: { bank: "0" } };
  const { body } = await fetch("http://muster/v1/watch", {
    unix: viewer.socketPath,
    method: "POST",
    body: JSON.stringify({ kinds: watchKinds, have }),
  });
  let text = "";
  for await (const piece of body ?? []) {
    text += Buffer.from(piece).toString();
    if (['{"synced"', '{"usage"', '{"event":"shop/watched"'].every((line) => text.includes(line))) break;
  }
  expect(text).toContain('{"deployment":"shop/watched"');
  expect(text).not.toMatch(/bank|hunter2|FATAL/);
});

test("callers that use the same Idempotency-Key do not affect each other", async () => {
  const spec = specOf("shared-key");
  await run(spec);
  const scale = ({ socketPath }: User, replicas: number) =>
    fetch("http://muster/v1/deployments/shop/shared-key/scale", {
      unix: socketPath,
      method: "PUT",
      headers: { "idempotency-key": "release-7" },
      body: JSON.stringify({ replicas }),
    });
  await scale(editor, 2);
  await scale(root, 0);
  await scale(editor, 2);
  expect((await root.client.inspect(spec)).spec.replicas).toBe(0);
});

test("redacting long labels does not stall the agent", () => {
  const labels = Array<string>(8).fill(`${"a".repeat(32_000)} b`);
  const before = threadCpuMs();
  expect(redacted(viewer.caller, labels)).toEqual(labels);
  expect(threadCpuMs() - before).toBeLessThan(1_000);
});

test("a body with very many errors reports only the first", async () => {
  const places = async (count: number): Promise<unknown> => {
    const body = JSON.stringify({ declared: Array<object>(count).fill({}) });
    const address = "http://muster/v1/namespaces/shop/quota-plan";
    const response = await fetch(address, { unix: viewer.socketPath, method: "POST", body });
    return JSON.parse(await response.text()).problem.places.length;
  };
  expect([await places(2), await places(20_000)]).toEqual([6, 1]);
});

test("an editor cannot remove a volume while its deployment's spec is unavailable", async () => {
  const spec = specOf("silent");
  await run(spec);
  const { volumes } = apiFor(node.agent, editor.caller);
  const inspect = spyOn(node.agent.deployments, "inspect");
  for (const response of [
    refused(unknownProblem(spec)),
    refused({ code: "no-quorum", message: "nobody answers" } as const),
  ]) {
    inspect.mockResolvedValueOnce(response);
    expect(await refusalOf(volumes.remove(spec, "data"))).toContain("cannot determine whether shop/silent");
  }
  inspect.mockRestore();
  expect(await refusalOf(volumes.remove({ ...spec, name: "gone" }, "data"))).toContain("has no volume");
});

test("an editor can add a wildcard host only if the quota lists it, and can keep one that an operator added", async () => {
  const file = (name: string, host: string): string =>
    manifest(name, `replicas: 0\nports: [80]\nhosts: ["${host}"]\n`);
  for (const words of ["plan -f -", "apply -f -", "run web -n shop --name wide -p 80 --site *.Example.org/a"])
    expect(await editor.muster(words, file("wide", "*.example.org"))).toMatchObject({
      code: 1,
      errors: expect.stringContaining("muster namespace quota shop --wildcards '*.example.org'"),
    });
  // Without a port the item is invalid, but still claims its host.
  const invalid = { ...specOf("wide"), programs: { "muster/entrance": [" *.EXAMPLE.org. /a"] } };
  expect(await refusalOf(editor.client.declare(invalid, update))).toStartWith("forbidden");

  expect((await root.muster("apply -f -", file("wide", "*.example.org"))).code).toBe(0);
  expect((await editor.muster("apply -f -", file("wide", "*.example.org/new"))).code).toBe(0);
  expect((await editor.muster("apply -f -", file("wide", "*.example.com"))).code).toBe(1);

  expect((await editor.muster("namespace quota shop --wildcards *.example.com")).code).toBe(1);
  expect((await root.muster("namespace quota shop --wildcards *.Example.com")).out).toBe(
    "shop: wildcard host *.example.com\n",
  );
  expect(await node.agent.quotas.of("shop")).toBeUndefined();
  expect((await root.muster("namespace quota shop --replicas 99")).out).toContain("*.example.com");
  expect((await editor.muster("apply -f -", file("wider", "*.example.com"))).code).toBe(0);
  expect((await editor.muster("apply -f -", file("wider", "*.example.net"))).code).toBe(1);
  expect((await root.muster("namespace quota shop --replicas none --wildcards none")).out).toBe(
    "shop: no quota\n",
  );
  expect((await editor.muster("apply -f -", file("widest", "*.example.com"))).code).toBe(1);
});
