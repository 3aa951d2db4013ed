/** Tests of `muster audit` against an in-memory node: which requests it shows, and to whom. */
import { afterAll, expect, test } from "bun:test";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { runAgainst } from "../../cli/testing/cli-harness.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { ingressKey, statusPort } from "../../model/ingress/status.ts";
import { programCaller } from "../../model/permissions/program.ts";
import { formatUpdate } from "../../node/requests/deployments/version-change.ts";
import { endpoints } from "../routes.ts";
import { auditedActions } from "./audit-entries.ts";

const node = await createMemoryNode({ images: ["app:1", "app:2"] });
const root = new MusterClient(node.socketPath);
const ann = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
const vic = userAt(node, { name: "vic", role: "viewer" });
const gitops = userAt(node, programCaller({ deployment: "shop/gitops", replica: 0, api: "namespace" }));
const addOn = userAt(node, programCaller({ deployment: "muster/addon", replica: 0, api: "fleet" }));
afterAll(async () => {
  await Promise.all([ann, vic, gitops, addOn].map((user) => user.close()));
  await node.close();
});

/** Returns the records that `act` adds, as text. */
async function recorded(act: () => Promise<unknown>): Promise<readonly string[]> {
  const { length } = (await root.audit()).records;
  await act();
  return (await root.audit()).records
    .slice(length)
    .map(({ user, action, target, outcome, details }) => [user, action, target, outcome, details].join("|"));
}

const manifest = (image: string, replicas = 1) =>
  `name: web\nnamespace: shop\nimage: ${image}\nreplicas: ${replicas}\nenv: {KEY: hunter2}\n`;

test("a working day has one record for each action, without secrets, also after the deletion", async () => {
  const lines = await recorded(async () => {
    await ann.muster("apply -f - --wait", manifest("app:1"));
    await ann.muster("apply -f - --wait", manifest("app:2", 2));
    await ann.muster("exec shop/web -- exit 0 hunter2");
    await ann.muster("exec shop/web -- exit 0 hunter2");
    await ann.muster("secret set -n shop key", "hunter2");
    for (const words of ["rollout undo web --to 1", "scale web 3", "restart web", "stop web"])
      expect(await ann.muster(`${words} -n shop`)).toMatchObject({ code: 0 });
    await ann.muster("delete shop/web");
    await ann.muster("secret rm -n shop key");
    await node.muster("access add ci --role editor -n shop --token --expires 1d");
    await node.muster("access rm ci");
    await node.muster("node label n1 disk=ssd");
    await node.muster("node cordon n1");
    await node.muster("node uncordon n1");
  });
  expect(lines).toEqual([
    "ann|apply|shop/web|ok|new, image app:1",
    "ann|apply|shop/web|ok|image app:1 -> app:2, replicas 1 -> 2",
    "ann|exec|shop/web|ok|",
    "ann|exec|shop/web|ok|",
    "ann|set secret|shop/key|ok|",
    "ann|rollout undo|shop/web|ok|to 1, image app:2 -> app:1",
    "ann|scale|shop/web|ok|replicas 3",
    "ann|restart|shop/web|ok|image app:1",
    "ann|stop|shop/web|ok|",
    "ann|delete|shop/web|ok|",
    "ann|delete secret|shop/key|ok|",
    "root|grant|ci|ok|role editor, namespaces shop, token",
    "root|revoke|ci|ok|",
    "root|label machine|n1|ok|labels disk:ssd",
    "root|set machine|n1|ok|availability cordoned",
    "root|set machine|n1|ok|availability open",
  ]);
  expect((await node.muster("audit --json")).out).not.toMatch(/hunter2|muster_/);
});

