/**
 * Tests of each installation method on a system without Bun or a checkout, and of package upgrades under a
 * running agent.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join, normalize } from "node:path";
import { version } from "../../package.json";
import { manualFiles } from "../../scripts/manual-files.ts";
import { buildBusyboxImage } from "../integration/registry.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools, mustRun, packIfOld, run } from "./binary.ts";
import { DebianRoot, rootPrograms } from "./debian-root.ts";
import { buildRelease, missingRelease } from "./release-programs.ts";

const project = join(import.meta.dir, "../..");
const dist = join(project, "dist");
const archive = `muster-${version}.tgz`;
const builders = ["systemd-analyze", "dpkg-buildpackage", "dh", "help2man", "npm", "git"];
const missing = [
  ...missingTools(),
  ...[...rootPrograms, ...builders].filter((program) => Bun.which(program) === null),
];
const release = await missingRelease();
if (release !== undefined) missing.push(release);
if (missing.length > 0) console.log(`packages are left out; missing: ${missing.join(", ")}`);
const isSkipped = missing.length > 0 && process.env["CI"] !== "true";

/** Uses only bash, because the system has no curl. */
const fetchPage = String.raw`exec 3< <(exec muster ui --web </dev/null); trap "kill $!" EXIT
IFS=:/ read -r _ _ _ host port _ <&3
exec 4<>"/dev/tcp/$host/$port"; printf 'GET / HTTP/1.0\r\nHost: localhost\r\n\r\n' >&4; cat <&4`;

/** A fake systemctl that manages the one service and logs its calls. */
const systemctl = `#!/bin/sh
echo "$*" >>/var/log/systemctl
is_active() { kill -0 "$(cat /run/muster.pid 2>/dev/null)" 2>/dev/null; }
stop() { while is_active && kill "$(cat /run/muster.pid)"; do sleep 0.1; done; }
start() {
  unit=/etc/systemd/system/muster.service
  [ -e "$unit" ] || unit=/lib/systemd/system/muster.service
  # Its quotes are the shell's, too.
  # apt runs in the host's network namespace, where an agent would change the host's settings.
  eval "setsid nsenter --target 1 --net $(sed -n 's/^ExecStart=//p' "$unit") >/var/log/agent 2>&1 </dev/null &"
  echo $! >/run/muster.pid
}
case "$*" in
  *is-active*) is_active ;;
  enable*--now*) is_active || start ;;
  *try-restart*) ! is_active || { stop; start; } ;;
  start*) is_active || start ;;
  stop*) stop ;;
esac
`;

