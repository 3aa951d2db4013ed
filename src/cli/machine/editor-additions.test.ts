/**
 * Crosses the ways in which an editor's spec comes to run with the things by which an operator-only deployment is
 * reached, is trusted or finds its services. A new route fails the first test until it is classified here.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { round } from "../../addons/gitops/round.ts";
import { specOf as readManifest } from "../../manifest/manifest.ts";
import { defined } from "../../model/assert.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { undeclaredVersion } from "../../model/deployment/update-order.ts";
import { leastRole, rootCaller } from "../../model/permissions/caller.ts";
import { podApiNames } from "../../model/permissions/overlaps.ts";
import { endpoints } from "../../server/routes.ts";
import { buildAddonDeclaration, requireAddon } from "../addons/declaration.ts";

const node = await createMemoryNode();
const root = userAt(node, rootCaller);
const editor = userAt(node, {
  name: "ann",
  role: "editor",
  namespaces: ["shop", "safe", "blog", "org", "com"],
});
afterAll(async () => {
  await Promise.all([root, editor].map((user) => user.close()));
  await node.close();
});

interface Thing {
  /** The manifest's fields that take the thing. */
  readonly fields: Readonly<Record<string, unknown>>;
  readonly refusal: string;
  /** A name that only a new deployment can take. */
  readonly name?: string;
  readonly namespace?: string;
  /** Set if the thing is in the template, which a rollback restores. */
  readonly inTemplate?: true;
}

const leads = "leads to shop/admin";
const alias = (name: string, refusal: string, namespace = "shop"): Thing => ({
  fields: { aliases: [name] },
  refusal,
  namespace,
});
const site = (entry: object, refusal = "overlaps a host of shop/admin"): Thing => ({
  fields: { hosts: [{ host: "admin.example.org", port: 80, ...entry }] },
  refusal,
});
const sharedMount = { volume: "data", target: "/data", shared: true };
const things: Readonly<Record<string, Thing>> = {
  "the name": alias("admin", leads),
  "an alias": alias("panel", leads),
  "the name with its namespace": alias("admin.shop", leads),
  "a replica's name": alias("0.admin", leads),
  "an alias map": { fields: { aliases: [{ name: "admin", ports: ["80:8080"] }] }, refusal: leads },
  "a deployment named like an alias": { name: "panel", fields: {}, refusal: leads },
  "an outside name": alias("db.example.org", "hides another namespace's service or an external host"),
  "an outside name below an alias map": {
    fields: { aliases: [{ name: "org" }], hostname: "example" },
    refusal: "the name example.org has a dot",
    inTemplate: true,
  },
  "the backup repository": alias("store.example.org", "to the repository of safe/backup", "safe"),
  "a bucket of the backup repository": alias(
    "files.store.example.org",
    "to the repository of safe/backup",
    "safe",
  ),
  "the backup repository from the namespace org": alias("store.example", "would hide the repository", "org"),
  "the Git server from the new namespace com": {
    namespace: "com",
    name: "git",
    fields: {},
    refusal: "would hide the repository",
  },
  ...Object.fromEntries(
    podApiNames.map((name) => [name, alias(name, "reserved for the add-on pod-api", "blog")]),
  ),
  "an exact path": site({ path: "/", exact: true }),
  "a path without the verifier": site({ path: "/open" }),
  "the host in another spelling": site({ host: "Admin.Example.org.", path: "/x" }),
  "a TLS port": site({ protocol: "tls", listen: 9443 }),
  "a wildcard over the host": site({ host: "*.example.org" }),
  "a host under the wildcard": site({ host: "a.tools.example.org" }),
  "the host from another namespace": {
    ...site({}, "belongs to a deployment of another namespace"),
    namespace: "blog",
  },
  "a host under the wildcard from another namespace": {
    ...site({ host: "a.tools.example.org" }, "belongs to a deployment of another namespace"),
    namespace: "blog",
  },
  "a published port": {
    namespace: "blog",
    fields: { ports: ["8081:80"] },
    refusal: "8081/tcp",
    inTemplate: true,
  },
  "a floating IP": { fields: { network: "host" }, refusal: "only an operator", inTemplate: true },
  "a name in allow": { name: "friend", fields: {}, refusal: "in the field allow of shop/admin" },
  "a name in after": { name: "migrate", fields: {}, refusal: "in the field after of shop/later" },
  "after, in another team's namespace": { fields: { after: { "bank/db": "ready" } }, refusal: "bank" },
  "a shared volume": {
    fields: { mounts: [sharedMount] },
    refusal: "is mounted by shop/admin",
    inTemplate: true,
  },
  "a missing verifier": { name: "gate", fields: {}, refusal: "authenticates the visitors of" },
  "a missing verifier in another namespace": {
    namespace: "blog",
    name: "gate",
    fields: {},
    refusal: "authenticates the visitors of",
  },
  "the name of a verifier": alias("sso", "leads to shop/sso"),
  "the host of a verifier": site({ host: "sso.example.net", path: "/x" }, "overlaps a host of shop/sso"),
};

