/** Tests `-f` of `volume import` and `volume export` with a scripted `docker`. test/e2e/docker-import.test.ts has a real one. */
import { afterAll, expect, test } from "bun:test";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { readDeclarations } from "../../../applying/files.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { runAgainst } from "../../testing/cli-harness.ts";
import { placeVolume } from "./placement.ts";

const node = await createMemoryNode({ nodes: 3 });
afterAll(() => node.close());

/** Prints the file that is named after the first two arguments. A file with `.next` replaces it for the next call. */
const script = `#!/bin/sh
file="$(dirname "$0")/$1-\${2%%=*}"
cat "$file" || exit 1
[ ! -e "$file.next" ] || mv "$file.next" "$file"
`;

const withFolder = 'services: { web: { image: web, volumes: ["./data:/data"] } }';
const withBoth = 'services: { web: { image: web, volumes: ["./data:/data", "db:/db"] } }\nvolumes: { db: }';

function project(name: string, compose: string) {
  const folder = join(node.directory, name);
  const write = (path: string, content: string | object, mode = 0o644): void => {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), typeof content === "string" ? content : JSON.stringify(content), {
      mode,
    });
  };
  const container = (StartedAt: string) => [
    {
      Name: "/web-1",
      State: { Running: false, StartedAt },
      Config: { Labels: null },
      Mounts: [{ Type: "bind", Source: join(folder, "data"), Destination: "/data", RW: true }],
    },
  ];
  write("compose.yaml", compose);
  write("data/photo", "photo");
  write("docker/db/rows", "rows");
  write("bin/docker", script, 0o755);
  write("bin/context-inspect", `unix://${join(folder, "bin/docker")}`);
  write("bin/info---format", "Debian []");
  write("bin/volume-ls", `${name}_db`);
  const volume = { Name: `${name}_db`, Driver: "local", Mountpoint: join(folder, "docker/db") };
  write("bin/volume-inspect", [volume]);
  write("bin/container-ls", "1");
  write("bin/container-inspect", container("noon"));
  const run = (command: string, path = `${join(folder, "bin")}:/usr/bin:/bin`, platform = process.platform) =>
    runAgainst(node.socketPath, [...command.split(" "), "-f", join(folder, "compose.yaml")], "", {
      env: { PATH: path },
      platform,
    });
  const stored = async (): Promise<{ volume: string; node: string }[]> =>
    JSON.parse((await node.muster(`volume ls -n ${name} --json`)).out);
  return { folder, write, container, volume, run, stored };
}

test.each([
  ["remote", "context-inspect", "ssh://old-host", "run this command on the Docker host"],
  ["rootless", "info---format", 'Debian ["name=rootless"]', "with rootless Docker"],
  ["desktop", "info---format", "Docker Desktop []", "docker compose cp"],
  ["garbled", "volume-inspect", "[{", "docker volume inspect"],
])("a %s Docker is refused, and nothing is imported", async (name, answer, text, message) => {
  const { write, run, stored } = project(name, withBoth);
  write(`bin/${answer}`, text);
  expect(await run("volume import")).toMatchObject({ code: 1, errors: expect.stringContaining(message) });
  expect(await stored()).toEqual([]);
});

test("on macOS, the volumes of every Docker are refused, because they are in a virtual machine", async () => {
  const { run, stored } = project("colima", withBoth);
  expect((await run("volume import", undefined, "darwin")).errors).toMatch(
    /in a virtual machine.*\n.*docker compose cp/,
  );
  expect(await stored()).toEqual([]);
});

test("a volume of a driver is refused, because its directory is empty while no container runs", async () => {
  const { write, volume, run } = project("driver", withBoth);
  write("bin/volume-inspect", [{ ...volume, Options: { type: "tmpfs", device: "tmpfs" } }]);
  expect((await run("volume import")).errors).toContain("is not a directory on this computer");
});

test("a container that has run during the upload fails the import of all volumes", async () => {
  const { write, container, run, stored } = project("started", withBoth);
  write("bin/container-inspect.next", container("later"));
  expect(await run("volume import")).toMatchObject({ code: 1, errors: expect.stringContaining("meanwhile") });
  expect(await stored()).toEqual([]);
});