describe.skipIf(isSkipped)("packages", () => {
  let work = "";
  let debian: DebianRoot;
  let debianPackage = "";

  beforeAll(async () => {
    const architecture = (await mustRun(["dpkg", "--print-architecture"])).trim();
    debianPackage = `muster_${version.replace("-", "~")}_${architecture}.deb`;
    await packIfOld(join(dist, debianPackage));
    work = await mkdtemp(join(tmpdir(), "muster-packages-"));
    await buildBusyboxImage(work, join(work, "image"), "1");
    debian = await DebianRoot.start();
    await debian.copy(join(work, "image"), "/root/image");
    for (const name of [debianPackage, archive]) await debian.copy(join(dist, name), `/root/${name}`);
    await debian.install("apt-get", "update");
  });
  afterAll(async () => {
    await debian?.[Symbol.asyncDispose]();
    if (work !== "") await rm(work, { recursive: true });
  });

  const muster = (...words: readonly string[]): Promise<string> => debian.mustRun("muster", ...words);

  /** Runs a container in the fleet, and returns the /proc entry of its process. */
  async function runContainer(): Promise<string> {
    await muster("image", "load", "/root/image", "--name", "busybox:1");
    const program = ["sh", "-c", "trap exit TERM; echo runs; while :; do sleep 1; done"];
    await muster("run", "busybox:1", "--name", "web", "--wait", "--", ...program);
    await waitFor(
      "the container has logged a line",
      async () => (await muster("logs", "web")).includes("runs") || notYet("it said nothing"),
    );
    return containerPid();
  }

  /** Finds only the container's process 1. Each child of that shell has the same command line until it executes `sleep`. */
  async function containerPid(): Promise<string> {
    const shells = "grep -lsa 'trap exit TERM; ech[o] runs' /proc/[0-9]*/cmdline";
    const first = "sed s/cmdline/status/ | xargs -r grep -ls '^NSpid:.*[[:space:]]1$'";
    return (await debian.run("sh", "-c", `${shells} | ${first}`)).out;
  }

  async function missingManualFiles(directory: string): Promise<readonly string[]> {
    return (await manualFiles()).filter((path) => !debian.exists(join(directory, path)));
  }

  async function createFleet(): Promise<void> {
    expect(await muster("--version")).toStartWith(`${version} (`);
    expect(await muster("manual", "guides/backup")).toStartWith("# Back up and restore a fleet\n");
    // The binary must ignore a bunfig.toml in its working directory.
    await debian.write("/root/bunfig.toml", 'preload = ["./nowhere.ts"]\n');
    await muster("up", "--detach");
    expect(await runContainer()).not.toBe("");
    expect(await debian.mustRun("bash", "-ec", fetchPage)).toContain("<title>Muster</title>");
    await muster("run", "busybox:1", "--name", "init", "--init", "--wait", "--", "sleep", "1000");
    await muster("down");
    expect(await containerPid()).toBe("");
    // The next installation starts from an empty data directory.
    await debian.mustRun("find", "/var/lib/muster", "-mindepth", "1", "-delete");
  }

  test("the npm archive contains exactly the files that the program imports", async () => {
    const names = (await mustRun(["tar", "--list", "--file", join(dist, archive)])).trim().split("\n");
    const packed = names
      .map((name) => name.replace("package/", ""))
      .filter((name) => name.startsWith("src/"));
    const reached = new Set([
      "src/main.ts",
      "src/adapters/runtimes/wasm/runner/main.ts",
      "src/addons/ui/web/index.html",
    ]);
    // Iterating over a Set also visits the items added meanwhile.
    for (const path of reached) {
      const text = readFileSync(join(project, path), "utf8");
      const naming = /(?:\bfrom|\bimport|\bimport\(|\bsrc=|\bhref=)\s*"(\.[^"]+\.(?:tsx?|css|json))"/g;
      for (const [, name = ""] of text.matchAll(naming)) reached.add(normalize(join(dirname(path), name)));
    }
    reached.delete("package.json");
    // Exclude surplus files under "files" in package.json.
    expect(packed.toSorted()).toEqual([...reached].toSorted());
  });

  test("the npm archive contains the manual", async () => {
    const names = (await mustRun(["tar", "--list", "--file", join(dist, archive)])).split("\n");
    expect((await manualFiles()).filter((path) => !names.includes(`package/${path}`))).toEqual([]);
  });

  test("SHA256SUMS has the checksums of both packages", async () => {
    const { out } = await run(["env", "--chdir", dist, "LC_ALL=C", "sha256sum", "--check", "SHA256SUMS"]);
    expect(out).toContain(`${archive}: OK`);
    expect(out).toContain(".deb: OK");
  });

  test("the system has no Bun", async () => {
    expect((await debian.run("sh", "-c", "command -v bun muster")).out).toBe("");
  });

  test("apt installs the agent's dependencies, starts nothing, and purges the data", async () => {
    await debian.install("apt-get", "install", "--yes", `./${debianPackage}`);
    expect((await debian.run("muster", "status")).code).toBe(3);
    expect(debian.exists("/etc/systemd/system/multi-user.target.wants/muster.service")).toBe(false);
    for (const completion of [
      "bash-completion/completions/muster",
      "zsh/vendor-completions/_muster",
      "fish/vendor_completions.d/muster.fish",
    ])
      expect(await debian.read(`/usr/share/${completion}`)).toContain("--replicas");
    expect(await missingManualFiles("/usr/share/doc/muster")).toEqual([]);
    // Minimal images have no /usr/share/doc, and `muster manual` must work there too.
    await debian.mustRun("rm", "-r", "/usr/share/doc/muster");
    // The host's units stand in for those that the service is ordered against.
    await debian.copy("/lib/systemd/system", "/lib/systemd/system");
    const verify = ["systemd-analyze", "verify", "--man=no", `--root=${debian.root}`, "muster.service"];
    expect(await run(verify)).toEqual({ code: 0, out: "", errors: "" });
    // The package depends on catatonit. Fedora keeps that program outside PATH.
    await debian.mustRun("install", "-D", "/usr/bin/catatonit", "/usr/libexec/catatonit/catatonit");
    await debian.mustRun("rm", "/usr/bin/catatonit");
    expect((await debian.run("muster", "doctor")).out).toMatch(/^ok +init /m);
    await createFleet();
    await debian.write("/var/lib/muster/volume", "");
    const output = await debian.install("apt-get", "purge", "--yes", "muster");
    expect(output).toContain("removing /var/lib/muster");
    expect(await debian.mustRun("ls", "-A", "/var/lib/muster")).toBe("");
  });

  test.skipIf(!isLong)("Debian's npm installs the archive and a clone", async () => {
    await debian.install("npm", "install", "--global", `./${archive}`);
    await createFleet();
    const unit = await muster("install", "--dry-run");
    expect(unit).toMatch(/^ExecStart=\/\S+\/bun .*\/src\/main\.ts up --data-dir \/var\/lib\/muster$/m);
    await debian.install("npm", "uninstall", "--global", "muster");
    expect(debian.exists("/usr/local/bin/muster")).toBe(false);
    await mustRun(["git", "clone", "--quiet", "--depth=1", `file://${project}`, join(work, "clone")]);
    await debian.copy(join(work, "clone"), "/root/clone");
    await debian.install("npm", "install", "--global", "--allow-git=root", "git+file:///root/clone");
    await rm(join(work, "clone"), { recursive: true });
    await debian.mustRun("rm", "-r", "/root/clone");
    expect(await missingManualFiles("/usr/local/lib/node_modules/muster")).toEqual([]);
    await createFleet();
    await debian.install("npm", "uninstall", "--global", "muster");
  });

  test.if(isLong)(
    "an upgrade restarts the agent and keeps its containers, however the service was installed",
    async () => {
      await debian.mustRun("mkdir", "-p", "/run/systemd/system");
      await debian.write("/usr/bin/systemctl", systemctl, 0o755);
      await debian.copy(await buildRelease(), "/usr/local/bin/muster");
      await muster("install", "--", "--zone", "up", "--label", "disk=ssd");
      await waitFor("the previous release's agent responds", async () => {
        const { errors } = await debian.run("muster", "status");
        return errors === "" || notYet(errors);
      });
      const container = await runContainer();
      const agent = async (): Promise<string> => (await debian.read("/run/muster.pid")).trim();
      const programOf = async (pid: string): Promise<string> =>
        (await debian.mustRun("readlink", `/proc/${pid}/exe`)).trim();
      const old = await agent();
      expect(await programOf(old)).toBe("/usr/local/bin/muster");
      const install = ["apt-get", "install", "--yes", "--reinstall", `./${debianPackage}`];

      const output = await debian.install(...install);
      expect(output).toContain("/usr/local/bin/muster is another copy");
      await debian.mustRun("rm", "/usr/local/bin/muster");
      const current = await agent();
      expect(current).not.toBe(old);
      // The test's systemctl writes the pid before that process has executed the program.
      await waitFor("the agent runs the package's program", async () => {
        const program = await programOf(current);
        return program === "/usr/bin/muster" || notYet(program);
      });
      await debian.mustRun("test", `/proc/${current}/ns/net`, "-ef", "/proc/self/ns/net");
      expect(await debian.read("/etc/systemd/system/muster.service")).toContain(
        "ExecStart=/usr/bin/muster up --data-dir /var/lib/muster --zone up --label disk=ssd\n",
      );
      expect(await containerPid()).toBe(container);

      await debian.install(...install);
      expect(await agent()).not.toBe(current);
      await debian.write("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n", 0o755);
      const kept = await agent();
      await debian.install(...install);
      expect(await agent()).toBe(kept);
      await debian.mustRun("rm", "/usr/sbin/policy-rc.d");
      expect(await containerPid()).toBe(container);

      expect(await debian.install("apt-get", "remove", "--yes", "muster")).toContain(
        "containers that run go on",
      );
      expect(debian.exists(`/proc/${kept}`)).toBe(false);
      expect(await debian.install("apt-get", "purge", "--yes", "muster")).toContain("containers still run");
      expect(await containerPid()).toBe(container);
      expect(debian.exists("/etc/systemd/system/muster.service")).toBe(false);

      await debian.install(...install);
      await muster("up", "--detach");
      await waitFor("the container is adopted", async () => {
        const deployments = await muster("ps");
        return /web +1\/1/.test(deployments) || notYet(deployments);
      });
      expect(await containerPid()).toBe(container);
      await muster("down");
      await debian.install("apt-get", "purge", "--yes", "muster");
      expect(await debian.mustRun("ls", "-A", "/var/lib/muster")).toBe("");
    },
  );
});