const apply = (user: User, manifest: object, flags = "") =>
  user.muster(`apply -f -${flags}`, JSON.stringify(manifest));
async function applied(user: User, manifest: object, flags = ""): Promise<string> {
  const { code, errors } = await apply(user, manifest, flags);
  expect(code, errors).toBe(0);
  return errors;
}
const inShop = (name: string, fields: object = {}) => ({ namespace: "shop", name, image: "web", ...fields });
const key = (name: string) => ({ namespace: "shop", name });

beforeAll(async () => {
  const guarded = (host: string, service: string) => ({ host, port: 80, auth: { service, port: 4180 } });
  for (const name of ["login", "sessions"]) await root.muster(`secret set ${name} -n shop`, "one");
  const secretFile = (from: string) => [{ path: "/run/key", from }];
  await applied(
    root,
    inShop("sso", { hosts: [{ host: "sso.example.net", port: 80 }], files: secretFile("sessions") }),
    " --wait",
  );
  const hosts = [
    guarded("admin.example.org", "sso"),
    guarded("*.tools.example.org", "gate"),
    guarded("b.test", "blog/gate"),
  ];
  const reach = { aliases: ["panel"], private: true, allow: ["shop/friend"], ports: ["8081:80"], hosts };
  await applied(
    root,
    inShop("admin", { privileged: true, ...reach, mounts: [sharedMount], files: secretFile("login") }),
    " --wait",
  );
  await applied(root, inShop("later", { api: "self", after: { migrate: "ready" } }));
  await applied(root, {
    ...{ namespace: "safe", name: "backup", image: "web", api: "fleet", replicas: 0 },
    ...{ labels: { "muster.program": "backup" }, command: ["repository=s3:https://store.example.org/files"] },
  });
  await applied(root, {
    ...{ namespace: "safe", name: "sync", image: "web", api: "namespace", replicas: 0 },
    ...{ labels: { "muster.program": "gitops" }, command: ["repository=https://git.com/team/site.git"] },
  });
  await root.muster("namespace quota shop --wildcards *.example.org");
  for (const namespace of ["shop", "safe", "blog", "org"])
    await applied(editor, { namespace, name: "web", image: "web" });
  await waitFor("the routes are known", () => node.agent.watch.operatorRoutes().length > 0);
});

let count = 0;
/** Returns the manifest with and without the thing. */
function manifestsOf({ fields, namespace = "shop", name }: Thing, ownName = `app-${count++}`) {
  const plain = { namespace, name: name ?? ownName, image: "web", replicas: 0 };
  return { plain, taking: { ...plain, ...fields } };
}

function specOf(manifest: object): DeploymentSpec {
  // The YAML reader delivers every scalar as text.
  const value: unknown = JSON.parse(JSON.stringify(manifest), (_, one) =>
    typeof one === "object" ? one : String(one),
  );
  const read = readManifest({ value, place: () => ({ file: "-", line: 1, column: 1 }) }, "shop");
  if (!read.ok) throw new Error(JSON.stringify(read.error));
  return read.value;
}