test.each([
  ["renamed", "prod", ["compose.yaml"], "COMPOSE_PROJECT_NAME=prod"],
  ["override", "override", ["compose.yaml", "more.yaml"], "add -f"],
])("the %s project is refused, because Docker runs it on other data", async (name, own, files, message) => {
  const { folder, write, container, run } = project(name, withBoth);
  write("more.yaml", "");
  const Labels = {
    "com.docker.compose.project": own,
    "com.docker.compose.project.config_files": files.map((file) => join(folder, file)).join(),
  };
  write("bin/container-inspect", [{ ...container("noon")[0], Config: { Labels } }]);
  expect(await run("volume import")).toMatchObject({ code: 1, errors: expect.stringContaining(message) });
});

test("a volume of the project that the files do not name needs --partial", async () => {
  const { write, volume, run } = project("unlisted", withFolder);
  write("bin/volume-inspect", [{ ...volume, Labels: { "com.docker.compose.project": "unlisted" } }]);
  const errors = expect.stringContaining("unlisted_db is not imported");
  expect(await run("volume import")).toMatchObject({ code: 1, errors });
  expect(await run("volume import --partial")).toMatchObject({ code: 0, errors });
});

test("a folder needs no Docker, and an empty folder does not replace its volume", async () => {
  const { folder, run } = project("folder", withFolder);
  expect(await run("volume import", "")).toMatchObject({ code: 0 });
  await Bun.$`rm ${folder}/data/photo`;
  expect(await run("volume import --replace", "")).toMatchObject({ code: 1 });
  expect(await run("volume export", "")).toMatchObject({ code: 0 });
  expect(readFileSync(join(folder, "data/photo"), "utf8")).toBe("photo");
  expect(readdirSync(folder).filter((name) => name.startsWith("."))).toEqual([]);
});

test("a folder is refused on another machine than the one on which the service wrote to it", async () => {
  const on = (name: string) =>
    withFolder.replace("image", `deploy: { placement: { constraints: [node.hostname==${name}] } }, image`);
  for (const name of ["n1", "n2"]) {
    const { run, stored } = project(`written-${name}`, on(name));
    expect(await run("apply --wait")).toMatchObject({ code: 0 });
    expect(await node.muster(`stop --all --wait -n written-${name}`)).toMatchObject({ code: 0 });
    const { code, errors } = await run("volume import", "");
    expect([code, (await stored()).length]).toEqual(name === "n1" ? [0, 1] : [1, 0]);
    expect(errors.includes("run this command on n2")).toBe(name === "n2");
  }
  const { folder, run } = project("written-n2", on("n2"));
  await Bun.$`rm -r ${folder}/data`;
  expect((await run("volume import", "")).errors).toContain("run this command on n2");
});

test("a folder with only .gitkeep does not replace its volume", async () => {
  const { folder, run } = project("gitkeep", withFolder);
  expect(await run("volume import", "")).toMatchObject({ code: 0 });
  await Bun.$`mv ${folder}/data/photo ${folder}/data/.gitkeep`;
  expect(await run("volume import --replace", "")).toMatchObject({ code: 1 });
});

test("a folder is refused if Docker mounted another one in its place", async () => {
  const { folder, write, container, run } = project(
    "variable",
    withFolder.replace("./data", "${DIR:-./data}"),
  );
  write("real/photo", "newer");
  const Labels = { "com.docker.compose.project": "variable", "com.docker.compose.service": "web" };
  const Mounts = [{ Type: "bind", Source: join(folder, "real"), Destination: "/data", RW: true }];
  write("bin/container-inspect", [{ ...container("noon")[0], Config: { Labels }, Mounts }]);
  expect((await run("volume import")).errors).toContain("which the given files do not mount there");
  write("real.env", "DIR=./real");
  expect(await run(`volume import --env-file ${folder}/real.env`)).toMatchObject({ code: 0 });
});

