/** Tests the commands that bring a backup back, against an in-memory node and a fake repository. */
import { afterAll, expect, spyOn, test } from "bun:test";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { readLineage } from "../../../addons/backup/lineage.ts";
import * as container from "../../../addons/backup/restic/container.ts";
import { DamagedBackup, Repository, type Backup } from "../../../addons/backup/restic/repository.ts";
import { unknownDataNode } from "../../../model/storage/unknown-data-node.ts";
import { withRestoreMarkers } from "../../../backup/restore-markers.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import type { DataRef } from "../../../model/storage/snapshot.ts";

const node = await createMemoryNode();
const client = new MusterClient(node.socketPath);
const { volumes: disk } = node.world.node(1);
/** Newest first. Each volume has the file `file`, whose content is the backup's ID. */
const backups: Backup[] = [];
const damaged = new Set<string>();

const fake = spyOn(container, "withRepository").mockImplementation((_client, _access, options, work) => {
  const repository = new Repository(() => Promise.reject(new Error("no restic")), "/data", options);
  repository.open = async () => false;
  repository.list = async (namespace) => backups.filter(({ of }) => of.namespace === namespace);
  repository.restore = async ({ id, volumes }, { skipDamaged } = {}) => {
    if (damaged.has(id) && skipDamaged !== true) throw new DamagedBackup(["data/photo"], true);
    const draft = await waitFor("the import", () => disk.snapshots.get(options.snapshot?.id ?? ""));
    for (const volume of volumes) draft.volumes.set(volume, new Map([["file", id]]));
    return damaged.has(id) ? ["data/photo"] : [];
  };
  return work(repository);
});
afterAll(() => node.close().finally(() => fake.mockRestore()));

const shared = (volume: string): string => `{volume: ${volume}, target: /${volume}, shared: true}`;
const service = (name: string, mounts = "'data:/data'", fields = ""): string =>
  `{name: ${name}, image: web, mounts: [${mounts}], ${fields}}`;
const newId = (): string => crypto.randomUUID().replaceAll("-", "").slice(0, 16);

/** Returns the helpers for one namespace, which has a backup add-on. */
async function setUp(namespace: string, manifests: readonly string[]) {
  const attempt = (words: string, input?: string) => node.muster(`-n ${namespace} ${words}`, input);
  async function run(words: string, code = 0, input?: string): Promise<string> {
    const result = await attempt(words, input);
    expect(result).toMatchObject({ code });
    return result.out + result.errors;
  }
  const apply = (...texts: readonly string[]) => run("apply -f - --wait", 0, texts.join("\n---\n"));
  const listed = async (name: string | undefined, volume: string) =>
    (await client.allVolumes({})).nodes
      .flatMap(({ volumes }) => volumes)
      .find((one) => one.namespace === namespace && one.name === name && one.volume === volume);
  const install = "add backup repository=rest:http://backups.test/ password=x";
  if (manifests.length > 0) await apply(...manifests);
  await run(install);
  const lineage = await readLineage(client, { namespace, name: "backup" });
  return {
    run,
    apply,
    install,
    identityOf: async (name: string | undefined, volume = "data") => (await listed(name, volume))?.identity,
    async contentOf(name: string | undefined, volume = "data", inNamespace = namespace) {
      const owners = (await disk.owners()).map(({ owner }) => owner);
      return owners
        .filter((owner) => owner.namespace === inNamespace && owner.name === name)
        .map(({ deployment }) => disk.files(deployment, volume)?.get("file"))
        .find((content) => content !== undefined);
    },
    /** Adds a backup with the present identities, and returns its ID. */
    async backUp(data: Omit<DataRef, "namespace">, fields: Partial<Backup> = {}): Promise<string> {
      const { volumes = [data.volume ?? "data"], sharedVolumes = data.volume === undefined ? [] : volumes } =
        fields;
      const identities: Record<string, string> = {};
      for (const volume of volumes)
        identities[volume] =
          (await listed(sharedVolumes.includes(volume) ? undefined : data.name, volume))?.identity ??
          Bun.SHA1.hash(`${sharedVolumes.includes(volume) || data.name}/${volume}`, "hex").slice(0, 16);
      const of = { namespace, ...data, ...(data.name !== undefined && { replica: 0 }) };
      const place = { addOn: "backup", lineage, node: "n1", order: backups.length, abandonments: [] };
      const backup = { id: newId(), of, atMs: 0, bytes: 1, volumes, sharedVolumes, identities, ...place };
      backups.unshift({ ...backup, isComplete: true, ...fields });
      return fields.id ?? backup.id;
    },
    /** Declares deployments as a restored fleet does, so that they wait for their data. */
    async declareLost(...texts: readonly string[]): Promise<void> {
      for (const text of texts) {
        expect(
          await node.muster(`apply -f - -n ${namespace}-model`, text.replace(/}$/, "replicas: 0}")),
        ).toMatchObject({ code: 0 });
        const { spec } = await client.inspect({
          namespace: `${namespace}-model`,
          name: /name: (\w+)/.exec(text)?.[1] ?? "",
        });
        const dataNodes = [{ replica: 0, node: unknownDataNode }];
        await node.agent.deployments.restore({
          epoch: 1,
          spec: { ...spec, namespace, replicas: 1 },
          dataNodes,
        });
      }
    },
  };
}