const errorOf = (request: Promise<unknown>): Promise<string> =>
  request.then(
    () => "accepted",
    (error: Error) => error.message,
  );
const declare = (spec: DeploymentSpec, options = {}) =>
  errorOf(editor.client.declare(spec, { createOnly: false, ...options }));
const newSpec = (thing: Thing): DeploymentSpec => specOf(manifestsOf(thing).taking);

/** An operator gives the deployment the thing, and takes it away again. The editor then tries to go back. */
async function afterRemoval(
  thing: Thing,
  goBack: (spec: DeploymentSpec) => Promise<string>,
): Promise<string> {
  const { plain, taking } = manifestsOf(thing);
  const application = plain.name;
  await applied(root, { ...taking, application });
  const kept = thing.inTemplate ? { aliases: thing.fields["aliases"] } : {};
  await applied(root, { ...plain, ...kept, application, env: { V: "2" } });
  const { spec } = await root.client.inspect(plain);
  const error = await goBack(spec);
  expect((await root.client.inspect(plain)).spec).toEqual(spec);
  await root.client.delete(plain);
  return error;
}

interface Way {
  readonly route?: string;
  readonly canTake?: (thing: Thing) => boolean;
  /** Returns the error message. */
  attempt(thing: Thing): Promise<string>;
}

const hasAnyName = ({ name }: Thing): boolean => name === undefined;
/** Not even an operator can give a deployment the port of another. */
const canBeGiven = (thing: Thing): boolean => hasAnyName(thing) && thing.fields["ports"] === undefined;
const isRestored = (thing: Thing): boolean => canBeGiven(thing) && thing.inTemplate === true;
const ways: Readonly<Record<string, Way>> = {
  "a new, stopped deployment": { route: "PUT …", attempt: (thing) => declare(newSpec(thing)) },
  "an update": { canTake: hasAnyName, attempt: (thing) => declare(specOf(manifestsOf(thing, "web").taking)) },
  "an update that would be held": {
    canTake: hasAnyName,
    attempt(thing) {
      const spec = specOf({
        after: { absent: "ready" },
        ...manifestsOf(thing, "web").taking,
        env: { V: "2" },
      });
      return declare(spec, {
        afterVersions: { [Object.keys(spec.after ?? {}).join()]: undeclaredVersion },
      });
    },
  },
  "run --from": {
    attempt(thing) {
      const { template, ...spec } = newSpec(thing);
      return declare({
        ...spec,
        replicas: 1,
        template: { ...template, restart: "never", oneOff: { from: "web" } },
      });
    },
  },
  "a dry run": { route: "POST …/dry-run", attempt: (thing) => errorOf(editor.client.dryRun(newSpec(thing))) },
  sealing: { route: "POST …/sealed", attempt: (thing) => errorOf(editor.client.sealed(newSpec(thing))) },
  apply: { attempt: async (thing) => (await apply(editor, manifestsOf(thing).taking)).errors },
  "an operator who acts for an editor": {
    attempt(thing) {
      const spec = newSpec(thing);
      return errorOf(root.client.asEditorOf(spec.namespace).declare(spec, { createOnly: true }));
    },
  },
  GitOps: {
    async attempt(thing) {
      const { taking } = manifestsOf(thing);
      const head = {
        commit: `c${count}`,
        subject: "change",
        folder: join(node.directory, `commit-${count}`),
      };
      await Bun.write(join(head.folder, "all.yaml"), JSON.stringify(taking));
      const self = { namespace: taking.namespace, name: "gitops" };
      const { signal } = new AbortController();
      const status = await round(
        { client: editor.client, self, values: {}, signal, log: () => {} },
        async () => head,
      );
      return status.faults.join();
    },
  },
  "a rollback": {
    route: "POST …/rollout",
    canTake: isRestored,
    attempt: (thing) =>
      afterRemoval(thing, (spec) => errorOf(editor.client.steer(spec, { kind: "undo", to: 1 }))),
  },
  "a rollback's dry run": {
    route: "POST …/rollout/dry-run",
    canTake: isRestored,
    attempt: (thing) => afterRemoval(thing, (spec) => errorOf(editor.client.dryRunRollback(spec, 1))),
  },
  "the undo of a release": {
    canTake: canBeGiven,
    attempt: (thing) =>
      afterRemoval(
        thing,
        async ({ namespace, name }) =>
          (await editor.muster(`rollout undo --application ${name} -n ${namespace}`)).errors,
      ),
  },
  "a document's alias": {
    route: "PUT /v1/documents/:namespace/:name",
    canTake: ({ fields }) => ["admin", "panel"].includes(String(fields["aliases"])),
    attempt: ({ fields }) =>
      errorOf(
        editor.client.documents.put({
          ...key("note"),
          content: "",
          alias: `${String(fields["aliases"])}=other.test`,
        }),
      ),
  },
};