test("a service with only build is imported, with its variables from a pipe", async () => {
  const { folder, stored } = project("built", 'services: { web: { build: ., volumes: ["${DIR}:/data"] } }');
  const words = ["volume", "import", "-f", join(folder, "compose.yaml"), "--env-file", "-"];
  expect(await runAgainst(node.socketPath, words, "DIR=./data", { env: {} })).toMatchObject({ code: 0 });
  expect(await stored()).toMatchObject([{ volume: "data" }]);
});

test("a volume stays on this machine if its service also has a bind mount", async () => {
  const { folder, write } = project("bound", withFolder.replace('"]', '", "./init.sh:/init.sh"]'));
  write("init.sh", "true");
  const { signal } = new AbortController();
  const { specs } =
    (await readDeclarations([join(folder, "compose.yaml")], { foldersAsVolumes: true, signal })).composed ??
    {};
  const nodes = await new MusterClient(node.socketPath).nodes();
  const facts = { specs: specs ?? [], nodes, stored: new Map() };
  expect(placeVolume("data", { ...facts, local: nodes[1]?.id }).node).toBe(nodes[1]?.id);
  expect(placeVolume("data", { ...facts, local: undefined }).node).toBeUndefined();
});

test("a folder goes to the machine that has the service's other volume", async () => {
  const { folder, write, run, stored } = project("beside", withBoth);
  await node.muster(`volume import beside/volume:db ${join(folder, "docker/db")} --node n3`);
  write("bin/volume-ls", "");
  expect(await run("volume import")).toMatchObject({ code: 0 });
  expect((await stored()).map((one) => one.node)).toEqual(["n3", "n3"]);
});

test("placement rules that no machine meets are refused before the upload", async () => {
  const rules = "deploy: { placement: { constraints: [node.labels.disk==ssd] } }, image";
  const { run } = project("rules", withBoth.replace("image", rules));
  expect((await run("volume import")).errors).toContain(
    "no running machine meets the placement rules of web",
  );
});

test("a service with its own copies starts on the imported volume", async () => {
  const compose =
    'services: { db: { image: web, volumes: ["db:/db"], x-muster-copies: 2 } }\nvolumes: { db: }';
  const { folder, run } = project("copies", compose);
  expect(await run("volume import")).toMatchObject({ code: 0 });
  expect(await run("apply --wait")).toMatchObject({ code: 0 });
  expect(await node.muster(`volume export copies/db ${join(folder, "out")}`)).toMatchObject({ code: 0 });
  expect(readFileSync(join(folder, "out/rows"), "utf8")).toBe("rows");
});

test("an export fails if it lacks the volume of an image's VOLUME, and names a command that exports it", async () => {
  const config = { entrypoint: ["/db"], command: [], env: [], workingDirectory: "/", user: "" };
  node.world.registry.publish("db", { ...config, volumes: ["/db"] });
  const { folder, run } = project("unnamed", withFolder.replace("image: web", "image: db"));
  await run("volume import", "");
  expect(await run("apply --wait --switch-data")).toMatchObject({ code: 0 });
  await Bun.$`rm -r ${folder}/data`;
  const { code, errors } = await run("volume export", "");
  expect([code, readFileSync(join(folder, "data/photo"), "utf8")]).toEqual([1, "photo"]);
  expect(errors).toContain("muster volume export unnamed/web/own-db.0 FOLDER");
  expect(await node.muster(`volume export unnamed/web/own-db.0 ${folder}/db`)).toMatchObject({ code: 0 });
});

test("an export fails if a service has a host path on another machine", async () => {
  const fields = '"], deploy: { placement: { constraints: [node.hostname==n2] } }';
  const { folder, run } = project("bound", withFolder.replace('"]', `", "/tmp:/tables${fields}`));
  await run("volume import --partial", "");
  expect(await run("apply --wait --switch-data")).toMatchObject({ code: 0 });
  await Bun.$`rm -r ${folder}/data`;
  const { code, errors } = await run("volume export", "");
  expect([code, readFileSync(join(folder, "data/photo"), "utf8")]).toEqual([1, "photo"]);
  expect(errors).toContain("the export lacks the host path /tmp, which web mounts at /tables");
});