test("volumes, snapshots and one-off runs are recorded in their namespace", async () => {
  await ann.muster("run web --name db -n shop -v data:/data --wait");
  const lines = await recorded(async () => {
    for (const words of [
      "volume snapshot db --name before",
      "volume restore db@before",
      "run --rm --name once job",
      "stop db --wait",
    ])
      expect(await ann.muster(`-n shop ${words}`)).toMatchObject({ code: 0 });
    await ann.client.delete({ namespace: "shop", name: "db" });
    expect(await ann.muster("volume rm db/data -n shop")).toMatchObject({ code: 0 });
  });
  expect(lines.join("\n").replace(/[\da-f]{16}/, "ID")).toMatchInlineSnapshot(`
    "ann|start snapshot|shop/db|ok|
    ann|start restore|shop/db|ok|snapshot ID
    ann|run once|shop/once|ok|new, image job
    ann|attach|shop/once|ok|
    ann|delete|shop/once|ok|
    ann|stop|shop/db|ok|
    ann|delete|shop/db|ok|
    ann|delete volume|shop/db/data|ok|"
  `);
  expect((await vic.client.audit({ namespace: "shop" })).records.at(-1)?.action).toBe("delete volume");
});

test("an unchanged apply, a plan and the routine writes of programs are not recorded", async () => {
  await ann.muster("apply -f - --wait", manifest("app:1"));
  const lines = await recorded(async () => {
    await ann.muster("apply -f - --wait", manifest("app:1"));
    await ann.muster("plan -f -", manifest("app:2"));
    await ann.muster("scale shop/web 1");
    await gitops.client.stores.put({ namespace: "shop", name: "gitops" }, "status", "ok");
    await addOn.client.documents.put({ namespace: "shop", name: "Lease.web", content: "" });
    await root.forward(ingressKey, { port: statusPort }).catch(() => {});
  });
  expect(lines).toEqual([]);
});

test("the status port of another deployment is recorded, once for all connections of a minute", async () => {
  const lines = await recorded(async () => {
    for (const port of [statusPort, statusPort, 80])
      await ann.client.forward({ namespace: "shop", name: "web" }, { port }).catch(() => {});
  });
  expect(lines.map((line) => line.replace(/\|[^|]+\|port /, " "))).toEqual([
    `ann|port-forward|shop/web ${statusPort}`,
    "ann|port-forward|shop/web 80",
  ]);
});

test("a retry is recorded once, and a reused key hides no other change", async () => {
  const send = (method: string, path: string, body?: object) =>
    fetch(`http://muster/v1/${path}`, {
      unix: ann.socketPath,
      method,
      headers: { "idempotency-key": "same" },
      body: JSON.stringify(body),
    });
  const spec = { namespace: "shop", name: "again", replicas: 1, template: singleContainer({ image: "web" }) };
  const lines = await recorded(async () => {
    for (const _ of [1, 2]) await send("PUT", "deployments/shop/again", spec);
    for (const _ of [1, 2]) await send("PUT", "deployments/shop/web/scale", { replicas: 2 });
    await send("PUT", "secrets/shop", { name: "other", content: "x" });
  });
  expect(lines).toEqual([
    "ann|apply|shop/again|ok|new, image web",
    "ann|scale|shop/web|ok|replicas 2",
    "ann|set secret|shop/other|ok|",
  ]);
});

test("refused and failed requests are marked, and their text cannot control a terminal", async () => {
  const lines = await recorded(async () => {
    for (const name of ["web", "web", "%1b[2Jx%0ay"])
      await fetch(`http://muster/v1/deployments/shop/${name}`, { unix: vic.socketPath, method: "DELETE" });
    await ann.client.scale({ namespace: "shop", name: "absent" }, 2).catch(() => {});
  });
  expect(lines).toEqual([
    "vic|delete|shop/web|forbidden|",
    "vic|delete|shop/ [2Jx y|forbidden|",
    "ann|scale|shop/absent|not-found|replicas 2",
  ]);
  expect((await node.muster("audit --user vic")).out).toMatch(/ vic +delete +shop\/web +failed: forbidden/);
});

test("only root can name the user behind sudo", async () => {
  const env = { SUDO_USER: "sam" };
  await runAgainst(node.socketPath, "exec shop/web -- exit 0".split(" "), "", { env });
  await runAgainst(ann.socketPath, "restart shop/web".split(" "), "", { env });
  expect((await root.audit({ user: "sam" })).records).toMatchObject([{ user: "root", action: "exec" }]);
  expect((await node.muster("audit --user sam")).out).toMatch(/Z +sam \(sudo\) +exec +shop\/web +ok/);
});

