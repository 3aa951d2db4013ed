import { afterAll, afterEach, beforeAll, beforeEach, expect, spyOn, test } from "bun:test";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { bytesOfContent } from "../../../model/container/file-content.ts";
import { createFleet } from "../../../node/identity/bootstrap-fleet.ts";
import { loadIdentity, saveIdentity, type Identity } from "../../../node/identity/identity.ts";
import { readBackup, writeBackup } from "../../../backup/backup-file.ts";
import { RestoredFleet } from "../../../backup/restored-fleet.ts";
import { readPassphrase } from "./passphrase.ts";
import { readRestored } from "../../../node/identity/pending-restore.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { unknownDataNode } from "../../../model/storage/unknown-data-node.ts";
import { defined } from "../../../model/assert.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { destinationsOf, withoutEmptyReach } from "../../../model/network/destinations.ts";
import { exposuresOf } from "../../../model/network/exposure.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { ClaimDeletion } from "../../../kubernetes/claims/deletion.ts";
import { claim } from "../../../kubernetes/translate/testing/objects.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-backup-"));
const data = join(directory, "data");
const file = join(directory, "fleet.backup");
let identity: Identity;
let node: MemoryNode;

beforeAll(async () => {
  identity = saveIdentity(data, await createFleet({ name: "muster" }));
});
beforeEach(async () => {
  node = await createMemoryNode();
  // An in-memory agent has no keys on disk, so it reports the id of the identity in the test directory.
  spyOn(node.agent.fleet, "status").mockReturnValue({ ...node.agent.fleet.status(), id: identity.id });
});
afterEach(async () => {
  rmSync(file, { force: true });
  await node.close();
});
afterAll(() => rmSync(directory, { recursive: true }));

const passphrase = "correct horse";
const passphraseFile = join(directory, "passphrase");
writeFileSync(passphraseFile, `${passphrase}\n`);
const bare = (text: string) => node.muster(`--socket ${node.socketPath} --data-dir ${data} backup ${text}`);
const backup = (text: string) => bare(`${text} --passphrase-file ${passphraseFile}`);
const read = () => readBackup(readFileSync(file), file, passphrase);
const program = [process.execPath, join(import.meta.dir, "../../../main.ts")];

test("a backup does not overwrite its passphrase", async () => {
  expect(await backup(`${passphraseFile} --force`)).toMatchObject({ code: 2 });
  expect(readFileSync(passphraseFile, "utf8")).toBe(`${passphrase}\n`);
});

test("a byte order mark and CRLF are not part of a passphrase", async () => {
  writeFileSync(file, `\uFEFF${passphrase}\r\n`);
  expect(await readPassphrase(file, new AbortController().signal)).toBe(passphrase);
  rmSync(file);
});

test("nothing is written without a passphrase, or with an empty one", async () => {
  for (const text of [file, "-", `${file} --passphrase-file /dev/null`])
    expect(await bare(text)).toMatchObject({
      code: 2,
      out: "",
      errors: expect.stringContaining("passphrase"),
    });
  expect(existsSync(file)).toBe(false);
});

test("a restore ends every token, and prints commands that replace the tokens", async () => {
  const grants = [
    "ci --role editor -n 'pr-*' -n shop --token --expires 90d",
    "wall --role viewer -A --token --expires never",
  ];
  const add = (text: string) => node.muster(`access add ${text.replaceAll("'", "")}`);
  for (const text of [...grants, "ann --role viewer -n shop"]) await add(text);
  await backup(file);
  const [accounts, , ...commands] = (await new RestoredFleet(program, { file, passphrase }).check()).split(
    "\n",
  );
  expect(accounts).toContain("regain access: ann;");
  expect(commands).toEqual([...grants.map((text) => `  muster access add ${text}`), ""]);
  await node.close();
  node = await createMemoryNode();
  await node.agent.access.restore(defined(read().people, "the grants"));
  const inForce = () => node.agent.access.current().map(({ name }) => name);
  expect(inForce()).toEqual(["ann"]);
  expect((await node.muster("access ls")).out.match(/token, expired/g)).toHaveLength(2);
  expect((await add("wall --role viewer -A --expires never")).errors).toContain("has expired");
  for (const text of grants) await add(text);
  expect(inForce()).toEqual(["ann", "ci", "wall"]);
});

