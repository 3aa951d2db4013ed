import { expect, test } from "bun:test";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { runAgainst } from "../../testing/cli-harness.ts";
import { userAt } from "../../../../test/callers.ts";

const manifests = `{name: db, application: shop, image: web}
---
{name: docs, application: wiki, image: web}
---
{name: web, application: shop, image: web, after: {db: ready}}`;

test("ps and inspect show a ready service as down while its database is stopped", async () => {
  const node = await createMemoryNode();
  try {
    await node.muster("apply -n shop -f - --wait", manifests);
    await node.muster("stop shop/db");
    const piped = await node.muster("ps -n shop");
    expect(piped.out).toMatch(
      /^NAMESPACE +NAME +RUNNING.*\nshop +db .*\nshop +docs .* ok\nshop +web .* needs shop.db.*\n$/,
    );
    expect(piped.errors).toStartWith(
      "shop is down: db is stopped\ncause: shop/db is stopped\n  down: shop/web\n",
    );

    const terminal = {
      size: () => ({ columns: 80, rows: 24 }),
      raw: () => () => {},
      onResize: () => () => {},
    };
    const { out } = await runAgainst(node.socketPath, ["ps", "-n", "shop"], "", { terminal });
    expect(out).toMatch(
      /shop +web +DOWN .* needs shop\/db, which is stopped: start it .*\nshop +wiki +docs +ok /,
    );

    const health = { severity: "down", serving: "no", blockedBy: "shop/db" };
    expect(JSON.parse((await node.muster("ps -n shop --json")).out)).toMatchObject([
      {},
      {},
      { troubles: [], health },
    ]);
    expect(JSON.parse((await node.muster("inspect shop/web --json")).out)).toMatchObject({ health });
    expect((await node.muster("inspect shop/web")).out).toMatch(/^health: +down: needs shop\/db/m);
    const metric = (await node.agent.fleet.metrics()).find(({ name }) => name === "muster_deployment_health");
    expect(metric?.samples).toContainEqual({
      labels: { namespace: "shop", deployment: "docs", application: "wiki", health: "ok" },
      value: 1,
    });
  } finally {
    await node.close();
  }
});

const project = `name: acme
services:
  api: { image: web, depends_on: { db: { condition: service_started }, cache: { required: false } } }
  cache: { image: web, profiles: [cached] }
  db: { image: web }
  web: { image: web, depends_on: [api] }`;

test("the services of a Compose project are down after the deletion of a required dependency", async () => {
  const node = await createMemoryNode();
  try {
    expect(await node.muster("apply -f - --profile cached --wait", project)).toMatchObject({ code: 0 });
    const templateOfApi = async () =>
      JSON.parse((await node.muster("inspect acme/api --json")).out).templateHash;
    const template = await templateOfApi();
    await node.muster("apply -f - --wait", project);
    expect(await node.muster("delete acme/cache --wait")).toMatchObject({ code: 0 });
    await node.muster("apply -f - --wait", project.replace(", cache: { required: false }", ""));
    expect(await templateOfApi()).toBe(template);
    expect((await node.muster("ps -n acme")).out).toMatch(/^NAMESPACE.*\n(acme .* ok\n){3}$/);

    await node.muster("delete acme/db --yes --wait");
    const { out, errors } = await node.muster("ps -n acme");
    expect(out).toMatch(
      /^NAMESPACE.*\n(acme .* needs acme.db, which does not exist: apply it again.*\n){2}$/,
    );
    expect(errors).toStartWith("acme is down: db does not exist\n");
    const health = { severity: "down", blockedBy: "acme/db", blocker: "missing" };
    expect(JSON.parse((await node.muster("inspect acme/web --json")).out)).toMatchObject({ health });
    const metric = (await node.agent.fleet.metrics()).find(
      ({ name }) => name === "muster_deployment_dependency",
    );
    expect(metric?.samples.map(({ labels }) => Object.values(labels ?? {}).join(" ")).toSorted()).toEqual([
      "acme api acme/db",
      "acme web acme/api",
    ]);
  } finally {
    await node.close();
  }
});

test("a dependency in another namespace is missing only for a caller who may read that namespace", async () => {
  const node = await createMemoryNode();
  const viewer = userAt(node, { name: "reader", role: "viewer", namespaces: ["shop"] });
  try {
    await node.muster("apply -n data -f - --wait", "{name: db, image: web}");
    await node.muster("apply -n shop -f - --wait", "{name: web, image: web, after: {data/db: ready}}");
    expect((await viewer.muster("ps -n shop")).out).toEndWith(" ok\n");
    await node.muster("delete data/db --yes --wait");
    expect((await node.muster("ps -n shop")).out).toContain("needs data/db, which does not exist");
    expect((await viewer.muster("ps -n shop")).out).toEndWith(" ok\n");
    await node.muster("apply -n shop -f - --wait", "{name: web, image: web}");
    expect((await node.muster("ps -n shop")).out).toEndWith(" ok\n");
  } finally {
    await viewer.close().then(() => node.close());
  }
});

test("a site is down without an ingress, but not because the caller may not read the ingress", async () => {
  const node = await createMemoryNode();
  const viewer = userAt(node, { name: "reader", role: "viewer", namespaces: ["shop"] });
  try {
    await node.muster(
      "apply -n shop -f - --wait",
      "{name: web, application: shop, image: web, ports: [80], hosts: [a.test]}",
    );
    expect((await node.muster("ps -n shop")).errors).toStartWith("shop is down: the ingress is not serving");
    expect(await viewer.muster("ps -n shop")).toMatchObject({
      code: 0,
      errors: expect.not.stringContaining("is down"),
    });
  } finally {
    await viewer.close().then(() => node.close());
  }
});
