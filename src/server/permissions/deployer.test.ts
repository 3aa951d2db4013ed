/** Tests of the deployer role beyond the route table: the commands of a CI job, masks, and refused deletions. */
import { afterAll, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { runAgainst } from "../../cli/testing/cli-harness.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { outdatedRunsName } from "../../model/deployment/release.ts";
import { mainContainer } from "../../model/deployment/template.ts";
import { withHosts } from "../../model/ingress/claims.ts";
import { rootCaller } from "../../model/permissions/caller.ts";
import { outdateJobs } from "../../applying/deployments/outdated-jobs.ts";
import { endpoints } from "../routes.ts";

const node = await createMemoryNode({ images: ["next"] });
const root = userAt(node, rootCaller);
const ci = userAt(node, { name: "ci", role: "deployer" });
const editor = userAt(node, { name: "bob", role: "editor" });
afterAll(async () => {
  await Promise.all([root, ci, editor].map((user) => user.close()));
  await node.close();
});

const passwordHash = `$2b$05$${"hunter".padEnd(53, "x")}`;

/** Every private value contains `hunter`. */
const web = (version: number, more = ""): string => `name: web
image: web
command: [serve, hunter${version}, serve]
env: { KEY: hunter${version} }
ports: [80]
hosts: [{ host: shop.example.org, port: 80, users: ["ann:${passwordHash}"], requestHeaders: { V: v${version} } }]
configs: { conf: { content: hunter${version} }, key: { content: hunter${version}, secret: true } }
files: [{ path: /conf, from: conf, reload: none }, { path: /key, from: key }]
${more}`;

let count = 0;

/** Returns the commands for a new namespace. */
function project() {
  const namespace = `n${++count}`;
  const run = async (user: User, words: string, input?: string): Promise<string> => {
    const { code, out, errors } = await user.muster(`-n ${namespace} ${words}`, input);
    return `${code} ${out}${errors}`;
  };
  return {
    namespace,
    run,
    apply: (user: User, file: string, flags = "--wait") =>
      run(user, `apply -f - --application app ${flags}`, file),
    view: (name = "web") => root.client.inspect({ namespace, name }),
    state: async () => [
      (await root.client.deployments(namespace))
        .filter(isKnown)
        .map(({ spec, status }) => ({ spec, status })),
      await root.client.documents.list(namespace),
    ],
  };
}

test("a deployer may call only the reads of a viewer and these routes", () => {
  const open = endpoints.filter(({ needs }) => needs === "deploy");
  const routes = open.map(({ method, path }) => `${method} ${path.replace(/.*:name/, "…")}`);
  expect(routes.toSorted()).toEqual([
    ...["GET /v1/images/ports", "POST /v1/images/tags", "POST …/dry-run", "POST …/rollout"],
    ...["POST …/rollout/dry-run", "POST …/sealed", "PUT …", "PUT …/scale"],
  ]);
});

test("a deployer's plan and apply tell an unchanged file from a changed one", async () => {
  const { run, apply, state } = project();
  expect(await apply(editor, web(1))).toStartWith("0 ");
  const before = await state();
  const plan = (user: User, file: string) => run(user, "plan -f - --application app", file);
  expect(await plan(ci, web(1))).toBe(await plan(editor, web(1)));
  expect(await apply(ci, web(1))).toMatch(/^0 .*unchanged/);
  expect(await state()).toEqual(before);
  for (const file of [web(1, "replicas: 2"), web(1).replace("KEY: hunter1", "KEY: other")])
    expect(await plan(ci, file)).toBe(await plan(editor, file));
  expect(await plan(ci, web(2))).toBe(
    (await plan(editor, web(2))).replace(/command: .*/, "command: changes"),
  );
});

const reloaded = web(1).replace("conf: { content: hunter1", "conf: { content: hunter2");

test.each([
  ["its own release", ci, ci],
  ["a release of an editor", editor, ci],
  ["its release for an editor", ci, editor],
  ["its release for an operator", ci, root],
])("an undo restores every private value: %s", async (_, author, undoer) => {
  for (const next of [web(2), reloaded]) {
    const { run, apply, view } = project();
    expect(await apply(author, web(1))).toStartWith("0 ");
    const { spec } = await view();
    expect(await apply(author, next)).toStartWith("0 ");
    expect((await view()).spec).not.toEqual(spec);
    expect(await run(undoer, "rollout undo --application app --wait")).toStartWith("0 ");
    expect((await view()).spec).toEqual(spec);
    expect(await run(ci, "rollout status web")).toStartWith("0 ");
    expect(await run(ci, "rollout history --application app")).not.toMatch(/replaced|failed|incomplete/);
  }
});

test("a deployer's undo creates a pruned deployment again, and keeps the password of a host", async () => {
  const { run, apply, view } = project();
  const old = "{ name: old, image: web, env: { KEY: hunter1 }, labels: { source: abcdef123456 } }";
  await apply(editor, `${old}\n---\n${web(1).replace(/, users: .*"\]/, "")}`);
  const { spec } = await view("old");
  expect(await apply(editor, web(2), "--prune --wait")).toStartWith("0 ");
  expect(await run(ci, "rollout undo --application app --wait")).toMatch(/old.* is created again/);
  expect((await view("old")).spec).toEqual(spec);
  expect(JSON.stringify((await view()).spec.programs)).toContain(passwordHash);
});

test("--atomic undoes a deployer's failed release", async () => {
  const { apply, view } = project();
  await apply(ci, web(1));
  const { spec } = await view();
  expect(await apply(ci, web(2, "entrypoint: [exit, '3']"), "--atomic")).toStartWith("1 ");
  expect((await view()).spec).toEqual(spec);
});

test("a deployer's Compose project runs its migration once for each version, and after a restore", async () => {
  const { namespace, run, view } = project();
  await run(editor, "secret set db-password", "hunter");
  const file = join(node.directory, "compose.yaml");
  const apply = async (version: number): Promise<string> => {
    const [environment, secrets] = [{ KEY: `hunter${version}` }, ["key"]];
    const services = {
      db: { image: "web", environment: { KEY: "hunter", PW: "${DB_PASSWORD}" }, volumes: ["data:/data"] },
      migrate: { image: "job", environment, secrets, depends_on: ["db"] },
      web: {
        ...{ image: "web", environment, secrets, configs: ["conf"] },
        "x-muster-hosts": [{ host: "compose.example.org", port: 80 }],
        depends_on: { migrate: { condition: "service_completed_successfully" } },
      },
    };
    const sources = { secrets: { key: { environment: "KEY" } }, configs: { conf: { content: "hunter" } } };
    const top = { name: namespace, "x-muster-secrets": ["DB_PASSWORD"], volumes: { data: {} } };
    writeFileSync(file, JSON.stringify({ ...top, services, ...sources }));
    const words = ["apply", "-f", file, "--atomic", "--prune"];
    const { code, out, errors } = await runAgainst(ci.socketPath, words, "", { env: { KEY: "hunter" } });
    expect(code, out + errors).toBe(0);
    return (await view("migrate")).templateHash;
  };
  const first = await apply(1);
  expect(await apply(1)).toBe(first);
  const second = await apply(2);
  expect(second).not.toBe(first);
  expect(mainContainer((await view()).spec.template).env["KEY"]).toBe("hunter2");
  await outdateJobs(root.client, { namespace, name: "db" });
  const third = await apply(2);
  expect([third === second, await apply(2)]).toEqual([false, third]);
  await apply(3);
  expect(await run(ci, `rollout undo --application ${namespace} --wait`)).toStartWith("0 ");
  expect(mainContainer((await view()).spec.template).env["KEY"]).toBe("hunter2");
});

test("no response to a deployer has a private value, a sealed one or an unkeyed hash", async () => {
  const { namespace, run, apply, view } = project();
  const secrets = ["hunter", "muster-sealed"];
  for (const file of [`{ name: old, image: web, env: { KEY: hunter } }\n---\n${web(1)}`, reloaded, web(2)]) {
    await apply(editor, file, "--prune --wait");
    secrets.push((await view()).templateHash.slice(0, 8));
  }
  await apply(root, "{ apiVersion: v1, kind: ConfigMap, metadata: { name: c }, data: { a: hunter } }");
  await apply(root, "{ apiVersion: v1, kind: ConfigMap, metadata: { name: c }, data: { a: b } }");
  const key = { namespace, name: "muster-releases:app" };
  secrets.push((await root.client.documents.get(key))?.etag ?? "");
  const shown = await ci.client.inspect({ namespace, name: "web" });
  const stale = { createOnly: false, basis: { ...shown, spec: { ...shown.spec, replicas: 5 } } };
  const texts = [
    JSON.stringify([shown, await ci.client.documents.get(key), await ci.client.sealed(shown.spec)]),
    JSON.stringify(
      await ci.client.declare({ ...shown.spec, replicas: 2 }, { createOnly: false, basis: shown }),
    ),
    await ci.client.declare(shown.spec, stale).then(() => "accepted", String),
    await run(ci, "plan -f - --values", web(3).replaceAll("hunter", "guess")),
    await run(ci, "rollout undo web --wait --json"),
  ];
  expect(texts[2]).toContain("changed");
  for (const words of ["inspect web --manifest", "events web --json", "rollout history web --json"])
    texts.push(await run(ci, words));
  for (const secret of secrets) for (const text of texts) expect(text).not.toContain(secret);
});

test("a mask is valid only for a deployer, and only in a private field of its own deployment", async () => {
  const { namespace, apply } = project();
  await apply(editor, web(1));
  const { spec } = await ci.client.inspect({ namespace, name: "web" });
  const main = mainContainer(spec.template);
  const mask = String(main.env["KEY"]);
  const withMain = (fields: object) => ({ ...spec.template, containers: [{ ...main, ...fields }] });
  for (const [user, moved] of [
    [root, spec],
    [ci, { ...spec, name: "other" }],
    [ci, { ...spec, template: { ...spec.template, labels: { env: mask } } }],
    [ci, { ...spec, template: withMain({ env: { KEY: mask.replace("withheld-", "withheld-A") } }) }],
  ] as const)
    await expect(user.client.sealed(moved)).rejects.toThrow("in place of values");
  const files = [{ path: "/key", content: mask, binary: true, mode: 0o644 }];
  const refusal = await ci.client.sealed({ ...spec, template: withMain({ files }) }).then(() => "", String);
  expect([refusal === "", refusal.includes("hunter")]).toEqual([false, false]);
});

test("a password hash moves with its host, but not into a header or a label, which could show it", async () => {
  const { namespace, apply } = project();
  await apply(editor, `${web(1)}---\n{ name: other, image: web, ports: [80] }`);
  const specOf = async (name: string) => (await ci.client.inspect({ namespace, name })).spec;
  const [line = ""] = /ann:[\w-]+/.exec(JSON.stringify(await specOf("web"))) ?? [];
  const other = await specOf("other");
  const withHost = (fields: object) => withHosts(other, [{ host: "b.example.org", port: 80, ...fields }]);
  expect(JSON.stringify(await ci.client.sealed(withHost({ users: [line] })))).toContain(line);
  for (const moved of [
    withHost({ headers: { users: line } }),
    { ...other, template: { ...other.template, labels: { users: line } } },
  ])
    await expect(ci.client.sealed(moved)).rejects.toThrow("in place of values");
});

test("a deployer of all namespaces gets only a viewer's placeholders for the add-ons", async () => {
  await root.muster("-n muster apply -f -", "{ name: addon, image: web, command: [serve, hunter] }");
  const { spec } = await ci.client.inspect({ namespace: "muster", name: "addon" });
  expect(mainContainer(spec.template).command).toEqual(["muster-withheld"]);
});

test("a deployer's command that enters, reveals or deletes is refused before its first write", async () => {
  const { namespace, run, apply, state } = project();
  const db = (mount = "") => `{ name: db, image: web, mounts: [{ volume: data, target: /data${mount} }] }`;
  const pod = { metadata: { labels: { a: "b" } }, spec: { containers: [{ name: "a", image: "web" }] } };
  const spec = { selector: { matchLabels: { a: "b" } }, template: pod };
  const workload = JSON.stringify({
    apiVersion: "apps/v1",
    kind: "Deployment",
    metadata: { name: "k" },
    spec,
  });
  await apply(editor, `${db()}\n---\n${web(1)}`);
  await run(editor, "apply -f - --wait", workload);
  await run(editor, "secret set key", "hunter");
  const before = await state();
  const applying = "apply -f - --application app";
  for (const [words, input] of [
    ...["exec web cat", "attach web", "port-forward web :80", "cp web:/key -", "run --from web -- exit 0"],
    ...["delete db --yes", "volume rm db/data", "secret rm key", "document get Deployment.k"],
    ...["scale k 0", "rollout undo k", "document rm muster-releases:app"],
  ]
    .map((one) => [one, ""])
    .concat([
      ["secret set key", "other"],
      [`${applying} --prune`, web(2)],
      ["plan -f - --application app --prune", web(2)],
      [applying, `${web(2)}---\n${db(", cache: true")}`],
      [applying, `${web(2)}---\n{ name: db, image: job, job: { expireAfter: 1s } }`],
      [applying, `${web(2)}---\n{ name: k, image: web }`],
      [applying, workload],
    ]))
    expect(await run(ci, words ?? "", input), words).toMatch(/^[1-9].*requires the editor role/s);
  for (const name of ["Deployment.k", outdatedRunsName])
    await expect(ci.client.documents.put({ namespace, name, content: "{}" })).rejects.toThrow("editor role");
  expect(await apply(ci, web(2, "privileged: true"))).toContain("operator");
  expect(await state()).toEqual(before);
  expect(await apply(ci, `${db()}\n---\n${web(2)}`, "--prune")).toStartWith("0 ");
});
