/** Tests of the volumes that `apply` and `run` add for an image's `VOLUME`. */
import { afterAll, afterEach, expect, onTestFinished, spyOn, test } from "bun:test";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { allVolumeMountsOf } from "../../../model/deployment/template.ts";

const node = await createMemoryNode({ nodes: 3 });
const client = new MusterClient(node.socketPath);
const reads = spyOn(node.agent.images, "summary");
afterAll(() => node.close());
afterEach(() => void (node.world.registry.isReachable = true));

function publish(image: string, ...volumes: string[]): void {
  const config = { entrypoint: ["/app"], command: [], env: [], workingDirectory: "/", user: "" };
  node.world.registry.publish(image, { ...config, volumes });
}
publish("redis", "/data/", "/tmp/x", "/proc");

const compose = (namespace: string, service: object, rest = {}, command = "apply") =>
  node.muster(`${command} -n ${namespace} -f -`, JSON.stringify({ services: { app: service }, ...rest }));
const manifest = (namespace: string, fields: object) =>
  node.muster(`apply -n ${namespace} -f -`, JSON.stringify({ name: "app", ...fields }));
const view = (namespace: string) => client.inspect({ namespace, name: "app" });
const mountsOf = async (namespace: string) =>
  allVolumeMountsOf((await view(namespace)).spec.template).map(({ volume, target }) => `${volume}:${target}`);
const edited = { environment: { RELEASE: "2" } };
const unchanged = { code: 0, out: expect.stringContaining("unchanged") };

test("a VOLUME gets a volume in Compose, in a manifest and in run, unless its files are disposable", async () => {
  await compose("a", { image: "redis" });
  await manifest("b", { image: "redis", replicas: 2 });
  await node.muster("run redis -n c --name app");
  for (const namespace of ["a", "b", "c"]) expect(await mountsOf(namespace)).toEqual(["own-data:/data"]);
  expect(allVolumeMountsOf((await view("b")).spec.template)).toMatchObject([{ perReplica: true }]);
});

test("each main container and sidecar gets its own volume from one read, and an init container gets none", async () => {
  reads.mockClear();
  await manifest("several", {
    initContainers: [{ name: "first", image: "redis", entrypoint: ["/job"] }],
    containers: [
      { name: "main", image: "redis" },
      { name: "side", image: "redis", sidecar: true },
    ],
  });
  expect(await mountsOf("several")).toEqual(["own-data:/data", "own-side-data:/data"]);
  expect(reads).toHaveBeenCalledTimes(1);
});

test("a deleted service finds its volume again", async () => {
  await compose("again", { image: "redis" }, {}, "apply --wait");
  await node.muster("delete again/app --yes --wait");
  const { out, errors } = await compose("again", { image: "redis" });
  expect(out + errors).toContain("the anonymous volume at /data has its files from before");
});

test("a job gets no volume", async () => {
  await manifest("job", { image: "redis", entrypoint: ["/job"], job: { schedule: "0 0 1 1 *" } });
  expect(await mountsOf("job")).toEqual([]);
});

test("an unchanged file changes nothing, and reads no image", async () => {
  const service = { image: "redis", tmpfs: ["/a", "/z"] };
  await compose("same", service);
  reads.mockClear();
  expect(await compose("same", service, {}, "plan")).toMatchObject(unchanged);
  expect(await compose("same", service)).toMatchObject(unchanged);
  expect(reads).not.toHaveBeenCalled();
});

test("the printed manifest of a deployment changes nothing", async () => {
  await manifest("printed", { image: "redis" });
  const { out } = await node.muster("inspect printed/app --manifest");
  expect(await node.muster("apply -n printed -f -", out)).toMatchObject(unchanged);
});

test("a deployment without the volume gets it only with its next version", async () => {
  publish("later", "/data");
  node.world.registry.isReachable = false;
  expect((await compose("old", { image: "later" })).code).toBe(0);
  node.world.registry.isReachable = true;
  expect(await compose("old", { image: "later" })).toMatchObject(unchanged);
  await compose("old", { image: "later", deploy: { update_config: { parallelism: 2 } } });
  expect(await mountsOf("old")).toEqual([]);
  expect((await compose("old", { image: "later", ...edited }, {}, "plan")).out).toContain("own-data");
  await compose("old", { image: "later", ...edited });
  expect(await mountsOf("old")).toEqual(["own-data:/data"]);
});

test.each([
  ["unread", undefined, ["own-db-data:/db/data"]],
  ["below", ["/db/data/new"], ["own-db-data:/db/data"]],
  ["above", ["/db"], ["own-db:/db", "own-db-data:/db/data"]],
  ["elsewhere", ["/other"], ["own-other:/other"]],
])("a deployed volume stays while it may have the files of a VOLUME: %s", async (name, paths, expected) => {
  publish(`${name}:1`, "/db/data");
  publish(`${name}:2`, ...(paths ?? []));
  await compose(name, { image: `${name}:1`, scale: 0 });
  node.world.registry.isReachable = paths !== undefined;
  await compose(name, { image: `${name}:2`, scale: 0 });
  expect(await mountsOf(name)).toEqual(expected);
  expect(await compose(name, { image: `${name}:2`, scale: 0 })).toMatchObject(unchanged);
});

