/** Stand-in images under the names used in `examples/`, built from busybox and Debian's programs. */
import { chown, copyFile, cp, mkdir, mkdtemp, realpath, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { buildBusyboxImage } from "../integration/registry.ts";
import { mustRun } from "./binary.ts";
import type { Fleet } from "./fleet.ts";

export interface Image {
  /** Programs of this machine, by their names in the image's `/bin`. */
  readonly programs?: Readonly<Record<string, string>>;
  /** Directories of this machine, copied to the same path. */
  readonly trees?: readonly string[];
  /** Files and directories of this machine, by their paths in the image. */
  readonly files?: Readonly<Record<string, string>>;
  /** Programs that a test mounts, or that are among `files`. The image gets their libraries. */
  readonly mounted?: readonly string[];
  /** Shell scripts in `/bin`. */
  readonly scripts?: Readonly<Record<string, string>>;
  /** Directories, with their owner's UID. */
  readonly directories?: Readonly<Record<string, number>>;
  /** umoci's `--config.` options. Users, volumes and paths match the public image. */
  readonly settings: readonly string[];
}

const users = { root: 0, haproxy: 99, postgres: 999, node: 1000, nobody: 65534 };

export const exampleImages: Readonly<Record<string, Image>> = {
  "library/busybox:1.37": { settings: ["cmd=sh"] },
  "prom/prometheus:v3.5.0": {
    programs: { prometheus: "prometheus" },
    directories: { prometheus: users.nobody },
    settings: [
      ...["user=nobody", "workingdir=/prometheus", "volume=/prometheus", "entrypoint=/bin/prometheus"],
      ...["cmd=--config.file=/etc/prometheus/prometheus.yml", "cmd=--storage.tsdb.path=/prometheus"],
    ],
  },
  "prom/node-exporter:v1.9.1": {
    programs: { node_exporter: "prometheus-node-exporter" },
    settings: ["user=nobody", "entrypoint=/bin/node_exporter"],
  },
  "library/redis:7.4.5": {
    programs: { "redis-server": "redis-check-rdb", "redis-cli": "redis-cli" },
    // The public image is built with protected mode off.
    scripts: { start: `exec "$@" --protected-mode no` },
    directories: { data: users.root },
    settings: ["entrypoint=start", "cmd=redis-server", "workingdir=/data", "volume=/data"],
  },
  // A web server on PostgreSQL's port, with one page for the database, protected by its user and password.
  "library/postgres:17.6": {
    scripts: {
      start: `cd /var/lib/postgresql/data
echo "the database $POSTGRES_DB" > "$POSTGRES_DB"
password=\${POSTGRES_PASSWORD:-$(cat "$POSTGRES_PASSWORD_FILE")}
echo "/:$POSTGRES_USER:$password" > httpd.conf
exec httpd -f -p 5432 -c "$PWD/httpd.conf"`,
    },
    directories: { "var/lib/postgresql/data": users.postgres },
    settings: ["user=postgres", "cmd=start", "volume=/var/lib/postgresql/data", "stopsignal=SIGKILL"],
  },
  // Serves the page that it fetched from the database, and exits if the fetch fails.
  "requarks/wiki:2.5.303": {
    scripts: {
      start: `[ "$DB_TYPE" = postgres ]
wget -qO index.html "http://$DB_USER:\${DB_PASS:-$(cat "$DB_PASS_FILE")}@$DB_HOST:$DB_PORT/$DB_NAME"
touch healthz
exec httpd -f -p 3000`,
    },
    directories: { wiki: users.node },
    settings: ["user=node", "workingdir=/wiki", "cmd=start"],
  },
};

export const examplePrograms: readonly string[] = Object.values(exampleImages).flatMap((image) =>
  Object.values(image.programs ?? {}),
);

/** Pushes the given images, by default all. The registry must mirror docker.io for their names to resolve. */
export async function pushExampleImages(fleet: Fleet, images = exampleImages): Promise<void> {
  const directory = await mkdtemp(join(fleet.directory, "example-images-"));
  const built = await buildImages(directory, images);
  await Promise.all(built.map(({ layout, tag, name }) => fleet.push(layout, tag, name)));
}

interface BuiltImage {
  readonly layout: string;
  readonly name: string;
  readonly tag: string;
}

/** Builds an OCI layout for each image in an empty directory. */
export async function buildImages(
  directory: string,
  images: Readonly<Record<string, Image>>,
): Promise<readonly BuiltImage[]> {
  const base = join(directory, "base");
  await buildBusyboxImage(directory, base, "base");
  const build = async ([reference, image]: [string, Image], index: number): Promise<BuiltImage> => {
    const [name = "", tag = ""] = reference.split(":");
    const [layout, files] = [join(directory, `layout-${index}`), join(directory, `files-${index}`)];
    await cp(base, layout, { recursive: true });
    await writeFiles(files, image);
    await mustRun(["umoci", "insert", "--image", `${layout}:base`, files, "/"]);
    const flags = ["env=PATH=/bin", ...image.settings].map((setting) => `--config.${setting}`);
    await mustRun(["umoci", "config", "--image", `${layout}:base`, "--tag", tag, ...flags]);
    return { layout, name, tag };
  };
  return Promise.all(Object.entries(images).map(build));
}

async function writeFiles(files: string, image: Image): Promise<void> {
  const place = async (path: string): Promise<string> => {
    await mkdir(dirname(join(files, path)), { recursive: true });
    return join(files, path);
  };
  const lines = (line: (name: string, id: number) => string): string =>
    Object.entries(users)
      .map(([name, id]) => `${line(name, id)}\n`)
      .join("");
  const passwd = lines((name, id) => `${name}:x:${id}:${id}::/:/bin/sh`);
  const group = lines((name, id) => `${name}:x:${id}:`);
  await writeFile(await place("etc/passwd"), passwd);
  await writeFile(await place("etc/group"), group);
  for (const [path, owner] of Object.entries(image.directories ?? {})) {
    await mkdir(await place(path));
    await chown(join(files, path), owner, owner);
  }
  for (const [name, text] of Object.entries(image.scripts ?? {}))
    await writeFile(await place(`bin/${name}`), `#!/bin/sh -e\n${text}\n`, { mode: 0o755 });
  for (const tree of image.trees ?? [])
    await cp(tree, await place(tree), { recursive: true, dereference: true });
  for (const [path, source] of Object.entries(image.files ?? {}))
    await cp(source, await place(path), { recursive: true, dereference: true });
  const programs = Object.entries(image.programs ?? {}).map(
    ([name, one]) => [name, Bun.which(one) ?? one] as const,
  );
  for (const [name, path] of programs) await copyFile(path, await place(`bin/${name}`));
  for (const path of [...programs.map(([, one]) => one), ...(image.mounted ?? [])]) {
    for (const library of (await mustRun(["ldd", path])).match(/\/\S+\.so\S*/g) ?? [])
      await copyFile(await realpath(library), await place(library));
  }
}

/** Returns `examples/prometheus.yaml` with a new token, as the monitoring guide describes. */
export async function prometheusExample(fleet: Fleet): Promise<string> {
  const grant = "access add prometheus --role viewer -A --token --expires 1d";
  const token = (await fleet.text("n1", ...grant.split(" "))).trim();
  const text = await Bun.file(join(import.meta.dir, "../../examples/prometheus.yaml")).text();
  return text.replace("content: YOUR-TOKEN", `content: ${token}`);
}