test("the backup contains the keys from disk and the specs of all namespaces", async () => {
  await node.muster("run web --replicas 2");
  await node.muster("run web -n shop --name api");
  const ran = await backup(`${file} --json`);
  expect(ran).toMatchObject({ code: 0, errors: "" });
  expect(JSON.parse(ran.out)).toMatchObject({ path: file, deployments: 2, encrypted: true, missing: [] });
  expect(statSync(file).mode & 0o777).toBe(0o600);
  const { fleet, members, deployments } = read();
  expect(fleet.issuingKeyPem).toBe(identity.issuingKeyPem);
  expect(members.map(({ name }) => name)).toEqual(["n1"]);
  expect(deployments.map(({ epoch, spec }) => [epoch, spec.namespace, spec.name, spec.replicas])).toEqual([
    [1, "default", "web", 2],
    [1, "shop", "api", 1],
  ]);
});

test("a backup needs --partial while a partition hides machines, and names the gap", async () => {
  spyOn(node.agent.fleet, "listNodes").mockResolvedValue({ nodes: [], coverage: 0.5 });
  expect((await backup(file)).errors).toContain("--partial");
  expect(existsSync(file)).toBe(false);
  expect((await backup(`${file} --partial`)).out).toMatch(/not included: .* 50 % of the fleet/);
});

test("a partial backup is restored only on request, and marks each namespace with off-site backups", async () => {
  await node.muster("run web -n blog");
  const fields = "api: fleet, labels: {muster.program: backup}, command: [repository=rest:x]";
  await node.muster("apply -f - -n shop", `{name: backup, image: web, ${fields}}`);
  spyOn(node.agent.fleet, "listNodes").mockResolvedValue({ nodes: [], coverage: 0.5 });
  await backup(`${file} --partial`);
  expect(await new RestoredFleet(program, { file, passphrase }).check().catch(String)).toMatch(
    /lacks .* 50 % of the fleet/,
  );
  const restored = join(node.directory, "restored");
  await new RestoredFleet(program, { file, passphrase, isPartial: true }).save(restored);
  expect((await loadIdentity(restored))?.restoreId).toBeString();
  expect(readRestored(restored)?.documents).toMatchObject([
    { namespace: "shop", name: "muster-unfinished-restore" },
  ]);
});

test("the backup contains a deployment's sleep policy", async () => {
  await node.muster("run web --scale-min 0 --scale-sleep freeze");
  await backup(file);
  expect(read().deployments[0]?.spec.sleep?.mode).toBe("freeze");
});

test("a restore keeps a private port private, and the port and the reach of a 0.5.0 backup open", async () => {
  await node.muster("run web -p 8080:80");
  await backup(file);
  const saved = defined(read().deployments[0], "a deployment");
  const { exposure: _exposure, ...spec } = saved.spec;
  const restored = async (one: DeploymentSpec) => {
    await node.close();
    node = await createMemoryNode();
    await node.agent.deployments.restore({ ...saved, spec: one });
    await node.muster("apply --wait -f -", "{name: web, image: web, ports: ['8080:80']}");
    const view = await new MusterClient(node.socketPath).inspect(spec);
    return [exposuresOf(view.spec).get("8080/tcp"), destinationsOf(view.spec.template)];
  };
  expect(await restored(saved.spec)).toEqual(["private", []]);
  expect(await restored(withoutEmptyReach(spec))).toEqual(["kept", ["machines", "metadata"]]);
});

test("a backup by a client of 0.5.0, which sends no protocol header, restores a closed deployment closed", async () => {
  await node.muster("run web");
  await backup(file);
  const url = "http://muster/v1/deployments/default/web";
  const { spec } = (await (await fetch(url, { unix: node.socketPath })).json()) as { spec: DeploymentSpec };
  const content = read();
  const written = writeBackup({ ...content, deployments: [{ epoch: 1, spec }] }, passphrase, 0);
  expect(readBackup(written, file, passphrase).deployments[0]?.spec).toEqual(content.deployments[0]?.spec);
  const put = await fetch(url, { unix: node.socketPath, method: "PUT", body: JSON.stringify(spec) });
  expect(await put.json()).toMatchObject({ changed: false });
});

test("the backup omits a claim's pending deletion, which could delete newer data", async () => {
  await (await ClaimDeletion.open(new MusterClient(node.socketPath), "shop")).mark(claim());
  await backup(file);
  const { documents } = read();
  expect(documents).toMatchObject([{ content: expect.not.stringContaining("deletedAt") }]);
});

