/** Tests reconcile rounds against an in-memory agent. A folder stands in for a commit. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { uncheckedImages } from "../../../test/unchecked-images.ts";
import { mkdirSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { notYet, waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { findTemplate, readCommits, recordCommits } from "../../client/queries/version-commits.ts";
import { claimsOfSpec } from "../../model/ingress/claims.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { Values } from "../addon.ts";
import type { Checkout } from "./checkout.ts";
import { refusePlainToken } from "./gitops.ts";
import { problemsOf } from "./problems.ts";
import { round } from "./round.ts";
import { readStatus, type Status } from "./status.ts";

const self = { namespace: "shop", name: "gitops" };
const { signal } = new AbortController();
let node: MemoryNode;
let client: MusterClient;
let head: Checkout;
let output: string[];

beforeEach(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
  output = [];
});
afterEach(() => node.close());

async function push(files: Readonly<Record<string, string>>): Promise<void> {
  const folder = join(node.directory, "tree");
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder);
  for (const [name, text] of Object.entries(files)) await Bun.write(join(folder, name), text);
  head = { commit: crypto.randomUUID(), subject: "change", folder };
}

async function look(values: Values = {}, checkOut = async () => head): Promise<Status> {
  await round({ client, self, values, signal, log: (line) => output.push(line) }, checkOut);
  return (await readStatus(client, self, false)).status;
}

/** Runs rounds until the commit is applied, because pruning waits for the commit's deployments. */
const applied = (values: Values = {}): Promise<Status> =>
  waitFor("the commit is applied", async () => {
    const status = await look(values);
    return status.outcome === "applied" ? status : notYet(status.faults.join("; "));
  });

const names = async () =>
  (await client.deployments("shop"))
    .flatMap(({ name, status }) => (status === "active" ? name : []))
    .toSorted();
const view = (name: string) => client.inspect({ namespace: "shop", name });
const until = (name: string, isSo: (view: DeploymentView) => boolean) =>
  waitFor(`${name} reaches the expected state`, async () => (isSo(await view(name)) ? true : undefined));
const byHand = async (text: string, input?: string) =>
  expect(await node.muster(`${text} -n shop`, input)).toMatchObject({ code: 0 });
const service = (name: string, more = ""): string => `{ name: ${name}, image: web, ${more} }`;

test("a commit is applied once, drift is reverted, and only managed deployments are pruned", async () => {
  await byHand("apply -f -", `${service("mine")}\n---\n${service("gitops", "application: gitops")}`);
  await push({ "web.yaml": service("web", "env: { PASSWORD: one }"), "more/db.yaml": service("db") });
  expect(await look()).toMatchObject({ outcome: "applied", commit: { id: head.commit } });
  const [declare, put] = [spyOn(client, "declare"), spyOn(client.stores, "put")];
  await look();
  expect([declare.mock.calls, put.mock.calls]).toEqual([[], []]);

  await byHand("scale web 3");
  await byHand("delete db --yes --wait");
  expect((await look()).putBack.map(({ what }) => what)).toEqual([
    "db, which was deleted",
    "web, changed in replicas",
  ]);
  expect((await view("web")).desired).toBe(1);
  await push({ "db.yaml": service("db") });
  await look({ prune: "false" });
  expect(await names()).toEqual(["db", "gitops", "mine", "web"]);
  await applied();
  expect(await names()).toEqual(["db", "gitops", "mine"]);
  expect((await node.muster("gitops -n shop")).out).toMatch(
    /^commit .* is applied\nreverted \(\d+s ago\): db, which was deleted\n/,
  );
});

