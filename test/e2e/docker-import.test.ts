/** `muster volume import -f` and `export -f` against a real Docker. The containers have the labels that Compose sets. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { rename } from "node:fs/promises";
import { join } from "node:path";
import { canRun } from "../integration/machine-needs.ts";
import { daemonPrograms } from "../integration/test-daemon.ts";
import { binaryPath, mustRun, run, type Ran } from "./binary.ts";
import { startDockerHost, type OnDockerHost } from "./compose/tools.ts";
import { Fleet, registryHost } from "./fleet.ts";

const compose = (extra = "") => `
name: shop
services:
  db:
    image: ${registryHost}/idle:1
    volumes: [db_data:/db, ./files:/files${extra}]
    deploy: { placement: { constraints: [node.hostname==n2] } }
  cache:
    image: ${registryHost}/idle:1
    volumes: [cache:/cache, new:/new]
volumes:
  db_data:
  new:
  cache: { external: true, name: kept-cache }
`;

describe.if(canRun("the import from Docker", [...daemonPrograms, "iptables"]))("a Compose project", () => {
  let fleet: Fleet;
  let onDockerHost: OnDockerHost;
  let folder: string;

  const docker = (...words: readonly string[]) => mustRun(onDockerHost(folder, "docker", ...words));
  const muster = (...words: readonly string[]): Promise<Ran> =>
    run(onDockerHost(folder, binaryPath, ...words), fleet.environment("n1"));
  const importAll = (...flags: readonly string[]) =>
    muster("volume", "import", "-f", "compose.yaml", ...flags);
  const exportAll = () => muster("volume", "export", "-f", "compose.yaml");
  const refusal = (text: string) => ({ code: 1, errors: expect.stringContaining(text) });
  const mounts = () => ["-v", "shop_db_data:/db", "-v", `${folder}/files:/files`, "-v", "kept-cache:/cache"];
  const inDocker = (script: string) =>
    docker("run", "--rm", "--network=none", ...mounts(), "idle:1", "sh", "-ec", script);
  const show = "cat /db/rows /files/photo; stat -c '%u %a' /db /files";

  beforeAll(async () => {
    fleet = await Fleet.up("docker", 2);
    onDockerHost = await startDockerHost(fleet, "n1", ["idle:1"]);
    folder = join(fleet.directory, "shop");
    await Bun.write(join(folder, "compose.yaml"), compose());
    await docker("volume", "create", "--label=com.docker.compose.project=shop", "shop_db_data");
    const labels = ["--label=com.docker.compose.project=shop", "--label=com.docker.compose.service=db"];
    await docker(
      "run",
      "-d",
      "--network=none",
      "--name=shop-db-1",
      ...labels,
      ...mounts(),
      "-v",
      "/spool",
      "idle:1",
    );
    const fill =
      "echo rows >/db/rows; echo photo >/files/photo; echo warm >/cache/key; echo mail >/spool/mail";
    await docker("exec", "shop-db-1", "sh", "-ec", `${fill}; chown 999 /db; chmod 700 /db; chown 33 /files`);
  });
  afterAll(async () => fleet?.down());

  test("is not imported while it runs, under another name, or with files in an anonymous volume", async () => {
    expect(await importAll()).toMatchObject(refusal("Docker's volume shop_db_data is in use by shop-db-1"));
    await docker("stop", "shop-db-1");
    await Bun.write(join(folder, "other.env"), "COMPOSE_PROJECT_NAME=store\n");
    expect(await importAll("--env-file=other.env")).toMatchObject(refusal("COMPOSE_PROJECT_NAME=shop"));
    const refused = await importAll();
    expect(refused).toMatchObject(refusal("db has files in /spool"));
    expect(await fleet.json("n1", "volume", "ls")).toEqual([]);
    const [, entry] = /"(db-[^"]*\{ name: \w+ \})"/.exec(refused.errors) ?? [];
    const [key] = entry?.split(":") ?? [];
    await Bun.write(join(folder, "compose.yaml"), `${compose(`, ${key}:/spool`)}  ${entry}\n`);
  });

  test("moves in with its volumes and folders, on the machine that its rules require", async () => {
    const imported = await importAll();
    expect(imported).toMatchObject({ code: 0, errors: expect.stringContaining("so new starts empty") });
    expect(imported.out).toContain("shop/volume:files on n2: imported from ./files\n");
    expect(await muster("apply", "--wait")).toMatchObject({ code: 0 });
    expect(await fleet.text("n1", "exec", "shop/db", "--", "sh", "-c", `${show}; cat /spool/mail`)).toBe(
      "rows\nphoto\n999 700\n33 755\nmail\n",
    );
    expect(await fleet.text("n1", "exec", "shop/cache", "--", "cat", "/cache/key")).toBe("warm\n");
  });

  test("replaces the fleet's data only with --replace, and only while its services are stopped", async () => {
    expect(await importAll()).toMatchObject(refusal("the fleet already has shop/volume:db-data"));
    expect(await importAll("--replace")).toMatchObject(refusal("muster stop --all"));
  });

  test("moves back with the fleet's writes, and overwrites nothing", async () => {
    await fleet.text("n1", "exec", "shop/db", "--", "sh", "-c", "echo more >>/db/rows");
    expect(await exportAll()).toMatchObject(refusal("there are files in ./files"));
    await docker("rm", "shop-db-1");
    await docker("volume", "rm", ...(await docker("volume", "ls", "-q")).trim().split("\n"));
    await rename(join(folder, "files"), join(folder, "files.old"));
    const exported = await exportAll();
    expect(exported).toMatchObject({ code: 0, errors: expect.stringContaining("lacks the later writes") });
    expect(await inDocker(`${show}; cat /cache/key`)).toBe("rows\nmore\nphoto\n999 700\n33 755\nwarm\n");
    expect(await docker("volume", "ls", "-q", "--filter=label=com.docker.compose.volume=db_data")).toBe(
      "shop_db_data\n",
    );
    expect(existsSync(join(folder, ".files.exported"))).toBe(false);
  });
});