test("users see only their namespaces, and only operators see the fleet's records", async () => {
  await node.muster("run web --name vault -n bank");
  await node.muster("access add dan --role viewer -n shop");
  const namespacesOf = async (client: MusterClient) =>
    new Set((await client.audit()).records.map(({ namespace }) => namespace));
  expect(await namespacesOf(root)).toEqual(new Set(["shop", "bank", undefined]));
  expect(await namespacesOf(vic.client)).toEqual(new Set(["shop", "bank"]));
  expect(await namespacesOf(ann.client)).toEqual(new Set(["shop"]));
  expect(await ann.muster("audit -n bank")).toMatchObject({ code: 1, out: "" });
  expect((await node.muster("audit -n bank")).out.trimEnd().split("\n")).toHaveLength(2);
});

test("--since includes its time, and --until excludes it", async () => {
  const { records } = await root.audit();
  const [first, second] = records.map(({ atMs }) => new Date(atMs).toISOString());
  const { out } = await node.muster(`audit --since ${first} --until ${second} --json`);
  expect(JSON.parse(out).records).toEqual(records.slice(0, 1));
  expect(await node.muster("audit --since 1m --until 1h")).toMatchObject({ code: 2, out: "" });
});

test("a machine's departure is recorded before its agent stops", async () => {
  const fleet = await createMemoryNode({ nodes: 2 });
  try {
    await fetch("http://muster/v1/down", { unix: fleet.socketPath, method: "POST", body: '{"keep":false}' });
    const view = await fleet.world.node(2).agent?.audit.list({});
    expect(view?.records).toMatchObject([{ action: "start down", nodeName: "n1", outcome: "ok" }]);
  } finally {
    await fleet.close();
  }
});

test("an apply of a moved tag shows both digests", async () => {
  const view = await root.inspect({ namespace: "shop", name: "web" });
  const pins = (digit: string) => [
    { image: "app:1", digest: `sha256:${digit.repeat(64)}`, origin: "registry" as const },
  ];
  expect(formatUpdate({ ...view, pins: pins("1") }, view.spec, pins("2"))).toBe(
    "image app:1@sha256:111111111111 -> app:1@sha256:222222222222",
  );
});

test("a change of a Kubernetes Secret or of a secret file is recorded, whatever its name and author", async () => {
  const withFile = (content: string, replicas: number) =>
    `name: filed\nimage: web\nreplicas: ${replicas}\nfiles: [{path: /key, secret: true, content: ${content}}]\n`;
  const put = (client: MusterClient, name: string) =>
    client.documents.put({ namespace: "shop", name, content: "x" });
  const lines = await recorded(async () => {
    await put(addOn.client, "Secret.db");
    await put(ann.client, "Secret.sh.helm.release.x");
    for (const text of [withFile("a", 1), withFile("a", 2), withFile("b", 2)])
      await ann.muster("apply -n shop -f -", text);
  });
  expect(lines).toEqual([
    "muster/addon/0|set secret|shop/Secret.db|ok|",
    "ann|set secret|shop/Secret.sh.helm.release.x|ok|",
    "ann|apply|shop/filed|ok|new, image web",
    "ann|apply|shop/filed|ok|image web, replicas 1 -> 2",
    "ann|apply|shop/filed|ok|image web, secrets changed",
  ]);
  expect((await root.audit({ user: "muster/addon" })).records).toMatchObject([{ user: "muster/addon/0" }]);
});

test("every route that writes or enters a container is audited, unless it is listed here", () => {
  const exempt = /\/(dry-run|sealed|quota-plan|tags|blobs|:lock|finish)$|^PUT .*\/archive$/;
  const missing = endpoints
    .filter(({ method, needs }) => needs === "enter" || (method !== "GET" && needs !== "look"))
    .filter(({ method, path }) => auditedActions[path]?.[method] === undefined)
    .map(({ method, path }) => `${method} ${path}`)
    .filter((route) => !exempt.test(route));
  expect(missing).toEqual([]);
});