test("a version keeps the commit that created it through later commits and restarts", async () => {
  const commitOfWeb = async () =>
    findTemplate(await readCommits(client, self, false), "web", (await view("web")).templateHash)?.id;
  await push({ "web.yaml": service("web") });
  await look();
  const first = head.commit;
  await push({ "web.yaml": service("web", "replicas: 2") });
  await look();
  await byHand("restart web");
  expect(await commitOfWeb()).toBe(first);
  await push({ "web.yaml": service("web", "env: { A: b }") });
  await look();
  expect(await commitOfWeb()).toBe(head.commit);
  await byHand("apply -f -", service("web", "env: { A: manual }"));
  expect(await commitOfWeb()).toBeUndefined();

  const many = Array.from({ length: 1_000 }, (_, at) => ({
    name: at < 20 ? "web" : `d${at}`,
    templateHash: `${at}`,
    id: first,
    subject: "é".repeat(200),
  }));
  await recordCommits(client, self, many);
  const kept = await readCommits(client, self, false);
  expect(kept.filter(({ name }) => name === "web")).toHaveLength(12);
  expect(kept.length).toBeWithin(500, 900);
});

test("a newly loaded image is not drift, and the next change deploys it", async () => {
  await node.muster("image pull web");
  const archive = (await node.muster("image save web")).out;
  const load = async (user: string): Promise<string | undefined> => {
    await node.muster("image load -A -", archive.replace(/"user":"\w*"/, `"user":"${user}"`));
    return (await client.loadedImages())[0]?.digest;
  };
  const first = await load("1");
  await push({ "web.yaml": service("web") });
  await applied();
  const second = await load("2");
  expect(second).not.toBe(first);
  expect(await look()).toMatchObject({ outcome: "applied", putBack: [] });
  expect((await view("web")).pins).toMatchObject([{ digest: first }]);
  await push({ "web.yaml": service("web", "env: { A: b }") });
  await applied();
  expect((await view("web")).pins).toMatchObject([{ digest: second }]);
});

test("a sleep policy is drift only after a user has changed it", async () => {
  await push({ "web.yaml": service("web", "scale: { min: 0 }") });
  await look();
  expect(await look()).toMatchObject({ outcome: "applied", putBack: [] });
  await byHand("apply -f -", service("web", "scale: { min: 0, sleep: freeze }"));
  await look();
  expect((await view("web")).spec.sleep?.mode).toBe("stop");
});

test("a replica count within the autoscaling range is not drift", async () => {
  const web = (min: number) =>
    service("web", `resources: { cpu: 100m }, scale: { min: ${min}, max: 4, cpu: 60% }`);
  await byHand("apply -f -", web(3));
  await push({ "web.yaml": web(1) });
  await look();
  const declare = spyOn(client, "declare");
  expect(await look()).toMatchObject({ outcome: "applied", putBack: [] });
  expect([(await view("web")).desired, declare.mock.calls]).toEqual([3, []]);
});

test.each([
  [{ "a.yaml": service("a"), "b.yaml": "name: b\nimage: web\nreplicas: many" }, /^b\.yaml:3:11: replicas: /],
  [{ "README.md": "" }, /contains no \.yaml/],
  [{ "compose.yaml": "services: {}" }, /no (deployment|service)/],
  [{ "a.yaml": service("gitops") }, /same name as the GitOps add-on/],
  [{ "a.yaml": service("a", "namespace: blog") }, /not in the namespace shop/],
  [{ "a.yaml": service("a", "resources: { memory: 900Gi }") }, /shop\/a/],
])(
  "a broken commit changes nothing and is logged once, and the next commit is applied: %j",
  async (files, cause) => {
    await push({ "web.yaml": service("web") });
    await look();
    await push(files);
    expect(await look()).toMatchObject({ outcome: "refused", faults: [expect.stringMatching(cause)] });
    const reported = [...output];
    await look();
    expect([output, await names()]).toEqual([reported, ["web"]]);
    await push({ "a.yaml": service("a") });
    expect(await applied()).toMatchObject({ faults: [] });
    expect(await names()).toEqual(["a"]);
  },
);

test("a wrong path deletes nothing, even if it contains manifests", async () => {
  await push({ "shop/web.yaml": service("web"), "blog/blog.yaml": service("blog") });
  await look({ path: "shop" });
  for (const path of ["blog", "none", ".."]) expect((await look({ path })).outcome).toBe("refused");
  expect(await names()).toEqual(["web"]);
  expect((await look({ path: "shop" })).outcome).toBe("applied");
});