/** The requests that run only the active spec. That spec has passed the check, or an operator has applied it. */
const activeSpecRoutes = ["PUT …/scale", "POST …/restart", "POST …/recovery", "POST …/runs"];
/** The requests that change what a deployment reads, and have their own tests below or in server/permissions. */
const contentRoutes = [
  ...["secrets", "configs"].flatMap((kind) => [
    `PUT /v1/${kind}/:namespace`,
    `POST /v1/${kind}/:namespace/undo`,
    `DELETE /v1/${kind}/:namespace`,
  ]),
  "PUT …/files",
  "DELETE …",
  "DELETE /v1/documents/:namespace/:name",
  ...["PUT", "DELETE"].map((method) => `${method} /v1/stores/:namespace/:name/values/:key`),
  ...["POST", "DELETE"].map((method) => `${method} /v1/stores/:namespace/:name/locks/:lock`),
  "DELETE /v1/stores/:namespace/:name",
  "POST /v1/stores/:namespace/:name/recovery",
];
/** Restores, clones, imports, moves and removals change data and no spec, so they can take only volumes. */
const dataRoutes = [
  ...["DELETE …/data", "POST …/data/dry-run", "POST …/copies/verify", "POST …/copies/keep"],
  ...["", "/old", "/replicated", "/moves", "/snapshots", "/snapshots/operations"].map(
    (path) => `DELETE /v1/volumes${path}`,
  ),
  ...["/moves", "/snapshots", "/snapshots/restores", "/snapshots/imports"].map(
    (path) => `POST /v1/volumes${path}`,
  ),
  "PUT /v1/volumes/snapshots/archive",
];
const routesThatStartNothing = [
  ...["POST …/runs/end", "POST /v1/images/tags", "POST /v1/namespaces/:namespace/quota-plan"],
  ...[
    "POST /v1/watch",
    "POST /v1/watch/ack",
    "POST /v1/watch/took",
    "PUT /v1/self/problems",
    "PUT /v1/self/gauges",
    "POST /v1/self/traffic",
  ],
];

test("every write that an editor may send is classified", () => {
  const routes = endpoints
    .filter(({ method, needs }) => method !== "GET" && leastRole[needs] !== "operator")
    .map(({ method, path }) => `${method} ${path.replace("/v1/deployments/:namespace/:name", "…")}`);
  const checked = Object.values(ways).flatMap(({ route }) => route ?? []);
  const classified = [
    ...checked,
    ...activeSpecRoutes,
    ...contentRoutes,
    ...dataRoutes,
    ...routesThatStartNothing,
  ];
  expect(routes.toSorted()).toEqual(classified.toSorted());
});

describe.each(Object.entries(ways))("%s", (_, way) => {
  const taken = Object.entries(things).filter(([, thing]) => way.canTake?.(thing) ?? true);
  test.each(taken)("cannot take %s", async (_name, thing) => {
    expect(await way.attempt(thing)).toContain(thing.refusal);
  });
});

test.each(activeSpecRoutes)("%s is refused for an operator-only deployment", async (route) => {
  const [method = "", path = ""] = route.split(" …");
  const body = { "/scale": '{"replicas":2}', "/recovery": "{}" }[path] ?? null;
  const job = inShop("chore", { privileged: true, job: { schedule: "@yearly" } });
  await applied(root, job);
  const response = await fetch(`http://muster/v1/deployments/shop/chore${path}`, {
    unix: editor.socketPath,
    method,
    body,
  });
  expect(response.status, await response.text()).toBe(403);
});