test("latest refuses for a volume that has started empty again, until the user has chosen", async () => {
  const { run, apply, backUp, contentOf, identityOf } = await setUp("again", [service("db")]);
  const [good, identity] = [await backUp({ name: "db" }, { isConfirmed: true }), await identityOf("db")];
  await run("delete db --yes --wait");
  await run("volume rm db/data --yes");
  expect(await run("volume restore db --backup latest", 1)).toContain(`db --backup ${good.slice(0, 8)}`);
  expect(await run("volume restore --all --backup latest")).not.toContain("no data is missing");
  await apply(service("db"));
  expect(await run("volume restore db --backup latest", 1)).toContain(good.slice(0, 8));
  await backUp({ name: "db" });
  for (const words of ["restore db", "restore --all", "clone db copy"])
    expect(await run(`volume ${words} --backup latest`, 1)).toContain(good.slice(0, 8));
  expect(await run("volume ls --backups")).toMatch(new RegExp(`${good.slice(0, 8)}.*this one.*earlier data`));
  expect(JSON.parse(await run("volume ls --backups --json"))).toMatchObject([
    { isOtherData: true, isOwnInstallation: true, identities: { data: identity } },
    { isOtherData: false },
  ]);
  await run(`volume restore db --backup ${good}`);
  expect(await identityOf("db")).toBe(identity);
  await run("volume restore db --backup latest");
  expect(await contentOf("db")).toBe(good);
  expect(await run("volume restore --all --backup latest")).toContain("no data is missing");
});

test("an ID restores into any target whose volumes fit, as a fork", async () => {
  const manifests = [service("db"), service("store", "'files:/f'"), service("pair", "'a:/a', 'b:/b'")];
  const { run, backUp, contentOf, identityOf } = await setUp("fit", manifests);
  const id = await backUp({ name: "db" }, { id: "aaaaaaaa01" });
  await backUp({ name: "db" }, { id: "aaaaaaaa02" });
  expect(await run("volume restore db --backup aaaaaaaa", 2)).toContain("is the start of 2 IDs");
  expect(await run(`volume restore pair --backup ${id}`, 1)).toContain("but fit/pair has a and b");
  expect(await run(`volume restore volume:typo --backup ${id}`, 1)).toContain("no deployment has");
  expect(await run(`volume restore store --backup ${id}`)).toContain("aaaaaaaa of fit/db");
  expect(await contentOf("store", "files")).toBe(id);
  expect(await identityOf("store", "files")).not.toBe(await identityOf("db"));
});

test("a clone of a backup leaves its source alone, and needs neither side to be declared", async () => {
  const manifests = [service("db", shared("data")), service("reader", shared("data")), service("side")];
  const { run, backUp, contentOf, identityOf } = await setUp("clone", manifests);
  const [id, other] = [await backUp({ volume: "data" }), await backUp({ name: "gone" })];
  const identity = await identityOf(undefined);
  expect(await run("volume clone db reader --backup latest --replace", 1)).toContain(
    "never changes its source",
  );
  expect(await run("volume clone db side --backup latest", 1)).toContain("add --replace");
  expect(await run(`volume clone db side --backup ${other} --replace`, 1)).toContain("is not a backup of");
  expect(await run("volume clone db new --backup latest --path data/../x", 2)).toContain("--path must be");
  for (const words of ["db side --replace", "db new", "db elsewhere/db", "gone back"])
    await run(`volume clone ${words} --backup latest`);
  expect([
    await contentOf("side"),
    await contentOf("new"),
    await contentOf("db", "data", "elsewhere"),
    await contentOf("back"),
    await contentOf(undefined),
  ]).toEqual([id, id, id, other, undefined]);
  expect(await identityOf(undefined)).toBe(identity);
  expect(new Set([identity, await identityOf("side"), await identityOf("new")]).size).toBe(3);
});