test("a restored shared replicated volume is unchanged, and waits for its copies", async () => {
  const manifests = `{volume: uploads, copies: 2, place: {on: [zone!=x]}}\n---\n{name: web, image: web, mounts: [{volume: uploads, target: /data, shared: true}]}`;
  expect(await node.muster("apply -f - --wait", manifests)).toMatchObject({ code: 0 });
  expect((await backup(file)).out).toContain(": 1 deployment and");
  const { deployments } = read();
  expect(deployments.find(({ spec }) => spec.holder)?.copies).toHaveLength(1);
  await node.close();
  node = await createMemoryNode();
  // Unlike a restored machine, the new in-memory node has the ID of the old one.
  const copies = [{ replica: 0, node: "f".repeat(32) }];
  for (const one of deployments.toReversed())
    expect(await node.agent.deployments.restore(one.copies ? { ...one, copies } : one)).toMatchObject({
      ok: true,
    });
  expect(await node.muster("plan -f -", manifests)).toMatchObject({ code: 0 });
  const { errors } = await node.muster("apply -f - --wait --timeout 1s", manifests);
  expect(errors).toContain("volume default/uploads is still not ready");
  expect(node.world.node(1).machine.all()).toEqual([]);
});

test("stores can be restored from the backup, and secret values are encrypted in it", async () => {
  await node.muster("store set shop/web colour blue");
  await node.muster("store set shop/web pass --secret --file -", "hunter2");
  expect((await backup(file)).out).toContain("with 1 store");
  const { stores = [] } = read();
  const contents = stores.flatMap(({ values }) => values.map(({ content }) => atob(content)));
  expect(contents).toEqual(["blue", expect.not.stringContaining("hunter2")]);
  await node.muster("store delete shop/web --yes");
  for (const isNew of [true, false])
    for (const one of stores)
      expect(await node.agent.stores.restore(one)).toEqual({ ok: true, value: isNew });
  expect((await node.muster("store get shop/web pass")).out).toBe("hunter2");
  expect((await node.muster("store set shop/web colour red --if-version 1")).out).toContain(
    "version 1000000000001",
  );
});

test("binary secrets and a quota's wildcards survive a backup and restore", async () => {
  const bytes = Buffer.from([0xfe, 0xed, 0, 1]);
  const keystore = (): string => {
    writeFileSync(join(node.directory, "keystore"), bytes);
    return join(node.directory, "keystore");
  };
  const path = keystore();
  await node.muster(`secret set store ${path}`);
  await node.muster("namespace quota default --wildcards *.example.org");
  await node.muster(`run web --wait --file-from store:/a --secret ${path}:/b`);
  await backup(file);
  const { deployments, stores = [], quotas } = read();
  expect(quotas).toEqual([{ name: "default", quota: { wildcards: ["*.example.org"] } }]);
  await node.close();
  node = await createMemoryNode();
  for (const one of deployments) await node.agent.deployments.restore(one);
  for (const one of stores) await node.agent.stores.restore(one);
  const files = () => node.world.node(1).machine.all()[0]?.spec.files;
  await waitFor("the replica is created", async () => files() !== undefined);
  expect(files()?.map(bytesOfContent)).toEqual([bytes, bytes]);
  expect((await node.muster(`secret set store ${keystore()}`)).out).toContain("unchanged");
});

test("an own secret of 1 MiB survives a backup and restore", async () => {
  const content = Buffer.alloc(2 ** 20, 0xfe).toString("base64");
  const template = singleContainer(
    { image: "web", files: [{ path: "/a", from: "a", mode: 0o644 }] },
    { ownConfigs: [{ name: "a", content, binary: true, secret: true }] },
  );
  const body = JSON.stringify({ namespace: "default", name: "web", replicas: 1, template });
  const response = await fetch("http://localhost/v1/deployments/default/web", {
    unix: node.socketPath,
    method: "PUT",
    headers: { "content-type": "application/json" },
    body,
  });
  expect(response.ok, await response.text()).toBe(true);
  await backup(file);
  const { deployments } = read();
  await node.close();
  node = await createMemoryNode();
  for (const one of deployments) await node.agent.deployments.restore(one);
  await waitFor(
    "the replica has the file",
    async () => node.world.node(1).machine.all()[0]?.spec.files?.[0]?.content === content,
  );
});

