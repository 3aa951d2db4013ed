/**
 * Runs the database backup guide in a lab: builds its image from Debian's packages, and runs its commands
 * verbatim.
 */
import { existsSync, readFileSync } from "node:fs";
import { chown, mkdir, mkdtemp, rename, rm, symlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, mustRun } from "./binary.ts";
import { cacheDirectory } from "./cache.ts";
import { bootstrapDebian } from "./debian-root.ts";
import type { Fleet } from "./fleet.ts";

const root = join(import.meta.dir, "../..");
const page = readFileSync(join(root, "docs/guides/nightly-backups.md"), "utf8");
const blocks = [...page.matchAll(/^```sh\n(.*?)^```/gms)].map((block) => block[1]);
const block = (index: number): string => defined(blocks[index], `block ${index} of the guide`);
const nobody = 65534;

export const guide = {
  apply: block(0),
  create: block(1),
  restore: block(2),
  goBack: block(3),
  rotate: block(4),
} as const;

/** Each database's client reads SQL from standard input, and logs in like an application. */
export const clients = {
  postgresql: "PGPASSWORD=$(cat /run/secrets/password) psql -qAt -v ON_ERROR_STOP=1 -h db -U shop shop",
  mariadb:
    "MYSQL_PWD=$(cat /run/secrets/password) mariadb -BN --default-character-set=utf8mb4 -h db -u shop shop",
  sqlite: "sqlite3 -bail -cmd '.timeout 60000' /data/shop.db",
} as const;

export type Database = keyof typeof clients;

export function exampleOf(database: Database): string {
  return readFileSync(join(root, `examples/backups/${database}.yaml`), "utf8");
}

/** Pushes the equivalent of the guide's `docker build`, and links `examples` into the lab's directory. */
export async function prepareGuide(fleet: Fleet, database: Database): Promise<void> {
  const argument = new RegExp(`shop-${database}:1 --build-arg DATABASE=(\\S+)`).exec(page)?.[1];
  const dockerfile = readFileSync(join(root, "examples/backups/Dockerfile"), "utf8");
  const listed = defined(/--no-install-recommends (.*)/.exec(dockerfile)?.[1], "the Dockerfile's packages");
  const packages = listed.replace("$DATABASE", defined(argument, "the build argument")).split(" ");
  const layout = join(cacheDirectory, ["image", ...packages].join("+"));
  if (!existsSync(layout)) await buildImage(layout, packages);
  await fleet.push(layout, "1", `library/shop-${database}`);
  await symlink(join(root, "examples"), join(fleet.directory, "examples"), "dir");
}

async function buildImage(layout: string, packages: readonly string[]): Promise<void> {
  await mkdir(cacheDirectory, { recursive: true });
  const work = await mkdtemp(`${layout}.`);
  const [files, made] = [join(work, "files"), join(work, "layout")];
  try {
    await bootstrapDebian(files, packages);
    await mkdir(join(files, "data"));
    await chown(join(files, "data"), nobody, 0);
    // The slim image has no manuals or translations, and no image has device nodes.
    await mustRun([
      "find",
      ...["dev", "usr/share/doc", "usr/share/man", "usr/share/locale"].map((path) => join(files, path)),
      "-mindepth",
      "1",
      "-delete",
    ]);
    await mustRun(["umoci", "init", "--layout", made]);
    await mustRun(["umoci", "new", "--image", `${made}:1`]);
    await mustRun(["umoci", "insert", "--image", `${made}:1`, files, "/"]);
    const path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    await mustRun([
      "umoci",
      "config",
      "--image",
      `${made}:1`,
      "--config.user=nobody",
      `--config.env=${path}`,
    ]);
    // Another test file may have built the same image meanwhile.
    if (!existsSync(layout)) await rename(made, layout);
  } finally {
    await rm(work, { recursive: true, force: true });
  }
}

/** Runs shell lines in the lab's directory, with `muster` connected to a machine. Rejects if a line fails. */
export function type(fleet: Fleet, machine: string, lines: string): Promise<string> {
  return mustRun(["sh", "-ec", `cd "$0"\n${lines}`, fleet.directory], {
    ...fleet.environment(machine),
    PATH: `${dirname(binaryPath)}:${process.env["PATH"]}`,
  });
}

/** Runs a query in the database's container with `exec`, and returns the rows. */
export async function query(fleet: Fleet, machine: string, database: Database, sql: string): Promise<string> {
  const ran = await fleet.withInput(machine, sql, "exec", "-i", "shop/db", "sh", "-c", clients[database]);
  if (ran.code !== 0) throw new Error(`${sql.slice(0, 60)}: ${ran.errors}`);
  return ran.out.trim();
}

/** Returns the machine on which a deployment of `shop` has a process. */
export function machineOf(fleet: Fleet, name: string): Promise<string> {
  return waitFor(`${name} runs`, () => fleet.containers(name)[0]?.machine ?? notYet("it has no process"));
}

/** Returns the guide's lines without those that are only for GitOps. */
export function withoutGitops(lines: string): string {
  return lines.replaceAll(/^muster gitops .*\n/gm, "");
}