test("a backup of operator-only data goes to no target that editors can read", async () => {
  const { run, backUp } = await setUp("secret", [service("db", undefined, "api: fleet"), service("side")]);
  const id = await backUp({ name: "db" });
  await backUp({ name: "gone" });
  await client.grantAccess({ name: "bob", role: "editor", namespaces: ["secret"] });
  for (const words of ["clone db side --replace", "clone db new", "restore side"])
    expect(await run(`volume ${words} --backup ${id}`, 1)).toContain("the editors of secret (bob)");
  await run("volume clone db closed/db --backup latest");
  expect(await run("volume clone gone back --backup latest")).toContain("can read secret/back");
});

test("a damaged backup restores only with consent, and the command names the files", async () => {
  const { run, backUp, contentOf } = await setUp("damage", [service("db")]);
  const [earlier, last] = [await backUp({ name: "db" }), await backUp({ name: "db" })];
  damaged.add(last);
  expect(await run("volume restore db --backup latest", 1)).toMatch(
    new RegExp(`data/photo.*\\n.*--skip-damaged.*${earlier.slice(0, 8)}`),
  );
  expect(await contentOf("db")).toBeUndefined();
  await waitFor("the cancelled download is removed", async () =>
    disk.snapshots.values().every(({ record }) => record !== undefined),
  );
  expect(await run("volume restore db --backup latest --skip-damaged")).toContain('"data/photo" is damaged');
  expect(await contentOf("db")).toBe(last);
  expect(JSON.parse(await run("volume clone db copy --backup latest --skip-damaged --json"))).toMatchObject({
    damagedFiles: ["data/photo"],
  });
});

test("restore --all starts an uncovered volume empty, once the covered ones are back", async () => {
  const { run, backUp, contentOf, declareLost, install } = await setUp("part", []);
  await declareLost(
    service("web", `'sessions:/s', ${shared("uploads")}`),
    service("app", `${shared("tmp")}, ${shared("uploads")}`),
  );
  await run(`${install} of=volume:uploads`);
  const id = await backUp({ volume: "uploads" });
  const restore = "volume restore --all --backup latest";
  expect(await run(restore, 1)).toMatch(/--forget-lost.* empty.*part\/web/);
  damaged.add(id);
  expect(await run(`${restore} --forget-lost`, 1)).not.toContain("started empty");
  expect((await client.inspect({ namespace: "part", name: "web" })).homes).toHaveLength(1);
  damaged.delete(id);
  const output = await run(`${restore} --forget-lost`);
  expect(output).toContain("part/web: started empty, because no add-on backs up sessions");
  expect(output).toContain("part/volume:tmp: started empty");
  expect(output).toMatch(/web.*: running/);
  expect(await contentOf(undefined, "uploads")).toBe(id);
});

test("restore --all fills each shared volume before their common user starts, and names the volumes that differ", async () => {
  const { run, backUp, contentOf, declareLost } = await setUp("all", []);
  await declareLost(
    service("app", `${shared("a")}, ${shared("b")}`),
    service("one", `'data:/data', 'added:/added', ${shared("a")}`),
    service("two", `'data:/data', ${shared("b")}`),
  );
  const first = await backUp({ name: "one" }, { volumes: ["data", "dropped", "a"], sharedVolumes: ["a"] });
  const second = await backUp({ name: "two" }, { volumes: ["data", "b"], sharedVolumes: ["b"] });
  const output = await run("volume restore --all --backup latest --forget-lost");
  expect([await contentOf(undefined, "a"), await contentOf(undefined, "b")]).toEqual([first, second]);
  expect(output).toContain("the volume added of all/one starts empty");
  expect(output).toContain("all/one has no volume dropped");
});

test("restore --all replaces only the volume that a live node has lost", async () => {
  const { run, backUp, contentOf, identityOf } = await setUp("disk", [
    service("db", "'data:/data', 'logs:/logs'"),
  ]);
  const [id, identity] = [
    await backUp({ name: "db" }, { volumes: ["data", "logs"] }),
    await identityOf("db"),
  ];
  await run("stop db --wait");
  await disk.remove((await client.inspect({ namespace: "disk", name: "db" })).id, "data");
  expect(await run("volume restore --all --backup latest", 1)).toContain("add --forget-lost");
  await run("volume restore --all --backup latest --forget-lost");
  expect([await contentOf("db"), await contentOf("db", "logs"), await identityOf("db")]).toEqual([
    id,
    undefined,
    identity,
  ]);
});