describe("the data of an operator-only deployment", () => {
  beforeAll(async () => {
    const mounts = ["own:/own", { ...sharedMount, volume: "files" }];
    await applied(root, inShop("vault", { privileged: true, mounts }), " --wait");
    await applied(editor, inShop("notes", { mounts: ["own:/own"] }), " --wait");
    for (const data of ["vault", "files", "notes"])
      expect(await root.muster(`volume snapshot ${data} --name old -n shop`)).toMatchObject({ code: 0 });
    await root.muster("stop vault -n shop --wait");
  });
  const commands = (data: string) => [
    `restore ${data}@old`,
    `clone notes@old ${data} --replace`,
    `clone ${data}@old copy`,
    `rm ${data}@old`,
  ];
  test.each([...["vault", "files"].flatMap(commands), "rm vault/own --yes", "rm files --yes"])(
    "is safe from an editor's volume %s",
    async (words) => {
      const { errors } = await editor.muster(`volume ${words} -n shop --json`);
      expect(JSON.parse(errors).problem.code, errors).toBe("forbidden");
    },
  );
});

test("an editor keeps all that an operator has shared, but cannot change it", async () => {
  const hosts = [
    { host: "admin.example.org", path: "/shop", port: 80, auth: { service: "sso", port: 4180 } },
  ];
  const shared = inShop("partner", { aliases: ["panel", "db.example.org"], hosts, mounts: [sharedMount] });
  await applied(root, shared, " --wait");
  await applied(editor, { ...shared, env: { V: "2" }, hosts: [{ ...hosts[0], port: 8080 }] }, " --wait");
  for (const command of [
    "stop partner",
    "scale partner 2",
    "restart partner",
    "rollout pause partner",
    "rollout resume partner",
    "rollout undo partner",
    "run --from partner --entrypoint exit -- 0",
  ])
    expect(await editor.muster(`-n shop ${command}`), command).toMatchObject({ code: 0 });
  const unprotected = { ...shared, hosts: [{ ...hosts[0], auth: undefined }] };
  expect((await apply(editor, unprotected)).errors).toContain("overlaps a host of shop/admin");
  await applied(editor, inShop("partner"));
  expect((await apply(editor, shared)).errors).toContain("ask an operator to apply it once");
});

test("an editor may use other names and hosts, and read a shared volume", async () => {
  await applied(
    editor,
    inShop("free", {
      aliases: ["db"],
      hosts: [{ host: "shop.example.org", port: 80 }],
      mounts: [{ ...sharedMount, readOnly: true }],
    }),
  );
  await applied(editor, { namespace: "safe", name: "free", image: "web", aliases: ["db.example.org"] });
});

test("an editor can add a path to a host that the namespace had before another namespace's operator", async () => {
  const using = (name: string, host: string, path: string) => ({
    ...inShop(name, { hosts: [{ host, path, port: 80 }] }),
    namespace: "blog",
  });
  await applied(editor, using("pages", "blog.sites.test", "/"));
  await applied(root, inShop("sites", { privileged: true, hosts: [{ host: "*.sites.test", port: 80 }] }));
  await waitFor("the wildcard is known", async () =>
    (await errorOf(editor.client.dryRun(specOf(using("feed", "new.sites.test", "/"))))).includes("belongs"),
  );
  await applied(editor, using("feed", "blog.sites.test", "/feed"));
});

test("an editor cannot replace or delete the certificate of an operator-only deployment", async () => {
  const document = { ...key("tls"), content: "one" };
  await root.client.documents.put(document);
  const hosts = [{ host: "secure.test", port: 80, certificate: `tls@${"1".repeat(32)}` }];
  await applied(root, inShop("secure", { privileged: true, hosts }));
  const { documents } = editor.client;
  expect(await errorOf(documents.put({ ...document, content: "two" }))).toContain("configures shop/secure");
  expect(await errorOf(documents.delete(key("tls")))).toContain("configures shop/secure");
});

