/** Records a release's compatibility baseline for later versions, from its own binary and sources. */
import { mkdir, mkdtemp, rm, symlink } from "node:fs/promises";
import { join } from "node:path";
import { mustRun } from "../e2e/binary.ts";
import { Lab, machines } from "./lab.ts";
import { offersOf } from "./offers.ts";
import { folded, protocolIn } from "./protocol.ts";
import { fileOf, nameOf, type Release } from "./releases.ts";

const root = join(import.meta.dir, "../..");
const image = "stored.invalid/shell:1";

export async function record(release: Release, program: string): Promise<void> {
  // The directory is inside the clone, so that the release's sources can resolve their packages.
  await mkdir(join(root, "dist"), { recursive: true });
  const scratch = await mkdtemp(join(root, "dist/.record-"));
  try {
    await mustRun([
      "git",
      "-C",
      root,
      "archive",
      "--output",
      join(scratch, "src.tar"),
      release.commit,
      "src",
    ]);
    await mustRun(["tar", "-C", scratch, "-xf", join(scratch, "src.tar")]);
    const { lines, unreached } = await protocolIn(scratch);
    if (unreached.length > 0)
      throw new Error(`give these a row in test/releases/protocol.ts: ${unreached.join(", ")}`);
    await writeList(release, "protocol.txt", `Version ${release.protocol} of the protocol`, folded(lines));

    await using lab = await Lab.up(program, 1);
    const offers = await offersOf({
      prints: (...words) => lab.on("n1", ...words),
      socketPath: lab.socketPath("n1"),
    });
    await writeList(release, "offers.txt", "What the program offers", offers);

    await fill(lab, release, scratch);
    const state = fileOf(release, "fleet.json");
    await Bun.write(state, JSON.stringify(await lab.state(release)));
    await mustRun([process.execPath, "fmt", "--no-script", state]);
    await lab.powerOff();
    await pack(lab, fileOf(release, "fleet.tar.gz"));
  } finally {
    await rm(scratch, { recursive: true });
  }
}

async function writeList(
  release: Release,
  file: "protocol.txt" | "offers.txt",
  title: string,
  lines: readonly string[],
): Promise<void> {
  const head = `# ${title}, as of ${nameOf(release)}. Written by scripts/record-release.ts; never edited.`;
  await Bun.write(fileOf(release, file), `${[head, ...lines].join("\n")}\n`);
}

/**
 * Builds an OCI layout with only links to /bin/busybox, because every stored disk contains the image and must
 * stay small.
 */
async function makeImage(scratch: string): Promise<string> {
  const [tree, layout] = [join(scratch, "tree"), join(scratch, "image")];
  await mkdir(join(tree, "bin"), { recursive: true });
  for (const applet of ["sh", "sleep", "httpd", "grep", "sort"])
    await symlink("busybox", join(tree, "bin", applet));
  await mustRun(["umoci", "init", "--layout", layout]);
  await mustRun(["umoci", "new", "--image", `${layout}:1`]);
  await mustRun(["umoci", "insert", "--no-history", "--image", `${layout}:1`, tree, "/"]);
  await mustRun(["umoci", "config", "--no-history", "--image", `${layout}:1`, "--config.env", "PATH=/bin"]);
  return layout;
}

/** Gives the fleet a history. The manifest describes its final state. */
async function fill(lab: Lab, release: Release, scratch: string): Promise<void> {
  const layout = await makeImage(scratch);
  const muster = (words: string, ...more: readonly string[]) => lab.on("n1", ...words.split(" "), ...more);
  for (const machine of machines) await lab.on(machine, "image", "load", "-A", layout, "--name", image);
  await muster("node label n2 disk=fast");
  await muster("node taint n2 loud");
  await lab.withInput("first", "secret", "set", "password", "-n", "office");
  await lab.withInput("colour = blue\n", "config", "set", "desk.conf", "-n", "office");
  await lab.forget("n4");
  await muster("apply --wait -f", fileOf(release, "fleet.yaml"));
  await muster("scale web 5 --wait");
  await muster("scale web 3 --wait");
  await muster("restart web --wait");
  await muster("namespace open default");
  await muster(`run --name gone --replicas 0 ${image}`);
  await muster("delete gone --wait");
  await lab.inReplicas(
    'for volume in /kept/*/; do [ ! -d "$volume" ] || echo "written by $HOSTNAME" >"$volume/word"; done',
  );
  await fillVersion3(lab);
  await fillVersion4(lab);
  await fillVersion5(lab);
  await fillVersion6(lab, scratch);
}

/** Adds a secret's second version, a moved volume, a job's run, a store, grants and a quota. */
async function fillVersion3(lab: Lab): Promise<void> {
  const muster = (words: string) => lab.on("n1", ...words.split(" "), "-n", "office");
  await lab.withInput("second", "secret", "set", "password", "--wait", "-n", "office");
  const home = (await lab.whole()).find(({ name }) => name === "desk")?.replicas[0]?.nodeName;
  await muster(`volume move desk --to ${home === "n1" ? "n3" : "n1"}`);
  await muster("runs begin report --wait");
  await muster("store set notes colour blue");
  await lab.withInput("sealed", "store", "set", "notes", "key", "--secret", "--file", "-", "-n", "office");
  await muster("access add ci --role editor -A --token --expires never");
  await muster("access add ann --role viewer -A");
  await muster("namespace quota office --replicas 7");
}

