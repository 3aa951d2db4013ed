/** Tests of the note about a service that its files tie to one machine, and of the lines that the note names. */
import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../../test/memory-node.ts";

const node = await createMemoryNode({ nodes: 3 });
afterAll(() => node.close());
const config = { entrypoint: ["/app"], command: [], env: [], workingDirectory: "/", user: "" };
node.world.registry.publish("redis", { ...config, volumes: ["/data"] });

async function output(command: string, file: string): Promise<string> {
  const { out, errors } = await node.muster(`${command} -f -`, file);
  return out + errors;
}

const compose = (service: string, rest = "") => `{services: {app: {restart: always, ${service}}}, ${rest}}`;
const nas = "image: web, volumes: [/mnt/nas:/data]";

test.each([
  ["`x-muster-copies: 2`", compose("image: redis"), compose("image: redis, x-muster-copies: 2")],
  ["`tmpfs: [/data]`", compose("image: redis"), compose("image: redis, tmpfs: [/data]")],
  [
    "x-muster-multi-writer: true to mnt-nas in the top-level volumes",
    compose(nas),
    compose(nas, "volumes: {mnt-nas: {x-muster-multi-writer: true}}"),
  ],
  [
    "`mounts: [{volume: cache-data, target: /data, cache: true}]`",
    "{name: app, image: redis}",
    "{name: app, image: redis, mounts: [{volume: cache-data, target: /data, cache: true}]}",
  ],
  [
    "`shared: true` to the mount and `guarantee: exclusive`",
    "{name: app, image: web, mounts: [/mnt/nas:/data]}",
    "{name: app, image: web, mounts: [{bind: /mnt/nas, target: /data, shared: true}], guarantee: exclusive}",
  ],
])("plan names %s, which frees the service", async (line, tied, freed) => {
  const before = await output("plan -n shop", tied);
  expect(before).toContain(line);
  expect(before).toContain("app stops");
  const after = await output("plan -n shop", freed);
  expect(after).toContain("create");
  expect(after).not.toMatch(/stays on one machine|app stops/);
});

test.each(["image: redis", nas])(
  "only the first apply of a service with %s has the note",
  async (service) => {
    const apply = `apply -n first-${service.length}`;
    expect(await output(apply, compose(service))).toContain("app stays on one machine");
    expect(await output(apply, compose(`${service}, environment: {A: b}`))).not.toContain(
      "stays on one machine",
    );
  },
);

test.each([1, 2])(
  "a Compose service with start-first and %d replicas stays tied to its host folder",
  async (count) => {
    const service = `${nas}, deploy: {replicas: ${count}, update_config: {order: start-first}}`;
    expect(await output("plan -n order", compose(service))).toContain("app stays on one machine");
  },
);

test("the advice for a host folder keeps its files, because a new volume would start empty", async () => {
  const plan = await output("plan -n keep", compose(nas));
  expect(plan).toContain("move the files into a volume and add `x-muster-copies: 2`");
  expect(plan).toContain("move the files into a volume with two copies; muster manual reference/volumes");
  expect(
    await output("plan -n keep", "{name: db, image: web, copies: 2, mounts: [data:/data, /srv/a:/a]}"),
  ).toContain("first move the files into a volume");
});

test("a service cannot write to a host folder beside a replicated volume", async () => {
  const file = (mode: string) =>
    `{name: db, image: web, copies: 2, mounts: [data:/data, /srv/dumps:/dumps${mode}]}`;
  expect(await node.muster("apply -n both -f -", file(""))).toMatchObject({
    code: 1,
    errors: expect.stringContaining("cannot write to /srv/dumps beside a replicated volume"),
  });
  expect(await node.muster("apply -n both -f -", file(":ro"))).toMatchObject({ code: 0 });
});

test.each([
  [
    "a manifest",
    "{name: db, image: web, copies: 2, mounts: [data:/data, {bind: /mnt/nas, target: /nas, shared: true}]}",
  ],
  [
    "Compose",
    compose(
      "image: web, x-muster-copies: 2, volumes: [/own, /mnt/nas:/nas]",
      "volumes: {mnt-nas: {x-muster-multi-writer: true}}",
    ),
  ],
])("shared storage may stand beside a replicated volume in %s", async (_format, file) => {
  const plan = await output("plan -n beside", file);
  expect(plan).toContain("1 to create");
  expect(plan).not.toMatch(/without .*stop/);
});

test("copies are refused if neither the file nor the image has a volume", async () => {
  expect(await output("plan -n none", compose("image: web, x-muster-copies: 2"))).toContain(
    "none/app: copies requires a volume with data",
  );
});