test("latest follows a volume that has become shared", async () => {
  const { run, apply, backUp, contentOf } = await setUp("convert", [service("db")]);
  const id = await backUp({ name: "db" });
  await apply(service("db", shared("data")));
  await run("volume restore volume:data --backup latest");
  expect(await contentOf(undefined)).toBe(id);
  expect(await run("volume restore --all --backup latest")).toContain("no data is missing");
});

test("a backup of a shared volume reaches the deployment that has replicated it since", async () => {
  const { run, apply, backUp } = await setUp("taken", [service("db", shared("data"))]);
  const id = await backUp({ volume: "data" });
  await apply(service("db", "'data:/data'", "copies: 2, storage: 64Mi"));
  expect(await run("volume restore volume:data --backup latest", 1)).toContain(
    "run muster volume restore taken/db --backup latest",
  );
  expect(await run(`volume restore volume:data --backup ${id}`)).toContain("taken/db on n1: restored");
  expect(await run("volume ls")).not.toContain("left over");
});

test("the error for a deployment's own volume names the deployment that has its backups", async () => {
  const { run, backUp } = await setUp("owned", [service("imap", "'mail:/mail'")]);
  const id = await backUp({ name: "imap" }, { volumes: ["mail"] });
  for (const words of [
    "restore volume:mail --backup latest",
    "restore mail --backup latest",
    "clone volume:mail copy --backup latest",
    `restore volume:mail --backup ${id}`,
    `restore mail --backup ${id}`,
  ])
    expect(await run(`volume ${words}`, 1), words).toContain("name owned/imap instead");
  expect(await run("volume restore typo --backup latest", 1)).toContain("has no backup of owned/typo");
});

test("a backup that omits a host path restores only named volumes, until except names the path", async () => {
  const { run, backUp, contentOf, declareLost, install } = await setUp("omits", []);
  await declareLost(
    service("db", "'data:/data', '/tmp:/tables'"),
    service("web"),
    service("app", "'data:/data', '/tmp:/x'"),
  );
  const ids = [await backUp({ name: "db" }), await backUp({ name: "web" }), await backUp({ name: "app" })];
  const contents = () => Promise.all(["db", "web", "app"].map((name) => contentOf(name)));
  for (const words of ["restore db", "clone db copy"])
    expect(await run(`volume ${words} --backup latest --forget-lost`, 1)).toContain(
      "name them: omits/db/data",
    );
  expect(await run("volume restore --all --backup latest --forget-lost", 1)).toContain("except=db:/tables");
  expect(await contents()).toEqual([undefined, ids[1], undefined]);
  await run("volume restore omits/app/data --backup latest --forget-lost");
  await run(`${install} except=db:/tables,app:/x`);
  await run("volume restore --all --backup latest --forget-lost");
  expect(await contents()).toEqual(ids);
  await run("volume restore db --backup latest");
});

test("a restored fleet starts no deployment that its file lacks on empty volumes", async () => {
  const { run, apply, backUp, contentOf, declareLost } = await setUp("newer", []);
  await declareLost(service("db"));
  await backUp({ name: "db" });
  const ids = [await backUp({ name: "wiki" }), await backUp({ volume: "uploads" })];
  const deployments = (await client.deployments("newer"))
    .filter(isKnown)
    .map(({ epoch, spec }) => ({ epoch, spec }));
  for (const { epoch: _epoch, ...marker } of withRestoreMarkers({ deployments }))
    await client.documents.put(marker);
  const [wiki, web] = [service("wiki"), service("web", shared("uploads"))];
  const refuses = async (text: string) =>
    expect(await run("apply -f -", 1, text)).toContain("would start empty");
  for (const text of [wiki, web, service("other")]) await refuses(text);
  await run("apply -f -", 0, service("db", "'data:/data'", "labels: {build: new}"));
  await run("volume restore --all --backup latest --forget-lost");
  await apply(service("other"));
  for (const text of [wiki, web, service("db", `'data:/data', ${shared("uploads")}`)]) await refuses(text);
  expect(await run("run --name wiki -v data:/data web", 1)).toContain("would start empty");
  await apply(...[wiki, web].map((text) => text.replace(/}$/, "replicas: 0}")));
  await refuses(wiki.replace(/}$/, "replicas: 1}"));
  await run("volume restore --all --backup latest");
  await apply(...[wiki, web].map((text) => text.replace(/}$/, "replicas: 1}")));
  expect([await contentOf("wiki"), await contentOf(undefined, "uploads")]).toEqual(ids);
  expect(await run("document ls")).not.toContain("unfinished");
});