test("postgres keeps the name of its volume, whichever path its image declares", async () => {
  publish("postgres:17", "/var/lib/postgresql/data");
  await compose("pg", { image: "postgres:17" });
  expect(await mountsOf("pg")).toEqual(["own-var-lib-postgresql:/var/lib/postgresql"]);
});

test("a new version reads the image that it will run, and not the tag's newest", async () => {
  publish("moved", "/data");
  await compose("pinned", { image: "moved" }, {}, "apply --wait");
  publish("moved", "/new");
  await compose("pinned", { image: "moved", ...edited }, {}, "apply --wait");
  expect(await mountsOf("pinned")).toEqual(["own-data:/data"]);
  await compose("pinned", { image: "moved", ...edited }, {}, "apply --pull always");
  expect(await mountsOf("pinned")).toEqual(["own-data:/data", "own-new:/new"]);
});

test("a Compose service with a VOLUME stops first, whatever its order", async () => {
  const service = { image: "redis", deploy: { update_config: { order: "start-first" } } };
  await compose("first", service);
  expect((await view("first")).spec.update?.order).toBeUndefined();
  expect(await compose("first", service)).toMatchObject(unchanged);
});

test("a manifest with start-first is refused, and the suggested line settles it", async () => {
  const fields = { image: "redis", update: { order: "start-first" } };
  const [, mounts] = /add (mounts: .*\]);/.exec((await manifest("cache", fields)).errors) ?? [];
  await manifest("cache", { ...fields, ...Object(Bun.YAML.parse(mounts ?? "")) });
  expect(allVolumeMountsOf((await view("cache")).spec.template)).toMatchObject([
    { target: "/data", cache: true },
  ]);
});

test("a running deployment with a conflict is refused only when its template changes", async () => {
  const fields = { image: "unseen", update: { order: "start-first" } };
  node.world.registry.isReachable = false;
  await manifest("running", fields);
  node.world.registry.isReachable = true;
  publish("unseen", "/data");
  expect(await manifest("running", fields)).toMatchObject(unchanged);
  expect((await manifest("running", { ...fields, env: { RELEASE: "2" } })).errors).toContain("VOLUME /data");
});

test("a shared replicated volume and warm are refused beside a VOLUME", async () => {
  const volumes = { files: { "x-muster-copies": 2 } };
  const held = await compose("held", { image: "redis", volumes: ["files:/files"] }, { volumes });
  expect(held.errors).toContain("VOLUME /data, and those files would stay behind");
  expect(await client.deployments("held")).toEqual([]);
  const warm = await manifest("warm", { image: "redis", runtime: "vm", warm: true, ports: [80] });
  expect(warm.errors).toContain("add mounts: [tmpfs:/data]");
});

test("with copies, the volume is replicated too", async () => {
  const service = { image: "redis", volumes: ["files:/files"], "x-muster-copies": 2 };
  expect((await compose("copies", service, { volumes: { files: {} } }, "apply --wait")).code).toBe(0);
  expect((await node.muster("volume ls -n copies")).out).toMatch(/own-data\.0 .* secondary/);
});

test("files beside existing copies are refused, and the suggested conversion replicates them", async () => {
  publish("beside", "/data");
  const plain = { image: "beside", mounts: ["files:/files"], env: { RELEASE: "2" } };
  const apply = (fields: object) =>
    node.muster("apply --wait -n beside -f -", JSON.stringify({ name: "app", ...fields }));
  reads.mockResolvedValueOnce({ exposedPorts: [] });
  await apply({ ...plain, env: {}, copies: 2 });
  expect((await apply({ ...plain, copies: 2 })).errors).toContain("VOLUME /data, and its copies do not have");
  expect([(await apply(plain)).code, (await apply({ ...plain, copies: 2 })).code]).toEqual([0, 0]);
  expect((await node.muster("volume ls -n beside")).out).toMatch(/own-data\.0 .* secondary/);
});

test("an everywhere deployment gets the volume, and a drain does not wait for it", async () => {
  const fleet = await createMemoryNode({ nodes: 2 });
  onTestFinished(() => fleet.close());
  fleet.world.registry.publish("redis", node.world.registry.pull("redis"));
  await fleet.muster("apply --wait -f -", "{ name: app, image: redis, place: { everywhere: true } }");
  expect((await fleet.muster("volume ls")).out).toMatch(/own-data\.\d +n2/);
  expect(await fleet.muster("node drain n2")).toMatchObject({ code: 0 });
  expect((await fleet.muster("ps")).out).toContain("1/1");
});