test("a failed version is not applied again after drift or after an unrelated commit", async () => {
  await push({ "web.yaml": service("web") });
  await look();
  await until("web", ({ rollout, running }) => running > 0 && rollout?.status === "done");
  const broken = service("web", "entrypoint: [exit, 3]");
  await push({ "web.yaml": broken });
  await look();
  await until("web", ({ rollout }) => rollout?.failure !== undefined);
  expect(await look()).toMatchObject({ outcome: "partly", failed: [{ name: "web" }], putBack: [] });
  await byHand("apply -f -", service("web"));
  await push({ "web.yaml": broken, "db.yaml": service("db") });
  const declare = spyOn(client, "declare");
  await look();
  expect(declare.mock.calls.map(([spec]) => spec.name)).toEqual(["db"]);
  await push({ "web.yaml": service("web", "env: { A: b }") });
  expect(await applied()).toMatchObject({ failed: [] });
});

test("reverting to the rolled-back version clears the failure and is not drift", async () => {
  await push({ "web.yaml": service("web") });
  await look();
  await until("web", ({ rollout, running }) => running > 0 && rollout?.status === "done");
  await push({ "web.yaml": service("web", "entrypoint: [exit, 3]") });
  await look();
  await until("web", ({ rollout }) => rollout?.failure !== undefined);
  await push({ "web.yaml": service("web") });
  expect(await look()).toMatchObject({ outcome: "applied", failed: [], putBack: [] });
  expect((await view("web")).rollout?.failure).toBeUndefined();
});

test("a failed job runs once, and the dependent update proceeds with the job's next version", async () => {
  const files = (code: number, version: number) => ({
    "job.yaml": `{ name: job, image: job, entrypoint: [/job, ${code}], env: { V: ${version} }, job: { tries: 1 } }`,
    "web.yaml": service("web", `after: { job: ended }, env: { V: ${Math.min(version, 2)} }`),
  });
  await push(files(0, 1));
  await look();
  await until("web", ({ rollout, running }) => running > 0 && rollout?.status === "done");
  await push(files(3, 2));
  await look();
  await until("web", ({ rollout }) => rollout?.failure?.wasHeld === true);
  const declare = spyOn(client, "declare");
  expect(await look()).toMatchObject({ failed: [{ name: "job" }], faults: ["web waits for job"] });
  await look();
  expect(declare).not.toHaveBeenCalled();
  await push(files(0, 3));
  await look();
  await until("web", ({ spec }) => JSON.stringify(spec.template.containers[0]?.env).includes("2"));
  expect((await client.runs({ ...self, name: "job" })).runs).toHaveLength(3);
});

test("a partly applied commit is completed without being reported as drift", async () => {
  await push({ "a.yaml": service("a"), "b.yaml": service("b", "after: { a: running }") });
  const declare = client.declare.bind(client);
  const spy = spyOn(client, "declare").mockImplementation((spec, options) =>
    spec.name === "a" ? declare(spec, options) : Promise.reject(new Error("power is off")),
  );
  expect(await look()).toMatchObject({ outcome: "applying", trouble: { why: "power is off" } });
  spy.mockRestore();
  const status = await look();
  expect([status.outcome, status.trouble, status.putBack, await names()]).toEqual([
    "applied",
    undefined,
    [],
    ["a", "b"],
  ]);
});

test("an instance that another has overtaken does not apply its old commit", async () => {
  await Bun.write(join(node.directory, "old/old.yaml"), service("old"));
  await push({ "new.yaml": service("new") });
  const overtaken = look({}, async () => {
    await look();
    return { commit: "old", subject: "", folder: join(node.directory, "old") };
  });
  await expect(overtaken).rejects.toMatchObject({ problem: { code: "changed" } });
  expect(await names()).toEqual(["new"]);
});