test("the backup lists current and revoked users, and omits the field if there never were any", async () => {
  await backup(file);
  expect(read()).not.toHaveProperty("people");
  for (const text of ["add ann --role editor -n shop", "add bob --role viewer -A", "rm bob"])
    await node.muster(`access ${text}`);
  expect((await backup(`${file} --force`)).out).toContain("with the access of 1 user");
  expect(read().people).toEqual({
    access: node.agent.access.current(),
    takenBack: ["bob"],
  });
});

test("the backup contains the quotas, and omits the field if there are none", async () => {
  await backup(file);
  expect(read()).not.toHaveProperty("quotas");
  await node.muster("namespace quota shop --cpu 4 --storage 1G");
  await node.muster("namespace quota pr-* --replicas 2");
  await backup(`${file} --force`);
  expect(read().quotas).toEqual([
    { name: "pr-*", quota: { replicas: 2 } },
    { name: "shop", quota: { cpuMillis: 4_000, storageBytes: 1e9 } },
  ]);
});

test("an existing file is replaced only with --force", async () => {
  writeFileSync(file, "precious");
  expect(await backup(file)).toMatchObject({ code: 1, errors: expect.stringContaining("already exists") });
  expect(readFileSync(file, "utf8")).toBe("precious");
  expect((await backup(`${file} --force`)).code).toBe(0);
  expect(read().deployments).toEqual([]);
  expect(readdirSync(directory).toSorted()).toEqual(["data", "fleet.backup", "passphrase"]);
  expect(await backup(`${data} --force`)).toMatchObject({
    code: 2,
    errors: expect.stringContaining("is not a regular file"),
  });
});

test("backup refuses a data directory that holds another agent's keys", async () => {
  spyOn(node.agent.fleet, "status").mockReturnValue({ ...node.agent.fleet.status(), id: "0".repeat(32) });
  const { code, errors } = await backup(file);
  expect([code, errors]).toEqual([1, expect.stringContaining("does not hold the keys of the agent")]);
  expect(existsSync(file)).toBe(false);
});

test("mount options are encrypted in the backup, and the restored deployment mounts with them", async () => {
  const remote = { type: "cifs", device: "//nas/share", options: "username=u,password=hunter2" } as const;
  const manifest = JSON.stringify({
    name: "files",
    image: "web",
    mounts: [{ volume: "data", target: "/d", remote }],
  });
  await node.muster("apply -f -", manifest);
  await backup(file);
  expect(JSON.stringify(read())).not.toContain("hunter2");
  await node.close();
  node = await createMemoryNode();
  for (const saved of read().deployments) await node.agent.deployments.restore(saved);
  const { mounted } = node.world.node(1).remoteVolumes;
  expect(await waitFor("the share is mounted", async () => [...mounted.values()][0])).toEqual(remote);
  expect((await node.muster("apply -f -", manifest)).out).toContain("unchanged");
});

test("only data with off-site backups waits after a restore, even if it is newer than the file", async () => {
  // `muster add` would open the repository.
  const { out } = await node.muster("add backup except=cache --manifest --json");
  const addOn = JSON.stringify(JSON.parse(out)[0]).replace('"except=cache"', '$&, "repository=s3:unused"');
  expect(await node.muster("apply -f -", addOn)).toMatchObject({ code: 0 });
  for (const flags of ["--name old --wait", "--name db --replicas 0", "--name cache", "--name other -n shop"])
    expect(await node.muster(`run web -v data:/data ${flags}`)).toMatchObject({ code: 0 });
  await backup(file);
  const waiting = read().deployments.filter((one) => one.dataNodes);
  expect(waiting.map(({ spec, dataNodes }) => [spec.name, dataNodes])).toEqual([
    ["db", [{ replica: 0, node: unknownDataNode }]],
    ["old", [{ replica: 0, node: node.world.node(1).id }]],
  ]);
  await node.close();
  node = await createMemoryNode();
  for (const one of read().deployments) await node.agent.deployments.restore(one);
  await node.muster("scale db 1");
  const advice = /volume restore default\/db --backup latest --forget-lost.*volume forget/s;
  for (const command of ["ps", "inspect db"])
    await waitFor(`${command} suggests the restore first`, async () =>
      advice.test((await node.muster(command)).out),
    );
  const { out: table, errors } = await node.muster("ps");
  expect(table).toContain("start ffffffff again if it still exists; or restore its backup");
  expect(errors).toContain("machine ffffffff is down or no longer exists");
  expect(await node.muster("scale cache 1 --wait")).toMatchObject({ code: 0 });
});
