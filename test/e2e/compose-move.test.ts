/**
 * Tryton runs under Docker Compose, moves to a fleet of three, and moves back, with the commands of
 * docs/start/from-compose.md and docs/guides/staging.md. The user is an editor. Only the long run has this test.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { chown, cp, mkdir, symlink } from "node:fs/promises";
import { join } from "node:path";
import { daemonPrograms } from "../integration/test-daemon.ts";
import { isLong } from "../rounds.ts";
import { waitFor, notYet } from "../wait-for.ts";
import { binaryPath, mustRun, run } from "./binary.ts";
import { startDockerHost, type OnDockerHost } from "./compose/tools.ts";
import { Fleet } from "./fleet.ts";
import { addressOf } from "./ingress-lab.ts";
import { canReplicate, labOf, untilCurrent } from "./replicated-lab.ts";
import { Laptop } from "./sshd.ts";
import { TrytonClient, type Attachments } from "./tryton/client.ts";
import { pushTrytonImages, trytonImages } from "./tryton/images.ts";

const programs = [...daemonPrograms, "docker-compose", "iptables", "curl", "buildah", "mmdebstrap", "sshd"];
const machines = ["n1", "n2", "n3"];
const passwords = { database: "marker-$db.1", admin: "marker admin #2" };
/** As an editor on Windows saves it. */
const dotEnv = `# Production\r\nPORT=8000\r\nDB_PASSWORD='${passwords.database}'\r\nADMIN_PASSWORD="${passwords.admin}"\r\n`;