/** Adds Kubernetes objects, and flushes the replicated volume, which loses unsynced writes with the power. */
async function fillVersion4(lab: Lab): Promise<void> {
  const labels = { app: "shop" };
  const container = {
    name: "shop",
    image,
    command: ["sh", "-c", "trap 'exit 0' TERM; sleep 86400 & wait"],
    volumeMounts: [
      { name: "busybox", mountPath: "/bin/busybox", readOnly: true },
      { name: "settings", mountPath: "/kept/settings" },
    ],
  };
  const volumes = [
    { name: "busybox", hostPath: { path: "/bin/busybox" } },
    { name: "settings", configMap: { name: "shop" } },
  ];
  const template = { metadata: { labels }, spec: { containers: [container], volumes } };
  const objects = [
    { apiVersion: "v1", kind: "ConfigMap", data: { colour: "green\n" } },
    {
      apiVersion: "v1",
      kind: "Service",
      spec: { selector: labels, ports: [{ port: 80, targetPort: 8000 }] },
    },
    { apiVersion: "apps/v1", kind: "Deployment", spec: { selector: { matchLabels: labels }, template } },
  ].map((object) => JSON.stringify({ ...object, metadata: { name: "shop" } }));
  await lab.withInput(objects.join("\n---\n"), "apply", "--wait", "-f", "-");
  await lab.on("n1", "exec", "ledger", "--", "busybox", "sync", "-f", "/kept/rows");
}

/** Returns the manifest of a deployment that only sleeps. */
function service(name: string, fields: object, ...mounts: readonly object[]): string {
  const command = ["sh", "-c", "trap 'exit 0' TERM; sleep 86400 & wait"];
  return JSON.stringify({
    name,
    image,
    command,
    mounts: ["/bin/busybox:/bin/busybox:ro", ...mounts],
    ...fields,
  });
}

/** Adds an undone release, ordered replicas, a shared replicated volume, a storage quota and snapshots. */
async function fillVersion5(lab: Lab): Promise<void> {
  const muster = (words: string) => lab.on("n1", ...words.split(" "));
  const manifests = [
    "{volume: photos, copies: 2, storage: 64Mi, failover: fast}",
    service("gallery", {}, { volume: "photos", target: "/kept/photos", shared: true }),
    service("queue", { replicas: 2, ordinals: "ordered", disruption: { maxUnavailable: 1 } }),
  ];
  await lab.withInput(manifests.join("\n---\n"), "apply", "--wait", "-f", "-");
  await lab.on("n1", "exec", "gallery", "--", "sh", "-c", "echo a cat >/kept/photos/word");
  for (const EDITION of ["first", "second"])
    await lab.withInput(
      service("news", { env: { EDITION } }),
      "apply",
      "--atomic",
      "--application=paper",
      "-f",
      "-",
    );
  await muster("rollout undo paper --wait");
  await muster("namespace quota office --storage 1Gi");
  await muster("exec gallery -- busybox sync -f /kept/photos");
  for (const data of ["office/desk", "volume:photos"]) await muster(`volume snapshot ${data} --name kept`);
}

/**
 * Adds a grant and a quota for a pattern, an imported volume, a preview with its clone and forward
 * authentication, a deleted preview, and a name that is used again.
 */
async function fillVersion6(lab: Lab, scratch: string): Promise<void> {
  const muster = (words: string, ...more: readonly string[]) => lab.on("n1", ...words.split(" "), ...more);
  await muster("access add previews --role editor -n pr-* --token --expires never");
  await muster("namespace quota pr-* --replicas 4");
  await Bun.write(join(scratch, "seed/word"), "imported\n");
  await muster("volume import seed/volume:pages", join(scratch, "seed"));
  for (const preview of ["pr-1", "pr-2"]) await muster("volume clone --all seed", preview);
  await muster("delete --all --volumes --yes -n pr-2");
  const manifests = [
    service("login", { hosts: [{ host: "login.example.org", port: 80 }] }),
    service(
      "wiki",
      { hosts: [{ host: "wiki.example.org", port: 80, auth: { service: "login", port: 80 } }] },
      { volume: "pages", target: "/kept/pages", shared: true },
      { tmpfs: "1Mi", target: "/scratch", exec: true },
    ),
  ];
  await lab.withInput(manifests.join("\n---\n"), "apply", "--wait", "-n", "pr-1", "-f", "-");
  await muster(`run --name gone --replicas 0 ${image}`);
}

/**
 * Archives the disks as they are after the power loss, except for container files, which contain paths of
 * this machine.
 */
async function pack(lab: Lab, archive: string): Promise<void> {
  const left = [
    "muster.sock",
    "containers/containers/*",
    "containers/runtime/*",
    "containers/exits/*",
    // The built-in image has this machine's libraries, and the agent builds it again.
    "images/own/*",
    "network/endpoints/*",
    "network/netns/*",
    "network/questions",
  ];
  const flags = [
    "--xattrs",
    "--sparse",
    "--numeric-owner",
    "--sort=name",
    ...left.map((path) => `--exclude=n?/${path}`),
  ];
  await mustRun(["tar", "-C", lab.directory, ...flags, "-czf", archive, ...machines]);
  // Search the archive itself, because its sparse disk images expand to gigabytes.
  const content = await mustRun(["gzip", "-dc", archive]);
  const named = [lab.directory, root].filter((path) => content.includes(path));
  if (named.length > 0)
    throw new Error(`${archive} names ${named.join(" and ")}: leave out the files that do`);
}
