/** The commands that replace those of Docker Compose, in a project's folder. test/e2e/compose/ compares them with it. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { runAgainst } from "../testing/cli-harness.ts";

let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode({ images: ["web:2"] });
});
afterEach(() => node.close());

const write = (name: string, text: string) => Bun.write(join(node.directory, name), text);
const project = (services: string, rest = "") =>
  write("compose.yaml", `name: shop\nservices: { ${services} }\n${rest}`);
const muster = (words: string) =>
  runAgainst(node.socketPath, words.split(" "), "", {
    env: { COMPOSE_FILE: join(node.directory, "compose.yaml"), MUSTER_NAMESPACE: "shop" },
  });

/** Runs a command that must succeed, and returns its notes. */
async function notes(words: string): Promise<string> {
  const { code, errors } = await muster(words);
  expect(code, errors).toBe(0);
  return errors;
}

test("stop and restart say that containers are replaced, and that a stopped service stays stopped", async () => {
  await project("web: { image: web }");
  await notes("apply --wait");
  expect(await notes("restart web --wait")).toContain("files outside volumes and bind mounts are lost");
  expect(await notes("stop --all --wait")).toContain("files outside volumes and bind mounts are lost");
  for (const command of ["restart web", "restart --all"])
    expect(await notes(command)).toContain("shop/web is stopped, and a restart does not start it");
});

test("a one-off run reports a stopped dependency and a shared anonymous volume", async () => {
  await project("web: { image: web, depends_on: [db] }, db: { image: web, volumes: [/data] }");
  await notes("apply --wait");
  expect(await notes("run --from web --entrypoint exit -- 0")).toBe("");
  expect(await notes("run --from db --entrypoint exit -- 0")).toContain(
    "shares the anonymous volume at /data with shop/db",
  );
  await notes("stop db --wait");
  expect(await notes("run --from web --entrypoint exit -- 0")).toContain(
    "depends on shop/db, which is stopped",
  );
});

test("naming a service enables its profile, and a one-off run says how to deploy its source", async () => {
  await project(
    "web: { image: web }, my_tool: { image: web, profiles: [tools], scale: 0, depends_on: [db] }, db: { image: web, profiles: [tools] }, other: { image: web, profiles: [tools] }",
  );
  expect((await muster("run --from my_tool --entrypoint exit -- 0")).errors).toContain(
    "muster apply my-tool -n shop deploys",
  );
  expect((await muster("apply my_tool --wait")).out.match(/^\S+(?=:)/gm)).toEqual([
    "shop/db",
    "shop/my-tool",
  ]);
  await notes("run --from my_tool --entrypoint exit -- 0");
});

test("apply reports the services that have exited and do not run again", async () => {
  await project(
    "seed: { image: job }, migrate: { image: job }, web: { image: web, depends_on: { migrate: { condition: service_completed_successfully } } }",
  );
  expect(await notes("apply --wait")).not.toContain("has exited");
  expect((await notes("apply")).match(/\S+(?=: has exited)/g)).toEqual(["shop/seed", "shop/migrate"]);
});

test("apply reports an anonymous volume that has outlived its service", async () => {
  await project("db: { image: web, volumes: [/data] }");
  const reused = "the anonymous volume at /data has its files from before";
  expect(await notes("apply --wait")).not.toContain(reused);
  expect(await notes("apply --wait")).not.toContain(reused);
  await notes("delete --all --yes --wait");
  const printed = await notes("apply --wait");
  expect(printed).toContain(reused);
  await notes("stop db --wait");
  await notes(`${/muster (volume rm .*)/.exec(printed)?.[1]} --yes`);
});

test.each(["running", "deleted"])(
  "a new key for a volume with a name is refused if its service is %s",
  async (state) => {
    const withVolume = (key: string, definition: string) =>
      project(`db: { image: web, volumes: [${key}:/data] }`, `volumes: { ${key}: ${definition} }`);
    await withVolume("files", "{ name: uploads }");
    await notes("apply --wait");
    if (state === "deleted") await notes("delete --all --yes --wait");
    await withVolume("other", "{ name: uploads }");
    for (const command of ["plan", "apply"]) {
      const { code, errors } = await muster(command);
      expect(code).toBe(1);
      expect(errors).toContain("the volume shop/other would start empty, without the data of files");
    }
    await withVolume("other", "{}");
    await notes("apply --wait");
    await withVolume("files", "{ name: uploads }");
    await notes("apply --wait");
  },
);

test("a further volume with a name is accepted", async () => {
  await project("db: { image: web, volumes: [files:/data] }", "volumes: { files: }");
  await notes("apply --wait");
  await project("db: { image: web, volumes: [logs:/logs] }", "volumes: { logs: { name: logs } }");
  await notes("apply --wait");
});

test("delete -f reports a service of the project that only another file declares", async () => {
  await project("web: { image: web }, mail: { image: web }");
  await notes("apply --wait");
  await project("web: { image: web }");
  expect(await notes(`delete -f ${join(node.directory, "compose.yaml")}`)).toBe(
    "note: shop/mail belongs to the project but is not in these files, so it is kept\n",
  );
});

test.each([
  ["of the project", "", "x-muster-copies: 2, x-muster-storage: 64Mi"],
  ["of a service", "x-muster-copies: 2, x-muster-storage: 64Mi", ""],
])(
  "a replicated volume %s is no unapplied edit, and its new key is refused",
  async (_, onService, onVolume) => {
    const withKey = (key: string) =>
      project(
        `web: { image: web, volumes: [${key}:/data], ${onService} }`,
        `volumes: { ${key}: { name: uploads, ${onVolume} } }`,
      );
    await withKey("files");
    await notes("apply --wait");
    await notes("run --from web --manifest");
    await withKey("other");
    expect((await muster("apply")).errors).toContain(
      "shop/other would start empty, without the data of files",
    );
    await notes("delete --all --yes --wait");
    expect((await muster("apply")).errors).toContain(
      "shop/other would start empty, without the data of files",
    );
  },
);

test("a changed migration that waits for its database does not count as exited", async () => {
  const withImage = (image: string) =>
    project(
      `db: { image: ${image} }, migrate: { image: job, environment: [FOR=${image}], depends_on: [db] }, web: { image: web, depends_on: { migrate: { condition: service_completed_successfully } } }`,
    );
  await withImage("web");
  await notes("apply --wait");
  await withImage("web:2");
  expect(await notes("apply")).not.toContain("has exited");
});