describe.if(isLong && canReplicate("the move from Docker Compose", programs))("Tryton", () => {
  let fleet: Fleet;
  let laptop: Laptop;
  let onDockerHost: OnDockerHost;
  let folder: string;
  let stored: Attachments;
  let entry = "n1";

  const at = (machine: string, port = 8000) =>
    new TrytonClient(fleet, `${addressOf(machine)}:${port}`, passwords.admin);
  const environment = () => ({ ...laptop.environment(), MUSTER_HOST: `ssh://ann@${entry}` });
  /** Runs a shell command in the project's folder on the Docker host, and returns all its output. */
  const sh = async (command: string): Promise<string> => {
    const words = onDockerHost(folder, "sh", "-ec", `exec 2>&1; ${command}`);
    const { code, out } = await run(words, environment());
    expect(code, `${command}\n${out}`).toBe(0);
    expect(out).not.toContain("marker");
    return out;
  };
  /** Returns every row, without the sessions of requests, and without the times that the schema job updates. */
  const dump = async (exec: string): Promise<readonly string[]> => {
    const command = `${exec} pg_dump --data-only -T 'ir_session*' books`;
    const text = await mustRun(onDockerHost(folder, "sh", "-c", command), environment());
    const lines = text.replaceAll(/\d{4}-\d\d-\d\d \d\d:[\d:.]+/g, "TIME").split("\n");
    expect(lines.length).toBeGreaterThan(1_000);
    return lines.filter((line) => !line.startsWith("\\")).toSorted();
  };
  const files = (exec: string, path: string): Promise<string> =>
    sh(`${exec} find ${path} -printf '%P %y %U:%G %m %TY%Tj%TH%TM\\n' | sort | md5sum`);

  beforeAll(async () => {
    fleet = await Fleet.up("move", 4, { empty: ["n4"], flags: ["--lossy-disks"] });
    laptop = await Laptop.beside(fleet);
    await symlink(binaryPath, join(laptop.home, "bin/muster"));
    await pushTrytonImages(fleet);
    onDockerHost = await startDockerHost(fleet, "n4", trytonImages);
    await fleet.text("n1", "access", "add", "ann", "--role=editor", "-n", "books", "-n", "pr-*");
    folder = join(fleet.directory, "books");
    await cp(join(import.meta.dir, "tryton/project"), folder, { recursive: true });
    await Bun.write(join(folder, ".env"), dotEnv);
    await mkdir(join(folder, "data"), { mode: 0o750 });
    await chown(join(folder, "data"), 1000, 1000);
    await sh("docker-compose up -d");
    stored = await at("n4").attach("under Docker", 40);
  });
  afterAll(async () => fleet?.down());

  // The fifth command sets MUSTER_HOST.
  test("moves in with five commands, with every row and file", async () => {
    const rows = await dump("docker-compose exec -T db");
    const uploads = await files("docker-compose exec -T web", "/data");
    await sh("docker-compose stop");
    await sh("muster secret set -n books --env-file .env");
    await sh("muster volume import -f compose.yaml");
    await sh("muster apply --wait --timeout 5m");
    expect(await dump("muster exec books/db --")).toEqual(rows);
    expect(await files("muster exec books/web --", "/data")).toBe(uploads);
    expect(await at("n2").attachments()).toEqual(stored);
    await sh("! { muster inspect books/web --json; muster inspect books/db --json; } | grep marker");
    stored = { ...stored, ...(await at("n3").attach("in the fleet", 5)) };
  });

  test("gets copies, and survives a power cut of the database's machine", async () => {
    const file = Bun.file(join(folder, "compose.yaml"));
    const copies = "{ x-muster-copies: 2, x-muster-storage: 256Mi, x-muster-failover: fast }";
    await file.write((await file.text()).replace(/ {2}db:\n$/, `  db: ${copies}\n  data: ${copies}\n`));
    await sh("muster apply --wait --timeout 5m");
    const volumes = ["books/volume--db", "books/volume--data"];
    const [{ primary } = { primary: "" }] = await Promise.all(volumes.map((one) => untilCurrent(fleet, one)));
    // A machine has no sshd after its power cut.
    entry = machines.find((one) => one !== primary) ?? "";
    await labOf(fleet).kill(primary);
    await fleet.untilDead(entry, primary);
    expect(await at(entry).attachments()).toEqual(stored);
    stored = { ...stored, ...(await at(entry).attach("after the power cut", 5)) };
    await fleet.lab("start", primary);
    for (const machine of machines) await fleet.untilListed(machine, machines);
    for (const volume of volumes) await untilCurrent(fleet, volume);
  });

  test("has a preview with its data, which leaves nothing behind", async () => {
    await sh("muster volume clone --all books pr-1");
    await sh("muster secret set -n pr-1 --env-file .env");
    await sh("PORT=8001 muster apply -n pr-1 --wait --timeout 5m");
    expect(await at("n1", 8001).attachments()).toEqual(stored);
    await at("n1", 8001).attach("in the preview", 1);
    await sh("muster delete --all --volumes -n pr-1 --yes");
    expect(await at("n1").attachments()).toEqual(stored);
    for (const listing of ["ps -A", "volume ls", "volume ls --old", "volume ls --snapshots", "namespace ls"])
      expect(await fleet.text("n2", ...listing.split(" "))).not.toContain("pr-1");
    expect(await fleet.json("n2", "secret", "ls", "-n", "pr-1")).toEqual([]);
    expect(await fleet.text("n2", "volume", "ls", "--snapshots", "--json")).not.toContain("books");
    for (const machine of machines)
      await waitFor(`${machine} has no file of the preview`, async () => {
        const script = 'cd "$0"; find volumes -path "*pr-1*"; grep -ls pr-1 copies/*/copy.json; true';
        const left = await fleet.lab("exec", machine, "--", "sh", "-c", script, fleet.dataDirectory(machine));
        return left === "" || notYet(left);
      });
  });

  test("moves back to Docker with its newest data", async () => {
    const uploads = await files("muster exec books/web --", "/data");
    await sh("muster stop --all --wait -n books");
    await sh("docker-compose down --volumes && mv data data.old");
    await sh("muster volume export -f compose.yaml");
    await sh("docker-compose up -d");
    expect(await at("n4").attachments()).toEqual(stored);
    expect(await files("docker-compose exec -T web", "/data")).toBe(uploads);
  });
});