test("a backup add-on's keys reserve only the hosts that they name, also after a change of another parameter", async () => {
  const self = { namespace: "blog", name: "backup" };
  const keys = "AWS_ACCESS_KEY_ID=id\nHTTPS_PROXY=http://ann:hidden@Proxy.test:3128\nHTTP_PROXY=squid:3128";
  const values = { repository: "s3:https://s3.test/blog", password: "example", keys };
  const specFor = (typed: Record<string, string>, before?: DeploymentSpec) =>
    defined(buildAddonDeclaration(requireAddon("backup"), self, typed, before).declarations[0], "a spec")
      .spec;
  const spec = { ...specFor({ keep: "3" }, specFor(values)), replicas: 0 };
  expect(JSON.stringify(spec.template.labels)).not.toContain("hidden");
  await root.client.declare(spec, { createOnly: true });
  const dryRun = (name: string) => errorOf(editor.client.dryRun(newSpec(alias(name, "", "blog"))));
  for (const name of ["proxy.test", "squid"])
    expect(await dryRun(name)).toContain("repository of blog/backup");
  expect(await dryRun("web.local")).toBe("accepted");
  await root.client.delete(self);
});

test("an editor can restart and scale a verifier, but cannot change, enter or delete it", async () => {
  const { spec } = await editor.client.inspect(key("sso"));
  expect(await declare({ ...spec, replicas: 2 })).toBe("accepted");
  expect(await editor.muster("restart sso -n shop")).toMatchObject({ code: 0 });
  const pins = [{ image: "web", digest: `sha256:${"1".repeat(64)}`, origin: "registry" } as const];
  await editor.client.declare(spec, { createOnly: false, pins });
  expect(JSON.stringify(await editor.client.inspect(spec))).not.toContain("1".repeat(64));
  const refusal = "shop/sso authenticates the visitors";
  expect((await apply(editor, inShop("sso", { env: { V: "2" } }))).errors).toContain(refusal);
  for (const command of [
    "delete sso --yes",
    "rollout undo sso",
    "exec sso -- true",
    "run --from sso -- true",
    "secret set sessions",
  ])
    expect((await editor.muster(`-n shop ${command}`, "two")).errors, command).toContain(refusal);
});

test("an editor cannot write the secrets, store and Leases of an operator-only deployment", async () => {
  expect((await editor.muster("secret set login -n shop", "two")).errors).toContain("only an operator");
  expect(await errorOf(editor.client.stores.put(key("later"), "key", "value"))).toContain(
    "belongs to the program shop/later",
  );
  await root.client.stores.put(key("pod-api"), "owner.leader", "admin");
  expect(await errorOf(editor.client.stores.put(key("pod-api"), "shared.leader", "value"))).toContain(
    "in use by shop/admin",
  );
});