test("the record of a commit says how to open a new private port, until the next commit", async () => {
  const compose =
    'services: { db: { image: web, ports: ["5432:5432"] }, web: { image: web, ports: ["80:80"] } }';
  await push({ "compose.yaml": compose });
  const notes = [
    expect.stringMatching(/^db: private port 5432.*from the Internet, write "?0.0.0.0:5432:5432/),
  ];
  for (const _ of [1, 2]) expect((await look()).notes).toEqual(notes);
  await push({ "compose.yaml": compose });
  expect((await look()).notes).toEqual([]);
});

test("an unreachable repository is logged once, and drift is not reverted meanwhile", async () => {
  await push({ "web.yaml": service("web") });
  await look();
  await byHand("scale web 2");
  output = [];
  for (const _ of [1, 2]) await look({}, () => Promise.reject(new Error("no route")));
  expect([output, (await view("web")).desired]).toEqual([["stalled: no route"], 2]);
});

test("a Compose file can use files from the repository, but not the add-on's environment", async () => {
  const compose =
    'services: { web: { image: web, env_file: ../a.env, environment: { P: "${PATH:-none}" }, volumes: ["./w.conf:/w.conf:ro"] } }';
  await push({ "deploy/compose.yaml": compose, "deploy/w.conf": "text", "a.env": "A=b" });
  expect((await look({ path: "deploy" })).outcome).toBe("applied");
  expect((await view("web")).spec).toMatchObject({
    application: "gitops",
    template: { containers: [{ env: { A: "b", P: "none" }, files: [{ content: "text" }] }] },
  });
});

test.each([
  ["compose.yaml", "services: { a: { image: web, env_file: OUT/a.env } }"],
  ["compose.yaml", "services: { a: { image: web, env_file: link/a.env } }"],
  ["compose.yaml", "include: [../out/a.yaml]"],
  ["compose.yaml", "services: { a: { extends: { file: link/a.yaml, service: a } } }"],
  ["compose.yaml", "services: { a: { image: web, secrets: [s] } }\nsecrets: { s: { file: OUT/a.env } }"],
  ["compose.yaml", 'services: { a: { image: web, volumes: ["./link:/x:ro"] } }'],
  ["compose.yaml", 'services: { a: { image: web, volumes: ["./:/x:ro"] } }'],
  ["link.yaml", ""],
])("files outside of the checkout are not read: %s %s", async (name, text) => {
  const out = join(node.directory, "out");
  await Bun.write(join(out, "a.env"), "A=hidden");
  await Bun.write(join(out, "a.yaml"), "services: { a: { image: web } }");
  await push(text === "" ? {} : { [name]: text.replace("OUT", out) });
  symlinkSync(text === "" ? join(out, "a.yaml") : out, join(head.folder, text === "" ? name : "link"));
  expect(await look()).toMatchObject({
    outcome: "refused",
    faults: expect.arrayContaining([expect.stringMatching(/is outside the directory|is not empty/)]),
  });
  expect(await names()).toEqual([]);
});

test("a commit waits for a secret that it references, and a new version of the secret is not drift", async () => {
  await push({ "web.yaml": service("web", "env: { PASSWORD: { from: password } }") });
  expect(await look()).toMatchObject({ outcome: "refused", faults: [expect.stringContaining("password")] });
  await byHand("secret set password", "one");
  expect((await look()).outcome).toBe("applied");
  await byHand("secret set password --wait", "two");
  const declare = spyOn(client, "declare");
  expect(await look()).toMatchObject({ outcome: "applied", putBack: [] });
  expect(declare).not.toHaveBeenCalled();
});

test("the cause is logged again for each commit that is rejected for it", async () => {
  for (const _ of [1, 2]) {
    await push({ "web.yaml": service("web", "replicas: many") });
    await look();
  }
  expect(output.filter((line) => line.includes("web.yaml:1:"))).toHaveLength(2);
});

const pointer = "version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 9\n";
const compose = (name: string, more = ""): string => `services: { ${name}: { image: web, ${more} } }`;
/** Marks an empty folder, which is how git checks out a submodule. */
const submodule = "(submodule)";

/** Like `push`, but content that begins with `-> ` creates a symlink. */
async function pushTree(files: Readonly<Record<string, string>>): Promise<void> {
  const isSpecial = ([, text]: readonly [string, string]) => text === submodule || text.startsWith("-> ");
  await push(Object.fromEntries(Object.entries(files).filter((entry) => !isSpecial(entry))));
  for (const [name, text] of Object.entries(files).filter(isSpecial))
    if (text === submodule) mkdirSync(join(head.folder, name));
    else symlinkSync(text.slice(3), join(head.folder, name));
}

test("a commit is rejected if a deployment is in a skipped file, and a real removal is pruned", async () => {
  const web = { "prod/web.yaml": service("web") };
  await push({ ...web, "prod/db.yaml": service("db") });
  await look({ path: "prod" });
  const skipped: readonly (readonly [Record<string, string>, string])[] = [
    [{ "prod/.base/db.yaml": service("db") }, "prod/.base/db.yaml declares it"],
    [{ "prod/db.txt": service("db") }, "prod/db.txt declares it"],
    [{ "prod/db.yaml.j2": "name: db\nimage: {{ image }}:{% tag %}" }, "prod/db.yaml.j2 declares it"],
    [{ "prod/db.yaml.gpg": "\0" }, "not text"],
    [{ "prod/db.yaml": "" }, "no deployment in this file"],
    [{ "prod/db.yaml": pointer }, "Git LFS"],
    [{ "prod/.db.yaml": pointer }, "Git LFS"],
    [{ "prod/base": submodule }, "prod/base is a submodule"],
    [{ "prod/base": "-> ../gone" }, "prod/base is a broken link"],
    [{ "prod/db.yaml": "-> ../gone" }, "no file prod/db.yaml"],
    [{ "prod/base": `-> ${node.directory}` }, "out of the repository"],
    [{ "prod/db": "-> ../db.yaml", "db.yaml": service("db") }, "prod/db declares it"],
    [{ "prod/compose.yaml": compose("mail"), "prod/db.yaml": service("db") }, "prod/db.yaml declares it"],
    [
      { "prod/compose.yaml": compose("web"), "prod/docker-compose.yml": compose("db") },
      "docker-compose.yml declares it",
    ],
    [
      { "prod/compose.yaml": `include: [db.yaml]\n${compose("web")}`, "prod/db.yaml": "\n" },
      "prod/db.yaml is empty",
    ],
  ];
  for (const [files, cause] of skipped) {
    await pushTree({ ...web, ...files });
    expect(await look({ path: "prod" })).toMatchObject({
      outcome: "refused",
      faults: [expect.stringContaining(cause)],
    });
    expect(await names()).toEqual(["db", "web"]);
  }
  await push({
    ...web,
    "prod/README.md": `Example:\n\n    name: db\n    image: db\n\nSee: this: text`,
    "prod/.github/ci.yml": "name: db\njobs: { test: { services: { db: { image: db } } } }",
    "prod/logo.png": pointer,
    "old/db.yaml": service("db"),
  });
  await applied({ path: "prod" });
  expect(await names()).toEqual(["web"]);
});

test("a link to a folder is followed once, and a link to a parent folder is not", async () => {
  await pushTree({
    "prod/web.yaml": service("web"),
    "common/db.yaml": service("db"),
    "test/mail.yaml": service("mail"),
    ...{ "prod/base": "-> ../common", "prod/top": "-> ..", "common/prod": "-> ../prod" },
  });
  for (const path of ["prod", "prod,common"]) expect((await look({ path })).outcome).toBe("applied");
  expect(await names()).toEqual(["db", "web"]);
});

test("a service is kept if a profile disables it or its path is dropped", async () => {
  const files = (more: string) => ({
    "app/compose.yaml": `services: { web: { image: web }, db: { image: web, ${more} } }`,
    "jobs/mail.yaml": service("mail"),
  });
  await push(files(""));
  await look({ path: "app,jobs" });
  await push(files("profiles: [dev]"));
  expect((await look({ path: "app,jobs" })).notes).toContainEqual(expect.stringContaining("db is disabled"));
  expect(await look({ path: "app" })).toMatchObject({
    outcome: "refused",
    faults: [expect.stringContaining("mail")],
  });
  expect(await names()).toEqual(["db", "mail", "web"]);
});

test("each folder is a Compose project with its own variables and files", async () => {
  const project = (name: string, more = "") => ({
    [`${name}/.env`]: `DATABASE=${name}`,
    [`${name}/app.conf`]: name,
    [`${name}/compose.yaml`]: `${compose(name, `environment: [DATABASE], volumes: ["./app.conf:/app.conf:ro", ${more}]`)}\nvolumes: { data: }`,
  });
  const override = { "prod/more.yaml": "services: { wiki: { environment: { MODE: prod } } }" };
  await push({ ...project("blog"), ...project("wiki"), ...override });
  for (const path of ["blog,wiki,prod/more.yaml", "blog/compose.yaml,wiki/compose.yaml,prod/more.yaml"]) {
    expect((await look({ path })).outcome).toBe("applied");
    expect((await view("wiki")).spec.template.containers).toMatchObject([
      { env: { DATABASE: "wiki", MODE: "prod" }, files: [{ content: "wiki" }] },
    ]);
  }
  await push({ ...project("blog", "data:/data"), ...project("wiki", "data:/data") });
  expect((await look({ path: "blog,wiki" })).faults).toEqual([
    expect.stringContaining("both declare the volume shop/data"),
  ]);
  await push({ "blog/compose.yaml": compose("db"), "wiki/compose.yaml": compose("db") });
  expect((await look({ path: "blog,wiki" })).faults).toEqual([
    expect.stringContaining("both declare the deployment shop/db"),
  ]);
});

test("an override file is read through a link that leaves its folder, and a broken link is refused", async () => {
  await pushTree({
    "app/compose.yaml": compose("web"),
    "prod.yaml": "services: { web: { environment: { MODE: prod } } }",
    "app/compose.override.yaml": "-> ../prod.yaml",
  });
  await look({ path: "app" });
  expect((await view("web")).spec.template.containers[0]?.env).toEqual({ MODE: "prod" });
  await pushTree({ "app/compose.yaml": compose("web"), "app/compose.override.yaml": "-> ../prod.yaml" });
  expect((await look({ path: "app" })).faults).toEqual([
    expect.stringContaining("is a link that does not point to a file"),
  ]);
});

test("a commit is rejected if the repository lacks a value, and other notes appear in the status", async () => {
  const lacking: readonly (readonly [string, Record<string, string>, string])[] = [
    ['environment: { A: "${PASSWORD}" }', {}, "PASSWORD is not set"],
    ["environment: [PASSWORD]", {}, "PASSWORD is not set"],
    ["env_file: a.env", { "a.env": "PASSWORD" }, "PASSWORD is not set"],
    [
      "env_file: a.env",
      { "a.env": "URL=db://${PASSWORD}@db" },
      "a.env:1:1: the variable PASSWORD is not set",
    ],
    ['volumes: ["./a.conf:/a.conf:ro"]', { "a.conf": pointer }, "a.conf is stored in Git LFS"],
  ];
  for (const [fields, files, cause] of lacking) {
    await push({ "compose.yaml": compose("web", fields), ...files });
    expect(await look()).toMatchObject({ outcome: "refused", faults: [expect.stringContaining(cause)] });
  }
  await push({
    "compose.yaml": compose(
      "web",
      'environment: { A: "${PASSWORD:-}" }, env_file: [{ path: a.env, required: false }]',
    ),
  });
  expect((await look()).outcome).toBe("applied");
  await byHand("apply -f -", service("gitops"));
  expect((await node.muster("gitops -n shop")).out).toMatch(
    /^note: compose\.yaml:1:\d+: .*a\.env is not in the repository/m,
  );
});

test("a stored add-on with a token for http:// refuses to fetch", async () => {
  const running = { client, self, values: { repository: "http://example.org/a" }, signal, log() {} };
  await byHand("apply -f -", service("gitops"));
  await refusePlainToken(running);
  await byHand(
    "apply -f -",
    service("gitops", "files: [{ path: /run/secrets/token, secret: true, content: x }]"),
  );
  await expect(refusePlainToken(running)).rejects.toThrow(
    "refusing to send the token over unencrypted http://",
  );
});

test("a commit waits for an image that is pushed later, and the status says so", async () => {
  await push({ "web.yaml": "{ name: web, image: late }", "db.yaml": service("db") });
  expect(await look()).toMatchObject({
    outcome: "refused",
    faults: [expect.stringMatching(/there is no image late .*push the image/)],
  });
  expect(await names()).toEqual([]);
  node.world.registry.publish("late", node.world.registry.pull("web"));
  await applied();
  expect(await names()).toEqual(["db", "web"]);
});

test("a renamed deployment is deleted only after its replacement runs", async () => {
  using _unchecked = uncheckedImages();
  await push({ "front.yaml": service("front") });
  await look();
  await push({ "web.yaml": "{ name: web, image: misspelt }" });
  await look();
  await until("web", ({ replicas }) => replicas.some(({ message }) => message?.includes("misspelt")));
  expect(await look()).toMatchObject({
    outcome: "partly",
    faults: [expect.stringContaining("front will be deleted once")],
  });
  expect(await names()).toEqual(["front", "web"]);
  await push({ "web.yaml": service("web") });
  await applied();
  expect(await names()).toEqual(["web"]);
});

test("a rejected commit, a failed version and an unreachable repository are problems that clear automatically", async () => {
  const problems = (status: Status, laterMs = 0) =>
    problemsOf(self, status, Date.now() + laterMs).map(({ message }) => message);
  await push({ "web.yaml": service("web", "replicas: hunter2") });
  const refused = `commit ${head.commit.slice(0, 12)} was rejected`;
  expect(problems(await look())).toEqual([refused]);
  const unreachable = await look({}, () => Promise.reject(new Error("hunter2 has expired")));
  expect(problems(unreachable)).toEqual(["the repository cannot be fetched", refused]);
  await push({ "front.yaml": service("front") });
  expect(problems(await look())).toEqual([]);
  await push({ "web.yaml": service("web") });
  const waiting = await look();
  expect([problems(waiting), problems(waiting, 600_000)]).toEqual([
    [],
    [expect.stringContaining("only partly applied")],
  ]);
  await applied();
  await push({ "web.yaml": service("web", "entrypoint: [exit, 3]") });
  await look();
  await until("web", ({ rollout }) => rollout?.failure !== undefined);
  expect(problems(await look())).toEqual([expect.stringContaining("only partly applied")]);
});

const sitesOf = async (name: string) => claimsOfSpec((await view(name)).spec).map(({ site }) => site);

test("the volume of an image's VOLUME is not drift, and only a new version reads the image", async () => {
  const config = { entrypoint: ["/db"], command: [], env: [], workingDirectory: "/", user: "" };
  node.world.registry.publish("db", { ...config, volumes: ["/data"] });
  await push({ "db.yaml": "name: db\nimage: db" });
  await applied();
  expect((await view("db")).spec.template.containers[0]?.mounts).toMatchObject([{ volume: "own-data" }]);
  const [declare, summary] = [spyOn(client, "declare"), spyOn(node.agent.images, "summary")];
  await look();
  await push({ "db.yaml": "name: db\nimage: db" });
  await applied();
  expect([declare.mock.calls, summary.mock.calls]).toEqual([[], []]);
});

test("a host port inferred from the image is not drift and does not block pruning", async () => {
  node.world.registry.exposedPorts.set("web", ["8080/tcp"]);
  await push({ "web.yaml": service("web", "hosts: [a.test]"), "old.yaml": service("old") });
  await look();
  const [declare, imagePorts] = [spyOn(client, "declare"), spyOn(client, "imagePorts")];
  await look();
  expect([declare.mock.calls, imagePorts.mock.calls]).toEqual([[], []]);
  await push({
    "web.yaml": service("web", "hosts: [{ host: a.test, port: 81 }]"),
    "old.yaml": service("old"),
  });
  await look();
  await push({ "web.yaml": service("web", "hosts: [a.test]") });
  await applied();
  expect([await names(), await sitesOf("web")]).toMatchObject([["web"], [{ port: 8080 }]]);
});

test("a Traefik router without a port does not cause the commit to be rejected", async () => {
  const labels = ["traefik.http.routers.a.rule=Host(`a.test`)"];
  await push({
    "compose.yaml": JSON.stringify({
      services: { web: { image: "web", labels } },
      "x-muster-entrypoint-middlewares": "none",
    }),
  });
  const expected = {
    outcome: "applied",
    notes: expect.arrayContaining([expect.stringContaining("a.test is not routed")]),
  };
  expect(await look()).toMatchObject(expected);
  await byHand("delete web --yes --wait");
  expect(await look()).toMatchObject(expected);
  expect(await names()).toEqual(["web"]);
});

test("Traefik routers without the line about entrypoints are refused, and keep running as deployed", async () => {
  const services = {
    web: { image: "web", expose: [80], labels: ["traefik.http.routers.a.rule=Host(`a.test`)"] },
  };
  await push({ "compose.yaml": JSON.stringify({ services, "x-muster-entrypoint-middlewares": "none" }) });
  await applied();
  await push({ "compose.yaml": JSON.stringify({ services }) });
  expect(await look()).toMatchObject({
    outcome: "refused",
    faults: [expect.stringContaining("middlewares: none")],
  });
  expect(await sitesOf("web")).toMatchObject([{ host: "a.test" }]);
});

test("a host stays with its deployment in later rounds, until the new owner runs", async () => {
  await node.muster("run web -n muster --name entrance");
  const site = "ports: [80], hosts: [a.test]";
  await push({ "blue.yaml": service("blue", site) });
  await look();
  await until("blue", ({ running }) => running === 1);
  const blue = service("blue", "ports: [80]");
  using _unchecked = uncheckedImages();
  await push({ "blue.yaml": blue, "green.yaml": `{ name: green, image: misspelt, ${site} }` });
  await look();
  expect(await look()).toMatchObject({
    outcome: "partly",
    faults: ["blue keeps its host names until green runs"],
  });
  expect(await sitesOf("blue")).toMatchObject([{ host: "a.test" }]);
  await push({ "blue.yaml": blue, "green.yaml": service("green", site) });
  expect(await applied()).toMatchObject({ putBack: [] });
  expect(await sitesOf("blue")).toEqual([]);
});

const unquoted = "username=u,password=hunter2";
test.each([
  [
    "a.yaml",
    service(
      "a",
      `mounts: [{volume: v, target: /v, remote: {type: cifs, device: //nas/v, options: ${unquoted}}}]`,
    ),
  ],
  [
    "compose.yaml",
    `services: {a: {image: web, volumes: [v:/v]}}\nvolumes: {v: {driver_opts: {type: cifs, device: //nas/v, o: ${unquoted}}}}`,
  ],
])("unquoted mount options in %s are rejected without logging their password", async (name, text) => {
  await push({ [name]: text });
  const { faults } = await look();
  expect(output.join()).not.toContain("hunter2");
  expect(faults).toEqual([expect.stringContaining("mount options need quotes")]);
});

test.each([
  ["a.yaml", service("a", `mounts: [{volume: v, target: /v, remote: "${unquoted}"}]`)],
  [
    "compose.yaml",
    `services: {a: {image: web, volumes: [v:/v]}}\nvolumes: {v: {driver_opts: "${unquoted}"}}`,
  ],
])(
  "mount options in place of a map in %s are rejected without logging their password",
  async (name, text) => {
    await push({ [name]: text });
    const { faults } = await look();
    expect(output.join()).not.toContain("hunter2");
    expect(faults).toEqual([expect.stringMatching(/\.(remote|driver_opts): /)]);
  },
);
