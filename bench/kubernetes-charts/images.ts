/** Builds images from Debian's and conda-forge's programs, under the names that the charts ask for. */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { mustRun } from "../../test/e2e/binary.ts";
import { buildImages, type Image } from "../../test/e2e/example-images.ts";
import type { Fleet } from "../../test/e2e/fleet.ts";
import { natsImage } from "../../test/e2e/nats-cluster.ts";

const tools = join(import.meta.dir, "../../.tools");

/** Every image also has this tag. */
export const upgradeTag = "v3.99.0";

/** Stands in for a reloader: runs `action` after each change of `files`. */
function reloader(start: string, files: string, action: string): Image {
  const reload = `trap 'exit 0' TERM
${start}
old=$(cat ${files})
while sleep 1; do
  new=$(cat ${files}) || continue
  if [ "$new" != "$old" ] && ${action}; then old=$new; fi
done`;
  return { scripts: { reload }, settings: ["entrypoint=reload"] };
}

function postgresImage(folder: string, directory: string): Image {
  const packages = join(tools, "databases");
  const [major] = readdirSync(join(packages, "usr/lib/postgresql"));
  const [home, share] = [`usr/lib/postgresql/${major}`, `usr/share/postgresql/${major}`];
  const binaries = [
    ...["postgres", "initdb", "psql", "pg_ctl", "pg_isready", "pg_amcheck"].map(
      (name) => `${home}/bin/${name}`,
    ),
    ...["plpgsql", "dict_snowball", "amcheck"].map((name) => `${home}/lib/${name}.so`),
  ];
  // The public image also listens on all addresses. This one lacks the JIT compiler.
  const sample = "postgresql.conf.sample";
  const defaults = readFileSync(join(packages, share, sample), "utf8");
  writeFileSync(join(directory, sample), `${defaults}listen_addresses = '*'\njit = off\n`);
  return {
    programs: { bash: "bash" },
    files: {
      ...Object.fromEntries([...binaries, share].map((path) => [path, join(packages, path)])),
      [join(share, sample)]: join(directory, sample),
      "entrypoint.sh": join(folder, "postgres-entrypoint.sh"),
      "client.bash": join(import.meta.dir, "client.bash"),
    },
    mounted: binaries.map((path) => join(packages, path)),
    settings: [
      ...["entrypoint=bash", "entrypoint=/entrypoint.sh", "cmd=postgres", "stopsignal=SIGINT"],
      ...[`env=PATH=/bin:/${home}/bin`, "volume=/var/lib/postgresql"],
    ],
  };
}

function imagesOf(folder: string, directory: string): Readonly<Record<string, Image>> {
  const entrypoint = join(directory, "entrypoint.sh");
  writeFileSync(entrypoint, '#!/bin/sh\nexec "$@"\n', { mode: 0o755 });
  const share = "usr/share/prometheus";
  const fromDebian = (name: string, assets: string): Image => ({
    programs: { [name]: join(folder, `debian/usr/bin/prometheus-${name}`) },
    files: { [join(share, name, assets)]: join(folder, "debian", share, name, assets) },
    settings: ["user=nobody", `entrypoint=${name}`],
  });
  return {
    "library/nats": natsImage,
    "natsio/nats-server-config-reloader": reloader("", '"$4"', 'kill -HUP "$(cat "$2")"'),
    "natsio/nats-box": { files: { "entrypoint.sh": entrypoint }, settings: ["env=XDG_CONFIG_HOME=/config"] },
    "library/postgres": postgresImage(folder, directory),
    "prometheus/prometheus": {
      files: { "bin/prometheus": join(tools, "bin/prometheus-upstream") },
      directories: { prometheus: 65534 },
      settings: ["user=nobody", "workingdir=/prometheus", "volume=/prometheus", "entrypoint=prometheus"],
    },
    "prometheus-operator/prometheus-config-reloader": reloader(
      'touch /dev/shm/healthz; httpd -h /dev/shm -p "${2#*=}"',
      '"${1#*=}"/*',
      'wget -qO- --post-data= "${3#*=}"',
    ),
    "prometheus/alertmanager": fromDebian("alertmanager", "."),
    "prometheus/pushgateway": fromDebian("pushgateway", "template.html"),
    "prometheus/node-exporter": {
      programs: { node_exporter: "prometheus-node-exporter" },
      settings: ["user=nobody", "entrypoint=node_exporter"],
    },
  };
}

/** Pushes each image with the tag that it has in the rendered charts. */
export async function pushImages(fleet: Fleet, folder: string, rendered: string): Promise<void> {
  const images = Object.entries(imagesOf(folder, fleet.directory)).map(([name, image]) => {
    const tag = new RegExp(`image: \\S*${name.replace("library/", "")}:([\\w.-]+)`).exec(rendered)?.[1];
    return [`${name}:${defined(tag, `the image ${name} in the charts`)}`, image] as const;
  });
  const built = await buildImages(join(fleet.directory, "images"), Object.fromEntries(images));
  for (const { layout, tag, name } of built) {
    await mustRun([
      "umoci",
      "config",
      `--image=${layout}:${tag}`,
      `--tag=${upgradeTag}`,
      "--config.label=upgraded=true",
    ]);
    for (const one of [tag, upgradeTag]) await fleet.push(layout, one, name);
  }
}