describe("an operator who comes second", () => {
  const inBlog = (name: string, fields: object) => ({ ...inShop(name, fields), namespace: "blog" });

  // The grant of blog would be refused for the verifier blog/gate.
  beforeAll(async () => {
    await root.muster("delete shop/admin --yes --wait");
    expect(await root.muster("access add ann --role editor -n blog")).toMatchObject({ code: 0 });
  });
  const refusal = async (manifest: object): Promise<string> => {
    const { code, errors } = await apply(root, manifest);
    expect(code, errors).toBe(1);
    return errors;
  };

  test("is refused each name, host and volume that an editor holds, unless both are in one apply", async () => {
    const hosts = [{ host: "c.test", path: "/x", port: 80 }];
    const first = inBlog("first", { hosts, mounts: [sharedMount], aliases: ["taken"] });
    await applied(editor, first);
    await editor.client.documents.put({
      namespace: "blog",
      name: "note",
      content: "",
      alias: "other=a.test",
    });
    const second = (fields: object) => inBlog("second", { privileged: true, ...fields });
    const all = { aliases: ["taken"], hosts: [{ host: "c.test", port: 80 }], mounts: [sharedMount] };
    for (const [field, value] of Object.entries(all)) {
      const spec = specOf(second({ [field]: value }));
      for (const error of [
        await refusal(second({ [field]: value })),
        await errorOf(root.client.declare(spec, { createOnly: true })),
      ])
        expect(error).toContain("but blog/first, which editors can change");
    }
    expect(await refusal(second({ aliases: ["other"] }))).toContain("the document blog/note");
    expect(await refusal({ ...second({ hosts }), namespace: "other" })).toContain("but blog/first");
    const both = [first, second(all)].map((one) => JSON.stringify(one)).join("\n---\n");
    expect(await root.muster("apply -f -", both)).toMatchObject({ code: 0 });
    await applied(root, second({ ...all, aliases: ["taken", "free"], env: { V: "2" } }));
  });

  test("is not refused in a namespace without editors", async () => {
    await applied(root, { ...inBlog("first", { aliases: ["second"] }), namespace: "own" });
    await applied(root, { ...inBlog("second", { privileged: true }), namespace: "own" });
  });

  test("is refused what an editor's held update has, and owns the hosts and volumes in a held update", async () => {
    const hold = async (user: User, name: string, fields: object) => {
      const spec = specOf(inBlog(name, { ...fields, after: { absent: "ready" }, env: { V: "2" } }));
      await applied(user, inBlog(name, {}), " --wait");
      await user.client.declare(spec, {
        createOnly: false,
        afterVersions: { "blog/absent": undeclaredVersion },
      });
      expect(await user.client.inspect(spec)).toHaveProperty("heldUpdate");
    };
    const mounting = (volume: string) => ({ mounts: [{ ...sharedMount, volume }] });
    await hold(editor, "waiting", { aliases: ["third"], ...mounting("third") });
    expect(await refusal(inBlog("third", { privileged: true }))).toContain(
      "blog/waiting, which editors can change, already has it",
    );
    expect(await refusal(inBlog("mounter", { privileged: true, ...mounting("third") }))).toContain(
      "blog/waiting, which editors can change, already writes it",
    );
    const hosts = [{ host: "d.test", port: 80 }];
    await hold(root, "fourth", { privileged: true, hosts, ...mounting("fourth") });
    expect((await apply(editor, inBlog("web", mounting("fourth")))).errors).toContain(
      "mounted by blog/fourth",
    );
    expect((await apply(editor, inBlog("web", { hosts: [{ host: "d.test", port: 80 }] }))).errors).toContain(
      "overlaps a host of blog/fourth",
    );
  });

  test("is refused a volume that an editor's unfinished update can still return to", async () => {
    const mounts = [{ ...sharedMount, volume: "drafts" }];
    await applied(editor, inBlog("writer", { mounts }), " --wait");
    await applied(editor, inBlog("writer", { env: { V: "2" } }));
    await editor.muster("rollout pause writer -n blog");
    expect(await refusal(inBlog("archive", { privileged: true, mounts }))).toContain(
      "blog/writer, which editors can change, already writes it",
    );
  });

  test("cannot add the pod API while an editor's deployment has one of its names", async () => {
    await applied(root, inBlog("old", { aliases: ["kubernetes.default.svc"] }));
    expect(await root.muster("add pod-api -n blog --no-wait")).toMatchObject({
      code: 1,
      errors: expect.stringContaining("the name kubernetes.default.svc leads to blog/pod-api, but blog/old"),
    });
    await root.muster("delete blog/old --yes --wait");
  });

  test("is refused by run, and cannot add a backup whose repository an editor's alias hides", async () => {
    await applied(root, inBlog("stand-in", { aliases: ["sixth", "store.test"] }));
    const { errors } = await root.muster("run -n blog --name sixth --privileged web");
    expect(errors).toContain("the name sixth leads to blog/sixth, but blog/stand-in");
    const add = "add backup -n blog --no-wait repository=rest:http://store.test:8000/ password=-";
    expect((await root.muster(add, "example")).errors).toContain(
      "the name store.test gets the connections to the repository of blog/backup, but blog/stand-in",
    );
  });
});
