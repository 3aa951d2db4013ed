/**
 * Measures the bytes that `apply --build` sends over ssh after a change of one line, to a machine without the
 * previous build. The files are random, so compression saves nothing. Run as root.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MusterClient } from "../src/client/muster-client.ts";
import { defined } from "../src/model/assert.ts";
import { installBuildah, writeWebContext } from "../test/e2e/buildah.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { Laptop } from "../test/e2e/sshd.ts";

const { values } = parseArgs({ options: { kibibytes: { type: "string", default: "1024" } } });
const ratioMax = 1.05;
const fleet = await Fleet.up("bupload", 5, { productionTimers: true });
const socketOf = (machine: string): string => join(fleet.dataDirectory(machine), "muster.sock");

try {
  const laptop = await Laptop.beside(fleet);
  const project = join(laptop.home, "shop");
  installBuildah(join(laptop.home, "bin"), join(laptop.home, "storage"));
  writeWebContext(project);
  const files = {
    "compose.yaml": "services: { web: { build: ., image: web, stop_signal: SIGKILL } }",
    Dockerfile: 'FROM scratch\nCOPY busybox dependencies /\nCOPY code /\nCMD ["/busybox", "httpd", "-f"]',
    dependencies: randomBytes(32 * 1024 ** 2),
    "code/bundle": randomBytes(Number(values.kibibytes) * 1024),
  };
  for (const [name, content] of Object.entries(files)) await Bun.write(join(project, name), content);

  const deploy = async (machine: string, line: string) => {
    await Bun.write(join(project, "code/index.html"), line);
    const table = "table inet upload";
    await fleet.inSwitch(
      "nft",
      `${table} { chain out { type filter hook output priority 0; tcp dport 22 counter; }; }`,
    );
    const flags = ["--build", "--builder", "buildah", "--wait", "-f", join(project, "compose.yaml")];
    await laptop.text("--host", `ssh://root@${machine}${socketOf(machine)}`, "apply", ...flags);
    const sent = Number(/bytes (\d+)/.exec(await fleet.inSwitch("nft", `list ${table}`))?.[1]);
    await fleet.inSwitch("nft", `delete ${table}`);
    return { sent, layers: (await new MusterClient(socketOf(machine)).image("web")).layerDetails };
  };

  const first = await deploy("n1", "one");
  const stores = await Promise.all(fleet.machines.map((name) => new MusterClient(socketOf(name)).images()));
  const empty = fleet.machines.find((_, at) => stores[at]?.length === 0);
  const second = await deploy(defined(empty, "a machine without the image"), "two");
  const changed = second.layers
    .filter(({ digest }) => !first.layers.some((old) => old.digest === digest))
    .reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  const ratio = second.sent / changed;
  console.log(`first build: ${first.sent} bytes sent`);
  console.log(`second build: ${second.sent} bytes sent for ${changed} bytes of changed layers`);
  console.log(`ratio: ${ratio.toFixed(3)} (target: at most ${ratioMax})`);
  if (!(ratio <= ratioMax)) process.exitCode = 1;
} finally {
  await fleet.down();
}
