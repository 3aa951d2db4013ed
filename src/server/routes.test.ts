import { afterAll, expect, test } from "bun:test";
import { userAt } from "../../test/callers.ts";
import { createMemoryNode } from "../../test/memory-node.ts";
import * as v from "valibot";
import { rootCaller } from "../model/permissions/caller.ts";
import { programCaller } from "../model/permissions/program.ts";
import type { Route } from "../model/watch/route.ts";
import { watchFleet } from "../client/streams/watch-fleet.ts";
import { deploymentSchema } from "../manifest/schemas/deployment-schema.ts";
import { manifestText, shortManifest } from "../manifest/manifest-text.ts";
import { readSource } from "../manifest/yaml/source.ts";

const node = await createMemoryNode({ images: ["app"] });
const root = userAt(node, rootCaller);
const proxy = userAt(node, programCaller({ deployment: "muster/proxy", replica: 0, api: "self" }));
const viewer = userAt(node, { name: "ann", role: "viewer" });
afterAll(async () => {
  await Promise.all([root, proxy, viewer].map((one) => one.close()));
  await node.close();
});

const read = (text: string) => v.parse(deploymentSchema("shop"), readSource(text, "in").documents[0]?.value);
const specWith = (programs: string) => read(`name: web\nimage: app\nprograms: ${programs}`);

test("scalars in the programs field become JSON, and survive a round trip through a manifest", () => {
  const spec = specWith(`{proxy: [{port: 80, on: true, v: 1.10, w: no}], a/b: '{"id":"7","x":null}', c: }`);
  expect(spec.programs).toEqual({
    "muster/proxy": [{ port: 80, on: true, v: "1.10", w: "no" }],
    "a/b": { id: "7", x: null },
    "muster/c": {},
  });
  expect(read(manifestText(shortManifest(spec)))).toEqual(spec);
});

test.each([
  ["[proxy]", "expected a map"],
  ["{Proxy: {}}", "is not of the form"],
  ["{proxy: {}, muster/proxy: {}}", "listed twice"],
  ["{proxy: yes}", "expected a map or a list"],
  [`{proxy: '{"constructor":1}'}`, "cannot be used"],
  [`{proxy: ${"[".repeat(17)}${"]".repeat(17)}}`, "nested more than 16"],
  [`{proxy: [${"x".repeat(17_000)}]}`, "larger than 16 KiB"],
])("an invalid programs field is rejected: %#", (programs, words) => {
  expect(() => specWith(programs)).toThrow(words);
});

test("a program receives the routes of the deployments that name it, from any namespace", async () => {
  await root.client.declare({ ...specWith("{other: {}}"), name: "db" }, { createOnly: true });
  await root.client.declare(specWith("{proxy: {port: 80}, other: {}}"), { createOnly: true });
  const reported = new Map<string, Route | undefined>();
  const end = new AbortController();
  for await (const line of watchFleet(proxy.client, { kinds: ["route"] }, { signal: end.signal })) {
    if ("synced" in line) end.abort();
    if (!("route" in line)) continue;
    reported.set(line.route, "is" in line ? line.is : undefined);
    expect(await proxy.client.ack(line.n)).toEqual({ isKnown: true });
  }
  expect([...reported]).toMatchObject([["shop/web", { settings: { port: 80 } }]]);
  expect(await proxy.client.ack(1)).toEqual({ isKnown: false });
});

test.each(["ack", "took"])(
  "POST /v1/watch/%s accepts an ack only from the program or an operator",
  async (path) => {
    const post = async ({ socketPath }: typeof root, n: number) => {
      const request = { unix: socketPath, method: "POST", body: JSON.stringify({ n }) };
      return (await fetch(`http://muster/v1/watch/${path}`, request)).json();
    };
    await root.client.declare({ ...specWith("{proxy: {port: 80}}"), name: path }, { createOnly: true });
    const end = new AbortController();
    const known: unknown[] = [];
    for await (const line of watchFleet(proxy.client, { kinds: ["route"] }, { signal: end.signal })) {
      if (!("route" in line) || line.route !== `shop/${path}`) continue;
      for (const caller of [viewer, proxy, root]) known.push(await post(caller, line.n));
      break;
    }
    end.abort();
    expect(known).toEqual([{ isKnown: false }, { isKnown: true }, { isKnown: true }]);
    expect(await post(proxy, -1)).toMatchObject({ problem: { code: "invalid-request" } });
  },
);

test.each([
  ["root without a program name", root, "kinds=route", 400],
  ["root combined with another kind", root, "kinds=route,node&program=proxy", 400],
  ["root on behalf of a program", root, "kinds=route&program=proxy", 200],
  ["a viewer", viewer, "kinds=route&program=proxy", 403],
  ["a program on behalf of another program", proxy, "kinds=route&program=other", 403],
])("a route watch by %s gets the expected status", async (_who, { socketPath }, query, status) => {
  const response = await fetch(`http://muster/v1/watch?${query}`, { unix: socketPath });
  await response.body?.cancel();
  expect(response.status).toBe(status);
});

test("a conditional write fails if programs has changed, and plan and inspect show the field", async () => {
  const named = (programs: string) => ({ ...specWith(programs), name: "site" });
  await root.client.declare(named("{}"), { createOnly: true });
  for (const next of ["{proxy: {port: 80}}", "{proxy: {port: 81}}", "{}", "{proxy: {port: 82}}"]) {
    const basis = await root.client.inspect(named(next));
    await root.client.declare(named(next), { createOnly: false, basis });
    const late = root.client.declare(named("{other: {}}"), { createOnly: false, basis });
    await expect(late).rejects.toThrow("was changed in the meantime");
  }
  const plan = await node.muster(
    "plan -n shop -f -",
    "name: site\nimage: app\nprograms: {proxy: {port: 83}}",
  );
  expect(plan.out).toMatch(/programs.*port.*82.*83/);
  expect((await node.muster("inspect site -n shop")).out).toMatch(/program: +muster\/proxy \{"port":82\}/);
  const watched = watchFleet(
    viewer.client,
    { kinds: ["deployment"] },
    { signal: new AbortController().signal },
  );
  let programs: unknown;
  for await (const line of watched) {
    if ("synced" in line) break;
    if ("deployment" in line && "is" in line && line.deployment === "shop/site") programs = line.is.programs;
  }
  expect(programs).toEqual({ "muster/proxy": { port: 82 } });
});
